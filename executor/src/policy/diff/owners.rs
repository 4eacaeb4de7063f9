//! Finds the field manager that last wrote a field, from the object's managed fields. Pure.

use serde_json::Value;

use super::changes::{Segment, segments};
use crate::{
    policy::managed_fields::{
        Fields, entries,
        member::{self, Item},
    },
    wire::ManagedFields,
};

/// A field manager's last write of an object.
pub(crate) type FieldOwner = ManagedFields;

/// Returns who last wrote the field of `object` at `path`, in the form that [`super::changes`]
/// uses. `None` if nobody owns it, as when the field was removed.
pub(crate) fn owner(object: &Value, path: &str) -> Option<FieldOwner> {
    let path = segments(path)?;
    let owners =
        entries(object).filter_map(|entry| Some((depth(entry.fields()?, object, &path)?, entry)));
    // RFC 3339 times in UTC sort like text.
    let (_, entry) = owners.max_by_key(|(depth, entry)| (*depth, entry.time))?;
    Some(entry.to_header())
}

/// Returns how many segments of the path a manager's tree follows until it owns the field; `None`
/// if it does not.
fn depth<'a>(mut fields: &'a Fields, mut value: &'a Value, path: &[Segment]) -> Option<usize> {
    for (depth, segment) in path.iter().enumerate() {
        if fields.is_empty() && depth > 0 {
            return Some(depth);
        }
        (fields, value) = match segment {
            Segment::Key(key) => (member::get(fields, key)?, &value[key]),
            Segment::Item(ix) => {
                let item = value.get(ix)?;
                let is_meant = |member: &str| {
                    Item::read(member).is_some_and(|selector| selector.stands_for(item, *ix))
                };
                (fields.iter().find(|(member, _)| is_meant(member))?.1.as_object()?, item)
            }
        };
    }
    Some(path.len())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn entry(manager: &str, time: &str, fields: Value) -> Value {
        json!({"manager": manager, "operation": "Update", "time": time, "fieldsV1": fields})
    }

    fn object(entries: &[Value]) -> Value {
        json!({
            "metadata": {"labels": {"a.b/c": "1"}, "managedFields": entries},
            "spec": {
                "replicas": 5,
                "selector": {"app": "web"},
                "containers": [{"name": "side", "image": "s"}, {"name": "web", "image": "w"}],
                "finalizers": ["x", "y"],
            },
        })
    }

    fn manager(object: &Value, path: &str) -> Option<String> {
        owner(object, path).map(|owner| owner.manager)
    }

    #[test]
    fn the_manager_that_owns_the_field_is_named() {
        let object = object(&[
            entry(
                "first",
                "2026-01-01T00:00:00Z",
                json!({"f:spec": {"f:selector": {}, "f:finalizers": {"v:\"y\"": {}}}}),
            ),
            entry("kubectl-edit", "2026-01-02T00:00:00Z", json!({"f:spec": {"f:replicas": {}}})),
            entry(
                "image-updater",
                "2026-01-03T00:00:00Z",
                json!({
                    "f:metadata": {"f:labels": {".": {}, "f:a.b/c": {}}},
                    "f:spec": {"f:containers": {"k:{\"name\":\"web\"}": {".": {}, "f:image": {}}}},
                }),
            ),
        ]);
        for (path, wanted) in [
            ("spec.replicas", Some("kubectl-edit")),
            ("spec.containers[1].image", Some("image-updater")),
            ("spec.containers[0].image", None),
            ("spec.finalizers[1]", Some("first")),
            ("metadata.labels[\"a.b/c\"]", Some("image-updater")),
            // Owned as a whole.
            ("spec.selector.app", Some("first")),
            ("spec.gone", None),
        ] {
            assert_eq!(manager(&object, path).as_deref(), wanted, "{path}");
        }
    }

    #[test]
    fn of_several_owners_the_last_to_write_is_named() {
        let fields = json!({"f:spec": {"f:replicas": {}}});
        let object = object(&[
            entry("late", "2026-01-02T00:00:00Z", fields.clone()),
            entry("early", "2026-01-01T00:00:00Z", fields),
        ]);
        let owner = owner(&object, "spec.replicas").unwrap();
        assert_eq!((owner.manager.as_str(), owner.time.as_str()), ("late", "2026-01-02T00:00:00Z"));
    }
}
