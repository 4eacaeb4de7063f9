//! Waits for the workloads of a new version before a prune deletes a workload of the old one, which
//! may be the only one that works.

use std::collections::BTreeMap;

use switchyard_proto::{references, v1::KeepReason};
use switchyard_service::{message, message::options::WITHOUT_WAITING};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{
    LostReadiness, direct::DirectActions, inventory::left_overs::Dropped, last_look::LastLook,
    ready_observations::ReadyObservation,
};
use crate::{
    plan::{ClusterIx, kind::group, relations::may_have_pods},
    policy::{
        deletion::{DeletionDecision, KeepDecision, Live},
        readiness::is_assumed_ready_in,
        responses::{Reason, capped},
    },
};

/// Holds back the prune on a cluster if it would delete a workload, and the plan's workloads do not
/// become ready there.
pub(super) async fn await_ready(
    direct: &DirectActions,
    (at, dropped): (ClusterIx, &Dropped),
    stop: &CancellationToken,
) {
    let cx = &direct.cx;
    let options = &cx.plan.options;
    // A run that requires readiness gets here only if everything is ready.
    if cx.plan.dry_run || !cx.plan.deploys() || options.require_ready || options.without_waiting {
        return;
    }

    let judge = cx.judge(at, None);
    let mut left_overs = dropped.objects.iter().map(|object| object.live());
    if !left_overs.any(|object| {
        keeps_pods_running(object) && judge.decide(object) == DeletionDecision::Delete
    }) {
        return;
    }

    let mut successors = BTreeMap::new();
    for (number, step) in cx.plan.steps.iter_enumerated().filter(|(_, step)| !step.is_hook()) {
        let object = step.object_on(at).filter(|object| !is_assumed_ready_in(&object.manifest));
        let head = object.map(|object| &object.head);
        if head.is_some_and(|head| may_have_pods(&head.api_version, &head.kind)) {
            successors.insert(number, ReadyObservation::pending(Instant::now()));
        }
    }

    let look = LastLook { cx, budget: &direct.inventory.budget, at, stop, waiting: &|_| {} };
    let unready = look.at_all(&successors).await;
    if let Some(LostReadiness { step, ready, .. }) = unready.into_iter().next() {
        let name = &cx.plan.steps[step].component.name;
        let cause = ready.cause.or(ready.note).unwrap_or_default();
        let text = message!(
            "the prune would delete a workload while {name} is not ready. If {name} needs a volume \
             or a port of the old workload, add {}. The cause is: {cause}",
            WITHOUT_WAITING
        )
        .map(capped);
        let kept = KeepDecision::new(KeepReason::RunIncomplete, text);
        cx.state.hold(at, KeepDecision { failure: Some(Reason::NotReady), ..kept });
    }
}

/// Jobs end by themselves, so nothing has to take over from them.
fn keeps_pods_running(object: Live<'_>) -> bool {
    let group = group(object.api_version);
    references::is_workload(group, object.kind) && group != "batch" && !object.is_terminating()
}
