//! Lists whose items are owned individually: by key, or as members of a set.

use std::collections::HashMap;

use itertools::Itertools as _;
use serde_json::{Map, Value};

use super::{ComparedNode, Level};
use crate::policy::{
    managed_fields::{
        Fields,
        member::{self, Item},
        set::below,
    },
    proof::Unproven,
};

/// Maximum number of combinations of key fields that the items of one list may leave out. No real
/// list has more, and it would cost too much.
const MAX_COMBINATIONS: usize = 8;

/// Matches the items of the manifest with the members of our entry and with the items of the
/// object.
pub(super) fn items<'a>(
    list: &ComparedNode<'a>,
    manifest: &'a [Value],
    object: &'a [Value],
    pending: &mut Vec<ComparedNode<'a>>,
) -> Result<(), Unproven> {
    let members = || member::all(list.fields);
    let (member, _) = members().next().ok_or(Unproven::Ownership)?;
    if member::is_of_set(member) {
        let members = members().map(|(member, below)| Ok((set_member(member)?, below)));
        of_set(manifest, members.collect::<Result<_, _>>()?, object)
    } else {
        let members = members().map(|(member, below)| Member::read(member, below));
        of_keyed(list, manifest, &members.collect::<Result<Vec<_>, _>>()?, object, pending)
    }
}

/// Returns a text that is the same for equal scalars only.
fn scalar(value: &Value) -> Result<String, Unproven> {
    match value {
        Value::String(_) | Value::Bool(_) => Ok(value.to_string()),
        Value::Number(number) if !number.is_f64() => Ok(value.to_string()),
        Value::Null | Value::Number(_) => Err(Unproven::Incomparable),
        Value::Array(_) | Value::Object(_) => Err(Unproven::Form),
    }
}

fn set_member(member: &str) -> Result<String, Unproven> {
    let Some(Item::Value(value)) = Item::read(member) else { return Err(Unproven::Form) };
    scalar(&value)
}

/// Returns the positions of the object's items by key. A key that occurs twice has no position.
fn positions<K: std::hash::Hash + Eq>(
    keys: impl Iterator<Item = Result<K, Unproven>>,
) -> Result<HashMap<K, Option<usize>>, Unproven> {
    let mut positions = HashMap::new();
    for (ix, key) in keys.enumerate() {
        positions.entry(key?).and_modify(|position| *position = None).or_insert(Some(ix));
    }
    Ok(positions)
}

/// Checks that an item comes after the last one, and makes it the last.
fn comes_after(last: &mut Option<usize>, position: usize) -> Result<(), Unproven> {
    if last.is_some_and(|last| last >= position) {
        return Err(Unproven::Order);
    }
    *last = Some(position);
    Ok(())
}

fn of_set(
    manifest: &[Value],
    members: HashMap<String, &Value>,
    object: &[Value],
) -> Result<(), Unproven> {
    if members.len() != manifest.len() {
        return Err(Unproven::Ownership);
    }
    let positions = positions(object.iter().map(scalar))?;
    let mut last = None;
    for item in manifest {
        let item = scalar(item)?;
        let below =
            members.get(&item).and_then(|below| below.as_object()).ok_or(Unproven::Ownership)?;
        if !below.is_empty() {
            return Err(Unproven::Form);
        }
        // An item that the manifest has twice fails here, as it does not come after itself.
        let position = positions.get(&item).copied().flatten().ok_or(Unproven::Order)?;
        comes_after(&mut last, position)?;
    }
    Ok(())
}

/// A list item of which we own fields, identified by its key.
struct Member<'a> {
    name: &'a str,
    key: Map<String, Value>,
    fields: &'a Fields,
}

impl<'a> Member<'a> {
    fn read(member: &'a str, below: &'a Value) -> Result<Self, Unproven> {
        let Some(Item::Key(key)) = Item::read(member) else { return Err(Unproven::Form) };
        let fields = below.as_object().ok_or(Unproven::Form)?;
        // Otherwise others have recreated the item, and only some of its fields are ours.
        if !fields.is_empty() && !member::has_itself(fields) {
            return Err(Unproven::Ownership);
        }
        Ok(Self { name: member, key, fields })
    }
}

/// The value of each key field; `None` for those that are left out.
type ListKeyValues = Vec<Option<String>>;

fn key_of(item: &Map<String, Value>, names: &[&String]) -> Result<ListKeyValues, Unproven> {
    names.iter().map(|name| item.get(*name).map(scalar).transpose()).collect()
}

/// Returns the key without the fields that `like` leaves out.
fn narrowed(key: &ListKeyValues, like: &ListKeyValues) -> ListKeyValues {
    key.iter().zip(like).map(|(field, like)| field.clone().filter(|_| like.is_some())).collect()
}

fn of_keyed<'a>(
    list: &ComparedNode<'a>,
    manifest: &'a [Value],
    members: &[Member<'a>],
    object: &'a [Value],
    pending: &mut Vec<ComparedNode<'a>>,
) -> Result<(), Unproven> {
    if members.len() != manifest.len() {
        return Err(Unproven::Ownership);
    }
    let names: Vec<&String> =
        members.first().map(|member| member.key.keys().collect()).unwrap_or_default();
    let keys: Vec<ListKeyValues> =
        members.iter().map(|member| whole(&member.key, &names)).try_collect()?;
    if members.iter().any(|member| member.key.len() != names.len()) {
        return Err(Unproven::Form);
    }
    let of_item = |item: &Value| whole(item.as_object().ok_or(Unproven::Form)?, &names);
    let positions = positions(object.iter().map(of_item))?;
    let mut by_key = Vec::<(ListKeyValues, HashMap<ListKeyValues, Vec<usize>>)>::new();
    let mut taken = vec![false; members.len()];
    let mut last = None;
    for item in manifest {
        let key = key_of(item.as_object().ok_or(Unproven::Form)?, &names)?;
        let like = |known: &ListKeyValues| {
            known.iter().zip(&key).all(|(known, field)| known.is_some() == field.is_some())
        };
        let at = match by_key.iter().position(|(known, _)| like(known)) {
            Some(at) => at,
            None if by_key.len() == MAX_COMBINATIONS => return Err(Unproven::Form),
            None => {
                let found = (0..keys.len()).into_group_map_by(|&ix| narrowed(&keys[ix], &key));
                by_key.push((key.clone(), found));
                by_key.len() - 1
            }
        };
        // The API server fills in a key field that the manifest leaves out, so we do not own that
        // field.
        let left_out =
            || names.iter().zip(&key).filter(|(_, field)| field.is_none()).map(|(name, _)| name);
        let is_meant =
            |ix: &&usize| !left_out().any(|name| member::get(members[**ix].fields, name).is_some());
        let mut meant = by_key[at].1.get(&key).into_iter().flatten().filter(is_meant);
        let (Some(&ix), None) = (meant.next(), meant.next()) else {
            return Err(Unproven::Ownership);
        };
        if std::mem::replace(&mut taken[ix], true) {
            return Err(Unproven::Order);
        }
        let position = positions.get(&keys[ix]).copied().flatten().ok_or(Unproven::Order)?;
        comes_after(&mut last, position)?;
        let fields = members[ix].fields;
        let others = below(&list.others, members[ix].name);
        let object = &object[position];
        pending.push(ComparedNode {
            level: Level::Below,
            field: list.field,
            manifest: item,
            fields,
            others,
            object,
        });
    }
    Ok(())
}

/// Returns the key of an item that has all key fields.
fn whole(item: &Map<String, Value>, names: &[&String]) -> Result<ListKeyValues, Unproven> {
    let key = key_of(item, names)?;
    if key.iter().all(Option::is_some) { Ok(key) } else { Err(Unproven::Form) }
}
