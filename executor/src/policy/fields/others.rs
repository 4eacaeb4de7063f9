//! Fields that other tools have written and still own. Leaving them out of a design does not remove them.
//!
//! The design's manager can take them over, as kubectl does when it changes to server-side apply (client-go's `csaupgrade`). The
//! next apply then removes those that the design does not have.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{
    filled,
    tree::{self, entries, is_applier, is_leaf, members, node},
};
use crate::{
    plan::Options,
    policy::{
        ownership::is_of_a_design,
        proof::{Item, revert::unite},
    },
};

/// The field manager of client-side `kubectl apply`.
const CLIENT_SIDE: &str = "kubectl-client-side-apply";
/// Commands of kubectl whose fields are meant to be there beside a manifest.
const BESIDE: [&str; 3] = ["kubectl-annotate", "kubectl-label", "kubectl-rollout"];
/// Annotations that are not worth a word.
const BOOKKEEPING: [&str; 2] =
    ["kubectl.kubernetes.io/last-applied-configuration", "deployment.kubernetes.io/revision"];
/// Number of fields of one manager that are named in a message; the rest is counted.
const NAMED: usize = 10;

/// The managers whose fields a run takes over.
#[derive(Clone, Copy)]
pub(crate) struct Taken<'a> {
    pub(crate) named: &'a [String],
    pub(crate) forces: bool,
}

/// A field that another manager owns and the design does not have.
#[derive(Debug)]
pub(crate) struct Field {
    manager: String,
    path: Vec<String>,
}

/// What becomes of such fields.
#[derive(Clone, Copy)]
pub(crate) enum Fate {
    Stay,
    Removed,
    WouldBeRemoved,
}

impl<'a> Taken<'a> {
    pub(crate) fn by(options: &'a Options) -> Self {
        Self { named: &options.take_over_managers, forces: options.force_conflicts }
    }

    pub(crate) fn has(self, manager: &str) -> bool {
        (self.forces && manager == CLIENT_SIDE)
            || (self.named.iter().any(|it| it == manager) && !is_of_a_design(manager))
    }

    fn has_entry(self, entry: &Value) -> bool {
        self.has(tree::manager(entry)) && entry["subresource"].is_null()
    }

    /// Reports whether the object has fields to take over.
    pub(crate) fn is_in(self, object: &Value) -> bool {
        entries(object).iter().any(|entry| self.has_entry(entry))
    }

    /// Reports whether a write takes fields from a manager that is neither one of these nor a design.
    pub(crate) fn is_exceeded(self, before: &Value, after: &Value) -> bool {
        let is_spared = |entry: &&Value| !self.has(tree::manager(entry)) && !is_of_a_design(tree::manager(entry));
        entries(before).iter().filter(is_spared).any(|entry| !entries(after).contains(entry))
    }

    /// Returns the managed fields in which `manager` has the fields of these managers, and alone has the fields `more`.
    pub(crate) fn owners(self, object: &Value, manager: &str, more: Option<&Value>) -> Value {
        let is_merged = |entry: &Value| self.has_entry(entry) || is_applier(entry, manager);
        let (merged, mut rest): (Vec<_>, Vec<_>) = entries(object).iter().cloned().partition(is_merged);
        let mut fields = serde_json::Map::new();
        for more in merged.iter().map(|entry| &entry["fieldsV1"]).chain(more).filter_map(Value::as_object) {
            unite(&mut fields, more);
        }
        if let Some(more) = more {
            rest.iter_mut().filter_map(|entry| entry.get_mut("fieldsV1")).for_each(|theirs| subtract(theirs, more));
        }
        let new = || json!({"manager": manager, "operation": "Apply", "apiVersion": object["apiVersion"], "fieldsType": "FieldsV1"});
        let mut own = merged.into_iter().find(|entry| is_applier(entry, manager)).unwrap_or_else(new);
        own["fieldsV1"] = fields.into();
        rest.push(own);
        rest.into()
    }

    /// Returns the fields that `manager` has not applied to an object: those that go with a take-over, and those that stay although
    /// they come from an earlier way of deploying it. The fields at the paths `ignored` are meant to be there.
    pub(crate) fn undeclared(self, object: &Value, manager: &str, ignored: &[Vec<String>]) -> (Vec<Field>, Vec<Field>) {
        let ours = entries(object).iter().find(|entry| is_applier(entry, manager)).map(|entry| &entry["fieldsV1"]);
        let (mut go, mut stay) = (Vec::new(), Vec::new());
        for entry in entries(object).iter().filter(|entry| entry["subresource"].is_null()) {
            let name = tree::manager(entry);
            if is_of_a_design(name) {
                continue;
            }
            let mut walk = Walk { ignored, path: Vec::new(), found: Vec::new(), shares: false };
            walk.below(&entry["fieldsV1"], ours, object);
            // Whoever shares a field with the design has written the same manifest, as a backup tool does.
            let has_deployed = walk.shares
                || matches!(name, "helm" | "before-first-apply")
                || (name.starts_with("kubectl") && !BESIDE.contains(&name));
            for path in walk.found {
                let field = Field { manager: name.to_owned(), path };
                if !self.has_entry(entry) {
                    stay.extend(has_deployed.then_some(field));
                } else if entries(object).iter().all(|it| self.has_entry(it) || node(it, &field.path).is_none()) {
                    go.push(field);
                }
            }
        }
        (go, stay)
    }
}

/// Removes from `fields` the node of `more` that owns itself, both in the notation of `fieldsV1`.
fn subtract(fields: &mut Value, more: &Value) {
    let mut path = Vec::new();
    let mut below = more;
    while let Some((member, next)) = members(below).next().filter(|_| below.get(tree::ITSELF).is_none()) {
        path.push(member.clone());
        below = next;
    }
    tree::put(fields, &path, None);
}

/// Collects the fields of another manager that are not ours. A list item counts as one field.
struct Walk<'a> {
    ignored: &'a [Vec<String>],
    path: Vec<String>,
    found: Vec<Vec<String>>,
    /// Whether some field is both theirs and ours.
    shares: bool,
}

impl Walk<'_> {
    fn below(&mut self, theirs: &Value, ours: Option<&Value>, parent: &Value) {
        for (member, theirs) in members(theirs) {
            let Some(value) = tree::child(parent, member) else { continue };
            let ours = ours.and_then(|ours| ours.get(member));
            self.path.push(member.clone());
            match (member.strip_prefix("f:"), ours) {
                _ if self.ignored.contains(&self.path) || self.path == ["f:status"] => {}
                (None, None) => self.found.push(self.path.clone()),
                _ if !is_leaf(theirs) => self.below(theirs, ours, value),
                (Some(key), None) => {
                    let is_empty = value.is_null() || value.as_object().is_some_and(serde_json::Map::is_empty);
                    // Keys of a ConfigMap or Secret may have any name.
                    let is_default = self.path[0] != "f:data" && filled::is_default(parent, key, value);
                    if !is_empty && !is_default && !BOOKKEEPING.contains(&key) {
                        self.found.push(self.path.clone());
                    }
                }
                (_, Some(ours)) => self.shares |= is_leaf(ours),
            }
            self.path.pop();
        }
    }
}

impl Field {
    /// Reports whether the field has another value after a write, or none.
    pub(crate) fn has_changed(&self, before: &Value, after: &Value) -> bool {
        tree::value(before, &self.path) != tree::value(after, &self.path)
    }

    pub(crate) fn remove_from(&self, object: &mut Value) {
        tree::remove(object, &self.path);
    }

    /// Returns a name such as `spec.containers[name=app].env[name=DEBUG]`.
    fn name(&self) -> String {
        let plain = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let parts = self.path.iter().map(|member| match Item::read(member) {
            Some(Item::Key(key)) => {
                let pairs: Vec<_> = key.iter().map(|(name, value)| format!("{name}={}", plain(value))).collect();
                format!("[{}]", pairs.join(","))
            }
            Some(Item::Value(value)) => format!("[{}]", plain(&value)),
            Some(Item::Position(ix)) => format!("[{ix}]"),
            None => format!(".{}", member.strip_prefix("f:").unwrap_or(member)),
        });
        parts.collect::<String>().trim_start_matches('.').to_owned()
    }
}

/// Returns one warning for each manager of these fields.
pub(crate) fn warnings(fields: &[Field], fate: Fate) -> Vec<String> {
    let mut by_manager = BTreeMap::<&str, Vec<&Field>>::new();
    for field in fields {
        by_manager.entry(&field.manager).or_default().push(field);
    }
    let warning = |(manager, mut fields): (&str, Vec<&Field>)| {
        // Labels and annotations matter least.
        fields.sort_by_key(|field| field.path[0] == "f:metadata");
        let mut names = fields.iter().take(NAMED).map(|field| field.name()).collect::<Vec<_>>().join(", ");
        if fields.len() > NAMED {
            names.push_str(&format!(" and {} more", fields.len() - NAMED));
        }
        let what = "fields that the design does not have";
        let or_force = if manager == CLIENT_SIDE { " or set force_conflicts" } else { "" };
        match fate {
            Fate::Stay => format!(
                "{manager} owns {what}, and they stay: {names}; to have them removed, name {manager} in \
                 take_over_managers{or_force}"
            ),
            Fate::Removed => format!("{manager} owned {what}; they were taken over and removed: {names}"),
            Fate::WouldBeRemoved => format!("{manager} owns {what}; they would be taken over and removed: {names}"),
        }
    };
    by_manager.into_iter().map(warning).collect()
}
