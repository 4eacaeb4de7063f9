//! Finds the fields of the design that somebody else has changed during a run, and that the run
//! itself has not. A rollback neither sets them back nor conflicts with them. Pure.

use serde_json::Value;

use crate::{
    plan::quantity::Quantity,
    policy::managed_fields::{
        self, Entries, Fields, applied_fields, entries, is_empty_collection,
        member::{self, Item},
        path,
    },
};

/// The states of an object that tell who has changed a field.
struct Sides<'a> {
    before: &'a Value,
    found: &'a Value,
    manager: &'a str,
}

/// Returns the object `before` a run as if the changes of others had come before the run too: with
/// their values, and no longer owned by `manager`. `planned` is what the run has applied, and
/// `found` is the object now.
pub(crate) fn with_changes_of_others(
    before: &Value,
    planned: &Value,
    found: &Value,
    manager: &str,
) -> Value {
    let Some(ours) = applied_fields(before, manager) else {
        return before.clone();
    };
    let mut changed = Vec::new();
    Sides { before, found, manager }.collect(ours, Some(planned), &mut Vec::new(), &mut changed);
    let mut object = before.clone();
    let mut owners = Entries::of(before, |_| true);
    for path in changed {
        path::replace(&mut object, &path, path::value(found, &path).cloned());
        owners.disown(&path);
    }
    managed_fields::replaced(&object, owners.into_json())
}

impl Sides<'_> {
    /// Adds the paths below `path` that only others have changed. `ours` and `planned` are those at
    /// `path`.
    fn collect(
        &self,
        ours: &Fields,
        planned: Option<&Value>,
        path: &mut Vec<String>,
        changed: &mut Vec<Vec<String>>,
    ) {
        for (member, below) in member::with_fields(ours) {
            path.push(member.clone());
            let planned = planned.and_then(|planned| declared(planned, member));
            match (path::value(self.before, path), path::value(self.found, path)) {
                (None, _) => {}
                (Some(before), Some(found)) if before == found => {}
                (Some(_), Some(_)) if !member::is_leaf(below) => {
                    self.collect(below, planned, path, changed)
                }
                (Some(before), found) => {
                    let is_as_before = is_declared_as_before(below, planned, before);
                    if self.is_by_others(path, planned, found) && (is_as_before || is_scale(path)) {
                        changed.push(path.clone());
                    }
                }
            }
            path.pop();
        }
    }

    /// Reports whether a field cannot have got its present value from the run.
    fn is_by_others(
        &self,
        path: &[String],
        planned: Option<&Value>,
        found: Option<&Value>,
    ) -> bool {
        let Some(found) = found else { return planned.is_some_and(|planned| !is_empty(planned)) };
        let mut owners = entries(self.found).filter(|entry| entry.at(path).is_some()).peekable();
        // Scaling records no manager for a field that has none, and a run that drops the field
        // leaves the default.
        let is_scaled_without_manager = is_scale(path) && owners.peek().is_none() && *found != 1;
        is_scaled_without_manager || owners.any(|entry| !entry.is_applied_by(self.manager))
    }
}

/// The number of replicas stays as somebody has set it, even if the run has changed it too. Setting
/// it back could take production down, and a conflict would leave the bad version in place.
fn is_scale(path: &[String]) -> bool {
    path.iter().map(|name| member::key(name)).eq([Some("spec"), Some("replicas")])
}

/// Returns the part of a manifest that a member stands for. An item may lack a key that has a
/// default, as a port lacks its protocol.
fn declared<'a>(parent: &'a Value, name: &str) -> Option<&'a Value> {
    let Some(item) = Item::read(name) else { return parent.get(member::key(name)?) };
    let mut items = parent.as_array()?.iter().enumerate();
    let exact = items.clone().find(|(position, value)| item.stands_for(value, *position));
    let Item::Key(key) = &item else { return exact.map(|(_, value)| value) };
    let is_with_defaults = |(_, value): &(_, &Value)| {
        key.iter().all(|(name, part)| value.get(name).is_none_or(|own| own == part))
    };
    exact.or_else(|| items.find(is_with_defaults)).map(|(_, value)| value)
}

/// Reports whether the run has declared all these fields with the values that they had.
fn is_declared_as_before(fields: &Fields, planned: Option<&Value>, before: &Value) -> bool {
    let Some(planned) = planned else { return false };
    if member::is_leaf(fields) {
        let has_other_keys = planned
            .as_object()
            .zip(before.as_object())
            .is_some_and(|(one, other)| one.len() != other.len());
        return holds(planned, before) && (is_empty(planned) || !has_other_keys);
    }
    member::with_fields(fields).all(|(member, below)| {
        declared(before, member)
            .is_none_or(|before| is_declared_as_before(below, declared(planned, member), before))
    })
}

/// Reports whether an API server may have stored `planned` as `stored`: it adds defaults, and
/// respells quantities.
fn holds(planned: &Value, stored: &Value) -> bool {
    let quantity = |value: &Value| Quantity::parse(value.to_string().trim_matches('"'));
    match (planned, stored) {
        (Value::Object(map), Value::Object(_)) => {
            map.iter().all(|(key, value)| holds(value, &stored[key]))
        }
        (Value::Array(items), Value::Array(others)) => {
            items.len() == others.len()
                && items.iter().zip(others).all(|(item, other)| holds(item, other))
        }
        (_, Value::Null) => is_empty(planned),
        _ => {
            planned == stored
                || quantity(planned).is_some_and(|planned| Some(planned) == quantity(stored))
        }
    }
}

fn is_empty(value: &Value) -> bool {
    value.is_null() || is_empty_collection(value)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::policy::proof::revert::manifest;

    fn object(spec: Value, ours: &Value, theirs: Value) -> Value {
        let entries = [("us", "Apply", ours.clone()), ("them", "Update", theirs)].map(
            |(manager, operation, spec)| {
                json!({
                    "manager": manager,
                    "operation": operation,
                    "fieldsV1": {"f:spec": spec},
                })
            },
        );
        json!({"metadata": {"managedFields": entries}, "spec": spec})
    }

    /// Returns the spec that a rollback applies.
    fn applied(before: &Value, planned: Value, found: &Value) -> Value {
        manifest(
            &with_changes_of_others(before, &json!({"spec": planned}), found, "us"),
            found,
            "us",
        )["spec"]
            .take()
    }

    #[test]
    fn field_that_only_others_have_changed_is_left_out_and_one_that_both_have_changed_is_not() {
        let ours = json!({"f:image": {}, "f:cpu": {}, "f:strategy": {}, "f:replicas": {}});
        let before = object(
            json!({"image": "a", "cpu": "500m", "strategy": {"surge": 1}, "replicas": 2}),
            &ours,
            json!({}),
        );
        let theirs =
            json!({"f:image": {}, "f:cpu": {}, "f:strategy": {"f:surge": {}}, "f:replicas": {}});
        let found = object(
            json!({"image": "c", "cpu": "2", "strategy": {"surge": 5}, "replicas": 9}),
            &json!({}),
            theirs,
        );
        let planned = json!({"image": "b", "cpu": 0.5, "strategy": {}, "replicas": 3});
        assert_eq!(applied(&before, planned, &found), json!({"image": "a"}));
    }

    #[test]
    fn item_that_others_have_removed_stays_away_and_one_that_the_run_has_removed_comes_back() {
        let item = |port: u16| {
            (format!(r#"k:{{"port":{port},"protocol":"TCP"}}"#), json!({".": {}, "f:port": {}}))
        };
        let ours = json!({"f:ports": Fields::from_iter([item(1), item(2)])});
        let ports = [1, 2].map(|port| json!({"port": port, "protocol": "TCP"}));
        let before = object(json!({"ports": ports}), &ours, json!({}));
        let found = object(json!({"ports": []}), &json!({}), json!({}));
        assert_eq!(
            applied(&before, json!({"ports": [{"port": 1}]}), &found),
            json!({"ports": [{"port": 2}]})
        );
    }
}
