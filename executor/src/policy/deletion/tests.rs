use proptest::{prelude::*, test_runner::RngSeed};
use serde_json::json;

use super::*;
use crate::policy::proof::{DESIGN_LABEL, TRACKING};

/// One thing that may be true of a left-over which could be deleted otherwise.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Doubt {
    OtherLabel,
    Renamed,
    OnlyLabelled,
    UntrackedCopy,
    OtherDefaultNamespace,
    SecondDefaultNamespace,
    Annotated,
    Paused,
    Shared,
    Needed(Stay),
    Current,
    Held,
    EmptyPlan,
    OtherOrigin,
}

const DOUBTS: [(Doubt, KeepReason); 17] = [
    (Doubt::Paused, KeepReason::Paused),
    (Doubt::OtherLabel, KeepReason::NotOurs),
    (Doubt::Renamed, KeepReason::Copy),
    (Doubt::OnlyLabelled, KeepReason::NotOurs),
    (Doubt::UntrackedCopy, KeepReason::PossibleCopy),
    (Doubt::OtherDefaultNamespace, KeepReason::OtherInstance),
    (Doubt::SecondDefaultNamespace, KeepReason::Shared),
    (Doubt::Annotated, KeepReason::KeepAnnotation),
    (Doubt::Shared, KeepReason::Shared),
    (Doubt::Needed(Stay::Passed), KeepReason::StillNeeded),
    (Doubt::Needed(Stay::Failed), KeepReason::StillNeeded),
    (Doubt::Needed(Stay::Kept), KeepReason::StillNeeded),
    (Doubt::Needed(Stay::Planned), KeepReason::StillNeeded),
    (Doubt::Current, KeepReason::InPlan),
    (Doubt::Held, KeepReason::PruneLimit),
    (Doubt::EmptyPlan, KeepReason::ImplausiblePlan),
    (Doubt::OtherOrigin, KeepReason::ImplausiblePlan),
];

fn decided(kind: &str, doubts: &[Doubt], contents: Option<&Contents>) -> Decision {
    decided_with(kind, doubts, contents, false)
}

fn decided_with(kind: &str, doubts: &[Doubt], contents: Option<&Contents>, keeps_objects: bool) -> Decision {
    let has = |doubt| doubts.contains(&doubt);
    let either = |doubt, yes: &'static str, no: &'static str| if has(doubt) { yes } else { no };
    let instance = Instance {
        id: "a".into(),
        manager: "switchyard/a".into(),
        default_namespace: "prod".into(),
        ..Instance::default()
    };
    let namespaces =
        either(Doubt::OtherDefaultNamespace, "test", either(Doubt::SecondDefaultNamespace, "prod,test", "prod"));
    let mut annotations = json!({"switchyard.dev/keep": either(Doubt::Annotated, "true", "false")});
    annotations["switchyard.dev/apply"] = either(Doubt::Paused, "paused", "create-only").into();
    if !has(Doubt::OnlyLabelled) && !has(Doubt::UntrackedCopy) {
        annotations[TRACKING] = format!("a::{namespaces}::/{kind}:/x:y").into();
    }
    if has(Doubt::Shared) {
        annotations["users.switchyard.dev/b"] =
            json!({"tracking": format!("b::prod::/{kind}:/x:y")}).to_string().into();
    }
    let metadata = Metadata::of(&json!({"metadata": {
        "name": either(Doubt::Renamed, "copy", "x:y"), "uid": "u", "resourceVersion": "7",
        "labels": {DESIGN_LABEL: either(Doubt::OtherLabel, "b", "a")}, "annotations": annotations,
        "managedFields": [{"manager": either(Doubt::OnlyLabelled, "operator", "switchyard/a"), "operation": "Apply"}],
    }}));
    let hold = Kept::not_attempted(KeepReason::PruneLimit, "");
    let origins = [either(Doubt::OtherOrigin, "0f", "").to_owned()].into();
    let role = Role::Dropped {
        is_current: has(Doubt::Current),
        may_be_copy: has(Doubt::UntrackedCopy),
        plan: if has(Doubt::EmptyPlan) { Plausible::Empty } else { Plausible::Of(&origins) },
        hold: has(Doubt::Held).then_some(&hold),
    };
    let need = doubts
        .iter()
        .find_map(|it| if let Doubt::Needed(stay) = *it { Some(Need { by: "b".into(), stay }) } else { None });
    let occasion = Occasion { is_dropped: true, undeploys: false };
    let facts = Facts {
        instance: &instance,
        same: &BTreeSet::new(),
        occasion,
        keeps_objects,
        role,
        unrecorded_user: None,
        need,
        contents,
    };
    decide(Live { api_version: "v1", kind, plural: "", metadata: &metadata }, &facts)
}

#[test]
fn each_doubt_keeps_the_object_for_its_own_reason() {
    let permit = Permit { uid: "u".into(), resource_version: Some("7".into()) };
    assert_eq!(decided("PersistentVolume", &[], None), Decision::Delete(permit));
    for (doubt, reason) in DOUBTS {
        let decision = decided("PersistentVolume", &[doubt], None);
        assert!(
            matches!(&decision, Decision::Keep(it) | Decision::Leave(_, it) if it.reason == reason),
            "{doubt:?}: {decision:?}"
        );
    }
}

#[test]
fn namespace_is_deleted_only_if_its_contents_are_known_to_be_no_loss() {
    assert_eq!(decided("Namespace", &[], None), Decision::ListContents);
    for some in 0..8 {
        let [kept, foreign, remaining] = [1, 2, 4].map(|bit| (some & bit != 0).then(String::new));
        let decision = decided("Namespace", &[], Some(&Contents { kept, foreign, remaining }));
        assert_eq!(matches!(decision, Decision::Delete(_)), some == 0, "{decision:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn doubts_never_cancel_each_other(
        doubts in prop::sample::subsequence(DOUBTS.map(|it| it.0).to_vec(), 1..5),
        kind in prop::sample::select(vec!["PersistentVolume", "Namespace"]),
    ) {
        let decision = decided(kind, &doubts, Some(&Contents::default()));
        let may_leave = doubts.iter().all(|it| matches!(it, Doubt::Shared | Doubt::SecondDefaultNamespace | Doubt::Needed(_)));
        prop_assert!(matches!(decision, Decision::Keep(_)) || (may_leave && matches!(decision, Decision::Leave(..))), "{decision:?}");
    }

    #[test]
    fn run_that_keeps_objects_deletes_none_and_disowns_only_its_own(
        doubts in prop::sample::subsequence(DOUBTS.map(|(doubt, _)| doubt).to_vec(), 0..4),
        kind in prop::sample::select(vec!["PersistentVolume", "Namespace"]),
    ) {
        let decision = decided_with(kind, &doubts, None, true);
        prop_assert!(matches!(decision, Decision::Keep(_) | Decision::Leave(..)), "{decision:?}");
        let only_stays = |doubt: &Doubt| matches!(doubt, Doubt::Annotated | Doubt::Needed(_));
        prop_assert_eq!(matches!(decision, Decision::Leave(Exit::Disown, _)), doubts.iter().all(only_stays));
    }
}

#[test]
fn keep_annotations_mean_what_their_tools_say() {
    // Key, value, and whether it keeps the object in a prune and in an undeploy.
    for (key, value, wanted) in [
        ("switchyard.dev/keep", "true", [true, true]),
        ("switchyard.dev/keep", "yes", [true, true]),
        ("switchyard.dev/keep", "False", [false, false]),
        ("helm.sh/resource-policy", " Keep", [true, true]),
        ("helm.sh/resource-policy", "delete", [false, false]),
        ("argocd.argoproj.io/sync-options", "Validate=false, Prune=false", [true, false]),
        ("argocd.argoproj.io/sync-options", "Delete=false", [false, true]),
        ("argocd.argoproj.io/sync-options", "Prune=confirm,Delete=confirm", [true, true]),
        ("argocd.argoproj.io/sync-options", "PruneLast=true", [false, false]),
        ("kustomize.toolkit.fluxcd.io/prune", "disabled", [true, true]),
        ("kustomize.toolkit.fluxcd.io/prune", "enabled", [false, false]),
        ("cli-utils.sigs.k8s.io/on-remove", "keep", [true, true]),
        ("client.lifecycle.config.k8s.io/deletion", "detach", [true, true]),
        ("kapp.k14s.io/delete-strategy", "orphan", [true, true]),
    ] {
        let keeps = |undeploys: bool| {
            keep::requested([(key, value)].into_iter(), Occasion { is_dropped: !undeploys, undeploys }).is_some()
        };
        assert_eq!([false, true].map(keeps), wanted, "{key}: {value}");
    }
}
