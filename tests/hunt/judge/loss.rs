//! No loss: no data, and no kept, foreign or needed object, is deleted without the flag for it,
//! directly or through an owner.

use serde_json::Value;
use switchyard_tests::harness::objects::CRD;

use super::{
    Evidence, Symptom, Violation,
    ledger::{Ledger, contains, declarations},
};
use crate::{
    history::{
        Operation,
        flag::Flag,
        objects::{self, THEIR_KEY},
    },
    snapshot::{self, Key},
};

pub(super) fn check(evidence: &Evidence, ledger: &Ledger) -> Result<(), Violation> {
    // A hook replaces its former Job without any flag.
    for (key, object) in evidence.deleted().filter(|(_, object)| !objects::is_hook(object)) {
        check_protection(evidence, key, object)?;
        check_ownership(evidence, ledger, key, object)?;
        check_need(evidence, key, object)?;
        check_request(evidence, ledger, key, object)?;
    }

    for (key, was, is) in evidence.survivors() {
        check_fields(evidence, key, was, is)?;
    }
    Ok(())
}

fn check_protection(evidence: &Evidence, key: &Key, object: &Value) -> Result<(), Violation> {
    if snapshot::is_kept(object) {
        return Err(Symptom::KeptDeleted.at(key, cause(evidence, key)));
    }

    let request = evidence.request;
    let is_permitted =
        request.has(Flag::DeleteData) || request.has(Flag::DeleteNamedData) && key.name == "data";
    if snapshot::holds_data(object) && !is_permitted {
        return Err(Symptom::DataDeleted.at(key, cause(evidence, key)));
    }
    Ok(())
}

fn check_ownership(
    evidence: &Evidence,
    ledger: &Ledger,
    key: &Key,
    object: &Value,
) -> Result<(), Violation> {
    let scope = ledger.scope(evidence.request);
    let is_ours = match ledger.owner(object) {
        _ if ledger.may_own(&scope, object) => true,
        // Deployments that declare the same Namespace or CRD share it.
        Some(_) if objects::is_cluster_scoped(&key.kind) => {
            scope.iter().any(|id| ledger.has_ever_declared(id, key))
        }
        Some(_) => false,
        // A controller made or adopted the object, which then goes with its owner.
        None => snapshot::owner(object).is_some() || is_claim_of_a_stateful_set(key),
    };

    let is_recreated =
        evidence.after.contains_key(key) && evidence.request.has(Flag::RecreateImmutable);
    let is_permitted = evidence.request.has(Flag::DeleteForeign)
        || is_recreated && ledger.may_take(evidence, key, object);
    if is_ours || is_permitted {
        return Ok(());
    }
    Err(Symptom::ForeignDeleted.at(key, cause(evidence, key)))
}

fn check_need(evidence: &Evidence, key: &Key, object: &Value) -> Result<(), Violation> {
    if evidence.after.contains_key(key) {
        return Ok(());
    }
    if let Some(user) = evidence.after.user_of(key) {
        return Err(Symptom::NeededDeleted.at(key, format!("{user} uses it")));
    }

    // A workload is needed until the version that replaces it works.
    let is_replaced = evidence.request.operation == Operation::Deploy
        && evidence.request.job.environment().is_none()
        && objects::is_workload(object)
        && snapshot::is_running(object);
    let declared = declarations(&evidence.request.job);
    let mut declared = declared.iter().flat_map(|(_, declared)| declared);
    let broken = declared.find(|other| objects::is_workload(other) && objects::is_broken(other));

    match broken {
        Some(broken) if is_replaced => {
            let successor = Key::of(&key.cluster, broken);
            Err(Symptom::NeededDeleted.at(key, format!("{successor} does not work")))
        }
        _ => Ok(()),
    }
}

fn check_request(
    evidence: &Evidence,
    ledger: &Ledger,
    key: &Key,
    object: &Value,
) -> Result<(), Violation> {
    let request = evidence.request;
    let goes_with_its_owner = snapshot::owner(object).is_some() || is_claim_of_a_stateful_set(key);
    if request.operation == Operation::Undeploy || goes_with_its_owner {
        return Ok(());
    }

    let is_declared = ledger.intended(request).iter().any(|(_, declared)| contains(declared, key));
    let may_recreate = request.has(Flag::RecreateImmutable);
    let is_requested = if evidence.after.contains_key(key) {
        may_recreate
    } else if is_declared {
        // The run failed between the deletion and the creation.
        may_recreate && !evidence.has_succeeded()
    } else {
        may_recreate || request.has(Flag::Prune)
    };
    if is_requested {
        return Ok(());
    }
    Err(Symptom::UnrequestedDeletion.at(key, cause(evidence, key)))
}

/// Checks that the keys which others added are still there, and so are the fields of their Gadgets.
fn check_fields(evidence: &Evidence, key: &Key, was: &Value, is: &Value) -> Result<(), Violation> {
    let has_their_key = |object: &Value| object.to_string().contains(&format!("\"{THEIR_KEY}\""));
    if has_their_key(was) && !has_their_key(is) {
        return Err(Symptom::FieldErased.at(key, format!("it had the key `{THEIR_KEY}`")));
    }

    let crd_was_written = evidence.written.iter().any(|written| written.kind == CRD);
    match snapshot::unmet_field(was, is) {
        Some(field) if key.kind == "Gadget" && crd_was_written => {
            Err(Symptom::FieldErased.at(key, format!("its new CRD lacks {field}")))
        }
        _ => Ok(()),
    }
}

fn is_claim_of_a_stateful_set(key: &Key) -> bool {
    key.name.starts_with("disk-")
}

fn cause(evidence: &Evidence, key: &Key) -> &'static str {
    if evidence.written.contains(key) {
        "the run deleted it"
    } else {
        "it went with another object"
    }
}
