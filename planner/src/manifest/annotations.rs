//! Checks the annotations that tell the executor how to treat an object. With a misspelled key or
//! value, the executor would overwrite or delete what it was meant to leave alone.

use switchyard_proto::{ASSUME_READY, hooks::GENERATE_NAME, mask::ALLOW_MASK};
use switchyard_service::ciphertext::ALLOW_CIPHERTEXT;

use crate::{
    design::resembles,
    document::{At, Entry, Map, Node},
    problem::quoted,
};

const PREFIX: &str = "switchyard.dev/";
const APPLY: &str = "switchyard.dev/apply";
const IGNORE_FIELDS: &str = "switchyard.dev/ignore-fields";
const ON_IMMUTABLE: &str = "switchyard.dev/on-immutable";
/// The annotations that users write.
const OF_USERS: [&str; 7] = [
    "switchyard.dev/keep",
    APPLY,
    IGNORE_FIELDS,
    ON_IMMUTABLE,
    ASSUME_READY,
    ALLOW_CIPHERTEXT,
    ALLOW_MASK,
];
/// The annotations that the services put on hooks.
const OF_HOOKS: [&str; 2] = [GENERATE_NAME, "switchyard.dev/hook-run"];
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

/// Returns key, position and message for each annotation with an unknown key or a wrong value.
pub(crate) fn wrong(configuration: &Map<'_>) -> Vec<(String, At, String)> {
    const MOST: usize = 20;

    let annotations = configuration.find(&["metadata", "annotations"]).and_then(Node::as_map);
    let found = annotations.into_iter().flat_map(Map::iter).filter_map(|Entry { key, node }| {
        let why = unknown_key(key).or_else(|| wrong_value(key, node))?;
        Some((key.to_string(), node.at, why))
    });
    found.take(MOST).collect()
}

/// Finds a key under our prefix that nothing reads, and one of our names under a misspelled prefix.
fn unknown_key(key: &str) -> Option<String> {
    if OF_USERS.contains(&key) || OF_HOOKS.contains(&key) {
        return None;
    }

    let (prefix, name) = key.split_once('/')?;
    let meant = || OF_USERS.into_iter().find(|known| resembles(name, &known[PREFIX.len()..]));
    let is_near_prefix = prefix.starts_with("switchyard") || resembles(prefix, PREFIX);
    match is_near_prefix.then(meant)? {
        Some(known) => Some(format!("the key is unknown; did you mean `{known}`?")),
        None if key.starts_with(PREFIX) => {
            Some(format!("the key is unknown; the known ones are {}", OF_USERS.join(", ")))
        }
        None => None,
    }
}

fn wrong_value(key: &str, node: &Node<'_>) -> Option<String> {
    if ![APPLY, IGNORE_FIELDS, ON_IMMUTABLE, ASSUME_READY].contains(&key) {
        return None;
    }

    match (key, node.as_str().map(str::trim)) {
        (_, None) => Some(format!("it is {}, and must be a string", node.value.type_name())),
        (APPLY, Some(value)) if value.eq_ignore_ascii_case("paused") => Some(
            "no later deployment could remove `paused`; set it on the live object, with \
             `kubectl annotate`"
                .to_owned(),
        ),
        (APPLY, Some(value)) => other_than(value, "create-only"),
        (ON_IMMUTABLE, Some(value)) => other_than(value, "recreate"),
        (ASSUME_READY, Some(value)) => other_than(value, "false").and(other_than(value, "true")),
        (_, Some(list)) => list
            .split([',', '\n'])
            .map(str::trim)
            .filter(|pointer| !pointer.is_empty())
            .find_map(no_pointer),
    }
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
