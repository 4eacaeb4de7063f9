//! Never stuck: once the disturbances stop, repeating the command or following its advice succeeds.

use serde_json::Value;
use switchyard_tests::harness::objects::{PVC, text};

use super::{Evidence, Symptom, Violation, ledger::Ledger};
use crate::{
    history::{Account, DECLARED, Operation, TAG, flag::Flag, objects},
    report::{Ending, Report},
    snapshot::{self, Key},
};

pub(super) fn check_ending(report: &Report) -> Result<(), Violation> {
    if report.ending == Ending::Crashed || report.output.contains("panicked at") {
        return Err(Symptom::Crashed.with(""));
    }
    Ok(())
}

/// Returns a flag that the complaints of a run advise, and that the request lacks.
pub(crate) fn advice(evidence: &Evidence) -> Option<Flag> {
    let is_advised = |flag: Flag, option: &str| {
        // `--delete-data=crd/NAME` and `delete_data_of` are other options.
        let mut complaints =
            evidence.report.complaints.iter().filter(|text| !text.contains("crd/"));
        complaints.any(|text| text.contains(flag.argument()) || text.contains(option))
    };

    let request = evidence.request;
    let is_useless = |flag: Flag| match flag {
        Flag::Adopt => request.has(Flag::TakeOwnership),
        // An undeploy advises this flag only for a deploy of something else.
        Flag::TakeOwnership => request.operation == Operation::Undeploy,
        // Other runs advise these flags only together with an undeploy, or with a prune.
        Flag::DeleteForeign => request.operation != Operation::Undeploy,
        Flag::AllowPruneAll => !request.has(Flag::Prune),
        _ => false,
    };
    let mut advised =
        Flag::ADVISABLE.into_iter().filter(|(flag, option)| is_advised(*flag, option));
    advised.find(|(flag, _)| !request.has(*flag) && !is_useless(*flag)).map(|(flag, _)| flag)
}

/// Judges the last of the attempts of a request, all of which failed.
pub(crate) fn check_last_attempt(evidence: &Evidence, ledger: &Ledger) -> Result<(), Violation> {
    if cannot_succeed(evidence, ledger) || waits_for_a_person(evidence) {
        return Ok(());
    }

    let complaint = evidence.report.complaints.first().cloned().unwrap_or_default();
    Err(Symptom::Stuck.with(complaint))
}

/// Reports whether the request itself is at fault.
fn cannot_succeed(evidence: &Evidence, ledger: &Ledger) -> bool {
    let request = evidence.request;
    let intended = ledger.intended(request);
    let declared = intended.iter().flat_map(|(_, declared)| declared);

    let is_impossible = match request.operation {
        Operation::Deploy => {
            request.job.checkout.mistake.is_some()
                || declared.clone().any(|object| shrinks_a_volume(evidence, object))
                || lacks_its_namespace(&declared.collect::<Vec<_>>())
        }
        Operation::Undeploy => names_another_namespace(evidence, ledger),
        // The revision may not exist.
        Operation::Rollback(_) => intended.is_empty(),
        Operation::Repair => intended.is_empty() || needs_the_files(evidence, ledger),
    };
    is_impossible
        || ledger.involves_broken_image(request)
        || lacks_rights(evidence)
        || needs_the_design(evidence, ledger)
        || prunes_a_namespace_of_others(evidence, ledger)
}

/// Reports whether a prune is right to keep a Namespace that contains somebody else's object.
fn prunes_a_namespace_of_others(evidence: &Evidence, ledger: &Ledger) -> bool {
    let is_named = |key: &Key| {
        let name = format!("{}/{}", key.namespace, key.name);
        let mut complaints = evidence.report.complaints.iter();
        complaints.any(|text| text.contains("outside the deployment") && text.contains(&name))
    };

    evidence.request.operation != Operation::Undeploy
        && evidence
            .after
            .iter()
            .any(|(key, object)| is_named(key) && ledger.owner(object).is_none())
}

/// Reports whether an undeploy by hand is right to advise the namespace of a namesake.
fn names_another_namespace(evidence: &Evidence, ledger: &Ledger) -> bool {
    let job = &evidence.request.job;
    let is_advised = |namespace: &str| {
        let advice = format!("deployed there with namespace {namespace}");
        evidence.report.complaints.iter().any(|text| text.contains(&advice))
    };

    job.environment().is_none() && ledger.namespaces_of_namesakes(job).any(is_advised)
}

/// Reports whether a repair is right to say that the last run stored no revision.
fn needs_the_files(evidence: &Evidence, ledger: &Ledger) -> bool {
    let mut complaints = evidence.report.complaints.iter();
    complaints.any(|text| text.contains("its last run stored none"))
        && !ledger.has_stored_last_version(&evidence.request.job)
}

/// Reports whether the run is right to ask for the design of an adapter's component.
fn needs_the_design(evidence: &Evidence, ledger: &Ledger) -> bool {
    let mut complaints = evidence.report.complaints.iter();
    complaints.any(|text| text.contains("with the design that deployed it"))
        && ledger.scope(evidence.request).iter().any(|id| ledger.may_lack_a_revision(id))
}

/// Reports whether the files contain objects in a namespace that only an earlier version declared.
fn lacks_its_namespace(declared: &[&Value]) -> bool {
    let suffix = DECLARED.trim_start_matches(TAG);
    let is_inside = |object: &&Value| text(&object["metadata"]["namespace"]).ends_with(suffix);
    let is_namespace = |object: &&Value| objects::kind(object) == "Namespace";
    declared.iter().any(is_inside) && !declared.iter().any(is_namespace)
}

fn shrinks_a_volume(evidence: &Evidence, declared: &Value) -> bool {
    let size = |claim: &Value| claim["spec"]["resources"]["requests"]["storage"].to_string();
    let mut live =
        evidence.clusters.iter().filter_map(|name| evidence.after.get(&Key::of(name, declared)));
    objects::kind(declared) == PVC && live.any(|live| size(live) > size(declared))
}

/// Reports whether the run is right to ask for the right to list PVCs.
fn lacks_rights(evidence: &Evidence) -> bool {
    let mut complaints = evidence.report.complaints.iter();
    evidence.request.job.account == Account::Narrow
        && complaints.any(|text| text.to_lowercase().contains("persistentvolumeclaims"))
}

/// Reports whether a person must first undo a protection or a change that the judge can see too.
fn waits_for_a_person(evidence: &Evidence) -> bool {
    let after = &evidence.after;
    let reasons = &evidence.report.reasons;
    let blames = |codes: &[&str]| codes.iter().any(|code| reasons.contains(*code));

    let has_kept_object = after.values().any(snapshot::is_kept);
    let has_used_object = after.keys().any(|key| after.user_of(key).is_some());
    let has_idle_workload =
        after.values().any(|object| objects::is_workload(object) && !snapshot::is_running(object));

    let has_gadget = after.keys().any(|key| key.kind == "Gadget");
    let has_hook = after.values().any(objects::is_hook);

    has_gadget && blames(&["WOULD_DELETE_DATA"])
        || has_hook
            && evidence.request.operation != Operation::Deploy
            && blames(&["OWNED_BY_DESIGN"])
        || has_kept_object && blames(&["KEEP_ANNOTATION", "STILL_NEEDED", "PROTECTED"])
        || has_used_object && blames(&["IN_USE", "STILL_NEEDED"])
        || has_idle_workload && blames(&["NOT_READY"])
}
