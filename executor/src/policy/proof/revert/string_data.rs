//! Finds the keys of a Secret that a run has overwritten through `stringData`. Pure.
//!
//! The API server copies `stringData` into `data` after it has checked for conflicts and recorded
//! the managers. So whoever had set such a key in `data` still owns it, although it now has the
//! run's value. Only the value shows who has written it last.

use base64::{Engine, prelude::BASE64_STANDARD};
use serde_json::Value;

/// Returns the keys of `data` that existed `before` the run, and `now` have the value that the run
/// has `planned` as `stringData`.
pub(crate) fn overwritten_keys<'a>(
    before: &Value,
    planned: &'a Value,
    now: &Value,
) -> Vec<&'a str> {
    if planned["kind"] != "Secret" || planned["apiVersion"] != "v1" {
        return Vec::new();
    }

    let mut keys = Vec::new();
    for (key, value) in planned["stringData"].as_object().into_iter().flatten() {
        let Some(text) = value.as_str() else { continue };

        if before["data"][key].is_string() && now["data"][key] == BASE64_STANDARD.encode(text) {
            keys.push(key.as_str());
        }
    }
    keys
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn key_is_overwritten_only_while_it_has_the_value_of_the_run() {
        let old = BASE64_STANDARD.encode("old");
        let new = BASE64_STANDARD.encode("new");
        let hotfix = BASE64_STANDARD.encode("hotfix");

        let before = json!({"data": {"written": old, "fixed": old, "other": old}});
        let planned = json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "stringData": {"written": "new", "fixed": "new", "added": "new"},
        });
        let now = json!({"data": {"written": new, "fixed": hotfix, "other": new, "added": new}});

        assert_eq!(overwritten_keys(&before, &planned, &now), ["written"]);
    }
}
