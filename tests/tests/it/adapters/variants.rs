//! A component of an adapter that differs between clusters is one step, with a call for each
//! variant.

use serde_json::json;
use switchyard_proto::v1::{
    self, Change, DeploymentState, PlanRequest, Verdict, fleet_input::Source,
};
use switchyard_tests::harness::{
    clusters::{SHOP, namespace_on_both},
    design::{Design, config_map},
    request::undeploy,
    services::Services,
};

use super::{CONFIG_MAP, adapter, by_adapter, deploy, of, run, seen, stored};

/// Gives the ConfigMap `one` other data on a cluster.
fn with_override(request: PlanRequest, cluster: &str, data: &serde_json::Value) -> PlanRequest {
    let fleet = json!({
        "clusters": [{"name": cluster, "labels": {"differs": "yes"}}, {"name": "*"}],
        "overrides": [{
            "select": "differs",
            "patches": [{"target": "ConfigMap/one", "merge": {"data": data}}],
        }],
    });
    let file = v1::File {
        name: "fleet.json".into(),
        content: fleet.to_string().into(),
        ..Default::default()
    };
    let fleet = Some(v1::FleetInput { source: Some(Source::File(file)), values_applied: false });
    PlanRequest { fleet, one_plan: true, ..request }
}

#[tokio::test]
async fn each_call_has_the_declaration_and_the_kubeconfig_of_its_own_clusters() {
    let services = Services::scripted().await;
    let adapter = adapter(&[]).await;
    let design = Design::new().mesh("one", CONFIG_MAP, &[], &config_map(SHOP));
    let request = with_override(deploy(&design, of(&adapter)), "west", &json!({"colour": "red"}));

    let up = services.run(request.clone()).await;

    assert_eq!(
        (up.verdict(), by_adapter(&up, "one").change()),
        (Verdict::Succeeded, Change::Created)
    );
    assert_eq!(adapter.calls().iter().map(|call| call.kubeconfigs).collect::<Vec<_>>(), [1, 1]);
    for (cluster, colour) in [(services.east(), "blue"), (services.west(), "red")] {
        assert_eq!(stored(cluster, "one").unwrap()["data"]["colour"], colour);
    }
    let down = services.run(undeploy(&request)).await;
    assert_eq!(
        (down.verdict(), by_adapter(&down, "one").change()),
        (Verdict::Succeeded, Change::Removed)
    );
    assert!(stored(services.east(), "one").is_none() && stored(services.west(), "one").is_none());
}

#[tokio::test]
async fn failed_call_withholds_the_dependents_and_each_cluster_has_its_own_result() {
    let adapter = adapter(&[]).await;
    for (refusing, outcomes, state_of_other) in [
        ("east", [v1::Outcome::Failed, v1::Outcome::Cancelled], DeploymentState::Untouched),
        ("west", [v1::Outcome::Succeeded, v1::Outcome::Failed], DeploymentState::PartlyChanged),
    ] {
        let namespace = namespace_on_both("variants-fail").await;
        let design = Design::new().mesh("one", CONFIG_MAP, &[], &config_map(&namespace));
        let design = design.config_map("after", &namespace, &["one"]);

        let outcome = run(with_override(
            deploy(&design, of(&adapter)),
            refusing,
            &json!({"no such key!": "x"}),
        ))
        .await;

        let result = outcome.result("one").unwrap();
        assert_eq!(
            seen(result).values().map(|target| target.outcome()).collect::<Vec<_>>(),
            outcomes,
            "{result:#?}"
        );
        assert_eq!(outcome.result("after").unwrap().outcome(), v1::Outcome::Withheld);
        let other =
            outcome.summary.clusters.iter().find(|cluster| cluster.cluster != refusing).unwrap();
        assert_eq!(other.state(), state_of_other);
    }
}
