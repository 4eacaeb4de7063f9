//! Isolation: a tenant or an environment cannot change what another one has or sees.

use serde_json::Value;

use super::{Evidence, Symptom, Violation, ledger::Ledger};
use crate::{
    history::{Operation, objects},
    report::Report,
};

pub(super) fn check(evidence: &Evidence, ledger: &Ledger) -> Result<(), Violation> {
    let job = &evidence.request.job;
    let scope = ledger.scope(evidence.request);

    for (key, object) in evidence.deleted().filter(|(_, object)| !objects::is_hook(object)) {
        let other_user = ledger.owner(object).and_then(|owner| ledger.other_user(owner, job));
        if let Some(environment) = other_user
            && evidence.after.get(key).is_none()
            && !is_dropped_from_shared_deployment(evidence, ledger, object)
        {
            return Err(Symptom::SharedDeleted.at(key, format!("{} has it too", environment.name)));
        }
    }

    for (key, was, is) in evidence.survivors() {
        let is_changed = evidence.written.contains(key)
            && was["metadata"]["resourceVersion"] != is["metadata"]["resourceVersion"];
        // Any deployment may use an existing Namespace, or a CRD that it declares too.
        let is_ours = ledger.may_own(&scope, was) || objects::is_cluster_scoped(&key.kind);

        if is_changed && !is_ours && !ledger.may_take(evidence, key, was) {
            return Err(Symptom::ForeignChanged.at(key, ""));
        }
    }
    Ok(())
}

/// Reports whether the run deploys a version of the object's deployment. Every environment that
/// shares a deployment may do that.
fn is_dropped_from_shared_deployment(evidence: &Evidence, ledger: &Ledger, object: &Value) -> bool {
    let request = evidence.request;
    let is_rollback = matches!(request.operation, Operation::Rollback(_));
    is_rollback || ledger.intended(request).iter().any(|(id, _)| Some(id) == ledger.owner(object))
}

/// Compares the output of a bystander's `history` before and after somebody else's run.
pub(crate) fn check_history(before: &Report, after: &Report) -> Result<(), Violation> {
    let [before, after] = [before, after].map(last_runs);
    if before.is_empty() || before == after {
        return Ok(());
    }
    Err(Symptom::HistoryChanged.with(format!("it had the runs {before:?}, and now has {after:?}")))
}

/// Returns the run IDs of each deployment in an output, and of its revisions.
fn last_runs(history: &Report) -> Vec<String> {
    let mut ids = Vec::new();
    for line in history.output.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok()) {
        let deployment = &line["deployment"];
        let revisions = deployment["revisions"].as_array().into_iter().flatten();
        let runs = [deployment].into_iter().chain(revisions);
        ids.extend(runs.filter_map(|run| run["runId"].as_str().map(str::to_owned)));
    }

    // The clusters answer in any order.
    ids.sort();
    ids
}
