//! Waits until an object that was written is ready: with a watch, a deadline and
//! cancellation.
//!
//! The result is reported next to the outcome. [`crate::policy::readiness`] judges what the wait
//! sees.

mod awaited;
mod context;
mod conversion;
mod report;
mod wait;

use serde_json::Value;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

pub(super) use self::context::CrdHintsCache;
pub(crate) use self::{awaited::ReadinessTarget, report::ReadinessReport};
use self::{report::Goal, wait::ReadinessWaiter};
use super::{Cluster, diagnosis, listing::Kind};
use crate::{
    kubernetes::client::discovery::Resource,
    policy::{
        readiness::{
            ReadinessJudge, ReadinessState, SinceWrite, Stop, StopCheck,
            restarts::{Stability, Waited},
            time_to_recover,
        },
        responses::classify::Subject,
    },
};

/// Waits until the object is ready or has stalled, until `deadline`, or until `stop` is cancelled.
pub(crate) async fn until_ready(
    cluster: &Cluster,
    what: ReadinessTarget<'_>,
    stop: &CancellationToken,
    deadline: Instant,
) -> ReadinessReport {
    let ReadinessTarget { subject, resource, .. } = &what;
    let judge = if what.is_hook {
        ReadinessJudge::of_hooks(&cluster.rules, subject.api_version, subject.kind)
    } else {
        ReadinessJudge::new(&cluster.rules, subject.api_version, subject.kind, resource.has_status)
            .with_stops(what.is_stop_intended)
    };

    let hints = if judge.wants_hints() {
        stop.run_until_cancelled(Box::pin(context::hints(cluster, subject, resource, deadline)))
            .await
    } else {
        None
    };
    let judge = match &hints {
        Some(hints) => judge.with(hints),
        None => judge,
    };
    if judge.is_configuration() {
        return ReadinessReport::READY;
    }

    let mut since = SinceWrite::new(&judge, &what.written);
    let state =
        what.written.object.as_ref().map_or(ReadinessState::Silent, |object| since.state(object));
    // Most objects are ready once they are stored and need no watch.
    if state == ReadinessState::Ready {
        return ReadinessReport::READY;
    }

    let is_bound_later =
        Box::pin(context::is_bound_later(cluster, subject, what.written.object.as_ref(), deadline))
            .await;
    if is_bound_later == Some(true) {
        return ReadinessReport::bound_later();
    }

    let wait = ReadinessWaiter::new(cluster, &what, &judge, since, state, stop, deadline);
    Box::pin(wait.run(is_bound_later.is_none())).await
}

/// Returns the readiness of an object by its status, without a wait. `when` is for the note, such
/// as "now".
pub(crate) async fn of_status(
    cluster: &Cluster,
    (subject, resource): (&Subject<'_>, &Resource),
    object: &Value,
    when: &str,
    deadline: Instant,
) -> ReadinessReport {
    let judge =
        ReadinessJudge::new(&cluster.rules, subject.api_version, subject.kind, resource.has_status);
    let state = if judge.wants_hints() {
        judge.with(&*context::hints(cluster, subject, resource, deadline).await).state(object)
    } else {
        judge.state(object)
    };

    if matches!(state, ReadinessState::Ready | ReadinessState::Partial) {
        return ReadinessReport::READY;
    }
    if context::is_bound_later(cluster, subject, Some(object), deadline).await == Some(true) {
        return ReadinessReport::bound_later();
    }

    ReadinessReport::of(
        Goal::Ready,
        &state,
        when,
        diagnosis::of(cluster, object).await.unwrap_or_default(),
    )
}

/// Returns the report on a workload or Job that somebody else has stopped, if that is so.
pub(crate) fn of_stop(
    cluster: &Cluster,
    subject: &Subject<'_>,
    object: &Value,
    is_intended: StopCheck<'_>,
    when: &str,
) -> Option<ReadinessReport> {
    Stop::of(object)?;

    let judge = ReadinessJudge::new(&cluster.rules, subject.api_version, subject.kind, true);
    let state = judge.with_stops(Some(is_intended)).state(object);
    (!matches!(state, ReadinessState::Ready))
        .then(|| ReadinessReport::of(Goal::Ready, &state, when, Default::default()))
}

/// Returns the report on a CRD whose objects cannot be read, if that is so.
pub(crate) async fn of_conversion(
    cluster: &Cluster,
    crd: &str,
    when: &str,
    deadline: Instant,
) -> Option<ReadinessReport> {
    let why = conversion::failure(cluster, crd, deadline).await?;
    let state = ReadinessState::Progressing(why);
    Some(ReadinessReport::of(Goal::Ready, &state, when, Default::default()))
}

/// Returns the report on a workload whose status is good, if a container of it may be in a crash
/// loop.
pub(crate) async fn of_restarts(
    cluster: &Cluster,
    workload: &Value,
    waited: Option<Waited>,
    when: &str,
) -> Option<(Stability, ReadinessReport)> {
    let (stability, diagnosis) = diagnosis::of_restarts(cluster, workload, waited).await?;
    let why = match stability {
        Stability::Crashed => "a container has ended after it had become ready",
        Stability::OnTrial | Stability::Stable => {
            "a container has not run for long since its restart"
        }
    };
    Some((
        stability,
        ReadinessReport::of(Goal::Ready, &ReadinessState::Progressing(why.into()), when, diagnosis),
    ))
}

/// Reports whether the objects of a kind are ready once they are stored, whatever they hold.
pub(crate) fn is_configuration(cluster: &Cluster, kind: &Kind) -> bool {
    ReadinessJudge::new(&cluster.rules, &kind.api_version, &kind.kind, kind.resource.has_status)
        .is_configuration()
}

/// Reports whether an object of this kind can stop being ready.
pub(crate) fn may_lose_readiness(
    cluster: &Cluster,
    subject: &Subject<'_>,
    resource: &Resource,
) -> bool {
    let Subject { api_version, kind, .. } = *subject;
    ReadinessJudge::new(&cluster.rules, api_version, kind, resource.has_status)
        .may_lose_readiness(api_version, kind)
}

/// Reports whether an object that the run leaves unchanged has stalled, and no other change of the
/// run may repair it.
pub(crate) fn has_stalled(
    cluster: &Cluster,
    object: &Value,
    others_change: impl FnOnce() -> bool,
) -> bool {
    let [api_version, kind] =
        ["apiVersion", "kind"].map(|field| object[field].as_str().unwrap_or_default());
    matches!(
        ReadinessJudge::new(&cluster.rules, api_version, kind, true).state(object),
        ReadinessState::Stalled(_)
    ) && !(time_to_recover(object).is_some() && others_change())
}
