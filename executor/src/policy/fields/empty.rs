//! Empty values in a custom resource that only server-side apply refuses.
//!
//! Any other request drops a null that the schema does not allow. And an apply turns a map or list into null if it removes its last
//! member, even though the manifest has `{}` or `[]` there.

use serde_json::Value;

use crate::policy::responses::failure::Cause;

/// A field of the manifest.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Place {
    /// As an API server names it: `spec.ports[0].name`.
    pub(crate) field: String,
    /// As a JSON pointer.
    pub(crate) pointer: String,
}

/// Removes the nulls that a refusal names, and returns their fields.
pub(crate) fn drop_nulls(manifest: &mut Value, causes: &[Cause]) -> Vec<String> {
    let nulls = named(manifest, causes, Value::is_null);
    let remove = |Place { field, pointer }: Place| {
        let (holder, key) = pointer.rsplit_once('/')?;
        let key = key.replace("~1", "/").replace("~0", "~");
        manifest.pointer_mut(holder)?.as_object_mut()?.shift_remove(&key).map(|_| field)
    };
    nulls.into_iter().filter_map(remove).collect()
}

/// Returns the empty maps and lists of the manifest that a refusal names.
pub(crate) fn refused(manifest: &Value, causes: &[Cause]) -> Vec<Place> {
    let is_empty =
        |it: &Value| it.as_object().is_some_and(|it| it.is_empty()) || it.as_array().is_some_and(Vec::is_empty);
    // The items of a list may have other positions in the live object.
    named(manifest, causes, is_empty).into_iter().filter(|it| !it.field.contains('[')).collect()
}

/// Keys can have dots, so a field's name cannot be split. It is compared with the name of each value instead.
fn named(manifest: &Value, causes: &[Cause], is_wanted: fn(&Value) -> bool) -> Vec<Place> {
    let (mut found, mut pending) = (Vec::new(), vec![(String::new(), String::new(), manifest)]);
    while let Some((field, pointer, value)) = pending.pop() {
        match value {
            _ if !causes.iter().any(|cause| cause.field.starts_with(&field)) => {}
            _ if is_wanted(value) && causes.iter().any(|cause| cause.field == field) => {
                found.push(Place { field, pointer });
            }
            Value::Object(map) => pending.extend(map.iter().map(|(key, value)| {
                let field = if field.is_empty() { key.clone() } else { format!("{field}.{key}") };
                (field, format!("{pointer}/{}", key.replace('~', "~0").replace('/', "~1")), value)
            })),
            Value::Array(items) => pending.extend(
                items.iter().enumerate().map(|(ix, item)| (format!("{field}[{ix}]"), format!("{pointer}/{ix}"), item)),
            ),
            _ => {}
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_what_the_refusal_names_is_found() {
        let cause = |field: &str| Cause { field: field.into(), reason: String::new(), message: String::new() };
        let causes = ["spec.a.b/c", "spec.list[0].x", "spec.list[1]", "spec.map", "spec.text"].map(cause);
        let spec =
            json!({"a.b/c": null, "allowed": null, "list": [{"x": null}, null], "map": {}, "more": {}, "text": ""});
        let mut manifest = json!({"spec": spec});

        assert_eq!(drop_nulls(&mut manifest, &causes), ["spec.list[0].x", "spec.a.b/c"]);

        assert_eq!(manifest["spec"], json!({"allowed": null, "list": [{}, null], "map": {}, "more": {}, "text": ""}));
        assert_eq!(refused(&manifest, &causes), [Place { field: "spec.map".into(), pointer: "/spec/map".into() }]);
    }
}
