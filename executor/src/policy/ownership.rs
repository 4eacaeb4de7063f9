//! Determines which design owns an object, from the object's ownership label and the design's ID.
//! Nothing else decides this.
//!
//! Each design has its own field manager. If two designs apply the same object, the API server
//! reports a conflict, at least over the ownership label. The check is atomic and needs no extra
//! request.

pub(crate) mod helm;
pub(crate) mod managers;
pub(crate) mod meshery;
pub(crate) mod tracking;

use serde_json::Value;
use switchyard_proto::derived;
use uuid::Uuid;

use crate::{
    plan::Plan,
    policy::{
        proof::{APPLIED, DEPENDS_ON, DESIGN_LABEL, DESIGN_VERSION, TRACKING},
        responses::FailureCause,
    },
    wire::Metadata,
};

/// Prefix of the field managers of designs. Changing it would orphan the fields of everything that
/// was ever deployed.
const MANAGER: &str = "switchyard/";
/// Longest field manager that an API server takes, in bytes.
const LONGEST_MANAGER: usize = 128;
/// Annotations that name an object's owner or record what its design applied.
pub(crate) const OWNERSHIP_ANNOTATIONS: [&str; 5] =
    [DESIGN_VERSION, COMPONENT_ID, APPLIED, DEPENDS_ON, TRACKING];
/// Annotation with the id of an object's component.
pub(crate) const COMPONENT_ID: &str = "component.meshery.io/id";
/// The one field manager of all designs in format version 1.
const FIRST_MANAGER: &str = "switchyard";

/// The copy of a design that a run works on.
#[derive(Default)]
pub(crate) struct Instance {
    /// Value of the ownership label.
    pub(crate) id: String,
    /// Empty if the request named no instance.
    pub(crate) name: String,
    pub(crate) manager: String,
    pub(crate) default_namespace: String,
    /// Whether the id is derived from the design's name, so that unrelated designs may have it too.
    pub(crate) is_derived: bool,
    /// The id that format versions 1 and 2 gave the design, if it differs from `id`.
    pub(crate) former_id: Option<String>,
    /// Name of the Helm release that the deployment may have been before; empty for a further
    /// instance.
    pub(crate) release: String,
    /// Whether the run takes that release over.
    pub(crate) replaces_release: bool,
}

impl Instance {
    pub(crate) fn of(plan: &Plan) -> Self {
        let from_name = derived::instance_id(&derived::id(&plan.design.name, ""), &plan.instance);
        Self {
            id: plan.design.id.clone(),
            name: plan.instance.clone(),
            manager: manager(&plan.design.id),
            default_namespace: plan.options.default_namespace.clone(),
            is_derived: from_name == plan.design.id,
            release: if plan.instance.is_empty() {
                plan.design.name.clone()
            } else {
                String::new()
            },
            replaces_release: plan.sources.replace_a_release(),
            former_id: plan.has_outer_id.then_some(from_name),
        }
    }

    /// Returns the owner of an object that the plan names. The former id counts only for such
    /// objects, since other designs have that id too.
    pub(crate) fn owner_of_planned<'a>(&self, metadata: &'a Metadata) -> Owner<'a> {
        match owner(metadata, &self.id) {
            Owner::Design(id)
                if self.former_id.as_deref() == Some(id)
                    && !metadata.annotations.contains_key(TRACKING) =>
            {
                Owner::Ours
            }
            owner => owner,
        }
    }

    /// Reports whether an object belongs to no design, but to the Helm release that the run takes
    /// over.
    pub(crate) fn inherits(&self, metadata: &Metadata) -> bool {
        self.replaces_release
            && owner(metadata, &self.id) == Owner::Nobody
            && helm::Release::of(metadata).is_some_and(|release| release.is(self))
    }

    /// Reports whether the managed fields show an apply for this instance, in any format version.
    pub(crate) fn has_applied(&self, metadata: &Metadata) -> bool {
        let former = self.former_id.as_deref().map(manager);
        let mut appliers = metadata.managed_fields.iter().filter(|entry| entry.is_apply());
        appliers.any(|applier| {
            applier.manager == self.manager
                || applier.manager == FIRST_MANAGER
                || Some(&applier.manager) == former.as_ref()
        })
    }
}

/// Reports whether a field manager is that of a design, in any format version.
pub(crate) fn is_of_a_design(manager: &str) -> bool {
    manager == FIRST_MANAGER || manager.starts_with(MANAGER)
}

/// Returns the field manager that the cause of a conflict names.
pub(crate) fn manager_in(message: &str) -> Option<&str> {
    message.strip_prefix("conflict with \"")?.split_once('"').map(|(manager, _)| manager)
}

/// Owner of an object, from the point of view of one design.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Owner<'a> {
    /// The object carries the ownership label of this design.
    Ours,
    /// The object carries the ownership label of another design, with this ID.
    Design(&'a str),
    /// The object carries no design's ownership label.
    Nobody,
}

/// Returns the owner of the object. An empty ownership label counts as none.
pub(crate) fn owner<'a>(metadata: &'a Metadata, design_id: &str) -> Owner<'a> {
    match metadata.labels.get(DESIGN_LABEL).map(String::as_str) {
        None | Some("") => Owner::Nobody,
        Some(id) if id == design_id => Owner::Ours,
        Some(id) => Owner::Design(id),
    }
}

/// Returns the field manager of a design: `switchyard/` and its ID. An ID that is too long or not
/// valid in a label is replaced by a UUID derived from it; plans of the planner have no such IDs.
pub(crate) fn manager(design_id: &str) -> String {
    let fits = !design_id.is_empty() && MANAGER.len() + design_id.len() <= LONGEST_MANAGER;
    if fits && design_id.bytes().all(is_valid_in_label) {
        format!("{MANAGER}{design_id}")
    } else {
        format!("{MANAGER}{}", Uuid::new_v5(&Uuid::NAMESPACE_OID, design_id.as_bytes()))
    }
}

fn is_valid_in_label(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.')
}

/// A conflict over fields (HTTP 409 with causes `FieldManagerConflict`).
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct FieldConflict<'a> {
    /// IDs of the designs that own conflicting fields, from their field managers.
    pub(crate) designs: Vec<&'a str>,
    /// Whether a field manager that is not a design's owns a conflicting field.
    pub(crate) others: bool,
    /// Whether the ownership label is among the conflicting fields, so that the object is, or may
    /// be, of another design.
    pub(crate) over_ownership_label: bool,
}

impl<'a> FieldConflict<'a> {
    /// Reads the causes of a refusal. Returns `None` if it is not a conflict over fields.
    pub(crate) fn of(causes: &'a [FailureCause]) -> Option<Self> {
        let mut conflict = Self::default();
        let mut is_over_fields = false;
        for cause in causes.iter().filter(|cause| cause.reason == "FieldManagerConflict") {
            is_over_fields = true;
            if is_ownership_metadata(&cause.field) {
                conflict.over_ownership_label |= cause.field.ends_with(DESIGN_LABEL);
                // Ownership metadata is not counted in `others`: the value of the label identifies
                // the owner.
                conflict.designs.extend(design_of(&cause.message));
                continue;
            }
            match design_of(&cause.message) {
                Some(design) => conflict.designs.push(design),
                None => conflict.others |= manager_in(&cause.message) != Some(FIRST_MANAGER),
            }
        }

        conflict.designs.sort_unstable();
        conflict.designs.dedup();
        is_over_fields.then_some(conflict)
    }
}

/// Returns the design whose field manager a cause names: `conflict with "switchyard/ID"`, possibly
/// followed by more text.
fn design_of(message: &str) -> Option<&str> {
    manager_in(message)?.strip_prefix(MANAGER)
}

/// Reports whether the field of a conflict is the ownership label or one of our annotations.
pub(crate) fn is_ownership_metadata(field: &str) -> bool {
    let annotation = field.strip_prefix(".metadata.annotations.");
    annotation.is_some_and(|key| key.starts_with(tracking::USERS))
        || field.strip_prefix(".metadata.labels.") == Some(DESIGN_LABEL)
        || annotation.is_some_and(|key| OWNERSHIP_ANNOTATIONS.contains(&key))
}

/// Removes the ownership metadata from an object. It differs between designs even if everything
/// else is equal.
pub(crate) fn without_ownership_metadata(mut object: Value) -> Value {
    let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) else {
        return object;
    };

    for (map, keys) in
        [("labels", [DESIGN_LABEL].as_slice()), ("annotations", OWNERSHIP_ANNOTATIONS.as_slice())]
    {
        let Some(Value::Object(entries)) = metadata.get_mut(map) else { continue };
        for key in keys {
            entries.remove(*key);
        }
        if entries.is_empty() {
            metadata.remove(map);
        }
    }
    object
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn cause(field: &str, message: &str) -> FailureCause {
        FailureCause {
            field: field.into(),
            reason: "FieldManagerConflict".into(),
            message: message.into(),
        }
    }

    #[test]
    fn each_design_has_a_manager_that_the_api_server_takes() {
        assert_eq!(manager("a-1"), "switchyard/a-1");
        let managers: Vec<_> =
            ["", "a b", "ä", &"x".repeat(118), &"x".repeat(119)].map(manager).into();
        for manager in &managers {
            assert!(manager.len() <= LONGEST_MANAGER && manager.starts_with(MANAGER), "{manager}");
        }
        assert_eq!(
            managers.iter().collect::<std::collections::BTreeSet<_>>().len(),
            managers.len()
        );
        assert_eq!(manager(&"x".repeat(117)).len(), LONGEST_MANAGER);
    }

    #[test]
    fn a_conflict_says_who_is_in_the_way() {
        let causes = [
            cause(".metadata.labels.design.meshery.io/id", r#"conflict with "switchyard/b""#),
            cause(
                ".metadata.annotations.component.meshery.io/id",
                r#"conflict with "switchyard/b""#,
            ),
        ];
        let wanted =
            FieldConflict { designs: vec!["b"], others: false, over_ownership_label: true };
        assert_eq!(FieldConflict::of(&causes), Some(wanted));
        let causes = [
            cause(
                ".spec.replicas",
                r#"conflict with "autoscaler" with subresource "scale" using apps/v1"#,
            ),
            cause(".data.key", r#"conflict with "switchyard/c" using v1"#),
        ];
        let wanted =
            FieldConflict { designs: vec!["c"], others: true, over_ownership_label: false };
        assert_eq!(FieldConflict::of(&causes), Some(wanted));
        // An adapter put the ownership label there.
        let causes =
            [cause(".metadata.labels.design.meshery.io/id", r#"conflict with "adapter" using v1"#)];
        let wanted = FieldConflict { designs: vec![], others: false, over_ownership_label: true };
        assert_eq!(FieldConflict::of(&causes), Some(wanted));
        let race = FailureCause { reason: "Other".into(), ..cause("", "") };
        assert_eq!(FieldConflict::of(&[race]), None);
    }

    #[test]
    fn without_ownership_metadata_two_designs_objects_are_equal() {
        let object = |design: &str| {
            json!({
                "metadata": {
                    "name": "shop",
                    "labels": {"design.meshery.io/id": design, "team": "a"},
                    "annotations": {
                        "design.meshery.io/version": design,
                        "component.meshery.io/id": design,
                    },
                },
            })
        };
        assert_eq!(
            without_ownership_metadata(object("a")),
            without_ownership_metadata(object("b"))
        );
        assert_eq!(
            without_ownership_metadata(object("a")),
            json!({"metadata": {"name": "shop", "labels": {"team": "a"}}})
        );
    }

    #[test]
    fn the_ownership_label_says_whose_an_object_is() {
        let labelled = |id: Option<&str>| Metadata {
            labels: id.map(|id| (DESIGN_LABEL.to_owned(), id.to_owned())).into_iter().collect(),
            ..Metadata::default()
        };
        assert_eq!(owner(&labelled(Some("a")), "a"), Owner::Ours);
        assert_eq!(owner(&labelled(Some("b")), "a"), Owner::Design("b"));
        assert_eq!(owner(&labelled(None), "a"), Owner::Nobody);
        assert_eq!(owner(&labelled(Some("")), ""), Owner::Nobody);
        assert_eq!(owner(&labelled(None), ""), Owner::Nobody);
    }
}
