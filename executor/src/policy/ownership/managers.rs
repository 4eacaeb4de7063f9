//! Moves fields to the field manager of an object's owner. Pure.
//!
//! Other managers of Switchyard hold fields after an upgrade and after a change of owner. As long
//! as they do, the owner conflicts with them over changed values, and fields that the owner drops
//! from its manifest stay on the object.

use serde_json::Value;

use super::{Instance, MANAGER, Owner, is_of_a_design, tracking::user_key};
use crate::{
    policy::managed_fields::{Entries, ManagedFieldsEntry, entries, set},
    wire::Metadata,
};

/// Returns the entries of the managed fields that should be part of `manager`'s apply, if its
/// design owns the object.
pub(crate) fn former<'a>(
    object: &'a Value,
    manager: &'a str,
) -> impl Iterator<Item = ManagedFieldsEntry<'a>> {
    entries(object).filter(move |entry| is_former(*entry, object, manager))
}

fn is_former(entry: ManagedFieldsEntry<'_>, object: &Value, manager: &str) -> bool {
    let name = entry.manager;
    entry.is_of_object()
        && if name == manager {
            !entry.is_apply()
        } else {
            is_of_a_design(name) && !is_of_a_user(name, object)
        }
}

/// Reports whether a field manager is that of a design which uses the object without owning it.
fn is_of_a_user(manager: &str, object: &Value) -> bool {
    manager
        .strip_prefix(MANAGER)
        .is_some_and(|id| !object["metadata"]["labels"][user_key(id)].is_null())
}

/// Reports whether the object is the instance's and has fields under former managers.
pub(crate) fn needs_migration(object: &Value, instance: &Instance) -> bool {
    former(object, &instance.manager).next().is_some()
        && instance.owner_of_planned(&Metadata::of(object)) == Owner::Ours
}

/// Returns the managed fields without the apply of the owner's `manager`, and without the
/// [`former`] entries.
pub(crate) fn without(object: &Value, manager: &str) -> Entries {
    Entries::of(object, |entry| !is_former(entry, object, manager) && !entry.is_applied_by(manager))
}

/// Returns the managed fields with the [`former`] entries merged into the manager's; `None` if
/// there are none.
pub(crate) fn merged(object: &Value, manager: &str) -> Option<Value> {
    let former: Vec<_> = former(object, manager).collect();
    let first = former.iter().find(|entry| entry.is_apply()).or(former.first())?;
    let base =
        entries(object).filter(|entry| entry.is_applied_by(manager)).last().unwrap_or(*first);

    let mut fields = base.fields()?.clone();
    for entry in &former {
        set::unite(&mut fields, entry.fields()?);
    }
    // An update owns a map that it created. If an apply owned the map, it would remove the map as a
    // whole.
    for map in ["labels", "annotations"] {
        set::release_map(&mut fields, &["metadata", map]);
    }

    let mut merged = without(object, manager);
    merged.add_apply(manager, fields, Some(base), object);
    Some(merged.into_json())
}
