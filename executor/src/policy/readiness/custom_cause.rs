//! Says why a custom resource is not ready, from its conditions and events and from those of the
//! objects that it owns. Its own `Ready` often says only that work has begun.

use serde_json::Value;
use switchyard_service::status::capped;

use super::{
    status::{conditions, describe, is_true, list, text},
    words::{Meaning, Words},
};

/// Longest text of one condition or event, in bytes.
const LONGEST_QUOTE: usize = 400;
/// Number of conditions of one object that are quoted.
const MOST_CONDITIONS: usize = 3;
/// Number of owned objects that are named.
const MOST_OWNED: usize = 3;

/// Returns the objects among `listed` that `owner` owns at any depth, and that have trouble. Those
/// at the end of a chain come first, since they are closest to the cause.
pub(crate) fn troubled_dependents<'a>(owner: &Value, listed: &'a [Value]) -> Vec<&'a Value> {
    let mut uids = vec![&owner["metadata"]["uid"]];
    let mut owned = Vec::new();
    let mut next = 0;
    while let Some(&uid) = uids.get(next) {
        next += 1;
        for object in listed {
            let metadata = &object["metadata"];
            let is_owned =
                list(&metadata["ownerReferences"]).iter().any(|link| link["uid"] == *uid);
            if is_owned && !uids.contains(&&metadata["uid"]) {
                uids.push(&metadata["uid"]);
                owned.push(object);
            }
        }
    }

    let has_trouble = |object: &&Value| !is_true(object, "Ready") && !trouble(object).is_empty();
    owned.into_iter().rev().filter(has_trouble).take(MOST_OWNED).collect()
}

/// Returns what speaks against an object, each part as a text. `events` are those of the object.
pub(crate) fn findings(object: &Value, events: &[Value]) -> Vec<String> {
    let mut findings = trouble(object);

    let warnings = events.iter().filter(|event| event["type"] == "Warning");
    let latest = warnings.max_by_key(|event| text(&event["lastTimestamp"]));
    if let Some(event) = latest
        && !findings.iter().any(|finding| finding.contains(text(&event["message"])))
    {
        findings.push(capped(&describe(event), LONGEST_QUOTE));
    }
    findings
}

/// Returns the conditions that speak against an object or, without any, its phase if that is bad.
fn trouble(object: &Value) -> Vec<String> {
    let failing = conditions(object).iter().filter(|condition| is_failing(condition));
    let quoted: Vec<String> = failing
        .take(MOST_CONDITIONS)
        .map(|condition| capped(&describe(condition), LONGEST_QUOTE))
        .collect();
    if !quoted.is_empty() {
        return quoted;
    }

    let status = &object["status"];
    let phase = ["state", "phase"].into_iter().find_map(|field| status[field].as_str());
    let explanation = ["reason", "message"].into_iter().find_map(|field| status[field].as_str());
    match phase.zip(explanation) {
        Some((phase, why)) if Words::of(phase).as_phase() != Some(Meaning::Good) => {
            vec![capped(&format!("{phase}: {why}"), LONGEST_QUOTE)]
        }
        _ => Vec::new(),
    }
}

fn is_failing(condition: &Value) -> bool {
    let holds = condition["status"] == "True";
    let reason = Words::of(text(&condition["reason"])).as_phase();
    match Words::of(text(&condition["type"])).as_condition() {
        Some(Meaning::Good | Meaning::Stage) => !holds,
        Some(Meaning::Bad | Meaning::Final) => holds,
        // Work that has ended may have ended in a failure, as with `Issuing: False (Failed)`.
        Some(Meaning::Busy) | None => matches!(reason, Some(Meaning::Bad | Meaning::Final)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn object(uid: &str, owner: &str, status: Value) -> Value {
        json!({"metadata": {"uid": uid, "ownerReferences": [{"uid": owner}]}, "status": status})
    }

    fn with(kind: &str, status: &str, reason: &str) -> Value {
        json!({"conditions": [{"type": kind, "status": status, "reason": reason}]})
    }

    #[test]
    fn end_of_a_chain_of_owned_objects_is_blamed_first() {
        let listed = [
            object("challenge", "order", json!({"state": "pending", "reason": "no DNS record"})),
            object("order", "request", json!({"state": "pending"})),
            object("request", "certificate", with("Ready", "False", "Pending")),
            object("former request", "certificate", with("Ready", "True", "Issued")),
            object("of another", "other", with("Ready", "False", "Denied")),
        ];
        // An owner reference can be wrong, and must not make the search endless.
        let certificate = object("certificate", "challenge", Value::Null);

        let blamed = troubled_dependents(&certificate, &listed);

        let causes: Vec<_> = blamed.iter().flat_map(|object| findings(object, &[])).collect();
        assert_eq!(causes, ["pending: no DNS record", "Pending"]);
    }

    #[test]
    fn work_that_has_ended_counts_only_if_it_has_failed() {
        let of = |status| findings(&object("a", "b", status), &[]);
        assert_eq!(of(with("Issuing", "False", "Failed")), ["Failed"]);
        assert_eq!(of(with("Degraded", "True", "DiskFull")), ["DiskFull"]);
        assert!(of(with("Issuing", "False", "Issued")).is_empty());
        assert!(of(with("Degraded", "False", "NoErrors")).is_empty());
    }
}
