//! Checks the annotations that tell the executor how to apply an object. With a misspelled value,
//! the executor would overwrite what it was meant to leave alone.

use crate::document::{At, Map, Node};
use crate::problem::quoted;

const APPLY: &str = "switchyard.dev/apply";
const IGNORE_FIELDS: &str = "switchyard.dev/ignore-fields";
const ON_IMMUTABLE: &str = "switchyard.dev/on-immutable";
/// Fields that identify an object or hold its ownership metadata.
const NOT_IGNORABLE: [&str; 8] = [
    "/apiVersion",
    "/kind",
    "/metadata",
    "/metadata/name",
    "/metadata/namespace",
    "/metadata/labels",
    "/metadata/annotations",
    "/metadata/labels/design.meshery.io~1id",
];

/// Returns key, position and message for each of these annotations that has a wrong value.
pub(crate) fn wrong(configuration: &Map<'_>) -> Vec<(&'static str, At, String)> {
    let Some(metadata) = configuration.get("metadata") else { return Vec::new() };
    [APPLY, IGNORE_FIELDS, ON_IMMUTABLE]
        .into_iter()
        .filter_map(|key| check(metadata, key))
        .collect()
}

fn check(metadata: &Node<'_>, key: &'static str) -> Option<(&'static str, At, String)> {
    let node = metadata.get(&["annotations", key])?;
    let why = match (key, node.as_str().map(str::trim)) {
        (_, None) => format!("it is {}, and must be a string", node.value.type_name()),
        (APPLY, Some(value)) if value.eq_ignore_ascii_case("paused") => {
            "no later deployment could remove `paused`; set it on the live object, with \
             `kubectl annotate`"
                .to_owned()
        }
        (APPLY, Some(value)) => other_than(value, "create-only")?,
        (ON_IMMUTABLE, Some(value)) => other_than(value, "recreate")?,
        (_, Some(list)) => list
            .split([',', '\n'])
            .map(str::trim)
            .filter(|pointer| !pointer.is_empty())
            .find_map(no_pointer)?,
    };
    Some((key, node.at, why))
}

fn other_than(value: &str, wanted: &str) -> Option<String> {
    (!value.eq_ignore_ascii_case(wanted))
        .then(|| format!("{} is unknown; write `{wanted}`", quoted(value)))
}

/// Returns why a text is no JSON pointer (RFC 6901) to a field that can be ignored.
fn no_pointer(text: &str) -> Option<String> {
    let why = if !text.starts_with('/')
        || text.split('/').skip(1).any(str::is_empty)
        || text.contains(" /")
    {
        "is not a JSON pointer; write it like `/spec/replicas`, and separate several with commas"
    } else if text.split('~').skip(1).any(|rest| !rest.starts_with(['0', '1'])) {
        "has a `~` that is neither `~0` (for `~`) nor `~1` (for `/`)"
    } else if text.split('/').any(|token| token == "*") {
        "has a wildcard; name each field, and list items by their position, such as \
         `/webhooks/0/failurePolicy`"
    } else if NOT_IGNORABLE.contains(&text) {
        "identifies the object or holds Switchyard's marks; name single labels and annotations"
    } else if (text.starts_with("/metadata/labels/") || text.starts_with("/metadata/annotations/"))
        && text.matches('/').count() > 3
    {
        "has a `/` within a key; write it as `~1`"
    } else {
        return None;
    };
    Some(format!("{} {why}", quoted(text)))
}
