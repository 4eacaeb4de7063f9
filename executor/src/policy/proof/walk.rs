//! Walks manifest, managed-fields entry and object in parallel.

mod items;

use serde_json::{Map, Value};

use super::{
    DESIGN_VERSION, Unproven,
    stored::{NormalizationRules, PathSuffix},
};
use crate::policy::managed_fields::{Fields, member, set::below};

/// Fields that the API server leaves out of every entry, because they identify the object.
const OF_NO_ENTRY: [&str; 2] = ["apiVersion", "kind"];
const OF_NO_ENTRY_IN_METADATA: [&str; 2] = ["name", "namespace"];

/// Position of the walk, as far as it matters.
#[derive(Clone, Copy)]
enum Level {
    Root,
    Metadata,
    Annotations,
    Below,
}

/// Corresponding parts of manifest, entry and object.
struct ComparedNode<'a> {
    level: Level,
    field: PathSuffix<'a>,
    manifest: &'a Value,
    fields: &'a Fields,
    /// The same part of other entries, for those that have it.
    others: Vec<&'a Fields>,
    object: &'a Value,
}

pub(super) fn walk<'a>(
    manifest: &'a Value,
    fields: &'a Fields,
    others: Vec<&'a Fields>,
    object: &'a Value,
    rules: Option<NormalizationRules>,
) -> Result<(), Unproven> {
    let mut pending = vec![ComparedNode {
        level: Level::Root,
        field: PathSuffix::default(),
        manifest,
        fields,
        others,
        object,
    }];
    while let Some(part) = pending.pop() {
        if part.fields.is_empty() {
            // A leaf: the value is ours as a whole.
            same(part.field, part.manifest, part.object, rules.filter(|_| part.others.is_empty()))?;
            continue;
        }
        match (part.manifest, part.object) {
            (Value::Object(manifest), Value::Object(object)) => {
                members(&part, manifest, object, rules, &mut pending)?
            }
            (Value::Array(manifest), Value::Array(object)) => {
                items::items(&part, manifest, object, &mut pending)?
            }
            (Value::Object(_) | Value::Array(_), _) => return Err(Unproven::Value),
            // The entry has members, but a scalar cannot have any.
            _ => return Err(Unproven::Ownership),
        }
    }
    Ok(())
}

fn members<'a>(
    map: &ComparedNode<'a>,
    manifest: &'a Map<String, Value>,
    object: &'a Map<String, Value>,
    rules: Option<NormalizationRules>,
    pending: &mut Vec<ComparedNode<'a>>,
) -> Result<(), Unproven> {
    let mut found = usize::from(member::has_itself(map.fields));
    let mut buffer = String::new();
    for (key, value) in manifest {
        let level = match map.level {
            Level::Root if OF_NO_ENTRY.contains(&key.as_str()) => continue,
            Level::Metadata if OF_NO_ENTRY_IN_METADATA.contains(&key.as_str()) => continue,
            Level::Root if key == "metadata" => Level::Metadata,
            Level::Metadata if key == "annotations" => Level::Annotations,
            _ => Level::Below,
        };
        let member = member::of_key_in(&mut buffer, key);
        let field = map.field.below(key);
        let others = below(&map.others, member);
        let held = object.get(key);
        let if_absent = rules.filter(|_| held.is_none() && others.is_empty());
        let Some(fields) = map.fields.get(member).and_then(Value::as_object) else {
            // An empty list that is merged by item has no owner, and a custom resource keeps it.
            // Had it been ours as a whole, whoever took it from us would own it.
            let is_kept = value.as_array().is_some_and(Vec::is_empty)
                && held == Some(value)
                && others.is_empty();
            if is_kept || if_absent.is_some_and(|rules| rules.ignores(field, value)) {
                continue;
            }
            return Err(Unproven::Ownership);
        };
        found += 1;
        if fields.is_empty() && if_absent.is_some_and(|rules| rules.drops(field, value)) {
            continue;
        }
        let held = held.ok_or(Unproven::Value)?;
        if matches!(map.level, Level::Annotations) && key == DESIGN_VERSION {
            // A new version of the design is no reason to write.
            match (value, held) {
                (Value::String(_), Value::String(_)) if fields.is_empty() => continue,
                _ => return Err(Unproven::Value),
            }
        }
        pending.push(ComparedNode { level, field, manifest: value, fields, others, object: held });
    }
    // Otherwise we own members that the manifest lacks, and applying it would release them.
    if found == map.fields.len() { Ok(()) } else { Err(Unproven::Ownership) }
}

/// Checks that both are the same JSON, without nulls and floats, or that the rules turn the one
/// into the other.
fn same<'a>(
    field: PathSuffix<'a>,
    manifest: &'a Value,
    object: &'a Value,
    rules: Option<NormalizationRules>,
) -> Result<(), Unproven> {
    let mut pending = Vec::new();
    let mut next = Some((field, manifest, object));
    while let Some((field, manifest, object)) = next {
        match (manifest, object) {
            (Value::Object(sent), Value::Object(held)) => {
                let mut in_both = 0;
                for (key, value) in sent {
                    match held.get(key) {
                        Some(held) => {
                            in_both += 1;
                            pending.push((field.below(key), value, held));
                        }
                        None if rules.is_some_and(|rules| rules.drops(field.below(key), value)) => {
                        }
                        None => return Err(Unproven::Value),
                    }
                }
                let is_known = |(key, value): (&String, &Value)| {
                    sent.contains_key(key)
                        || rules
                            .is_some_and(|rules| rules.fills_in(field.below(key), manifest, value))
                };
                if in_both < held.len() && !held.iter().all(is_known) {
                    return Err(Unproven::Value);
                }
            }
            (Value::Array(a), Value::Array(b)) if a.len() == b.len() => {
                pending.extend(a.iter().zip(b).map(|(a, b)| (field, a, b)));
            }
            (Value::String(a), Value::String(b)) if a == b => {}
            (Value::Bool(a), Value::Bool(b)) if a == b => {}
            (Value::Number(a), Value::Number(b)) if a == b && !a.is_f64() => {}
            _ if rules.is_some_and(|rules| rules.respells(field, manifest, object)) => {}
            (Value::Null, _) => return Err(Unproven::Incomparable),
            (Value::Number(number), _) if number.is_f64() => return Err(Unproven::Incomparable),
            _ => return Err(Unproven::Value),
        }
        next = pending.pop();
    }
    Ok(())
}
