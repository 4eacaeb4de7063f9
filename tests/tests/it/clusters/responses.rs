//! Responses that are late, lost, odd, or ask to retry later.

use std::{sync::Arc, time::Duration};

use http::StatusCode;
use serde_json::{Value, json};
use switchyard_proto::v1::{Change, Outcome};
use switchyard_tests::{
    fault::{Canned, Fault, Loss, Proxy, Rule},
    harness::{
        outcomes::{assert_applied, assert_failed, failure, waits_reported},
        testbed::Testbed,
        wait::SHORT_TIMEOUT_MS,
    },
    plan::Draft,
    sandbox::closed_address,
};

/// The result of a write whose response is lost in any way is found out, and the object is stored
/// once.
#[tokio::test(start_paused = true)]
async fn a_write_whose_response_is_lost_is_sent_again_and_proven() {
    let testbed = Testbed::in_memory().await;
    let losses = [
        ("before-headers", Loss::BeforeHeaders),
        ("after-headers", Loss::AfterHeaders),
        ("half-body", Loss::HalfBody),
        ("gateway-timeout", Loss::GatewayTimeout),
        ("silence", Loss::Silence),
        ("silence-after-headers", Loss::SilenceAfterHeaders),
    ];
    for (name, loss) in losses {
        testbed.east.add(Rule::patch(&format!("/{name}"), Fault::Lose(loss)).times(1));
    }

    // One after another, since a closed connection aborts all requests on it.
    for (name, _) in losses {
        let draft = Draft::on(&["east"]).step_timeout(2 * SHORT_TIMEOUT_MS).apply(
            name,
            &[],
            &testbed.config_map(name),
        );
        let outcome = testbed.run(&draft).await;

        assert_applied(&outcome, name, Change::Created);
        assert_eq!(outcome.target(name, "east").unwrap().attempts, 2, "{name}");
        assert_eq!(testbed.east.applies(&format!("/{name}")), 2, "{name}");
        let managed =
            testbed.object("v1/configmaps", name).await.unwrap()["metadata"]["managedFields"]
                .clone();
        assert_eq!(managed.as_array().unwrap().len(), 1, "{managed}");
    }
}

/// If the result cannot be found out, the step is indeterminate, and withholds its dependents like
/// a failure.
#[tokio::test(start_paused = true)]
async fn a_write_that_gets_no_response_is_indeterminate_and_withholds() {
    let testbed = Testbed::in_memory().await;
    testbed.east.add(Rule::patch("/first", Fault::Lose(Loss::Silence)).times(1));
    testbed.east.add(Rule::patch("/first", Fault::Ignore));
    let draft = Draft::on(&["east"])
        .step_timeout(SHORT_TIMEOUT_MS)
        .apply("first", &[], &testbed.config_map("first"))
        .apply("second", &["first"], &testbed.config_map("second"));

    let outcome = testbed.run(&draft).await;

    assert_eq!(outcome.outcomes()["first"], Outcome::Indeterminate);
    let failure = failure(&outcome, "first", "east");
    assert!(
        failure.message.contains("east") && failure.message.contains("may have been applied"),
        "{failure:?}"
    );
    assert_eq!(outcome.outcomes()["second"], Outcome::Withheld);
    assert_eq!(testbed.east.applies("/second"), 0);
}

#[tokio::test(start_paused = true)]
async fn dry_run_that_gets_no_response_has_changed_nothing() {
    let testbed = Testbed::in_memory().await;
    testbed.east.add(Rule::patch("/map", Fault::Lose(Loss::HalfBody)));

    let outcome = testbed
        .run(&Draft::on(&["east"]).dry_run().apply("map", &[], &testbed.config_map("map")))
        .await;

    assert_eq!(outcome.outcomes()["map"], Outcome::Indeterminate);
    let message = &failure(&outcome, "map", "east").message;
    assert!(
        message.contains("it has changed nothing") && !message.contains("may have"),
        "{message}"
    );
}

/// A lost response is followed up even if earlier attempts were refused for overload.
#[tokio::test(start_paused = true)]
async fn a_lost_response_is_looked_into_also_after_other_troubles() {
    let testbed = Testbed::in_memory().await;
    testbed.east.add(Rule::patch("/unlucky", Fault::Respond(Canned::status(429))).times(4));
    testbed.east.add(Rule::patch("/unlucky", Fault::Lose(Loss::HalfBody)).times(1));
    let draft = Draft::on(&["east"]).apply("unlucky", &[], &testbed.config_map("unlucky"));

    let outcome = testbed.run(&draft).await;

    assert_applied(&outcome, "unlucky", Change::Created);
}

/// Credentials that expire after a lost response prove nothing about it.
#[tokio::test(start_paused = true)]
async fn a_lost_response_that_cannot_be_looked_into_for_lack_of_credentials_is_indeterminate() {
    let testbed = Testbed::in_memory().await;
    testbed.east.add(Rule::patch("/configmaps/lost", Fault::Lose(Loss::HalfBody)).times(1));
    let unauthorised = Canned::recorded("token is unknown");
    testbed.east.add(Rule::patch("/configmaps/", Fault::Respond(unauthorised)));
    let draft = Draft::on(&["east"]).apply("lost", &[], &testbed.config_map("lost")).apply(
        "refused",
        &[],
        &testbed.config_map("refused"),
    );

    let outcome = testbed.run(&draft).await;

    assert_eq!(outcome.outcomes()["lost"], Outcome::Indeterminate);
    assert_failed(&outcome, "refused", "CREDENTIALS_REJECTED", &["no longer accepted"]);
    assert_eq!((testbed.east.applies("/lost"), testbed.east.applies("/refused")), (2, 1));
}

/// A refusal proves nothing about an earlier attempt whose response was lost. A read decides, or
/// the result is indeterminate.
#[tokio::test(start_paused = true)]
async fn a_refusal_after_a_lost_response_is_decided_by_a_read_or_by_nobody() {
    let testbed = Testbed::in_memory().await;
    let refusals = [
        (
            "throttled",
            Canned::refusal(429, "TooManyRequests", "later", Value::Null).retry_after(600),
        ),
        ("forbidden", Canned::recorded("right is missing")),
    ];
    for (kind, refusal) in refusals {
        // The write was done, was not done, and cannot be checked.
        for (name, loss, outcome) in [
            ("stored", Fault::Lose(Loss::BeforeHeaders), Outcome::Succeeded),
            ("cut", Fault::Cut, Outcome::Failed),
            ("unseen", Fault::Lose(Loss::BeforeHeaders), Outcome::Indeterminate),
        ] {
            let name = format!("{kind}-{name}");
            let path = format!("/{name}");
            testbed.east.add(Rule::patch(&path, loss).times(1));
            testbed.east.add(Rule::patch(&path, Fault::Respond(refusal.clone())));
            if outcome == Outcome::Indeterminate {
                // One read comes before each of the two writes.
                testbed.east.add(Rule::get(&path, Fault::Respond(Canned::status(503))).after(2));
            }
            let draft = Draft::on(&["east"]).apply(&name, &[], &testbed.config_map(&name));

            let reported = testbed.run(&draft).await;

            let target = reported.target(&name, "east").unwrap();
            assert_eq!(target.outcome(), outcome, "{target:?}");
            if outcome == Outcome::Succeeded {
                assert_eq!(target.change(), Change::Created, "{target:?}");
            }
            assert_eq!(testbed.east.applies(&path), 2);
        }
    }
}

/// An API server that accepts a request and never answers, or never completes the response, only
/// uses up the step's timeout.
#[tokio::test(start_paused = true)]
async fn a_request_that_never_returns_ends_at_the_steps_time() {
    let testbed = Testbed::in_memory().await;
    let variants = [
        ("never", Fault::Ignore),
        ("headers", Fault::Lose(Loss::SilenceAfterHeaders)),
        ("drip", Fault::Lose(Loss::Drip)),
    ];
    let mut draft = Draft::on(&["east", "west"]).step_timeout(SHORT_TIMEOUT_MS).apply(
        "fine",
        &[],
        &testbed.config_map("fine"),
    );
    for (name, fault) in variants.clone() {
        testbed.east.add(Rule::patch(&format!("/{name}"), fault));
        draft = draft.apply(name, &[], &testbed.config_map(name));
    }

    let outcome = testbed.run(&draft).await;

    assert_applied(&outcome, "fine", Change::Created);
    for (name, _) in variants {
        let target = outcome.target(name, "east").unwrap();
        assert_eq!(target.outcome(), Outcome::Indeterminate, "{target:?}");
        assert!(
            failure(&outcome, name, "east").message.contains("no answer from cluster east"),
            "{target:?}"
        );
        assert!(
            waits_reported(&outcome, name) <= SHORT_TIMEOUT_MS / 5_000,
            "it waited beyond its timeout: {target:?}"
        );
        assert_eq!(outcome.target(name, "west").unwrap().outcome(), Outcome::Succeeded);
    }
}

/// PATCH is repeatable, so a write that was reported as timed out is confirmed by a second one.
#[tokio::test(start_paused = true)]
async fn a_commit_reported_as_a_timeout_is_proven_by_the_same_patch() {
    let testbed = Testbed::in_memory().await;
    let timed_out =
        Canned::refusal(500, "InternalError", "etcdserver: request timed out", Value::Null);
    let carried_out = Arc::new(move |response: &mut Canned| *response = timed_out.clone());
    testbed.east.add(Rule::patch("/twice", Fault::Alter(carried_out)).times(1));
    let draft = Draft::on(&["east"]).apply("twice", &[], &testbed.config_map("twice"));

    let outcome = testbed.run(&draft).await;

    assert_applied(&outcome, "twice", Change::Created);
    assert_eq!(testbed.east.applies("/twice"), 2);
    let bodies: Vec<_> = testbed
        .east
        .seen()
        .into_iter()
        .filter(|seen| seen.is_write())
        .map(|seen| seen.body)
        .collect();
    assert_eq!(bodies[0], bodies[1]);
    assert_eq!(
        testbed.east.count(|seen| seen.method == http::Method::POST),
        0,
        "nothing that cannot be repeated is sent"
    );
}

/// `Retry-After` is respected.
#[tokio::test(start_paused = true)]
async fn a_throttled_write_waits_as_long_as_it_was_asked_to() {
    let testbed = Testbed::in_memory().await;
    testbed
        .east
        .add(Rule::patch("/busy", Fault::Respond(Canned::status(429).retry_after(1))).times(1));
    testbed
        .east
        .add(Rule::patch("/busy", Fault::Respond(Canned::status(503).retry_after(1))).times(1));
    let draft = Draft::on(&["east"]).apply("busy", &[], &testbed.config_map("busy"));

    let outcome = testbed.run(&draft).await;

    assert_applied(&outcome, "busy", Change::Created);
    let sent: Vec<_> = testbed
        .east
        .seen()
        .iter()
        .filter(|seen| seen.is_apply_of("/busy"))
        .map(|seen| seen.at)
        .collect();
    assert_eq!(sent.len(), 3);
    for pair in sent.windows(2) {
        assert!(
            pair[1] - pair[0] >= Duration::from_secs(1),
            "it came back after {:?}",
            pair[1] - pair[0]
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_server_that_asks_for_an_hour_is_not_waited_for() {
    let testbed = Testbed::in_memory().await;
    testbed.east.add(Rule::patch("/busy", Fault::Respond(Canned::status(503).retry_after(3_600))));
    let draft = Draft::on(&["east"]).apply("busy", &[], &testbed.config_map("busy"));

    let outcome = testbed.run(&draft).await;

    assert_failed(&outcome, "busy", "API_UNAVAILABLE", &["wait of 3600 s", "30 s"]);
    assert_eq!(testbed.east.applies("/busy"), 1);
}

/// Endless throttling is a failure with that reason, within the step's timeout.
#[tokio::test(start_paused = true)]
async fn throttling_without_end_fails_within_the_steps_time() {
    let testbed = Testbed::in_memory().await;
    testbed.east.add(Rule::patch("/busy", Fault::Respond(Canned::status(429))));
    let draft = Draft::on(&["east"]).step_timeout(SHORT_TIMEOUT_MS).apply(
        "busy",
        &[],
        &testbed.config_map("busy"),
    );

    let outcome = testbed.run(&draft).await;

    assert_failed(&outcome, "busy", "THROTTLED", &["cluster east is throttling", "given up after"]);
    assert!(failure(&outcome, "busy", "east").retryable);
}

/// If a server handles only five writes at a time, all 100 succeed and the bound shrinks.
#[tokio::test(start_paused = true)]
async fn writes_in_flight_shrink_until_the_cluster_copes() {
    let testbed = Testbed::in_memory().await;
    testbed
        .east
        .add(Rule::patch("/configmaps/", Fault::Crowd(5, Canned::status(429).retry_after(1))));
    let mut draft = Draft::on(&["east"]);
    for number in 0..100 {
        let name = format!("map-{number}");
        draft = draft.apply(&name, &[], &testbed.config_map(&name));
    }

    let outcome = testbed.run(&draft).await;

    assert_eq!(outcome.summary.counts["succeeded"], 100, "{:?}", outcome.summary.counts);
    let seen: Vec<_> = testbed.east.seen().into_iter().filter(|seen| seen.is_write()).collect();
    assert!(seen.len() < 400, "{} requests for 100 writes", seen.len());
}

#[tokio::test(start_paused = true)]
async fn a_webhook_that_is_not_up_yet_is_waited_for() {
    let testbed = Testbed::in_memory().await;
    testbed
        .east
        .add(Rule::patch("/hooked", Fault::Respond(Canned::recorded("webhook down"))).times(4));
    let draft = Draft::on(&["east"]).apply("hooked", &[], &testbed.config_map("hooked"));

    let outcome = testbed.run(&draft).await;

    assert_applied(&outcome, "hooked", Change::Created);
    assert_eq!(testbed.east.applies("/hooked"), 5);
}

#[tokio::test(start_paused = true)]
async fn a_webhook_that_never_comes_up_is_named() {
    let testbed = Testbed::in_memory().await;
    testbed.east.add(Rule::patch("/hooked", Fault::Respond(Canned::recorded("webhook down"))));
    let draft = Draft::on(&["east"]).step_timeout(SHORT_TIMEOUT_MS).apply(
        "hooked",
        &[],
        &testbed.config_map("hooked"),
    );

    let outcome = testbed.run(&draft).await;

    assert_failed(&outcome, "hooked", "WEBHOOK_UNAVAILABLE", &["down.ex.io", "connection refused"]);
}

/// A webhook's refusal is final, whatever its code, and its text is truncated.
#[tokio::test(start_paused = true)]
async fn a_webhooks_no_is_passed_on_after_one_request() {
    let testbed = Testbed::in_memory().await;
    let no = "admission webhook \"pods.example.com\" denied the request: ";
    let brief = Canned::refusal(403, "Forbidden", &format!("{no}no latest tag"), Value::Null);
    let internal = Canned::refusal(500, "InternalError", &format!("{no}no luck"), Value::Null);
    let long = Canned::refusal(
        400,
        "BadRequest",
        &format!("{no}{}", "long ".repeat(40 * 1024)),
        Value::Null,
    );
    let mut draft = Draft::on(&["east"]);
    for (name, response) in [("brief", brief), ("internal", internal), ("long", long)] {
        testbed.east.add(Rule::patch(&format!("/{name}"), Fault::Respond(response)));
        draft = draft.apply(name, &[], &testbed.config_map(name));
    }

    let outcome = testbed.run(&draft).await;

    assert_failed(&outcome, "brief", "WEBHOOK_DENIED", &["denied the request: no latest tag"]);
    assert_failed(&outcome, "internal", "WEBHOOK_DENIED", &["denied the request: no luck"]);
    assert_failed(&outcome, "long", "WEBHOOK_DENIED", &["denied the request: long long", "…"]);
    assert!(failure(&outcome, "long", "east").message.len() < 5 * 1024);
    assert_eq!(testbed.east.count(|seen| seen.is_write()), 3);
}

/// An API without server-side apply is recognised, and no object is replaced silently.
#[tokio::test(start_paused = true)]
async fn an_api_without_server_side_apply_fails_after_one_request() {
    let testbed = Testbed::in_memory().await;
    testbed.east.add(Rule::patch(
        "/old",
        Fault::Respond(Canned::status(415).text("unsupported media type")),
    ));
    let draft = Draft::on(&["east"]).apply("old", &[], &testbed.config_map("old"));

    let outcome = testbed.run(&draft).await;

    assert_failed(&outcome, "old", "APPLY_UNSUPPORTED", &["does not support server-side apply"]);
    assert_eq!(testbed.east.count(|seen| seen.is_write()), 1);
}

/// Refusals that other engines take for success are failures, and a response without the object
/// proves nothing.
#[tokio::test(start_paused = true)]
async fn success_is_proven_and_never_inferred() {
    let testbed = Testbed::in_memory().await;
    let invalid = |text: &str| Canned::refusal(422, "Invalid", text, Value::Null);
    let refusals = [
        (
            "exists",
            Canned::refusal(
                409,
                "AlreadyExists",
                "configmaps \"exists\" already exists",
                Value::Null,
            ),
            "CONFLICT",
        ),
        ("immutable", invalid("spec.selector: Invalid value: field is immutable"), "IMMUTABLE"),
        (
            "cluster-ip",
            invalid("spec.clusterIPs[0]: Invalid value: primary clusterIP can not be unset"),
            "IMMUTABLE",
        ),
        ("html", Canned::status(200).text("<html>please log in</html>"), "UNEXPECTED_ANSWER"),
        (
            "moved",
            Canned::status(302).header("location", &format!("https://{}/", closed_address())),
            "UNEXPECTED_ANSWER",
        ),
    ];
    let mut draft = Draft::on(&["east"]).step_timeout(SHORT_TIMEOUT_MS);
    for (name, response, _) in refusals.clone() {
        testbed.east.add(Rule::patch(&format!("/{name}"), Fault::Respond(response)));
        draft = draft.apply(name, &[], &testbed.config_map(name));
    }
    let another = Arc::new(|response: &mut Canned| {
        let mut object: Value = serde_json::from_slice(response.body()).unwrap();
        object["metadata"]["name"] = json!("somebody-else");
        *response = Canned::status(200).json(&object);
    });
    testbed.east.add(Rule::patch("/another", Fault::Alter(another)));
    draft = draft.apply("another", &[], &testbed.config_map("another"));
    // 202 and 204 are only promises; the next request confirms the write.
    for (name, code) in [("accepted", StatusCode::ACCEPTED), ("no-content", StatusCode::NO_CONTENT)]
    {
        let bare = Arc::new(move |response: &mut Canned| *response = Canned::status(code.as_u16()));
        testbed.east.add(Rule::patch(&format!("/{name}"), Fault::Alter(bare)).times(1));
        draft = draft.apply(name, &[], &testbed.config_map(name));
    }
    testbed.east.add(Rule::patch("/promised", Fault::Respond(Canned::status(202))));
    draft = draft.apply("promised", &[], &testbed.config_map("promised"));

    let outcome = testbed.run(&draft).await;

    for (name, _, reason) in refusals {
        assert_failed(&outcome, name, reason, &[]);
        assert_eq!(testbed.object("v1/configmaps", name).await, None, "{name}");
    }
    assert_failed(&outcome, "another", "UNEXPECTED_ANSWER", &["somebody-else"]);
    for name in ["accepted", "no-content"] {
        assert_applied(&outcome, name, Change::Created);
        assert!(testbed.object("v1/configmaps", name).await.is_some(), "{name}");
    }
    // Never confirmed, so the result is indeterminate.
    assert_eq!(outcome.outcomes()["promised"], Outcome::Indeterminate);
    assert_eq!(testbed.object("v1/configmaps", "promised").await, None);
}

/// The server's warnings reach the caller, with their component and cluster.
#[tokio::test(start_paused = true)]
async fn warnings_of_the_server_are_passed_on() {
    let testbed = Testbed::in_memory().await;
    let warn = Arc::new(|response: &mut Canned| {
        *response = response
            .clone()
            .header("warning", "299 - \"v1 Something is deprecated\"")
            .header("warning", "299 - \"unknown field \\\"spec.x\\\"\"");
    });
    testbed.east.add(Rule::patch("/warned", Fault::Alter(warn)));
    let draft = Draft::on(&["east", "west"]).apply("warned", &[], &testbed.config_map("warned"));

    let outcome = testbed.run(&draft).await;

    assert_applied(&outcome, "warned", Change::Created);
    let expected = ["v1 Something is deprecated", "unknown field \"spec.x\""];
    assert_eq!(outcome.target("warned", "east").unwrap().warnings, expected);
    assert_eq!(outcome.target("warned", "west").unwrap().warnings, [""; 0]);
}

#[tokio::test]
async fn an_unknown_field_fails_with_its_path() {
    let testbed = Testbed::real("unknown-field").await;
    let mut map = testbed.config_map("odd");
    map["dada"] = json!({"key": "value"});
    let draft = Draft::on(&["east"]).apply("odd", &[], &map);

    let outcome = testbed.run(&draft).await;

    assert_failed(&outcome, "odd", "INVALID", &["unknown field dada"]);
}

#[tokio::test]
async fn a_server_without_http2_is_spoken_to_in_http1() {
    let testbed = Testbed::on_loopback().await;
    let proxy = Proxy::http1(testbed.east.scripted()).await.unwrap();
    proxy.add(Rule::patch("/lost", Fault::Lose(Loss::HalfBody)).times(1));
    let draft = Draft::on(&["east"]).apply("plain", &[], &testbed.config_map("plain")).apply(
        "lost",
        &[],
        &testbed.config_map("lost"),
    );

    let access = vec![switchyard_tests::client::kubeconfig("east", proxy.kubeconfig().to_string())];
    let outcome = testbed.try_run(&draft, access).await.unwrap();

    assert_applied(&outcome, "plain", Change::Created);
    assert_applied(&outcome, "lost", Change::Created);
}

/// If a webhook cannot be called in a dry run, its response is unknown. Every other refusal is
/// reported as one, with the server's whole message.
#[tokio::test(start_paused = true)]
async fn dry_run_distinguishes_who_could_not_be_asked_from_who_said_no() {
    let testbed = Testbed::in_memory().await;
    let webhook = "admission webhook \"audit.example.com\" does not support dry run";
    let webhook = Canned::refusal(400, "BadRequest", webhook, Value::Null);
    let causes = json!({"causes": [
        {"reason": "FieldValueRequired", "field": "data.a", "message": "Required value"},
        {"reason": "FieldValueInvalid", "field": "data.b", "message": "Invalid value: 1"},
        {"reason": "FieldValueInvalid", "field": "data.c", "message": "Invalid value: 2"},
    ]});
    let invalid = Canned::refusal(422, "Invalid", "three things are wrong", causes);
    let page = Canned::status(400).text("<html>no</html>");
    for (name, response) in [("hooked", webhook), ("wrong", invalid), ("page", page)] {
        testbed.east.add(Rule::patch(&format!("/configmaps/{name}"), Fault::Respond(response)));
    }
    let names = ["hooked", "wrong", "page", "right"];
    let draft = names.iter().fold(Draft::on(&["east"]).dry_run(), |draft, name| {
        draft.apply(name, &[], &testbed.config_map(name))
    });
    let outcome = testbed.run(&draft).await;

    assert_eq!(outcome.outcomes()["hooked"], Outcome::Indeterminate);
    let reported = &failure(&outcome, "hooked", "east").message;
    assert!(
        reported.contains("cannot be determined in a dry run")
            && reported.contains("audit.example.com"),
        "{reported}"
    );
    assert_failed(&outcome, "wrong", "INVALID", &["three things are wrong"]);
    let fields: Vec<_> = failure(&outcome, "wrong", "east")
        .causes
        .iter()
        .map(|cause| cause.field.as_str())
        .collect();
    assert_eq!(fields, ["data.a", "data.b", "data.c"]);
    assert_failed(&outcome, "page", "INVALID", &["(400)"]);
    assert_eq!(outcome.outcomes()["right"], Outcome::Succeeded);
}
