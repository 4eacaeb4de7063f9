//! Runs that prune after an earlier run, or revert it.

use serde_json::{Value, json};
use switchyard_proto::v1::{
    self, DeploymentState, PlanRequest, Verdict, execute_request::Part, follow_up::Action,
};
use switchyard_tests::{
    client::{self, Outcome},
    fault::{Canned, Fault, Rule},
    harness::{
        design::design,
        objects::with,
        outcomes::{changes, left_overs},
        request::with_options,
        testbed::{
            Testbed,
            runs::{deployments, execute, request},
        },
    },
    sandbox::Folder,
};
use tonic::Status;

fn store_in(folder: &Folder) -> String {
    format!("--store=sqlite://{}/runs.db", folder.path().display())
}

/// Returns real clusters, and an executor with a store in the folder. A revert restores field
/// managers, which takes a real API server.
async fn testbed(test: &str) -> (Testbed, Folder) {
    let folder = Folder::new(test).unwrap();
    (Testbed::real_with(test, &[&store_in(&folder)]).await, folder)
}

async fn scripted_testbed(test: &str) -> (Testbed, Folder) {
    let folder = Folder::new(test).unwrap();
    (Testbed::on_loopback_with(&[&store_in(&folder)]).await, folder)
}

fn revertible(request: PlanRequest) -> PlanRequest {
    with_options(request, |options| {
        options.revertible = true;
        options.history_max = 5;
    })
}

async fn follow(testbed: &Testbed, run: &Outcome, action: Action) -> Result<Outcome, Status> {
    let follow_up = v1::FollowUp { run_id: run.summary.run_id.clone(), action: Some(action) };
    execute(testbed, vec![Part::FollowUp(follow_up)]).await
}

async fn revert(testbed: &Testbed, run: &Outcome) -> Result<Outcome, Status> {
    follow(testbed, run, Action::Revert(v1::FollowUpRevert::default())).await
}

async fn prune(
    testbed: &Testbed,
    run: &Outcome,
    spare: Vec<v1::SparedObject>,
) -> Result<Outcome, Status> {
    follow(testbed, run, Action::Prune(v1::FollowUpPrune { spare, ..Default::default() })).await
}

/// Returns `NAME=VALUE` for the ConfigMaps a to c, on east and then on west.
async fn values(testbed: &Testbed) -> String {
    let mut values = Vec::new();
    for cluster in [&testbed.east, &testbed.west] {
        for name in ["a", "b", "c"] {
            let map = cluster.api().read(&testbed.path("v1/configmaps", name)).await;
            values.extend(map.map(|map| format!("{name}={}", map["data"]["v"].as_str().unwrap())));
        }
    }
    values.join(" ")
}

#[tokio::test]
async fn later_prune_spares_what_it_is_told_to_and_rules_out_a_revert() {
    let (testbed, _folder) = scripted_testbed("later-prune").await;
    testbed.run_design(request(&testbed, &[("a", "1"), ("b", "1"), ("c", "1")])).await;
    let run = testbed.run_design(revertible(request(&testbed, &[("a", "2")]))).await;
    let spared = |cluster: &str| v1::SparedObject {
        cluster: cluster.into(),
        api_version: "v1".into(),
        kind: "ConfigMap".into(),
        name: "b".into(),
        ..Default::default()
    };

    let misspelled = prune(&testbed, &run, vec![spared("wset")]).await.unwrap_err();
    assert!(misspelled.message().contains("spare[0]"), "{misspelled:?}");

    testbed.east.forget();
    let pruned = prune(&testbed, &run, vec![spared("west")]).await.unwrap();
    let kept: Vec<_> =
        left_overs(&pruned).filter_map(|left| Some(&*left.kept.as_ref()?.reason)).collect();
    assert_eq!((pruned.verdict(), kept), (Verdict::Succeeded, vec!["SPARED"]));
    assert_eq!(
        (values(&testbed).await.as_str(), testbed.east.applies("/configmaps/a")),
        ("a=2 a=2 b=1", 0)
    );

    assert!(changes(revert(&testbed, &run).await).contains("has pruned after it"));
    assert_eq!(prune(&testbed, &run, Vec::new()).await.unwrap().verdict(), Verdict::Succeeded);
    assert_eq!(values(&testbed).await, "a=2 a=2");
}

#[tokio::test]
async fn revert_repeats_a_write_that_the_reverted_webhook_has_denied() {
    let (testbed, _folder) = testbed("revert-webhook").await;
    let version = |number: u32| {
        let settings = with(&testbed.config_map("a"), "data v", number.to_string());
        let webhook = json!({
            "name": "check.example.com",
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
            "clientConfig": {"url": "https://127.0.0.1:1/"},
            "timeoutSeconds": number,
        });
        let configuration = json!({
            "apiVersion": "admissionregistration.k8s.io/v1",
            "kind": "ValidatingWebhookConfiguration",
            "metadata": {"name": testbed.design_id()},
            "webhooks": [webhook],
        });
        let design = design(&testbed.design_id(), &[&settings, &configuration]);
        revertible(client::deploy(design.to_string(), &["east", "west"]))
    };
    testbed.run_design(version(1)).await;
    let run = testbed.run_design(version(2)).await;
    let denial = "admission webhook \"check.example.com\" denied the request: no";
    let denial = Canned::refusal(400, "", denial, Value::Null);
    testbed.east.add(Rule::patch("/configmaps/a", Fault::Respond(denial)).times(2));

    let reverted = revert(&testbed, &run).await.unwrap();

    assert_eq!(values(&testbed).await, "a=1 a=1", "{:#?}", reverted.summary);
}

#[tokio::test]
async fn revert_restores_objects_and_record_and_rules_out_a_prune() {
    let (testbed, _folder) = testbed("revert").await;
    testbed.run_design(revertible(request(&testbed, &[("a", "1"), ("b", "1")]))).await;
    let run = testbed.run_design(revertible(request(&testbed, &[("a", "2"), ("c", "2")]))).await;

    for _ in 0..2 {
        let reverted = revert(&testbed, &run).await.unwrap();
        let summary = &reverted.summary;
        assert_eq!(
            (summary.verdict(), summary.state(), summary.cancelled_by()),
            (Verdict::Succeeded, DeploymentState::RolledBack, v1::CancelledBy::Unspecified),
            "{summary:?}"
        );
        assert_eq!(values(&testbed).await, "a=1 b=1 a=1 b=1");

        let recorded = deployments(&testbed, &testbed.namespace).await;
        let revisions: Vec<_> =
            recorded.iter().map(|found| (found.revision, found.revisions[1].state())).collect();
        assert_eq!(revisions, [(1, DeploymentState::RolledBack); 2]);
    }

    // To the reverted plan, b is a left-over.
    assert!(changes(prune(&testbed, &run, Vec::new()).await).contains("has reverted it"));
    assert_eq!(values(&testbed).await, "a=1 b=1 a=1 b=1");
}

#[tokio::test]
async fn follow_up_is_refused_if_somebody_has_deployed_since() {
    let (testbed, _folder) = scripted_testbed("overtaken").await;
    let plain = testbed.run_design(request(&testbed, &[("a", "1")])).await;
    let status = revert(&testbed, &plain).await.unwrap_err();
    assert!(status.message().contains("`revertible`"), "{status:?}");

    let run = testbed.run_design(revertible(request(&testbed, &[("a", "2")]))).await;
    let on_west = PlanRequest {
        clusters: vec!["west".into()],
        ..request(&testbed, &[("a", "3"), ("b", "3")])
    };
    // Not even the labels of a follow-up let another run pass for one.
    let labels = ["prunes", "reverts"]
        .map(|verb| (format!("switchyard.dev/{verb}"), run.summary.run_id.clone()));
    let start = Part::Start(v1::Start { labels: labels.into(), ..Default::default() });
    let access = testbed.access().pop().map(Part::Cluster);
    let plan = client::plan_in_process(on_west).await.unwrap();
    let parts = [start].into_iter().chain(access).chain(plan.into_parts()).collect();
    let later = testbed.client.open(parts).await.unwrap().finish().await.unwrap().summary.run_id;

    for refused in [revert(&testbed, &run).await, prune(&testbed, &run, Vec::new()).await] {
        assert_eq!(
            changes(refused),
            format!("west: cluster west: run {later} has worked on the deployment since\n")
        );
    }
    assert_eq!(values(&testbed).await, "a=2 a=3 b=3");
}

#[tokio::test]
async fn revert_keeps_a_bound_claim_and_restores_the_hooks_of_each_cluster() {
    let (testbed, _folder) = testbed("revert-claim").await;
    let hook = |value: &str| {
        let metadata = json!({"name": "c", "annotations": {"helm.sh/hook": "pre-delete"}});
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"v": value}})
    };
    let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}, "volumeName": "disk"});
    let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data"}, "spec": spec});
    let version = |value: &str, more: String| {
        let mut request = revertible(request(&testbed, &[("a", value)]));
        if let Some(v1::design::Source::Document(text)) =
            &mut request.design.get_or_insert_default().source
        {
            *text += &format!("---\n{}\n{more}", hook(value));
        }
        request
    };
    testbed.run_design(version("1", String::new())).await;
    let run = testbed.run_design(version("2", format!("---\n{claim}\n"))).await;
    let path = testbed.path("v1/persistentvolumeclaims", "data");
    for cluster in [&testbed.east, &testbed.west] {
        let bound = json!({"status": {"phase": "Bound"}});
        cluster.api().write("PATCH", &format!("{path}/status"), &bound).await;
    }

    let reverted = revert(&testbed, &run).await.unwrap();

    assert_eq!(reverted.verdict(), Verdict::Succeeded, "{:?}", reverted.summary);
    let claim = testbed.west.api().read(&path).await.unwrap();
    assert_eq!(claim["metadata"]["deletionTimestamp"], json!(null));

    // The delete hook that an undeploy by name runs is the recorded one.
    let undeploy = with_options(
        switchyard_tests::harness::testbed::runs::by_name(&testbed, &testbed.namespace),
        |options| options.step_timeout = Some(prost_types::Duration { seconds: 1, nanos: 0 }),
    );
    testbed.run_design(undeploy).await;
    for cluster in [&testbed.east, &testbed.west] {
        let applies: Vec<_> = cluster
            .seen()
            .into_iter()
            .filter(|seen| {
                seen.is_write()
                    && String::from_utf8_lossy(&seen.body).contains("pre-delete")
                    && seen.path.contains("/configmaps")
            })
            .collect();
        assert!(String::from_utf8_lossy(&applies.last().unwrap().body).contains(r#""v":"1""#));
    }
}
