//! Waits until an object that was written is ready (D16): with a watch, a deadline and cancellation.
//!
//! The result is reported next to the outcome. [`crate::policy::readiness`] judges what the wait sees.

mod context;

use std::sync::Arc;

use serde_json::Value;
use switchyard_proto::v1::Readiness;
use tokio::time::{Duration, Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

pub(super) use self::context::{Definitions, list};
use super::{
    Cluster,
    listing::Kind,
    object::{self, Found},
    states::{Look, Looks},
    watch::Selector,
};
use crate::{
    kubernetes::client::discovery::Resource,
    mask::Unmasked,
    policy::{
        readiness::{Judge, SinceWrite, State, Written, expires, has_ended, pods, time_to_recover},
        responses::{
            classify::{Subject, Verdict},
            failure::Reason,
        },
    },
};

/// Time after which a wait ends if nothing indicates that a status which tells will come.
const FIRST_STATUS: Duration = Duration::from_secs(10);
/// Time for which a good status has to last if nothing in it is about the object as a whole.
const SETTLING: Duration = Duration::from_secs(3);
/// Delay before the first progress report on a wait, and the interval between later ones.
const FIRST_REPORT: Duration = Duration::from_secs(3);
const REPORT_EVERY: Duration = Duration::from_secs(5);
/// Pause between reads where watching is not permitted, and longest pause between reads of a claim's missing class.
const BETWEEN_READS: Duration = Duration::from_secs(2);
/// Longest pause between reads of the pods of a late workload, and the time before the deadline at which they are read last.
const BETWEEN_DIAGNOSES: Duration = Duration::from_secs(30);
const LAST_DIAGNOSIS: Duration = Duration::from_secs(1);

/// Pause between checks whether a stalled object may still recover.
const BETWEEN_CHECKS: Duration = Duration::from_millis(250);

const DELETED: &str = "it was deleted during the wait";
const RULE_HINT: &str = "a health rule (--health-rules) can say when this kind is ready";

/// An object to wait for.
pub(crate) struct Awaited<'a> {
    pub(crate) subject: Subject<'a>,
    pub(crate) resource: &'a Resource,
    /// The design whose mark the object carries, if it has one.
    pub(crate) design_id: &'a str,
    pub(crate) written: Written,
    /// Whether the run fails unless the object is ready. A slow controller then gets all the time there is.
    pub(crate) is_required: bool,
    /// Whether it is the Job or Pod of a hook, which has to complete.
    pub(crate) is_hook: bool,
    /// Returns when the run has last changed, or is expected to change, something else that may repair the object.
    pub(crate) last_repair: &'a (dyn Fn() -> Option<Instant> + Send + Sync),
    /// Called now and then with the progress of a long wait.
    pub(crate) report: &'a (dyn Fn(Report) + Send + Sync),
}

/// Result of a wait for readiness.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Report {
    pub(crate) readiness: Readiness,
    /// Explanation for the user.
    pub(crate) note: Option<Unmasked>,
}

impl Report {
    const READY: Self = Self { readiness: Readiness::Ready, note: None };

    /// Returns the report on an object in `state`. `end` states when the wait ended, such as "after 5s". `cause` is what its pods
    /// show.
    fn of(what: &Awaited<'_>, state: &State, end: &str, cause: Option<&str>) -> Self {
        let (not_yet, never) =
            if what.is_hook { ("has not completed", "has failed") } else { ("not ready", "it will not become ready") };
        let cause = cause.map(|cause| format!("; {cause}")).unwrap_or_default();
        let unknown = |why: &str| (Readiness::Unknown, format!("not known to be ready {end}: {why}"));
        let (readiness, note) = match state {
            State::Ready => return Self::READY,
            State::Partial => {
                (Readiness::Progressing, format!("not ready {end}: its status is good so far, but may be incomplete"))
            }
            State::Progressing(why) => (Readiness::Progressing, format!("{not_yet} {end}: {why}{cause}")),
            State::Stalled(why) => (Readiness::Stalled, format!("{never}: {why}{cause}")),
            State::Silent => {
                unknown(&format!("no status was reported; check that its controller runs. If it has none, {RULE_HINT}"))
            }
            State::Unclear(why) => unknown(&format!("{why}; {RULE_HINT}")),
            State::Outdated => {
                unknown("its status may be about an earlier generation, since it has not changed after the write")
            }
        };
        Self { readiness, note: Some(note.into()) }
    }

    fn bound_later() -> Self {
        let note = "it is bound when the first pod that uses it is scheduled (WaitForFirstConsumer)";
        Self { readiness: Readiness::Ready, note: Some(note.into()) }
    }

    fn unknown(note: String) -> Self {
        Self { readiness: Readiness::Unknown, note: Some(note.into()) }
    }
}

/// Waits until the object is ready or has stalled, until `deadline`, or until `stop` is cancelled.
pub(crate) async fn until_ready(
    cluster: &Cluster,
    what: Awaited<'_>,
    stop: &CancellationToken,
    deadline: Instant,
) -> Report {
    let judge = match what.is_hook {
        true => Judge::of_hooks(),
        false => Judge::new(&cluster.rules, what.subject.api_version, what.subject.kind, what.resource.has_status),
    };
    let hints = match judge.wants_hints() {
        true => stop.run_until_cancelled(Box::pin(context::hints(cluster, &what, deadline))).await,
        false => None,
    };
    let judge = match &hints {
        Some(hints) => judge.with(hints),
        None => judge,
    };
    if judge.is_configuration() {
        return Report::READY;
    }
    let mut since = SinceWrite::new(&judge, &what.written);
    let state = what.written.object.as_ref().map_or(State::Silent, |object| since.state(object));
    // Most objects are ready once they are stored and need no watch.
    if state == State::Ready {
        return Report::READY;
    }
    let is_bound_later =
        Box::pin(context::is_bound_later(cluster, &what, what.written.object.as_ref(), deadline)).await;
    if is_bound_later == Some(true) {
        return Report::bound_later();
    }
    let latest = what.written.object.clone().map(Arc::new);
    let wait = Wait { cluster, what: &what, stop, deadline, judge: &judge, since, state, latest, cause: None };
    Box::pin(wait.run(is_bound_later.is_none())).await
}

/// Returns the readiness of an object as it is, without a wait.
pub(crate) async fn now(
    cluster: &Cluster,
    subject: Subject<'_>,
    resource: &Resource,
    object: &Value,
    deadline: Instant,
) -> Report {
    let written = Written { object: None, listed: None, is_unchanged: true };
    let what = Awaited {
        subject,
        resource,
        design_id: "",
        written,
        is_required: false,
        is_hook: false,
        last_repair: &|| None,
        report: &drop,
    };
    let judge = Judge::new(&cluster.rules, what.subject.api_version, what.subject.kind, resource.has_status);
    let state = match judge.wants_hints() {
        true => judge.with(&*context::hints(cluster, &what, deadline).await).state(object),
        false => judge.state(object),
    };
    if matches!(state, State::Ready | State::Partial) {
        return Report::READY;
    }
    if context::is_bound_later(cluster, &what, Some(object), deadline).await == Some(true) {
        return Report::bound_later();
    }
    let cause = match pods::selector(object) {
        Some(selector) => context::cause(cluster, object, &selector, deadline).await.flatten(),
        None => None,
    };
    Report::of(&what, &state, "now", cause.as_deref())
}

/// Reports whether the objects of a kind are ready once they are stored, whatever they hold.
pub(crate) fn is_configuration(cluster: &Cluster, kind: &Kind) -> bool {
    Judge::new(&cluster.rules, &kind.api_version, &kind.kind, kind.resource.has_status).is_configuration()
}

/// Reports whether an object that is left as it is says that it will not become ready, and no other change may repair it.
pub(crate) fn has_stalled(cluster: &Cluster, object: &Value, others_change: impl FnOnce() -> bool) -> bool {
    let [api_version, kind] = ["apiVersion", "kind"].map(|field| object[field].as_str().unwrap_or_default());
    matches!(Judge::new(&cluster.rules, api_version, kind, true).state(object), State::Stalled(_))
        && !(time_to_recover(object).is_some() && others_change())
}

/// The wait for an object that was not ready when it was written.
struct Wait<'a> {
    cluster: &'a Cluster,
    what: &'a Awaited<'a>,
    stop: &'a CancellationToken,
    deadline: Instant,
    judge: &'a Judge<'a>,
    since: SinceWrite<'a>,
    state: State,
    /// The object that is in this state.
    latest: Option<Arc<Value>>,
    /// What its pods showed when they were last read.
    cause: Option<String>,
}

impl Wait<'_> {
    /// `lacks_class` states that the object is a claim whose class is not known yet.
    async fn run(mut self, lacks_class: bool) -> Report {
        let Self { cluster, what, stop, deadline, .. } = self;
        let began = Instant::now();
        let after = || format!("after {:.1?}", began.elapsed());
        let last_diagnosis = deadline.checked_sub(LAST_DIAGNOSIS).unwrap_or(deadline).max(began + LAST_DIAGNOSIS / 2);
        let mut next_diagnosis = Some(last_diagnosis.min(began + FIRST_REPORT));
        let mut next_report = began + FIRST_REPORT;
        let mut next_class = lacks_class.then(|| began + BETWEEN_CHECKS);
        // Set once the watch has been refused.
        let mut next_read = None;
        // When a partial status will have lasted long enough.
        let mut settled = None;
        let mut looks = self.subscribe();
        while !self.is_over() {
            settled = (self.state == State::Partial).then(|| settled.unwrap_or_else(|| Instant::now() + SETTLING));
            let look = tokio::select! {
                // Cancellation is checked first: a busy watch could starve it.
                biased;
                () = stop.cancelled() => return self.interim("when the wait was cancelled"),
                () = sleep_until(deadline) => return self.report(&after()),
                () = sleep_until(began + FIRST_STATUS), if self.may_stay_unknown() => return self.report(&after()),
                () = sleep_until(next_diagnosis.unwrap_or(deadline)) => {
                    let now = Instant::now();
                    let next = now + (now - began).min(BETWEEN_DIAGNOSES);
                    next_diagnosis = (now < last_diagnosis).then(|| next.min(last_diagnosis));
                    // A watch never shows what was deleted before it opened, or between two of its openings.
                    if self.latest.as_deref().is_some_and(expires) && matches!(self.read().await, Some(Ok(Found::NotThere))) {
                        return self.deleted().await;
                    }
                    self.diagnose().await;
                    continue;
                }
                () = sleep_until(next_report) => {
                    (what.report)(self.progress());
                    next_report = Instant::now() + REPORT_EVERY;
                    continue;
                }
                () = sleep_until(next_class.unwrap_or(deadline)) => {
                    let read = context::is_bound_later(cluster, what, self.latest.as_deref(), deadline);
                    match stop.run_until_cancelled(read).await.flatten() {
                        Some(true) => return Report::bound_later(),
                        Some(false) => next_class = None,
                        None => next_class = Some(Instant::now() + began.elapsed().min(BETWEEN_READS)),
                    }
                    continue;
                }
                () = sleep_until(next_read.unwrap_or(deadline)) => {
                    let read = self.read().await;
                    next_read = Some(Instant::now() + BETWEEN_READS);
                    match read {
                        Some(Ok(Found::There(object))) => Look::There(Arc::new(object)),
                        Some(Ok(Found::NotThere)) => return self.deleted().await,
                        Some(Err(Verdict::Refused(failure))) if failure.reason == Reason::Forbidden => {
                            let why = "not known to be ready: the credentials may neither watch nor get it (403)";
                            return Report::unknown(format!("{why}: {}", failure.message));
                        }
                        Some(Err(_)) | None => Look::Nothing,
                    }
                }
                look = looks.next(), if next_read.is_none() => look,
                () = sleep_until(settled.unwrap_or(deadline)), if settled.is_some() => return Report::READY,
                () = sleep(BETWEEN_CHECKS), if matches!(self.state, State::Stalled(_)) => continue,
            };
            match look {
                // An existing watch may still show the object from before the write, or one that the write has replaced.
                Look::There(object) | Look::Gone(object)
                    if version(&object) < self.latest.as_deref().and_then(version) => {}
                Look::There(object) => self.see(object),
                Look::Gone(object) if has_ended(&object) => self.see(object),
                Look::Gone(_) => match self.read().await {
                    // It has only lost its label.
                    Some(Ok(Found::There(object))) => {
                        self.see(Arc::new(object));
                        looks = self.subscribe();
                    }
                    Some(_) => return Report::unknown(DELETED.into()),
                    None => {}
                },
                Look::Nothing => {}
                Look::Refused if looks.is_wide() => looks = self.subscribe(),
                Look::Refused => next_read = Some(Instant::now()),
            }
        }
        if self.state != State::Ready {
            self.diagnose().await;
        }
        self.report("")
    }

    /// Joins the watch of the design's objects, or watches the object by its name if it lacks the label.
    fn subscribe(&self) -> Looks {
        let Awaited { subject, resource, design_id, .. } = self.what;
        let selector = match &self.latest {
            Some(object) if object["metadata"]["labels"][object::DESIGN_LABEL] != *design_id => {
                Selector::Name(subject.name.to_owned())
            }
            _ => Selector::Design((*design_id).to_owned()),
        };
        self.cluster.watches.looks(self.cluster, subject, resource, selector)
    }

    /// Reads the object. Returns `None` if the wait is cancelled.
    async fn read(&self) -> Option<Result<Found<Value>, Verdict>> {
        let Awaited { subject, resource, .. } = self.what;
        self.stop
            .run_until_cancelled(object::read(self.cluster, subject, resource, "application/json", self.deadline))
            .await
    }

    fn see(&mut self, object: Arc<Value>) {
        self.state = self.since.state(&object);
        self.latest = Some(object);
    }

    /// Reports whether the object is ready, or has stalled and has had its time to recover.
    fn is_over(&self) -> bool {
        let State::Stalled(_) = self.state else { return self.state == State::Ready };
        let patience = self.latest.as_deref().and_then(time_to_recover);
        patience.is_none_or(|patience| (self.what.last_repair)().is_none_or(|repair| repair.elapsed() >= patience))
    }

    /// Returns the report on an object whose deletion no watch has shown. A Job may have ended first.
    async fn deleted(&mut self) -> Report {
        let Some(seen) = self.latest.clone().filter(|it| expires(it)) else { return Report::unknown(DELETED.into()) };
        let last = self.stop.run_until_cancelled(context::last_state(self.cluster, self.what, &seen, self.deadline));
        match last.await.flatten().filter(has_ended) {
            Some(last) => Report::of(self.what, &self.since.state(&last), "", self.cause.as_deref()),
            None => Report::unknown(format!("{DELETED}, with no known result; raise its ttlSecondsAfterFinished")),
        }
    }

    /// Reports whether a status that tells may never come: some kinds get none, and a controller does not write one that has not
    /// changed.
    fn may_stay_unknown(&self) -> bool {
        let may_stay = match self.state {
            State::Outdated => true,
            State::Silent | State::Unclear(_) => !self.judge.expects_status(),
            State::Ready | State::Partial | State::Progressing(_) | State::Stalled(_) => false,
        };
        may_stay && !self.what.is_required
    }

    /// Reads the pods, if the object is a workload.
    async fn diagnose(&mut self) {
        let Some(workload) = self.latest.clone() else { return };
        let Some(selector) = pods::selector(&workload) else { return };
        let cause = context::cause(self.cluster, &workload, &selector, self.deadline);
        // A read that fails leaves the earlier cause.
        if let Some(Some(cause)) = self.stop.run_until_cancelled(cause).await {
            self.cause = cause;
        }
    }

    /// Returns what the wait is for. The note of a hook says so as it is.
    fn progress(&self) -> Report {
        let Report { readiness, note } = self.interim("yet");
        let awaited = |note: &str| Some(format!("the object to be ready: {}", note.split_once(": ")?.1));
        Report { readiness, note: if self.what.is_hook { note } else { note.and_then(|note| note.find(awaited)) } }
    }

    /// Returns the report on a wait that is not over, in which a stalled object may still recover.
    fn interim(&self, end: &str) -> Report {
        let State::Stalled(why) = &self.state else { return self.report(end) };
        let state = State::Progressing(format!("it has stalled, and other changes of the run may repair it: {why}"));
        Report::of(self.what, &state, end, self.cause.as_deref())
    }

    fn report(&self, end: &str) -> Report {
        Report::of(self.what, &self.state, end, self.cause.as_deref())
    }
}

/// Returns the resource version of the object. Versions within a resource type can be compared (Kubernetes 1.35).
fn version(object: &Value) -> Option<u64> {
    object["metadata"]["resourceVersion"].as_str()?.parse().ok()
}
