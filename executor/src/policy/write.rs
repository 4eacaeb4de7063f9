//! Decides what a write does with an object that exists, by who owns the object and its fields.
//!
//! A deployment, its dry run, a comparison and the check before a call of an adapter all use this
//! module.

use switchyard_proto::v1::Existing;

use super::ownership::Owner;
use crate::plan::ManifestHead;

/// What a write does with an existing object.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum WriteTreatment<'a> {
    /// The object already belongs to the design.
    Update,
    /// The object has no ownership label, and becomes the design's.
    Adopt,
    /// The object has no ownership label, and the run may not adopt it.
    RefuseUnlabelled,
    /// The object is taken from the design with this ID.
    TakeOver(&'a str),
    /// The object stays with the design with this ID, and is used if it matches the manifest.
    Share(&'a str),
    /// The object stays with the design with this ID, and the step fails.
    Refuse(&'a str),
}

/// What is known of an apply that the API server refused with a conflict over fields.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ApplyConflictFacts<'a> {
    /// The other design that the object belongs to.
    pub(crate) design: Option<&'a str>,
    /// Whether a field manager that is not a design's owns one of the fields.
    pub(crate) with_others: bool,
    /// Whether all the fields are Switchyard's own annotations, which get another manager when a
    /// backup is restored.
    pub(crate) only_annotations: bool,
    /// Whether the run may take the fields from the conflicting managers.
    pub(crate) may_force: bool,
}

/// What is done about a conflict over fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resolution<'a> {
    /// The apply is repeated with force.
    Force,
    /// The step fails with the conflict.
    Fail,
    /// As [`WriteTreatment::Share`].
    Share(&'a str),
    /// As [`WriteTreatment::Refuse`].
    Refuse(&'a str),
}

/// Reports whether the options of a run ask to adopt the objects that no design owns.
pub(crate) fn asks_to_adopt(existing: Existing, take_over_managers: &[String]) -> bool {
    match existing {
        Existing::Adopt | Existing::TakeOver => true,
        Existing::Unspecified | Existing::Refuse | Existing::Share => {
            !take_over_managers.is_empty()
        }
        Existing::RefuseUnmarked => false,
    }
}

/// Returns what a write does with an object of this owner.
pub(crate) fn treatment<'a>(
    owner: Owner<'a>,
    may_adopt: bool,
    existing: Existing,
    head: &ManifestHead,
) -> WriteTreatment<'a> {
    match owner {
        Owner::Ours => WriteTreatment::Update,
        Owner::Nobody if may_adopt => WriteTreatment::Adopt,
        Owner::Nobody => WriteTreatment::RefuseUnlabelled,
        Owner::Design(other) if existing == Existing::TakeOver => WriteTreatment::TakeOver(other),
        Owner::Design(other) if may_share(existing, head) => WriteTreatment::Share(other),
        Owner::Design(other) => WriteTreatment::Refuse(other),
    }
}

/// Reports whether a matching object of another design is accepted. Namespaces and CRDs always are,
/// because many designs contain the same ones.
pub(crate) fn may_share(existing: Existing, head: &ManifestHead) -> bool {
    head.is_namespace() || head.is_crd() || existing == Existing::Share
}

/// Returns what is done about a conflict. Taking fields from other managers and taking an object
/// from another design are separate permissions, and neither implies the other.
pub(crate) fn resolve<'a>(
    conflict: ApplyConflictFacts<'a>,
    existing: Existing,
    head: &ManifestHead,
) -> Resolution<'a> {
    let ApplyConflictFacts { design, with_others, only_annotations, may_force } = conflict;
    let takes_only_from_designs = existing == Existing::TakeOver && !with_others;
    match treatment(design.map_or(Owner::Ours, Owner::Design), false, existing, head) {
        WriteTreatment::Share(other) => Resolution::Share(other),
        WriteTreatment::Refuse(other) => Resolution::Refuse(other),
        WriteTreatment::Update if only_annotations => Resolution::Force,
        _ if may_force || takes_only_from_designs => Resolution::Force,
        _ => Resolution::Fail,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXISTING: [Existing; 6] = [
        Existing::Unspecified,
        Existing::Refuse,
        Existing::RefuseUnmarked,
        Existing::Share,
        Existing::TakeOver,
        Existing::Adopt,
    ];

    fn head(kind: &str) -> ManifestHead {
        serde_json::from_value(
            serde_json::json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": "a"}}),
        )
        .unwrap()
    }

    type Case = (ApplyConflictFacts<'static>, Existing, &'static str, Resolution<'static>);

    /// Returns every conflict, under every option, for a Namespace and a ConfigMap, with its
    /// resolution.
    fn all() -> impl Iterator<Item = Case> {
        (0..32 * EXISTING.len()).map(|case: usize| {
            let bit = |n: usize| case >> n & 1 == 1;
            let conflict = ApplyConflictFacts {
                design: bit(0).then_some("other"),
                with_others: bit(1),
                only_annotations: bit(2),
                may_force: bit(3),
            };
            let kind = if bit(4) { "Namespace" } else { "ConfigMap" };
            let existing = EXISTING[case >> 5];
            (conflict, existing, kind, resolve(conflict, existing, &head(kind)))
        })
    }

    #[test]
    fn object_of_another_design_is_written_only_in_a_take_over() {
        for (conflict, existing, kind, resolution) in
            all().filter(|(conflict, ..)| conflict.design.is_some())
        {
            let expected = match (existing, kind) {
                (Existing::TakeOver, _) if conflict.with_others && !conflict.may_force => {
                    Resolution::Fail
                }
                (Existing::TakeOver, _) => Resolution::Force,
                (Existing::Share, _) | (_, "Namespace") => Resolution::Share("other"),
                _ => Resolution::Refuse("other"),
            };
            assert_eq!(resolution, expected, "{conflict:?} {existing:?} {kind}");
        }
    }

    #[test]
    fn values_of_other_managers_are_taken_only_with_force() {
        let own = all().filter(|(conflict, ..)| conflict.design.is_none() && conflict.with_others);
        for (conflict, existing, kind, resolution) in own {
            let is_forced = conflict.may_force || conflict.only_annotations;
            let expected = if is_forced { Resolution::Force } else { Resolution::Fail };
            assert_eq!(resolution, expected, "{conflict:?} {existing:?} {kind}");
        }
    }

    #[test]
    fn adoption_has_to_be_asked_for() {
        let asking = |managers: &[String]| -> Vec<_> {
            EXISTING.into_iter().filter(|existing| asks_to_adopt(*existing, managers)).collect()
        };
        assert_eq!(asking(&[]), [Existing::TakeOver, Existing::Adopt]);

        let all_but_one: Vec<_> =
            EXISTING.into_iter().filter(|existing| *existing != Existing::RefuseUnmarked).collect();
        assert_eq!(asking(&["kubectl".into()]), all_but_one);
    }
}
