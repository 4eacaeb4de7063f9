//! Reasons for failures that no other test here covers.

use serde_json::{Value, json};
use switchyard_proto::v1::{Change, Outcome};
use switchyard_tests::{
    fault::{Canned, Fault, Loss, Rule, Seen},
    harness::{
        outcomes::{assert_applied, assert_failed, failure},
        testbed::Testbed,
        wait::SHORT_TIMEOUT_MS,
    },
    plan::Draft,
};

/// A 500 without details about the object is the server's own problem: it is retried a few times,
/// and reported as such.
#[tokio::test(start_paused = true)]
async fn error_that_the_server_does_not_explain_is_tried_a_few_times() {
    let testbed = Testbed::in_memory().await;
    let trouble = Canned::refusal(
        500,
        "InternalError",
        "Internal error occurred: etcdserver: no leader",
        Value::Null,
    );
    testbed.east.add(Rule::patch("/unlucky", Fault::Respond(trouble)));

    let outcome = testbed
        .run(&Draft::on(&["east"]).apply("unlucky", &[], &testbed.config_map("unlucky")))
        .await;

    assert_failed(&outcome, "unlucky", "SERVER_ERROR", &["no leader"]);
    assert!(failure(&outcome, "unlucky", "east").retryable);
    assert_eq!(outcome.target("unlucky", "east").unwrap().attempts, 3);
}

/// A 504 of a gateway does not show what the API server did.
#[tokio::test(start_paused = true)]
async fn gateway_that_gives_up_each_time_is_a_timeout() {
    let testbed = Testbed::in_memory().await;
    testbed.east.add(Rule::patch("/late", Fault::Respond(Canned::status(504))));

    let outcome = testbed
        .run(&Draft::on(&["east"]).step_timeout(SHORT_TIMEOUT_MS).apply(
            "late",
            &[],
            &testbed.config_map("late"),
        ))
        .await;

    assert_eq!(outcome.outcomes()["late"], Outcome::Indeterminate);
    let failure = failure(&outcome, "late", "east");
    assert!(failure.reason == "TIMEOUT" && failure.retryable, "{failure:?}");
}

/// If the connection is closed before each response, the result of the write is indeterminate.
#[tokio::test(start_paused = true)]
async fn connection_that_breaks_each_time_loses_the_response() {
    let testbed = Testbed::in_memory().await;
    testbed.east.add(Rule::patch("/lost", Fault::Lose(Loss::HalfBody)));

    let outcome = testbed
        .run(&Draft::on(&["east"]).step_timeout(SHORT_TIMEOUT_MS).apply(
            "lost",
            &[],
            &testbed.config_map("lost"),
        ))
        .await;

    assert_eq!(outcome.outcomes()["lost"], Outcome::Indeterminate);
    let failure = failure(&outcome, "lost", "east");
    assert!(failure.reason == "ANSWER_LOST" && failure.retryable, "{failure:?}");
}

/// An object with the uid of a deleted one refers to that one, whether or not there is a new one.
#[tokio::test]
async fn object_that_is_another_than_was_meant_is_stale() {
    let testbed = Testbed::real("another").await;
    let design = Draft::on(&["east"]);
    let there = design.clone().apply("there", &[], &testbed.config_map("there"));
    assert_applied(&testbed.run(&there).await, "there", Change::Created);
    let of_another = |name: &str| {
        let mut object = testbed.config_map(name);
        object["metadata"]["uid"] = json!("7f1c7a0e-0000-4000-8000-000000000000");
        object
    };

    let draft =
        design.apply("there", &[], &of_another("there")).apply("gone", &[], &of_another("gone"));
    let outcome = testbed.run(&draft).await;

    for name in ["there", "gone"] {
        assert_failed(&outcome, name, "STALE", &["recreated"]);
        let failure = failure(&outcome, name, "east");
        assert!(!failure.retryable, "{failure:?}");
        assert_eq!(outcome.target(name, "east").unwrap().attempts, 1, "{name}");
    }
}

/// Names that are invalid in a path are not requested, since they could never be found.
#[tokio::test(start_paused = true)]
async fn api_version_that_makes_no_path_is_no_manifest() {
    let testbed = Testbed::in_memory().await;
    let mut draft = Draft::on(&["east"]);
    for (name, version) in
        [("blank", "ex ample/v1"), ("deep", "apps/v1/namespaces"), ("query", "v1?x=")]
    {
        let mut object = testbed.config_map(name);
        object["apiVersion"] = json!(version);
        draft = draft.apply(name, &[], &object);
    }

    let outcome = testbed.run(&draft).await;

    for name in ["blank", "deep", "query"] {
        assert_failed(&outcome, name, "MANIFEST_INVALID", &["is not a valid apiVersion"]);
        assert!(!failure(&outcome, name, "east").retryable);
    }
    assert_eq!(testbed.east.count(Seen::is_write), 0);
}
