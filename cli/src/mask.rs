//! The mask that stands for a secret value in output, and that must not come back as input.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::Value;

use crate::render::{self, Screen};

pub(crate) const MASK: &str = "[redacted]";
/// The base64 of the mask's first nine bytes, which does not depend on what follows them.
const ENCODED: &str = "W3JlZGFjdGVk";
/// Annotation of an object that is meant to have the mask, as the settings of a log filter may.
pub(crate) const ALLOWED: &str = "switchyard.dev/allow-mask";

/// Says that some output has masks, if it has. It looks like input, and may well go into a file.
pub(crate) fn warn_if_in(outputs: &[String], screen: &Screen) {
    if outputs.iter().any(|output| output.contains(MASK)) {
        screen.note_once(render::caution(&format!(
            "secret values are printed as {MASK}, so this output cannot be deployed; \
             --show-secrets prints them"
        )));
    }
}

/// How an object relates to the mask.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MaskUse {
    None,
    InPlaceOfAValue,
    Allowed,
}

/// Takes an object as JSON.
pub(crate) fn use_in_object(json: &str) -> MaskUse {
    if ![MASK, ENCODED, ALLOWED].iter().any(|word| json.contains(word)) {
        return MaskUse::None;
    }

    let object: Value = serde_json::from_str(json).unwrap_or_default();
    if object["metadata"]["annotations"][ALLOWED] == "true" {
        return MaskUse::Allowed;
    }

    let encoded = object["data"].as_object().into_iter().flat_map(|data| data.values());
    let mut decoded = encoded.filter_map(|value| STANDARD.decode(value.as_str()?).ok());
    let is_in_data = object["kind"] == "Secret"
        && decoded.any(|bytes| stands_for_a_value(&String::from_utf8_lossy(&bytes)));
    if is_in_data || (object["kind"] != "CustomResourceDefinition" && is_within(&object)) {
        MaskUse::InPlaceOfAValue
    } else {
        MaskUse::None
    }
}

/// Takes the values of a chart as JSON.
pub(crate) fn is_in_values(json: &str) -> bool {
    json.contains(MASK) && serde_json::from_str(json).is_ok_and(|values| is_within(&values))
}

fn is_within(value: &Value) -> bool {
    match value {
        Value::String(text) => stands_for_a_value(text),
        Value::Array(items) => items.iter().any(is_within),
        Value::Object(fields) => fields.values().any(is_within),
        Value::Null | Value::Bool(_) | Value::Number(_) => false,
    }
}

/// Reports whether the mask is a whole line of a text, or the value of a setting in it, as in
/// `password=[redacted]` and in a URL. Within a sentence or a script it is just a word.
fn stands_for_a_value(text: &str) -> bool {
    text.lines().any(|line| {
        line.match_indices(MASK).any(|(start, _)| {
            let before = line[..start].trim_end();
            line.trim() == MASK || before.ends_with([':', '='])
        })
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn mask_counts_only_where_it_stands_for_a_value() {
        let allowed = json!({"annotations": {ALLOWED: "true"}});
        for (object, wanted) in [
            (
                json!({"kind": "Secret", "data": {"a": STANDARD.encode(MASK)}}),
                MaskUse::InPlaceOfAValue,
            ),
            (json!({"kind": "Secret", "data": {"a": MASK}}), MaskUse::InPlaceOfAValue),
            (json!({"data": {"url": "postgres://app:[redacted]@db"}}), MaskUse::InPlaceOfAValue),
            (json!({"data": {"pem": "[redacted]\n[redacted]\n"}}), MaskUse::InPlaceOfAValue),
            (json!({"data": {"lua": "gsub(line, pattern, \"[redacted]\")"}}), MaskUse::None),
            (json!({"metadata": allowed, "data": {"a": MASK}}), MaskUse::Allowed),
        ] {
            assert_eq!(use_in_object(&object.to_string()), wanted, "{object}");
        }
    }
}
