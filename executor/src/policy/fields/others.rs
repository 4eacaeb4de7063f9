//! Fields that other tools have written and still own. Leaving them out of a design does not remove
//! them.
//!
//! The design's manager can take them over, as kubectl does when it changes to server-side apply
//! (client-go's `csaupgrade`). The next apply then removes those that the design does not have.

use std::collections::BTreeMap;

use serde_json::Value;
use switchyard_proto::v1::RunOptions;
use switchyard_service::{
    message,
    message::{
        UserMessage,
        options::{FORCE_CONFLICTS, TAKE_OVER_MANAGERS},
    },
    text::some_of,
};

use super::filled;
use crate::policy::{
    managed_fields::{
        BEFORE_FIRST_APPLY, CLIENT_SIDE, Entries, Fields, ManagedFieldsEntry, applied_by,
        applied_fields, as_stored, entries,
        member::{self, Item},
        path, set,
    },
    ownership::{is_of_a_design, meshery},
};

/// Commands of kubectl whose fields are meant to be there beside a manifest.
const BESIDE: [&str; 3] = ["kubectl-annotate", "kubectl-label", "kubectl-rollout"];
/// Annotations that are not worth a word.
const BOOKKEEPING: [&str; 2] =
    ["kubectl.kubernetes.io/last-applied-configuration", "deployment.kubernetes.io/revision"];
/// Number of fields of one manager that are named in a message; the rest is counted.
const NAMED: usize = 10;

/// The managers whose fields a run takes over.
#[derive(Clone, Copy)]
pub(crate) struct TakeoverManagers<'a> {
    pub(crate) named: &'a [String],
    pub(crate) forces: bool,
    /// Whether all managers of kubectl are among them.
    pub(crate) has_kubectl: bool,
    /// Whether Meshery is among them, which depends on the object.
    pub(crate) has_meshery: bool,
    /// Whether the manager is among them that the API server names for fields without one.
    pub(crate) has_unknown: bool,
}

/// A field that another manager owns and the design does not have.
pub(crate) struct ForeignField {
    manager: String,
    path: Vec<String>,
}

/// What becomes of such fields.
#[derive(Clone, Copy)]
pub(crate) enum ForeignFieldOutcome {
    Stay,
    Removed,
    WouldBeRemoved,
}

impl<'a> TakeoverManagers<'a> {
    pub(crate) fn by(options: &'a RunOptions) -> Self {
        Self {
            named: &options.take_over_managers,
            forces: options.force_conflicts,
            has_kubectl: false,
            has_meshery: false,
            has_unknown: false,
        }
    }

    pub(crate) fn has(self, manager: &str) -> bool {
        (self.forces && manager == CLIENT_SIDE)
            || (self.has_meshery && manager == meshery::MANAGER)
            || (self.has_unknown && manager == BEFORE_FIRST_APPLY)
            || (self.has_kubectl && manager.starts_with("kubectl") && !BESIDE.contains(&manager))
            || (self.named.iter().any(|named| named == manager) && !is_of_a_design(manager))
    }

    fn has_entry(self, entry: ManagedFieldsEntry<'_>) -> bool {
        self.has(entry.manager) && entry.is_of_object()
    }

    /// Reports whether the object has fields to take over.
    pub(crate) fn is_in(self, object: &Value) -> bool {
        entries(object).any(|entry| self.has_entry(entry))
    }

    /// Reports whether a write takes fields from a manager that is neither one of these nor a
    /// design.
    pub(crate) fn is_exceeded(self, before: &Value, after: &Value) -> bool {
        let mut spared = entries(before)
            .filter(|entry| !self.has(entry.manager) && !is_of_a_design(entry.manager));
        spared.any(|entry| entries(after).all(|entry_after| entry_after != entry))
    }

    /// Returns the managed fields in which `manager` has the fields of these managers, and alone
    /// has the fields `more`.
    pub(crate) fn owners(self, object: &Value, manager: &str, more: Option<&Value>) -> Value {
        let is_merged =
            |entry: ManagedFieldsEntry<'_>| self.has_entry(entry) || entry.is_applied_by(manager);
        let mut fields = Fields::new();
        let more = more.and_then(Value::as_object);
        for more in entries(object)
            .filter(|entry| is_merged(*entry))
            .filter_map(ManagedFieldsEntry::fields)
            .chain(more)
        {
            set::unite(&mut fields, &as_stored(more, object));
        }
        let mut owners = Entries::of(object, |entry| !is_merged(entry));
        if let Some(more) = more {
            owners.disown_map(more);
        }
        owners.add_apply(manager, fields, applied_by(object, manager), object);
        owners.into_json()
    }

    /// Returns the fields that `manager` has not applied to an object: those that go with a
    /// take-over, and those that stay although they come from an earlier way of deploying it. The
    /// fields at the paths `ignored` are meant to be there.
    pub(crate) fn undeclared(
        self,
        object: &Value,
        manager: &str,
        ignored: &[Vec<String>],
    ) -> (Vec<ForeignField>, Vec<ForeignField>) {
        let ours = applied_fields(object, manager);
        let mut go = Vec::new();
        let mut stay = Vec::new();
        for entry in
            entries(object).filter(|entry| entry.is_of_object() && !is_of_a_design(entry.manager))
        {
            let (name, Some(theirs)) = (entry.manager, entry.fields()) else { continue };
            let mut walk =
                ForeignFieldWalk { ignored, path: Vec::new(), found: Vec::new(), shares: false };
            walk.below(&as_stored(theirs, object), ours, object);
            // Whoever shares a field with the design has written the same manifest, as a backup
            // tool does.
            let has_deployed = walk.shares
                || matches!(name, "helm" | BEFORE_FIRST_APPLY)
                || (name.starts_with("kubectl") && !BESIDE.contains(&name));
            for path in walk.found {
                let field = ForeignField { manager: name.to_owned(), path };
                if !self.has_entry(entry) {
                    stay.extend(has_deployed.then_some(field));
                } else if entries(object).all(|other_entry| {
                    self.has_entry(other_entry) || other_entry.at(&field.path).is_none()
                }) {
                    go.push(field);
                }
            }
        }
        (go, stay)
    }
}

/// Collects the fields of another manager that are not ours. A list item counts as one field.
struct ForeignFieldWalk<'a> {
    ignored: &'a [Vec<String>],
    path: Vec<String>,
    found: Vec<Vec<String>>,
    /// Whether some field is both theirs and ours.
    shares: bool,
}

impl ForeignFieldWalk<'_> {
    /// Reports whether the field at the present path is one of those that identify a list item.
    fn is_key_of_item(&self, field: &str) -> bool {
        let item = self.path.iter().rev().nth(1).and_then(|member| Item::read(member));
        matches!(item, Some(Item::Key(key)) if key.contains_key(field))
    }

    fn below(&mut self, theirs: &Fields, ours: Option<&Fields>, parent: &Value) {
        for (member, theirs) in member::with_fields(theirs) {
            let Some(value) = path::child(parent, member) else { continue };
            let ours = ours.and_then(|ours| ours.get(member)?.as_object());
            self.path.push(member.clone());
            match (member::key(member), ours) {
                _ if self.ignored.contains(&self.path) || path::is_in(&self.path, "status") => {}
                (None, None) => self.found.push(self.path.clone()),
                _ if !member::is_leaf(theirs) => self.below(theirs, ours, value),
                (Some(key), None) => {
                    let is_empty =
                        value.is_null() || value.as_object().is_some_and(serde_json::Map::is_empty);
                    // Keys of a ConfigMap or Secret may have any name.
                    let is_default =
                        !path::is_in(&self.path, "data") && filled::is_default(parent, key, value);
                    if !is_empty && !is_default && !BOOKKEEPING.contains(&key) {
                        self.found.push(self.path.clone());
                    }
                }
                // Whoever applies one field of a list item has to name the item, as an injector of
                // certificates does with a webhook.
                (Some(key), Some(_)) if self.is_key_of_item(key) => {}
                (_, Some(ours)) => self.shares |= member::is_leaf(ours),
            }
            self.path.pop();
        }
    }
}

impl ForeignField {
    /// Reports whether the field has another value after a write, or none.
    pub(crate) fn has_changed(&self, before: &Value, after: &Value) -> bool {
        path::value(before, &self.path) != path::value(after, &self.path)
    }

    pub(crate) fn remove_from(&self, object: &mut Value) {
        path::remove(object, &self.path);
    }
}

/// Returns one warning for each manager of these fields.
pub(crate) fn warnings(fields: &[ForeignField], fate: ForeignFieldOutcome) -> Vec<UserMessage> {
    let mut by_manager = BTreeMap::<&str, Vec<&ForeignField>>::new();
    for field in fields {
        by_manager.entry(&field.manager).or_default().push(field);
    }
    let warning = |(manager, mut fields): (&str, Vec<&ForeignField>)| {
        // Labels and annotations matter least.
        fields.sort_by_key(|field| path::is_in(&field.path, "metadata"));
        let names = some_of(fields.iter().map(|field| path::name(&field.path)), NAMED);
        let what = "fields that the input does not have";
        let or_force = if manager == CLIENT_SIDE {
            message!(" or add {}", FORCE_CONFLICTS)
        } else {
            UserMessage::default()
        };
        match fate {
            ForeignFieldOutcome::Stay => message!(
                "{manager} owns {what}, and they stay: {names}; to have them removed, name \
                 {manager} in {}{}",
                TAKE_OVER_MANAGERS,
                or_force
            ),
            ForeignFieldOutcome::Removed => {
                message!("{manager} owned {what}; they were taken over and removed: {names}")
            }
            ForeignFieldOutcome::WouldBeRemoved => {
                message!("{manager} owns {what}; they would be taken over and removed: {names}")
            }
        }
    };
    by_manager.into_iter().map(warning).collect()
}
