//! Finds the field manager that last wrote a field, from the object's managed fields (L5). Pure.
//!
//! `fieldsV1` is a tree of the fields that a manager owns
//! (<https://kubernetes.io/docs/reference/using-api/server-side-apply/#field-management>): `f:` for the keys of a map, `k:` and
//! `v:` for the items of a list by key and by value, `i:` by position. A node without children owns everything below it.

use serde_json::{Map, Value};

use super::changes::{Segment, segments};
use crate::policy::proof::Item;

/// A field manager's last write of an object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct FieldOwner {
    pub(crate) manager: String,
    /// `Apply` or `Update`.
    pub(crate) operation: String,
    /// Empty for the object itself.
    pub(crate) subresource: String,
    /// In RFC 3339 format; empty if the object does not state it.
    pub(crate) time: String,
}

/// Returns who last wrote the field of `object` at `path`, in the form that [`super::changes`] uses. `None` if nobody owns it, as when
/// the field was removed.
pub(crate) fn owner(object: &Value, path: &str) -> Option<FieldOwner> {
    let path = segments(path)?;
    let entries = object["metadata"]["managedFields"].as_array()?;
    let owners = entries.iter().filter_map(|entry| Some((depth(&entry["fieldsV1"], object, &path)?, entry)));
    let text = |entry: &Value, key: &str| entry[key].as_str().unwrap_or_default().to_owned();
    // RFC 3339 times in UTC sort like text.
    let (_, entry) = owners.max_by_key(|(depth, entry)| (*depth, text(entry, "time")))?;
    let [manager, operation, subresource, time] =
        ["manager", "operation", "subresource", "time"].map(|key| text(entry, key));
    Some(FieldOwner { manager, operation, subresource, time })
}

/// Returns how many segments of the path a manager's tree follows until it owns the field; `None` if it does not.
fn depth(fields: &Value, object: &Value, path: &[Segment]) -> Option<usize> {
    let (mut fields, mut value) = (fields, object);
    for (depth, segment) in path.iter().enumerate() {
        let members = fields.as_object()?;
        if members.is_empty() && depth > 0 {
            return Some(depth);
        }
        (fields, value) = match segment {
            Segment::Key(key) => (members.get(&format!("f:{key}"))?, value.get(key).unwrap_or(&Value::Null)),
            Segment::Item(ix) => {
                let item = value.get(ix)?;
                (member(members, item, *ix)?, item)
            }
        };
    }
    Some(path.len())
}

/// Returns the node that stands for an item of a list.
fn member<'a>(members: &'a Map<String, Value>, item: &Value, ix: usize) -> Option<&'a Value> {
    let is_meant = |name: &str| match Item::read(name) {
        Some(Item::Key(key)) => key.iter().all(|(name, value)| item.get(name) == Some(value)),
        Some(Item::Value(value)) => value == *item,
        Some(Item::Position(position)) => position == ix,
        None => false,
    };
    members.iter().find(|(name, _)| is_meant(name)).map(|(_, below)| below)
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
