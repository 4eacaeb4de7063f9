use proptest::{prelude::*, sample::select, test_runner::RngSeed};
use serde_json::json;

use super::{objects::RecordedObject, *};

fn run(default: &str, namespace: &str, plan: &str) -> Deployment {
    Deployment {
        design: "id".into(),
        name: "shop".into(),
        namespace: namespace.into(),
        default_namespaces: vec![default.into()],
        version: plan.into(),
        plan: plan.into(),
        ..Deployment::default()
    }
}

fn object(name: &str) -> RecordedObject {
    RecordedObject {
        kind: "ConfigMap".into(),
        api_version: "v1".into(),
        namespace: "a".into(),
        name: name.into(),
        expires: false,
    }
}

fn deploy(
    former: Option<&Deployment>,
    plan: &str,
    state: DeploymentState,
    history_max: usize,
) -> Deployment {
    let revision = Some(Revision { digest: plan.into(), ..Revision::default() });
    let end = DeploymentResult {
        state,
        revision,
        history_max,
        objects: [object(plan)].into(),
        ..DeploymentResult::default()
    };
    run("a", "a", plan).after(former, &end).unwrap()
}

fn history(runs: &[(&str, DeploymentState)]) -> Deployment {
    runs.iter()
        .fold(None, |former, (plan, state)| Some(deploy(former.as_ref(), plan, *state, 10)))
        .unwrap()
}

#[test]
fn rollback_goes_to_the_last_good_revision() {
    use DeploymentState::{Deployed, PartlyChanged, RolledBack, Untouched};
    for (runs, wanted) in [
        (&[("a", Deployed)][..], None),
        (&[("a", Deployed), ("b", Deployed)], Some(1)),
        (&[("a", Deployed), ("b", Deployed), ("b", Untouched)], Some(1)),
        (&[("a", Deployed), ("b", PartlyChanged), ("c", PartlyChanged)], Some(1)),
        (&[("a", Deployed), ("b", Deployed), ("c", RolledBack)], Some(2)),
        (&[("a", Deployed), ("b", Deployed), ("c", RolledBack), ("b", Deployed)], Some(1)),
        (&[("a", Deployed), ("b", PartlyChanged), ("a", Deployed)], None),
    ] {
        assert_eq!(history(runs).last_good().map(|revision| revision.number), wanted, "{runs:?}");
    }
}

/// Deploys as a rollout does before a soak. The run has the name of the plan.
fn deploy_unverified(former: &Deployment, plan: &str, state: DeploymentState) -> Deployment {
    let revision =
        Some(Revision { digest: plan.into(), is_unverified: true, ..Revision::default() });
    let end = DeploymentResult { state, revision, history_max: 2, ..DeploymentResult::default() };
    Deployment { run: plan.into(), ..run("a", "a", plan) }.after(Some(former), &end).unwrap()
}

/// Returns where a rollback goes after one more run that has failed.
fn way_back(deployment: &Deployment) -> Option<String> {
    let failed = deploy(Some(deployment), "broken", DeploymentState::PartlyChanged, 10);
    failed.last_good().map(|revision| revision.digest.clone())
}

#[test]
fn revision_is_good_only_once_its_soak_has_passed() {
    let first = history(&[("a", DeploymentState::Deployed)]);
    let soaking = deploy_unverified(&first, "b", DeploymentState::Deployed);
    let mut passed = soaking.clone();
    assert!(!passed.verify("another run") && passed.verify("b") && !passed.verify("b"));
    assert!(passed.serial > soaking.serial, "a Lease that was not written must not win");
    let overtaken = deploy_unverified(
        &deploy_unverified(&soaking, "c", DeploymentState::Deployed),
        "d",
        DeploymentState::Deployed,
    );
    for (what, deployment, wanted) in [
        ("in the soak", &soaking, "a"),
        ("passed", &passed, "b"),
        (
            "the rollout is repeated",
            &deploy_unverified(&soaking, "b", DeploymentState::Deployed),
            "a",
        ),
        (
            "repeated after it has passed",
            &deploy_unverified(&passed, "b", DeploymentState::Deployed),
            "b",
        ),
        (
            "a plain run has failed",
            &deploy(Some(&soaking), "b", DeploymentState::Untouched, 10),
            "a",
        ),
        (
            "a plain run has succeeded",
            &deploy(Some(&soaking), "b", DeploymentState::Deployed, 10),
            "b",
        ),
        ("more unverified ones than are kept", &overtaken, "a"),
        (
            "rolled back after it has passed",
            &passed.taken_back(Some(&first), DeploymentState::RolledBack),
            "a",
        ),
        (
            "a repeated rollout has gone back",
            &passed.taken_back(Some(&soaking), DeploymentState::Untouched),
            "a",
        ),
    ] {
        assert_eq!(way_back(deployment).as_deref(), Some(wanted), "{what}");
    }
    assert_eq!(
        passed.taken_back(Some(&soaking), DeploymentState::Untouched).revisions,
        soaking.revisions
    );
    assert!(
        !deploy_unverified(&first, "b", DeploymentState::RolledBack).revisions[1].is_unverified
    );
}

#[test]
fn copies_are_told_apart_and_one_deployment_is_found_from_any_context() {
    let all = [run("test", "test", ""), run("prod", "prod", ""), run("ada", "shop", "")];
    for (default, namespace, wanted) in [
        ("prod", "prod", Some(1)),
        ("prod", "shop", Some(1)),
        ("bob", "shop", Some(2)),
        ("new", "new", None),
    ] {
        assert_eq!(position(&all, &run(default, namespace, "")), wanted);
    }
}

#[test]
fn teams_that_send_one_default_namespace_keep_their_records() {
    let teams = [run("default", "a", ""), run("default", "b", ""), run("default", "c", "")];
    let mut all = Vec::new();
    for (serial, team) in (1..).zip(&teams) {
        merge(&mut all, vec![Deployment { serial, ..team.clone() }]);
    }

    for (ix, team) in teams.iter().enumerate() {
        assert_eq!(position(&all, team), Some(ix));
    }
    assert_eq!(named(&all, "default"), Err(Ambiguous(["a", "b", "c"].map(String::from).into())));
}

#[test]
fn request_names_a_deployment_by_its_namespace_or_by_a_default_namespace() {
    let all =
        [run("ada", "shop", ""), run("prod", "prod", ""), run("prod", "x", ""), run("x", "y", "")];
    let mut all = all.map(|recorded| Deployment { is_shared: true, ..recorded }).to_vec();
    all.push(run("claimed", "team", ""));
    let namespace_of =
        |requested| named(&all, requested).map(|found| found.map(|found| found.namespace.as_str()));

    assert_eq!(namespace_of("shop"), Ok(Some("shop")));
    assert_eq!(namespace_of("ada"), Ok(Some("shop")));
    assert_eq!(namespace_of("prod"), Ok(Some("prod")));
    assert_eq!(namespace_of("new"), Ok(None));
    assert_eq!(namespace_of("claimed"), Ok(None));
    assert_eq!(namespace_of("x"), Err(Ambiguous(vec!["y".into()])));
}

#[test]
fn undeploy_removes_the_record_only_if_nothing_of_it_stays() {
    let former = history(&[("a", DeploymentState::Deployed)]);
    let undeploy = |default: &str, partial, left| {
        let end = DeploymentResult {
            undeploys: true,
            state: DeploymentState::Undeployed,
            partial,
            left,
            objects: [object("a")].into(),
            ..DeploymentResult::default()
        };
        run(default, "a", "")
            .after(Some(&former), &end)
            .map(|deployment| (deployment.state, deployment.revision, deployment.revisions.len()))
    };
    let own = RemainingObjects { of_its_own: true, ..RemainingObjects::default() };
    let copies = RemainingObjects { of_copies: true, ..RemainingObjects::default() };
    assert_eq!(undeploy("a", false, RemainingObjects::default()), None);
    assert_eq!(undeploy("a", false, copies), None);
    assert_eq!(undeploy("a", false, own), Some((DeploymentState::Undeployed, 0, 0)));
    assert_eq!(
        undeploy("a", true, RemainingObjects::default()),
        Some((DeploymentState::Deployed, 0, 1))
    );
    assert_eq!(undeploy("other", false, copies), Some((DeploymentState::Deployed, 1, 1)));
}

#[test]
fn revisions_whose_secrets_are_gone_are_forgotten_and_stored_again() {
    let former = history(&[("a", DeploymentState::Deployed), ("b", DeploymentState::Deployed)]);

    let without_first = former.without_lost(|place| place.digest == "a");
    let without_current = former.without_lost(|place| place.digest == "b");

    assert_eq!((without_first.revision, without_first.last_good()), (2, None));
    assert_eq!((without_current.revision, without_current.repeated("b")), (0, None));
    assert_eq!(former.without_lost(|_| false), former);
}

#[test]
fn install_lasts_until_a_run_succeeds() {
    let install = Deployment { is_installing: true, ..run("a", "a", "a") };
    let failed = install
        .after(
            None,
            &DeploymentResult {
                state: DeploymentState::PartlyChanged,
                ..DeploymentResult::default()
            },
        )
        .unwrap();
    let again = deploy(Some(&failed), "b", DeploymentState::PartlyChanged, 10);
    let succeeded = deploy(Some(&again), "b", DeploymentState::Deployed, 10);
    let upgrade = deploy(Some(&succeeded), "c", DeploymentState::PartlyChanged, 10);

    assert_eq!(
        [failed, again, succeeded, upgrade].map(|record| record.is_installing),
        [true, true, false, false]
    );
}

#[test]
fn later_record_wins_in_either_order() {
    let first = history(&[("a", DeploymentState::Deployed)]);
    let of_a_release = Deployment { serial: 9, ..Deployment::default() };
    for (old, new) in [
        (&first, &deploy(Some(&first), "b", DeploymentState::Deployed, 10)),
        (&first, &first.removed()),
        (&of_a_release, &first),
    ] {
        for (one, other) in [(old, new), (new, old)] {
            let mut all = vec![one.clone()];
            merge(&mut all, vec![other.clone()]);
            assert_eq!(all, std::slice::from_ref(new));
        }
    }
}

/// Clusters hold this text, so it has to stay readable.
#[test]
fn stored_record_is_read() {
    let stored = json!([{
        "design": "id",
        "name": "shop",
        "namespace": "a",
        "default_namespaces": ["a"],
        "serial": 2,
        "version": "1.2",
        "state": "ROLLED_BACK",
        "revision": 1,
        "attempted": 2,
        "of_a_later_release": true,
        "revisions": [
            {
                "number": 1,
                "digest": "ab",
                "namespace": "kube-system",
                "parts": 1,
                "state": "DEPLOYED",
            },
            {"number": 2, "state": "NEW"},
        ],
    }]);
    let all = parse(&stored.to_string());
    assert_eq!(
        (all[0].state, all[0].revisions[1].state),
        (DeploymentState::RolledBack, DeploymentState::Unknown)
    );
    assert_eq!(all[0].last_good().map(|revision| (revision.number, revision.parts)), Some((1, 1)));
    assert_eq!(parse(&text(&all)), all);
    assert_eq!(parse("[{"), []);
}

#[test]
fn record_of_many_copies_fits_into_an_annotation() {
    let all: Vec<_> = (0..2_000).map(|number| run(&number.to_string(), "a", "")).collect();
    assert!(text(&all).len() < MOST_BYTES + 2_000);
    assert_eq!(parse(&text(&all)).last(), all.last());
    let many: BTreeSet<_> =
        (0..10_000).map(|number| object(&format!("settings-{number}"))).collect();
    assert_eq!(CompressedObjectList::pack(&many).unwrap().unpack(), Some(many));
}

#[test]
fn only_fields_that_others_own_alone_are_foreign_changes() {
    let entry = |manager: &str, subresource: &str, fields| {
        json!({
            "manager": manager,
            "subresource": subresource,
            "fieldsV1": fields,
        })
    };
    let object = json!({
        "metadata": {
            "managedFields": [
                entry("switchyard/id", "", json!({"f:spec": {"f:paused": {}}})),
                entry("helm", "", json!({"f:spec": {"f:paused": {}}})),
                entry("kubectl", "scale", json!({"f:spec": {"f:replicas": {}}})),
                entry("operator", "status", json!({"f:metadata": {"f:labels": {"f:a": {}}}})),
                entry(
                    "kube-controller-manager",
                    "",
                    json!({"f:metadata": {"f:annotations": {"f:revision": {}}}}),
                ),
            ],
        },
    });
    let changes: Vec<_> = health::foreign_changes(&object)
        .into_iter()
        .map(|(by, paths)| (by.manager, paths))
        .collect();
    assert_eq!(changes, [("kubectl".to_owned(), vec!["spec.replicas".to_owned()])]);
}

proptest! {
    #![
        proptest_config(
            ProptestConfig {
                rng_seed: RngSeed::Fixed(1),
                failure_persistence: None,
                ..ProptestConfig::default()
            }
        )
    ]

    #[test]
    fn record_says_what_is_applied_and_keeps_the_way_back(
        runs in prop::collection::vec((
            select(vec!["a", "b", "c", "d", "e", "f"]),
            select(
                vec![
                    DeploymentState::Deployed,
                    DeploymentState::PartlyChanged,
                    DeploymentState::RolledBack,
                    DeploymentState::Untouched,
                ]
            ),
        ), 1..40),
        most in 1..6_usize,
    ) {
        let mut record = None::<Deployment>;
        let mut applied = "";
        let mut good = None;
        for (plan, state) in runs {
            if record.is_none() && state == DeploymentState::Untouched {
                let end = DeploymentResult { state, ..DeploymentResult::default() };
                prop_assert_eq!(run("a", "a", plan).after(None, &end), None);
                continue;
            }

            let next = deploy(record.as_ref(), plan, state, most);
            let newest = |deployment: &Deployment| {
                deployment.revisions.last().map_or(0, |revision| revision.number)
            };
            let before = record.as_ref().map_or(0, newest);
            prop_assert!(
                newest(&next) == before || (newest(&next) == before + 1 && plan != applied)
            );
            if matches!(state, DeploymentState::Deployed | DeploymentState::PartlyChanged) {
                applied = plan;
                prop_assert_eq!(
                    next.objects.as_ref().unwrap().unpack().unwrap(),
                    [object(plan)].into(),
                );
            }
            good = if state == DeploymentState::Deployed { Some(plan) } else { good };
            prop_assert_eq!(next.applied().map_or("", |revision| &revision.digest), applied);
            prop_assert_eq!(&next.version, applied);
            prop_assert_eq!(
                next.revisions
                    .iter()
                    .rfind(|revision| revision.state == DeploymentState::Deployed)
                    .map(|revision| &*revision.digest),
                good,
            );
            let needed = if state == DeploymentState::Deployed { 2 } else { 3 };
            prop_assert!(next.revisions.len() <= most.max(needed));
            record = Some(next);
        }
    }
}

#[test]
fn project_stays_in_the_record_until_all_is_deployed_without_it() {
    let labels = |pairs: &[(&str, &str)]| {
        pairs.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect()
    };
    let former = Deployment {
        labels: labels(&[(PROJECT_LABEL, "platform"), ("ticket", "1")]),
        ..Deployment::default()
    };
    let deployed =
        DeploymentResult { state: DeploymentState::Deployed, ..DeploymentResult::default() };
    for (is_rollback, end, stays) in [
        (false, deployed.clone(), false),
        (true, deployed.clone(), true),
        (false, DeploymentResult { partial: true, ..deployed.clone() }, true),
        (false, DeploymentResult { state: DeploymentState::RolledBack, ..deployed.clone() }, true),
        (
            false,
            DeploymentResult {
                undeploys: true,
                state: DeploymentState::PartlyChanged,
                ..deployed.clone()
            },
            true,
        ),
    ] {
        let run = Deployment { is_rollback, ..Deployment::default() };
        let wanted: BTreeMap<_, _> =
            labels(if stays { &[(PROJECT_LABEL, "platform")] } else { &[] });
        assert_eq!(run.after(Some(&former), &end).unwrap().labels, wanted, "{end:?}");
    }
}
