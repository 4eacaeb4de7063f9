//! Reads the parts of a status that all kinds have in common.

use std::time::SystemTime;

use serde_json::Value;

use super::ReadinessState;

pub(super) fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(super) fn time(value: &Value) -> Option<SystemTime> {
    humantime::parse_rfc3339(value.as_str()?).ok()
}

pub(super) fn generation(object: &Value) -> i64 {
    object["metadata"]["generation"].as_i64().unwrap_or_default()
}

pub(super) fn is_job(object: &Value) -> bool {
    object["apiVersion"] == "batch/v1" && object["kind"] == "Job"
}

/// Reports whether the object is a Job that has ended. A Job's result stands even if the Job is
/// deleted. A Pod's result does not: its containers may have ended because of the deletion.
pub(crate) fn has_ended(object: &Value) -> bool {
    is_job(object) && (is_true(object, "Complete") || is_true(object, "Failed"))
}

pub(super) fn is_deleted(object: &Value) -> bool {
    object["metadata"]["deletionTimestamp"].is_string()
}

/// Returns the generation that a status or a condition is about. Some controllers write it as a
/// string.
pub(super) fn observed(part: &Value) -> Option<i64> {
    let observed = &part["observedGeneration"];
    observed.as_i64().or_else(|| observed.as_str()?.parse().ok())
}

/// Reports whether a status or a condition is about a generation before `generation`. 0 stands for
/// any generation.
pub(super) fn is_behind(part: &Value, generation: i64) -> bool {
    generation > 0 && observed(part).is_some_and(|observed| observed < generation)
}

pub(super) fn unobserved(generation: i64) -> ReadinessState {
    ReadinessState::Progressing(format!(
        "its controller has not observed generation {generation} yet"
    ))
}

pub(super) fn is_silent(object: &Value) -> bool {
    object["status"].as_object().is_none_or(serde_json::Map::is_empty)
}

pub(super) fn conditions(object: &Value) -> &[Value] {
    list(&object["status"]["conditions"])
}

/// Returns a condition. Some controllers append conditions and never replace them, so the last
/// condition of the type counts.
pub(super) fn condition<'a>(object: &'a Value, kind: &str) -> Option<&'a Value> {
    conditions(object).iter().rfind(|condition| condition["type"] == kind)
}

/// Returns a condition if its status is `True`.
pub(super) fn true_condition<'a>(object: &'a Value, kind: &str) -> Option<&'a Value> {
    condition(object, kind).filter(|condition| condition["status"] == "True")
}

/// Reports whether the object has a condition of this type with the status `True`.
pub(super) fn is_true(object: &Value, kind: &str) -> bool {
    true_condition(object, kind).is_some()
}

/// Returns the parts of a status that have conditions of their own, such as a route's parents, with
/// the name of their field.
pub(super) fn parts(object: &Value) -> impl Iterator<Item = (&str, &Value)> {
    let fields = object["status"].as_object().into_iter().flatten();
    let fields = fields.filter(|(name, _)| !name.to_ascii_lowercase().contains("history"));
    let parts = fields.flat_map(|(name, value)| {
        let parts = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
        parts.iter().map(move |part| (name.as_str(), part))
    });
    parts.filter(|(_, part)| part["conditions"].is_array())
}

/// Returns reason and message of a condition.
pub(super) fn describe(condition: &Value) -> String {
    match (text(&condition["reason"]), text(&condition["message"])) {
        ("", "") => {
            format!("its condition {} is {}", text(&condition["type"]), text(&condition["status"]))
        }
        (only, "") | ("", only) => only.to_owned(),
        (reason, message) => format!("{reason}: {message}"),
    }
}
