//! Finds variables in manifests that are valid as they stand, and most likely do not do what their
//! user expects. Pure.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use switchyard_planner::document::{At, Node, Value};

use super::variables::Variables;

/// Length of the hash that kustomize appends to the name of a generated object.
const HASH_LENGTH: usize = 10;

/// Returns the first variable of the project in a manifest whose variables are not replaced.
pub(super) fn unreplaced(node: &Node<'static>, variables: &Variables) -> Option<(At, String)> {
    let (at, written) = first_variable(node, variables)?;
    let why = format!(
        "{written} would be deployed as this text; add `substitute: true` to the deployment to replace \
         it, or `substitute: false` if this is intended"
    );
    Some((at, why))
}

/// Returns a variable that a generator of kustomize has processed before it could be replaced.
pub(super) fn in_generated(object: &Node<'static>, variables: &Variables) -> Option<(At, String)> {
    let name = object.get(&["metadata", "name"])?.as_str()?;
    let data = object.get(&["data"])?;
    match object.get(&["kind"])?.as_str()? {
        "Secret" => data.as_map()?.iter().find_map(|entry| {
            let decoded = STANDARD.decode(entry.node.as_str()?.replace('\n', "")).ok()?;
            let written = variables.first_in(str::from_utf8(&decoded).ok()?)?.to_owned();
            let why = format!(
                "{written} in the key {} of Secret {name} would be deployed as this text, because \
                 kustomize has encoded it; write a Secret with `stringData` in place of the \
                 secretGenerator",
                entry.key
            );
            Some((object.get(&["metadata", "name"])?.at, why))
        }),
        "ConfigMap" if has_hash(name) => {
            let (at, written) = first_variable(data, variables)?;
            let why = format!(
                "kustomize has computed the hash in the name of ConfigMap {name} before {written} \
                 was replaced, so a new value restarts no pod; put the variable into the pod's \
                 `env` or an annotation of its template, and set `disableNameSuffixHash: true`"
            );
            Some((at, why))
        }
        _ => None,
    }
}

/// kustomize's hashes are hexadecimal, with other letters in place of those that could form words.
fn has_hash(name: &str) -> bool {
    name.rsplit_once('-').is_some_and(|(_, suffix)| {
        suffix.len() == HASH_LENGTH && suffix.chars().all(|c| "2456789bcdfghkmt".contains(c))
    })
}

fn first_variable(node: &Node<'static>, variables: &Variables) -> Option<(At, String)> {
    match &node.value {
        Value::String(text) => Some((node.at, variables.first_in(text)?.to_owned())),
        Value::List(items) => items.iter().find_map(|item| first_variable(item, variables)),
        Value::Map(map) => map.iter().find_map(|entry| first_variable(&entry.node, variables)),
        Value::Null | Value::Bool(_) | Value::Number(_) => None,
    }
}
