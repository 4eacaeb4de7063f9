//! A run is carried out only if the objects are still as the caller observed them.

use http::Method;
use serde_json::json;
use switchyard_proto::v1::{Expectation, Verdict};
use switchyard_tests::{
    client,
    fault::{Fault, Rule, Seen},
    harness::{outcomes::assert_failed, testbed::Testbed, wait::within},
    plan::Draft,
};
use tonic::{Code, Status};

/// Returns what a dry run or a comparison observed.
fn observed(outcome: &client::Outcome) -> Vec<Expectation> {
    let expectation = |target: &switchyard_proto::v1::TargetResult| Expectation {
        step_id: target.step_id.clone(),
        cluster: "east".into(),
        observed: target.observed.clone(),
    };
    outcome.targets().map(expectation).collect()
}

async fn run_if(
    testbed: &Testbed,
    expected: Vec<Expectation>,
    draft: &Draft,
) -> Result<client::Outcome, Status> {
    testbed.east.forget();
    let run = async {
        testbed
            .client
            .execute_if(expected, draft.seal(), testbed.access_for(draft))
            .await?
            .finish()
            .await
    };
    within(run).await
}

fn writes(seen: &Seen) -> bool {
    seen.method == Method::PATCH
        && !seen.path.contains("/leases/")
        && !seen.query.contains("dryRun")
}

fn plan(testbed: &Testbed, value: &str) -> Draft {
    ["a", "b"].iter().fold(Draft::on(&["east"]).design(&testbed.namespace), |draft, name| {
        let mut object = testbed.config_map(name);
        object["metadata"]["labels"]["design.meshery.io/id"] = json!(testbed.namespace);
        object["data"]["key"] = json!(value);
        draft.apply(name, &[], &object)
    })
}

#[tokio::test]
async fn run_is_refused_if_anything_changed_since_the_dry_run() {
    let testbed = Testbed::real_with("expected", &[]).await;
    let draft = plan(&testbed, "1");
    let approved = observed(&testbed.run(&draft.clone().dry_run()).await);
    assert_eq!(approved.len(), 2);
    assert_eq!(
        run_if(&testbed, approved.clone(), &draft).await.unwrap().verdict(),
        Verdict::Succeeded
    );
    // They exist now.
    let refused = run_if(&testbed, approved, &draft).await.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition, "{refused:?}");

    let draft = plan(&testbed, "2");
    let approved = observed(&testbed.run(&draft.clone().dry_run()).await);
    let edited = json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": "b"},
        "data": {"key": "by hand"},
    });
    testbed.seize_as("kubectl-edit", &testbed.path("v1/configmaps", "b"), &edited).await;
    let refused = run_if(&testbed, approved.clone(), &draft).await.unwrap_err();
    assert_eq!(testbed.east.count(writes), 0);
    let text = format!("{} {}", refused.message(), String::from_utf8_lossy(refused.details()));
    for wanted in ["STATE_CHANGED", "by hand", "kubectl-edit", "east"] {
        assert!(text.contains(wanted), "{wanted} is missing: {text}");
    }
    // The other component alone is as it was.
    let of_a = approved.into_iter().filter(|expectation| expectation.step_id == "a").collect();
    let outcome = run_if(&testbed, of_a, &draft).await.unwrap();
    assert_eq!(
        outcome.target("a", "east").unwrap().outcome(),
        switchyard_proto::v1::Outcome::Succeeded
    );
}

/// Changes that would not change the result of the dry run do not matter.
#[tokio::test]
async fn what_controllers_write_elsewhere_does_not_matter() {
    let testbed = Testbed::real_with("expected-other", &[]).await;
    let draft = plan(&testbed, "1");
    testbed.run(&draft).await;
    let approved = observed(
        &within(testbed.client.compare(draft.seal(), testbed.access_for(&draft))).await.unwrap(),
    );
    let other = json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": "a"},
        "data": {"other": "x"},
    });
    testbed.apply_as("somebody", &testbed.path("v1/configmaps", "a"), &other).await;
    assert_eq!(run_if(&testbed, approved, &draft).await.unwrap().verdict(), Verdict::Succeeded);
}

/// An object that is replaced between the check and the write is not touched.
#[tokio::test]
async fn successor_of_an_object_is_not_written() {
    let testbed = Testbed::real_with("successor", &[]).await;
    testbed.run(&plan(&testbed, "1")).await;
    let draft = plan(&testbed, "2");
    let approved = observed(&testbed.run(&draft.clone().dry_run()).await);
    let path = testbed.path("v1/configmaps", "a");

    // The first write of `a` is lost on its way, and meanwhile the object is replaced.
    testbed.east.add(Rule::patch("/configmaps/a", Fault::Ignore).times(1));
    testbed.east.forget();
    let replace = async {
        testbed.east.wait_for(1, |seen| seen.is_apply_of("/configmaps/a")).await.unwrap();
        testbed.east.api().remove(&path).await;
        let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}});
        testbed.east.api().create(path.trim_end_matches("/a"), &object).await;
        testbed.east.cut();
    };
    let (outcome, ()) = tokio::join!(run_if(&testbed, approved, &draft), replace);

    assert_failed(&outcome.unwrap(), "a", "STALE", &["a"]);
    let successor = testbed.object("v1/configmaps", "a").await.unwrap();
    assert_eq!(successor["data"], serde_json::Value::Null);
}

#[tokio::test(start_paused = true)]
async fn expectations_that_fit_no_step_are_refused() {
    let testbed = Testbed::in_memory_with(&[]).await;
    let draft = plan(&testbed, "1");
    let expected = |step_id: &str, cluster: &str| Expectation {
        step_id: step_id.into(),
        cluster: cluster.into(),
        observed: "0123".into(),
    };
    for wrong in
        [vec![expected("c", "east")], vec![expected("a", "west")], vec![expected("a", "east"); 2]]
    {
        let refused = run_if(&testbed, wrong, &draft).await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument, "{refused:?}");
    }
}
