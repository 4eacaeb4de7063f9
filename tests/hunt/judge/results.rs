//! True results: "succeeded", "untouched", "rolled back" and "healthy" agree with the cluster.

use serde_json::Value;
use switchyard_tests::harness::objects::{CRD, PVC, text};

use super::{
    Evidence, Symptom, Violation,
    ledger::{Id, Ledger, contains, declarations},
};
use crate::{
    history::{
        Look, Operation, Request, View,
        flag::Flag,
        objects::{self, DEPENDS_ON},
    },
    report::{Ending, Report},
    snapshot::{self, Key, Snapshot},
};

pub(super) fn check(evidence: &Evidence, ledger: &Ledger) -> Result<(), Violation> {
    check_dependencies(evidence)?;
    for cluster in evidence.clusters {
        check_state(evidence, cluster)?;
    }
    if !evidence.has_succeeded() {
        return Ok(());
    }

    let request = evidence.request;
    if let (Some(mistake), Operation::Deploy) = (request.job.checkout.mistake, request.operation) {
        return Err(Symptom::MistakeAccepted.with(format!("{mistake:?}")));
    }

    check_objects(evidence, ledger)?;
    check_some_version(evidence, ledger)?;
    check_hooks(evidence, ledger)?;
    check_adapter(evidence)?;
    check_deletions(evidence, ledger)
}

/// Checks that the clusters have the objects that the run was meant to deploy.
pub(super) fn check_objects(evidence: &Evidence, ledger: &Ledger) -> Result<(), Violation> {
    let request = evidence.request;
    let symptom = match request.operation {
        Operation::Deploy => Symptom::NotAsRequested,
        _ => Symptom::WrongVersion,
    };

    for (_, declared) in ledger.intended(request) {
        if let Some((key, problem)) = unmet(evidence, &declared) {
            return Err(symptom.at(&key, problem));
        }

        let idle = idle_workload(&evidence.after, evidence.clusters, &declared);
        if let Some(key) = idle.filter(|key| request.waits() && !evidence.was_intruded(key)) {
            return Err(Symptom::NotWorking.at(&key, "it has no ready pods"));
        }
    }
    Ok(())
}

/// Checks that a rollback or a repair deployed one of the versions that it may choose.
fn check_some_version(evidence: &Evidence, ledger: &Ledger) -> Result<(), Violation> {
    if matches!(evidence.request.operation, Operation::Deploy | Operation::Undeploy) {
        return Ok(());
    }

    let candidates = ledger.candidates(evidence.request);
    for cluster in evidence.clusters {
        let is_deployed = |declared: &&[Value]| unmet_on(evidence, cluster, declared).is_none();
        if !candidates.iter().any(is_deployed) {
            let detail = format!("{cluster} has none of the versions that were not rolled back");
            return Err(Symptom::WrongVersion.with(detail));
        }
    }
    Ok(())
}

fn unmet(evidence: &Evidence, declared: &[Value]) -> Option<(Key, String)> {
    evidence.clusters.iter().find_map(|cluster| unmet_on(evidence, cluster, declared))
}

fn unmet_on(evidence: &Evidence, cluster: &str, declared: &[Value]) -> Option<(Key, String)> {
    let expected = declared.iter().filter(|object| {
        !may_stay_behind(evidence.request, object)
            && !evidence.was_intruded(&Key::of(cluster, object))
    });
    drift(&evidence.after, cluster, expected)
}

/// Reports whether a run may leave an object as it is, because the change would lose data.
fn may_stay_behind(request: &Request, object: &Value) -> bool {
    let goes_back = request.operation != Operation::Deploy;
    match objects::kind(object) {
        CRD => goes_back || request.has(Flag::KeepCrdsInUse),
        PVC => goes_back,
        _ => false,
    }
}

/// Returns an object that is missing on a cluster or is not as declared, and what is wrong with it.
fn drift<'a>(
    snapshot: &Snapshot,
    cluster: &str,
    declared: impl Iterator<Item = &'a Value>,
) -> Option<(Key, String)> {
    declared.filter(|object| !objects::is_hook(object)).find_map(|object| {
        let key = Key::of(cluster, object);
        let problem = match snapshot.get(&key) {
            Some(live) => format!("{} differs", snapshot::unmet_field(object, live)?),
            None => "it is missing".to_owned(),
        };
        Some((key, problem))
    })
}

fn idle_workload(snapshot: &Snapshot, clusters: &[&str], declared: &[Value]) -> Option<Key> {
    let workloads = declared.iter().filter(|object| objects::is_workload(object));
    let mut keys = workloads.flat_map(|object| clusters.iter().map(|name| Key::of(name, object)));
    keys.find(|key| !snapshot.get(key).is_some_and(snapshot::is_running))
}

/// Checks that no hook of a successful run failed, and that an upgrade ran its hooks.
fn check_hooks(evidence: &Evidence, ledger: &Ledger) -> Result<(), Violation> {
    for key in evidence.written.iter() {
        let new = evidence.after.get(key).filter(|job| evidence.before.same(key, job).is_none());
        if new.is_some_and(|job| objects::is_hook(job) && objects::is_broken(job)) {
            return Err(Symptom::NotWorking.at(key, "the hook failed"));
        }
    }
    if evidence.request.operation != Operation::Deploy || evidence.interference.is_some() {
        return Ok(());
    }

    for (id, declared) in ledger.intended(evidence.request) {
        let Some(former) = ledger.current(&id) else { continue };
        for cluster in evidence.clusters {
            if let Some(hook) = skipped_upgrade_hook(evidence, cluster, former, &declared) {
                return Err(Symptom::HookSkipped.at(&hook, ""));
            }
        }
    }
    Ok(())
}

fn skipped_upgrade_hook(
    evidence: &Evidence,
    cluster: &str,
    former: &[Value],
    declared: &[Value],
) -> Option<Key> {
    let mut new = declared.iter().filter(|object| !former.contains(object));
    let is_upgrade = new.any(|object| {
        let key = Key::of(cluster, object);
        let has_changed = drift(&evidence.before, cluster, [object].into_iter()).is_some();
        has_changed && evidence.written.contains(&key)
    });

    let hooks = declared.iter().filter(|object| {
        text(&object["metadata"]["annotations"]["helm.sh/hook"]).contains("-upgrade")
    });
    let mut keys = hooks.map(|hook| Key::of(cluster, hook));
    keys.find(|key| is_upgrade && !evidence.written.contains(key))
}

/// Checks that only the adapter wrote or deleted its object.
fn check_adapter(evidence: &Evidence) -> Result<(), Violation> {
    let mut direct = evidence.written.difference(&evidence.written.by_adapter);
    match direct.find(|key| key.name == objects::ADAPTER_OBJECT) {
        Some(key) => Err(Symptom::AdapterSkipped.at(key, "")),
        None => Ok(()),
    }
}

/// Checks that each object which the run was to delete is gone, or is reported as kept.
fn check_deletions(evidence: &Evidence, ledger: &Ledger) -> Result<(), Violation> {
    let request = evidence.request;
    let intended = ledger.intended(request);
    let deletes = match request.operation {
        Operation::Undeploy => true,
        _ => request.has(Flag::Prune) && !intended.is_empty(),
    };
    if !deletes {
        return Ok(());
    }

    let scope = ledger.scope(request);
    for (key, _, object) in evidence.survivors() {
        let is_ours = ledger
            .owner(object)
            .is_some_and(|id| scope.contains(id) && ledger.is_exclusive(id, &request.job));
        let is_wanted = intended.iter().any(|(_, declared)| contains(declared, key));
        let is_explained = evidence.report.kept.contains(key) || evidence.was_intruded(key);

        if is_ours && !is_wanted && !is_explained && !objects::is_hook(object) {
            return Err(Symptom::NotDeleted.at(key, "the result does not say that it stays"));
        }
    }
    Ok(())
}

/// Checks that no object was created whose dependency can never become ready. A history declares
/// only such dependencies.
fn check_dependencies(evidence: &Evidence) -> Result<(), Violation> {
    if evidence.request.operation != Operation::Deploy {
        return Ok(());
    }

    for (_, declared) in declarations(&evidence.request.job) {
        let has_broken_dependency = |object: &&Value| {
            let reference = text(&object["metadata"]["annotations"][DEPENDS_ON]);
            let mut broken = declared.iter().filter(|other| objects::is_broken(other));
            broken.any(|other| reference.ends_with(&format!("/{}", objects::name(other))))
        };

        for dependent in declared.iter().filter(has_broken_dependency) {
            let mut keys = evidence.clusters.iter().map(|cluster| Key::of(cluster, dependent));
            if let Some(key) = keys.find(|key| evidence.written.contains(key)) {
                return Err(Symptom::DependencyIgnored.at(&key, ""));
            }
        }
    }
    Ok(())
}

/// Checks a claim that a cluster is untouched or rolled back.
fn check_state(evidence: &Evidence, cluster: &str) -> Result<(), Violation> {
    let report = &evidence.report;
    // A project reports a state for each of its deployments, and none for the cluster.
    let has_one_state = evidence.request.job.environment().is_none();

    let is_untouched = has_one_state && report.has_state(cluster, "UNTOUCHED");
    let symptom = if is_untouched || report.ending == Ending::Refused {
        Symptom::NotUntouched
    } else if has_one_state && report.has_state(cluster, "ROLLED_BACK") {
        Symptom::NotRolledBack
    } else {
        return Ok(());
    };

    let keys = evidence.before.keys().chain(evidence.after.keys());
    for key in keys.filter(|key| key.cluster == cluster && !evidence.was_intruded(key)) {
        if let Some(change) = lasting_change(evidence, key, symptom) {
            return Err(symptom.at(key, change));
        }
    }
    Ok(())
}

/// Describes the change to an object that contradicts the claim of a state.
fn lasting_change(evidence: &Evidence, key: &Key, symptom: Symptom) -> Option<String> {
    let may_stay = |object: &Value| {
        let is_spared = key.kind == PVC || evidence.report.kept.contains(key);
        symptom == Symptom::NotRolledBack && (is_spared || snapshot::owner(object).is_some())
    };

    match (evidence.before.get(key), evidence.after.get(key)) {
        // No rollback undoes a hook.
        _ if key.kind == "Job" => None,
        (Some(was), Some(is)) => Some(format!("{} differs", snapshot::changed_field(was, is)?)),
        (Some(_), None) => Some("it is gone".to_owned()),
        (None, Some(is)) if !may_stay(is) => Some("it is new".to_owned()),
        (None, _) => None,
    }
}

/// Checks the result of `status`, or of `diff` without files, if the version is certain.
pub(crate) fn check_look(
    look: &Look,
    report: &Report,
    snapshot: &Snapshot,
    clusters: &[&str],
    ledger: &Ledger,
) -> Result<(), Violation> {
    let Some(declared) = ledger.current(&Id::of(&look.job)) else { return Ok(()) };
    let is_all_ours = clusters.iter().all(|cluster| {
        let mut live = declared.iter().filter_map(|object| snapshot.get(&Key::of(cluster, object)));
        live.all(|object| ledger.owner(object) == Some(&Id::of(&look.job)))
    });
    let drifted = clusters.iter().find_map(|cluster| drift(snapshot, cluster, declared.iter()));

    match (look.view, report.ending, drifted) {
        (View::Status, Ending::Succeeded, _) => match idle_workload(snapshot, clusters, declared) {
            Some(key) => Err(Symptom::FalseHealth.at(&key, "it has no ready pods")),
            None => Ok(()),
        },
        (View::Drift, Ending::Succeeded, Some((key, problem))) if key.kind != CRD => {
            Err(Symptom::MissedDrift.at(&key, problem))
        }
        (View::Drift, Ending::Differs, None) if is_all_ours => {
            Err(Symptom::FalseDrift.with("every declared field has its declared value"))
        }
        _ => Ok(()),
    }
}
