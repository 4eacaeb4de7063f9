//! Moves fields to the field manager of an object's owner. Pure.
//!
//! Other managers of Switchyard hold fields after an upgrade and after a change of owner. As long as they do, the owner conflicts
//! with them over changed values, and fields that it drops stay.

use serde_json::Value;

use super::{Instance, MANAGER, Owner, is_of_a_design, tracking::user_key};
use crate::{policy::proof::revert::unite, wire::Metadata};

/// Returns the entries of the managed fields that should be part of `manager`'s apply, if its design owns the object.
pub(crate) fn former<'a>(object: &'a Value, manager: &'a str) -> impl Iterator<Item = &'a Value> {
    let metadata = &object["metadata"];
    metadata["managedFields"].as_array().into_iter().flatten().filter(move |entry| {
        let name = entry["manager"].as_str().unwrap_or_default();
        let is_user = || name.strip_prefix(MANAGER).is_some_and(|id| !metadata["labels"][user_key(id)].is_null());
        let is_former =
            if name == manager { entry["operation"] != "Apply" } else { is_of_a_design(name) && !is_user() };
        is_former && entry["subresource"].is_null()
    })
}

/// Reports whether the object is the instance's and has fields under former managers.
pub(crate) fn needs_migration(object: &Value, instance: &Instance) -> bool {
    former(object, &instance.manager).next().is_some()
        && instance.owner_of_planned(&Metadata::of(object)) == Owner::Ours
}

/// Returns the managed fields with the [`former`] entries merged into the manager's; `None` if there are none.
pub(crate) fn merged(object: &Value, manager: &str) -> Option<Value> {
    let former: Vec<_> = former(object, manager).collect();
    let first = former.iter().find(|entry| entry["operation"] == "Apply").or(former.first())?;
    let rest = object["metadata"]["managedFields"].as_array()?.iter().filter(|entry| !former.contains(entry)).cloned();
    let (mut own, mut rest): (Vec<_>, Vec<_>) =
        rest.partition(|it| it["manager"] == manager && it["subresource"].is_null());
    let mut own = own.pop().unwrap_or_else(|| (*first).clone());
    (own["manager"], own["operation"]) = (manager.into(), "Apply".into());
    for entry in &former {
        unite(own["fieldsV1"].as_object_mut()?, entry["fieldsV1"].as_object()?);
    }
    // An update owns a map that it created. An apply that owned it would remove it as a whole.
    for map in ["labels", "annotations"] {
        if let Some(Value::Object(fields)) = own.pointer_mut(&format!("/fieldsV1/f:metadata/f:{map}")) {
            fields.shift_remove(".");
        }
    }
    rest.push(own);
    Some(rest.into())
}
