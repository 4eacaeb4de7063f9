//! The Lease of a design stays between runs and records what the design has on the cluster.

use std::time::Duration;

use http::Method;
use serde_json::{Value, json};
use switchyard_proto::v1::Verdict;
use switchyard_service::status::ErrorReason;
use switchyard_tests::{
    client,
    fault::{Fault, Gate, Rule, Seen},
    harness::{
        outcomes::refused,
        testbed::{Testbed, runs::run_id},
        wait::within,
    },
    plan::Draft,
};
use tokio::time::sleep;

const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases";

/// The content of a design's Lease on a cluster.
#[derive(Debug)]
struct Said {
    holder: String,
    kinds: String,
    last_run: Value,
}

async fn said(testbed: &Testbed, cluster: &str, design: &str) -> Option<Said> {
    let cluster = if cluster == "east" { &testbed.east } else { &testbed.west };
    let list = cluster.api().read(LEASES).await.unwrap();
    let purpose = format!("one run of design {design} at a time");
    let is_its = |lease: &&Value| {
        lease["metadata"]["annotations"]["switchyard.meshery.io/purpose"] == purpose.as_str()
    };
    let lease = list["items"].as_array().unwrap().iter().find(is_its)?;
    let annotation =
        |name: &str| lease["metadata"]["annotations"][name].as_str().unwrap_or_default().to_owned();
    Some(Said {
        holder: lease["spec"]["holderIdentity"].as_str().unwrap_or_default().to_owned(),
        kinds: annotation("switchyard.dev/kinds"),
        last_run: serde_json::from_str(&annotation("switchyard.dev/last-run")).unwrap(),
    })
}

fn secret(testbed: &Testbed) -> Value {
    json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": "secret", "namespace": testbed.namespace},
        "stringData": {"key": "value"},
    })
}

fn with_ownership_label(mut object: Value, draft: &str) -> Value {
    object["metadata"]["labels"] = json!({"design.meshery.io/id": draft});
    object
}

#[tokio::test]
async fn lease_stays_between_runs_and_says_what_the_design_has_and_how_its_last_run_ended() {
    let testbed = Testbed::real_with("record", &[]).await;
    let first = Draft::on(&["east"]);
    let id = first.design_id().to_owned();
    let first = first.apply("map", &[], &with_ownership_label(testbed.config_map("map"), &id));
    let second = first.clone().apply("secret", &[], &with_ownership_label(secret(&testbed), &id));
    let about_leases = |seen: &Seen| seen.path.contains("/leases");

    // Each of the two Leases is created, taken by the second run, and updated once more if there
    // are new kinds.
    for (draft, requests, kinds) in [
        (&first, 3, "v1/ConfigMap"),
        (&first, 2, "v1/ConfigMap"),
        (&second, 3, "v1/ConfigMap,v1/Secret"),
    ] {
        testbed.east.forget();
        let outcome = testbed.run(draft).await;
        assert_eq!(outcome.verdict(), Verdict::Succeeded);
        assert_eq!(outcome.started().unwrap().warnings, [""; 0]);
        assert_eq!(testbed.east.count(about_leases), 2 * requests);
        let Said { holder, kinds: known, last_run } = said(&testbed, "east", &id).await.unwrap();
        assert_eq!((holder.as_str(), known.as_str()), ("", kinds));
        assert_eq!(last_run["run"], outcome.summary.run_id.as_str());
        assert_eq!(last_run["plan"], outcome.started().unwrap().plan_id.as_str());
        assert_eq!(
            (&last_run["operation"], &last_run["verdict"]),
            (&json!("DEPLOY"), &json!("SUCCEEDED"))
        );
        assert!(last_run["start"].as_str() <= last_run["end"].as_str(), "{last_run}");
        assert!(
            last_run["executor"].as_str().unwrap().starts_with("switchyard-executor/"),
            "{last_run}"
        );
    }
    let seen = testbed.east.seen();
    let noted = seen.iter().position(|request| {
        about_leases(request) && String::from_utf8_lossy(&request.body).contains("v1/Secret")
    });
    let written = seen.iter().position(|request| {
        request.method == Method::PATCH && request.path.ends_with("/secrets/secret")
    });
    assert!(noted.unwrap() < written.unwrap(), "kinds are written down before their first object");

    assert_eq!(testbed.run(&second.undeploy()).await.verdict(), Verdict::Succeeded);
    assert!(said(&testbed, "east", &id).await.is_none(), "with the design goes its Lease");
}

#[tokio::test(start_paused = true)]
async fn run_before_that_never_ended_is_reported() {
    let testbed = Testbed::in_memory_with(&[]).await;
    let first_executor = testbed.another_executor(&[]);
    let client = first_executor.client().await.unwrap();
    let proxy = testbed.another_proxy(&testbed.east);
    proxy.add(Rule::patch("/map", Fault::Ignore));
    let draft = Draft::on(&["east"]);
    let id = draft.design_id().to_owned();
    let draft = draft.apply("map", &[], &with_ownership_label(testbed.config_map("map"), &id));
    let access = vec![client::kubeconfig("east", proxy.kubeconfig().to_string())];
    let mut execution = client.execute(draft.seal(), access).await.unwrap();
    let run = run_id(&mut execution).await;
    assert_eq!(said(&testbed, "east", &id).await.unwrap().last_run["verdict"], "GOING_ON");

    // To the cluster, an executor that no longer reaches it is dead. Its term lasts 30 s.
    drop(proxy);
    sleep(Duration::from_secs(29)).await;
    let early = testbed.try_run(&draft, testbed.access_for(&draft)).await.unwrap_err();
    refused(&early, ErrorReason::RunConflict);
    sleep(Duration::from_secs(3)).await;
    let outcome = testbed.run(&draft).await;

    assert_eq!(outcome.verdict(), Verdict::Succeeded);
    let warnings = &outcome.started().unwrap().warnings;
    let wanted = "on cluster east the deploy of version 0.0.1 that began at 20";
    assert!(warnings.len() == 1 && warnings[0].starts_with(wanted), "{warnings:?}");
    assert!(warnings[0].ends_with(&format!("never recorded its end (run {run})")), "{warnings:?}");
    assert_eq!(testbed.run(&draft).await.started().unwrap().warnings, [""; 0]);
}

/// A refused run does not overwrite the record of the last one.
#[tokio::test(start_paused = true)]
async fn run_that_is_refused_leaves_the_record_as_it_was() {
    let testbed = Testbed::in_memory_with(&[]).await;
    let draft = Draft::on(&["west", "east"]);
    let id = draft.design_id().to_owned();
    let both = draft.apply("map", &[], &with_ownership_label(testbed.config_map("map"), &id));
    testbed.run(&both).await;
    let before = said(&testbed, "west", &id).await.unwrap().last_run;

    let gate = Gate::shut();
    testbed.east.add(Rule::patch("/map", Fault::Hold(gate.clone())).times(1));
    let mut changed = with_ownership_label(testbed.config_map("map"), &id);
    changed["data"]["key"] = json!("changed");
    let on_east = Draft::on(&["east"]).design(&id).apply("map", &[], &changed);
    let mut execution =
        testbed.client.execute(on_east.seal(), testbed.access_for(&on_east)).await.unwrap();
    run_id(&mut execution).await;
    let other = testbed.another_executor(&[]);
    let client = other.client().await.unwrap();
    let refused =
        client.execute(both.seal(), testbed.access_for(&both)).await.unwrap().finish().await;
    assert!(refused.is_err());
    let now = said(&testbed, "west", &id).await.unwrap();
    assert_eq!((now.holder.as_str(), now.last_run), ("", before));
    gate.open();
    within(async { while execution.next().await.unwrap().is_some() {} }).await;
}
