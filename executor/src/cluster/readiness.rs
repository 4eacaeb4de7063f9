//! Waits until an object that was written is ready (D16): with a watch, a deadline and cancellation.
//!
//! The result is reported next to the outcome and does not withhold any step (S13).

mod fresh;
mod judge;

use serde_json::Value;
use switchyard_proto::v1;
use tokio::time::{Duration, Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use self::judge::{State, is_custom, judge};
use super::{
    Cluster,
    discovery::Resource,
    object::{self, Found},
    watch::Look,
};
use crate::{answers::classify::Subject, mask::Unmasked};

/// Timeout for the first status from a controller. After that, an object without a status counts as ready, since some kinds
/// never get one (case 56).
const FIRST_STATUS: Duration = Duration::from_secs(10);
/// Delay before the first progress report on a wait, and the interval between later ones.
const FIRST_REPORT: Duration = Duration::from_secs(3);
const REPORT_EVERY: Duration = Duration::from_secs(5);
/// Pause between reads where watching is not permitted.
const BETWEEN_READS: Duration = Duration::from_secs(2);

/// An object to wait for.
pub(crate) struct Awaited<'a> {
    pub(crate) subject: Subject<'a>,
    pub(crate) resource: &'a Resource,
    /// The design whose mark the object carries.
    pub(crate) design_id: &'a str,
    /// The object as returned by the write, if there was an answer.
    pub(crate) written: Option<Value>,
    /// Called now and then with the progress of a long wait.
    pub(crate) report: &'a (dyn Fn(Report) + Send + Sync),
}

/// Result of a wait for readiness.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Report {
    pub(crate) readiness: v1::Readiness,
    /// Explanation for the user.
    pub(crate) note: Option<Unmasked>,
}

impl Report {
    /// Returns the report on an object in `state`. `end` states when the wait ended, such as "after 5s".
    fn of(state: State, end: &str) -> Self {
        let (readiness, note) = match state {
            State::Ready => return Self { readiness: v1::Readiness::Ready, note: None },
            State::Progressing(why) => (v1::Readiness::Progressing, format!("not ready {end}: {why}")),
            State::Stalled(why) => (v1::Readiness::Stalled, format!("it will not become ready: {why}")),
            State::Silent => (v1::Readiness::Unknown, format!("not known to be ready {end}: no status was reported")),
            State::Outdated => {
                let why = "its status may be about an earlier generation";
                (v1::Readiness::Unknown, format!("not known to be ready {end}: {why}"))
            }
        };
        Self { readiness, note: Some(note.into()) }
    }
}

/// Waits until the object is ready or has stalled, until `deadline`, or until `stop` is cancelled.
pub(crate) async fn until_ready(
    cluster: &Cluster,
    what: Awaited<'_>,
    stop: &CancellationToken,
    deadline: Instant,
) -> Report {
    // An object of a kind without a status is ready once it is stored.
    if !what.resource.has_status {
        return Report::of(State::Ready, "");
    }
    let began = Instant::now();
    let least = what.written.as_ref().and_then(version);
    let judged = |object: &Value| judge_as_written(object, what.written.as_ref());
    let mut state = what.written.as_ref().map_or(State::Silent, judged);
    if state == State::Ready {
        // Most objects are ready once they are stored and need no watch.
        return Report::of(state, "");
    }
    if what.written.as_ref().is_some_and(is_claim) && Box::pin(is_bound_later(cluster, &what, deadline)).await {
        let note = "it is bound when the first pod that uses it is scheduled (WaitForFirstConsumer)";
        return Report { readiness: v1::Readiness::Ready, note: Some(note.into()) };
    }
    let mut next_report = began + FIRST_REPORT;
    let mut looks = cluster.watches.looks(cluster, &what.subject, what.resource, what.design_id);
    loop {
        if matches!(state, State::Ready | State::Stalled(_)) {
            return Report::of(state, "");
        }
        let look = tokio::select! {
            // Cancellation is checked first: a busy watch could starve it.
            biased;
            () = stop.cancelled() => return Report::of(state, "when the wait was cancelled"),
            () = sleep_until(deadline) => return Report::of(state, &format!("after {:.1?}", began.elapsed())),
            () = sleep_until(began + FIRST_STATUS), if state == State::Silent => {
                let note = format!("no status was reported within {} s; it counts as ready", FIRST_STATUS.as_secs());
                return Report { readiness: v1::Readiness::Ready, note: Some(note.into()) };
            }
            // A controller does not write a status that has not changed, so a newer one may never come.
            () = sleep_until(began + FIRST_STATUS), if state == State::Outdated => {
                return Report::of(state, &format!("after {:.1?}", began.elapsed()));
            }
            () = sleep_until(next_report) => {
                (what.report)(Report::of(state.clone(), "yet"));
                next_report = Instant::now() + REPORT_EVERY;
                continue;
            }
            look = looks.next() => look,
        };
        state = match look {
            // An existing watch may still show the object from before the write.
            Look::There(object) if version(&object) < least => state,
            Look::There(object) => judged(&object),
            Look::Nothing => state,
            Look::Gone => {
                let note = Some("it was deleted during the wait".into());
                return Report { readiness: v1::Readiness::Unknown, note };
            }
            Look::Refused if looks.is_wide() => {
                looks = cluster.watches.looks(cluster, &what.subject, what.resource, what.design_id);
                state
            }
            Look::Refused => {
                tokio::select! {
                    object = read_later(cluster, &what, deadline) => object.as_ref().map_or(state, judged),
                    () = stop.cancelled() => state,
                }
            }
        };
    }
}

fn is_claim(object: &Value) -> bool {
    object["kind"] == "PersistentVolumeClaim" && object["apiVersion"] == "v1" && object["status"]["phase"] == "Pending"
}

/// Reports whether the volume claim is bound only when a pod uses it. Waiting for it before the pod exists would never end
/// (case 299).
async fn is_bound_later(cluster: &Cluster, what: &Awaited<'_>, deadline: Instant) -> bool {
    let class = what.written.as_ref().and_then(|claim| claim["spec"]["storageClassName"].as_str());
    let Some(name) = class.filter(|name| !name.is_empty()) else { return false };
    let (api_version, kind) = ("storage.k8s.io/v1", "StorageClass");
    let subject = Subject { api_version, kind, namespace: "", name, ..what.subject.clone() };
    let resource = Resource { plural: "storageclasses".into(), namespaced: false, has_status: false };
    match object::read::<Value>(cluster, &subject, &resource, "application/json", deadline).await {
        Ok(Found::There(class)) => class["volumeBindingMode"] == "WaitForFirstConsumer",
        Ok(Found::NotThere) | Err(_) => false,
    }
}

/// Reports whether an object says that it will not become ready.
pub(crate) fn has_stalled(object: &Value) -> bool {
    matches!(judge_as_written(object, Some(object)), State::Stalled(_))
}

/// Judges an object that was written. A status from before the write does not count (case 273).
fn judge_as_written(object: &Value, written: Option<&Value>) -> State {
    match judge(object) {
        State::Ready | State::Stalled(_) if is_custom(object) && !fresh::is_fresh(object, written) => State::Outdated,
        state => state,
    }
}

/// Reads the object after a pause.
async fn read_later(cluster: &Cluster, what: &Awaited<'_>, deadline: Instant) -> Option<Value> {
    sleep_until(deadline.min(Instant::now() + BETWEEN_READS)).await;
    let found = object::read::<Value>(cluster, &what.subject, what.resource, "application/json", deadline).await;
    match found {
        Ok(Found::There(object)) => Some(object),
        Ok(Found::NotThere) | Err(_) => None,
    }
}

/// Returns the resource version of the object. Versions within a resource type can be compared (Kubernetes 1.35).
fn version(object: &Value) -> Option<u64> {
    object["metadata"]["resourceVersion"].as_str()?.parse().ok()
}
