//! Finds masks in the values of a chart. The planner refuses them in objects.

use serde_json::Value;
use switchyard_proto::mask::{self, ALLOW_MASK, MASK};

use crate::error::{Error, Result};

/// Reports whether an object, given as JSON, is meant to have the mask.
pub(crate) fn is_allowed_by(json: &str) -> bool {
    json.contains(ALLOW_MASK)
        && serde_json::from_str::<Value>(json)
            .is_ok_and(|object| object["metadata"]["annotations"][ALLOW_MASK] == "true")
}

/// Takes the values of a chart as JSON. A template may hash or encode the mask, so that the planner
/// does not see it in any object.
pub(crate) fn refuse_in_values(json: &str) -> Result<()> {
    if json.contains(MASK) && serde_json::from_str(json).is_ok_and(|values| is_within(&values)) {
        return Err(Error::Usage(format!(
            "the chart would be deployed with the mask {MASK} in place of a value; use the output \
             of `get values` with --show-secrets. If that text is intended, annotate one of its \
             objects with `{ALLOW_MASK}: \"true\"`"
        )));
    }
    Ok(())
}

fn is_within(value: &Value) -> bool {
    match value {
        Value::String(text) => mask::stands_for_a_value(text),
        Value::Array(items) => items.iter().any(is_within),
        Value::Object(fields) => fields.values().any(is_within),
        Value::Null | Value::Bool(_) | Value::Number(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn values_are_refused_only_if_the_mask_stands_for_one() {
        let masked = json!({"users": [{"password": MASK}]});
        let mentioned = json!({"filter": "gsub(line, pattern, \"[redacted]\")"});

        assert!(refuse_in_values(&masked.to_string()).is_err());
        assert!(refuse_in_values(&mentioned.to_string()).is_ok());
    }

    #[test]
    fn only_the_annotation_allows_the_mask() {
        let annotated = json!({"metadata": {"annotations": {ALLOW_MASK: "true"}}});

        assert!(is_allowed_by(&annotated.to_string()));
        assert!(!is_allowed_by(&json!({"data": {ALLOW_MASK: "true"}}).to_string()));
    }
}
