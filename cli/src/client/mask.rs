//! Finds the objects that are meant to have the mask.

use serde_json::Value;
use switchyard_proto::mask::ALLOW_MASK;

/// Reports whether an object, given as JSON, is meant to have the mask.
pub(crate) fn is_allowed_by(json: &str) -> bool {
    json.contains(ALLOW_MASK)
        && serde_json::from_str::<Value>(json)
            .is_ok_and(|object| object["metadata"]["annotations"][ALLOW_MASK] == "true")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_annotation_allows_the_mask() {
        let annotated = json!({"metadata": {"annotations": {ALLOW_MASK: "true"}}});

        assert!(is_allowed_by(&annotated.to_string()));
        assert!(!is_allowed_by(&json!({"data": {ALLOW_MASK: "true"}}).to_string()));
    }
}
