//! Finds the fields of a manifest that only server-side apply refuses.
//!
//! Any other request drops unknown fields, and a null that the schema of a custom resource does not
//! allow. And an apply turns a map or list into null if it removes its last member, even though the
//! manifest has `{}` or `[]` there.

use serde_json::Value;

use crate::policy::{
    managed_fields::is_empty_collection,
    responses::{FailureCause, classify},
};

/// Removes the nulls that a refusal names, and returns their fields.
pub(crate) fn drop_nulls<'c>(manifest: &mut Value, causes: &'c [FailureCause]) -> Vec<&'c str> {
    causes
        .iter()
        .filter(|cause| remove(manifest, cause, Value::is_null))
        .map(|cause| cause.field.as_str())
        .collect()
}

/// Removes the fields that a refusal calls unknown, and returns them.
pub(crate) fn drop_unknown<'c>(manifest: &mut Value, causes: &'c [FailureCause]) -> Vec<&'c str> {
    let unknown = causes.iter().filter(|cause| cause.message == classify::UNKNOWN_FIELD);
    unknown
        .filter(|cause| remove(manifest, cause, |_| true))
        .map(|cause| cause.field.as_str())
        .collect()
}

/// Returns JSON pointers to the empty maps and lists that a refusal names.
pub(crate) fn empty(manifest: &Value, causes: &[FailureCause]) -> Vec<String> {
    // The items of a list may have other positions in the live object.
    let pointers = causes
        .iter()
        .filter(|cause| !cause.field.contains('['))
        .filter_map(|cause| locate(manifest, &cause.field));
    pointers.filter(|pointer| manifest.pointer(pointer).is_some_and(is_empty_collection)).collect()
}

fn remove(manifest: &mut Value, cause: &FailureCause, is_meant: fn(&Value) -> bool) -> bool {
    let pointer = locate(manifest, &cause.field)
        .filter(|pointer| manifest.pointer(pointer).is_some_and(is_meant));
    let Some((holder, key)) = pointer.as_deref().and_then(|pointer| pointer.rsplit_once('/'))
    else {
        return false;
    };
    let holder = manifest.pointer_mut(holder).and_then(Value::as_object_mut);
    holder
        .and_then(|holder| holder.shift_remove(&key.replace("~1", "/").replace("~0", "~")))
        .is_some()
}

/// Returns the JSON pointer of a field such as `spec.ports[0].name` or
/// `spec.containers[name="a"].image`.
fn locate(value: &Value, field: &str) -> Option<String> {
    match value {
        _ if field.is_empty() => Some(String::new()),
        // Keys can have dots, so the field cannot be split beforehand.
        Value::Object(map) => map.iter().find_map(|(key, value)| {
            let rest = field.strip_prefix('.').unwrap_or(field).strip_prefix(key.as_str());
            let below = locate(
                value,
                rest.filter(|rest| rest.is_empty() || rest.starts_with(['.', '[']))?,
            )?;
            Some(format!("/{}{below}", key.replace('~', "~0").replace('/', "~1")))
        }),
        Value::Array(items) => {
            let (selector, rest) = field.strip_prefix('[')?.split_once(']')?;
            // A key that the item lacks has its default, as `protocol` does.
            let has = |item: &Value, pair: &str| {
                let (key, text) = pair.split_once('=').unwrap_or((pair, ""));
                item.get(key).is_none_or(|actual| {
                    serde_json::from_str::<Value>(text).is_ok_and(|wanted| wanted == *actual)
                })
            };
            let by_keys =
                || items.iter().position(|item| selector.split(',').all(|pair| has(item, pair)));
            let index = selector.parse().ok().or_else(by_keys)?;
            Some(format!("/{index}{}", locate(items.get(index)?, rest)?))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_what_the_refusal_names_is_found() {
        let cause = |field: &str, message: &str| FailureCause {
            field: field.into(),
            reason: String::new(),
            message: message.into(),
        };
        let causes = ["spec.a.b/c", "spec.list[0].x", "spec.list[2]", "spec.map", "spec.text"]
            .map(|field| cause(field, "invalid"));
        let list = json!([{"name": "a", "x": null, "y": 1}, {"name": "b", "y": 1}, null]);
        let mut manifest = json!({
            "spec": {
                "a": 1,
                "a.b/c": null,
                "allowed": null,
                "list": list,
                "map": {},
                "more": {},
                "text": "",
            },
        });

        assert_eq!(drop_nulls(&mut manifest, &causes), ["spec.a.b/c", "spec.list[0].x"]);
        assert_eq!(drop_unknown(&mut manifest, &causes), [""; 0]);
        assert_eq!(
            drop_unknown(
                &mut manifest,
                &[cause(r#"spec.list[name="b"].y"#, classify::UNKNOWN_FIELD)]
            )
            .len(),
            1
        );

        let list = json!([{"name": "a", "y": 1}, {"name": "b"}, null]);
        assert_eq!(
            manifest["spec"],
            json!({"a": 1, "allowed": null, "list": list, "map": {}, "more": {}, "text": ""})
        );
        assert_eq!(empty(&manifest, &causes), ["/spec/map"]);
    }
}
