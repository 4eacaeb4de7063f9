//! Kinds that exist, do not exist yet, do not exist at all, or are in a broken group.

use std::sync::Arc;

use serde_json::{Value, json};
use switchyard_proto::v1::{Change, Outcome};
use switchyard_tests::{
    client,
    fault::{Canned, Fault, Gate, Rule, Seen},
    harness::{
        outcomes::{assert_applied, assert_failed, failure, waits_reported},
        testbed::Testbed,
        wait::{SHORT_TIMEOUT_MS, eventually},
    },
    plan::Draft,
};

/// Returns a group that no other test uses.
fn own_group(testbed: &Testbed) -> String {
    format!("{}.example.com", testbed.namespace)
}

fn crd(group: &str, plural: &str, kind: &str) -> Value {
    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("{plural}.{group}")},
        "spec": {
            "group": group,
            "scope": "Namespaced",
            "names": {
                "plural": plural,
                "singular": kind.to_lowercase(),
                "kind": kind,
                "listKind": format!("{kind}List"),
            },
            "versions": [{
                "name": "v1",
                "served": true,
                "storage": true,
                "schema": {"openAPIV3Schema": schema},
            }],
        },
    })
}

fn custom(testbed: &Testbed, kind: &str, name: &str) -> Value {
    json!({
        "apiVersion": format!("{}/v1", own_group(testbed)), "kind": kind,
        "metadata": {"name": name, "namespace": testbed.namespace}, "spec": {"size": 1},
    })
}

fn cluster_role(name: &str) -> Value {
    json!({
        "apiVersion": "rbac.authorization.k8s.io/v1",
        "kind": "ClusterRole",
        "metadata": {"name": name},
        "rules": [{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}],
    })
}

/// A broken aggregated API affects only the components of its group.
#[tokio::test(start_paused = true)]
async fn a_dead_group_fails_its_own_components_only() {
    let testbed = Testbed::in_memory().await;
    testbed.east.add(Rule::any(
        "/apis/metrics.k8s.io",
        Fault::Respond(Canned::status(503).text("service unavailable")),
    ));
    testbed.east.add(Rule::get("/apis/dead.example.com", Fault::Ignore));
    let metrics = json!({
        "apiVersion": "metrics.k8s.io/v1beta1", "kind": "PodMetrics",
        "metadata": {"name": "usage", "namespace": testbed.namespace},
    });
    let silent = json!({
        "apiVersion": "dead.example.com/v1",
        "kind": "Ghost",
        "metadata": {"name": "ghost"},
    });
    let draft = Draft::on(&["east"])
        .step_timeout(SHORT_TIMEOUT_MS)
        .apply("metrics", &[], &metrics)
        .apply("silent", &[], &silent)
        .apply("map", &[], &testbed.config_map("map"));

    let outcome = testbed.run(&draft).await;

    assert_applied(&outcome, "map", Change::Created);
    assert_failed(
        &outcome,
        "metrics",
        "API_UNAVAILABLE",
        &["cluster east", "metrics.k8s.io/v1beta1", "503"],
    );
    assert_failed(&outcome, "silent", "API_UNAVAILABLE", &["cluster east", "dead.example.com/v1"]);
    assert_eq!(testbed.east.count(Seen::is_write), 1);
    assert_eq!(testbed.east.count(|seen| seen.path == "/apis"), 0, "nobody asks for all groups");
}

/// If discovery fails for some seconds, its components take those seconds longer, as with failed
/// writes.
#[tokio::test(start_paused = true)]
async fn discovery_that_comes_back_within_seconds_costs_seconds() {
    let testbed = Testbed::in_memory().await;
    let shaky = Fault::Respond(Canned::status(503).text("service unavailable"));
    testbed.east.add(Rule::get("/apis/rbac.authorization.k8s.io/v1", shaky).times(5));
    let role = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role",
        "metadata": {"name": "reader", "namespace": testbed.namespace}, "rules": [],
    });

    let outcome = testbed.run(&Draft::on(&["east"]).apply("reader", &[], &role)).await;

    assert_applied(&outcome, "reader", Change::Created);
}

/// A run with a short timeout does not wait longer because a run with more time has asked first.
#[tokio::test(start_paused = true)]
async fn who_waits_for_anothers_question_waits_until_its_own_deadline() {
    let testbed = Testbed::in_memory().await;
    testbed.east.add(Rule::get("/apis/silent.example.com", Fault::Ignore));
    let ghost = json!({
        "apiVersion": "silent.example.com/v1",
        "kind": "Ghost",
        "metadata": {"name": "ghost"},
    });
    let draft = |timeout| Draft::on(&["east"]).step_timeout(timeout).apply("ghost", &[], &ghost);
    let with_long_timeout = draft(120_000);
    let _first = testbed
        .client
        .execute(with_long_timeout.seal(), testbed.access_for(&with_long_timeout))
        .await
        .unwrap();
    testbed.east.wait_for(1, |seen| seen.path.contains("silent.example.com")).await.unwrap();

    let with_short_timeout = draft(1_000);
    let outcome = testbed.run(&with_short_timeout).await;

    assert_eq!(waits_reported(&outcome, "ghost"), 0, "it does not wait for the other's question");
    assert_failed(&outcome, "ghost", "API_UNAVAILABLE", &["cluster east", "silent.example.com/v1"]);
}

/// A cluster without working discovery is unusable, which is found out quickly.
#[tokio::test(start_paused = true)]
async fn a_cluster_without_discovery_is_named_before_anything_is_written() {
    let testbed = Testbed::in_memory().await;
    testbed.east.add(Rule::get("/api", Fault::Respond(Canned::status(503).retry_after(3_600))));
    let draft = Draft::on(&["east", "west"]).apply("map", &[], &testbed.config_map("map"));

    let status = testbed.try_run(&draft, testbed.access()).await.unwrap_err();

    assert_eq!(status.code(), tonic::Code::FailedPrecondition, "{status:?}");
    assert_eq!(testbed.west.count(Seen::is_write) + testbed.east.count(Seen::is_write), 0);
}

/// A CRD and objects of its kind in one plan, with and without declared order, on a cluster with
/// lagging replicas: discovery lists the kind late, and the path answers 404, then 429 once, then
/// 404 every other time.
#[tokio::test(start_paused = true)]
async fn a_crd_and_its_objects_are_applied_in_one_run() {
    let testbed = Testbed::in_memory().await;
    let group = own_group(&testbed);
    testbed
        .east
        .add(Rule::get(&format!("/apis/{group}/v1"), Fault::Respond(Canned::status(404))).times(3));
    let path = "/widgets/";
    testbed.east.add(
        Rule::patch(path, Fault::Respond(Canned::status(404).text("404 page not found"))).times(2),
    );
    let initialising = Canned::refusal(
        429,
        "TooManyRequests",
        "storage is (re)initializing",
        json!({"retryAfterSeconds": 1}),
    );
    testbed.east.add(Rule::patch(path, Fault::Respond(initialising)).times(1));
    let draft = Draft::on(&["east"])
        .apply("definition", &[], &crd(&group, "widgets", "Widget"))
        .apply("declared", &["definition"], &custom(&testbed, "Widget", "declared"))
        .apply("undeclared", &[], &custom(&testbed, "Widget", "undeclared"))
        .runs_after(&["definition"]);

    let outcome = testbed.run(&draft).await;

    for name in ["definition", "declared", "undeclared"] {
        assert_applied(&outcome, name, Change::Created);
    }
    assert!(testbed.object(&format!("{group}/v1/widgets"), "declared").await.is_some());
    assert!(testbed.object(&format!("{group}/v1/widgets"), "undeclared").await.is_some());
    assert!(
        testbed.east.applies("/widgets/declared") + testbed.east.applies("/widgets/undeclared")
            <= 8
    );

    let again = testbed.run(&draft).await;
    for name in ["definition", "declared", "undeclared"] {
        assert_applied(&again, name, Change::Unchanged);
    }
}

/// An API server validates against a cached CRD, which lags behind an update of that CRD.
#[tokio::test(start_paused = true)]
async fn invalid_object_is_retried_only_after_an_update_of_its_crd() {
    let testbed = Testbed::in_memory().await;
    let first_crd = crd(&own_group(&testbed), "widgets", "Widget");
    let mut second_crd = first_crd.clone();
    second_crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"] =
        json!({"weight": {"type": "integer"}});
    let refusal = Fault::Respond(Canned::recorded("field of a custom resource is unknown"));
    testbed.east.add(Rule::patch("/widgets/valid", refusal.clone()).times(3));
    testbed.east.add(Rule::patch("/widgets/invalid", refusal));
    let draft_with = |crd| {
        Draft::on(&["east"])
            .design("widgets")
            .apply("definition", &[], crd)
            .apply("valid", &["definition"], &custom(&testbed, "Widget", "valid"))
            .apply("invalid", &["definition"], &custom(&testbed, "Widget", "invalid"))
    };

    for change in [Change::Created, Change::Unchanged] {
        let outcome = testbed.run(&draft_with(&first_crd)).await;
        assert_applied(&outcome, "definition", change);
        assert_failed(&outcome, "valid", "INVALID", &["unknown field spec.weight"]);
    }
    let outcome = testbed.run(&draft_with(&second_crd)).await;

    assert_applied(&outcome, "definition", Change::Configured);
    assert_applied(&outcome, "valid", Change::Created);
    assert_failed(&outcome, "invalid", "INVALID", &["unknown field spec.weight"]);
    assert!(!failure(&outcome, "invalid", "east").retryable);
}

/// A CRD that is stored but will never be served has failed with the reason, and withholds its
/// objects.
#[tokio::test]
async fn a_crd_whose_names_are_taken_has_failed() {
    let testbed = Testbed::real("names-taken").await;
    let group = own_group(&testbed);
    let draft = Draft::on(&["east"])
        .apply("first", &[], &crd(&group, "widgets", "Widget"))
        .apply("second", &["first"], &crd(&group, "gadgets", "Widget"))
        .apply("object", &["second"], &custom(&testbed, "Widget", "object"));

    let outcome = testbed.run(&draft).await;

    assert_applied(&outcome, "first", Change::Created);
    assert_failed(&outcome, "second", "DEFINITION_REJECTED", &["cluster east", "already in use"]);
    let withheld = outcome.result("object").unwrap().withheld.as_ref().unwrap();
    assert_eq!(
        (withheld.component.as_str(), withheld.root_component.as_str()),
        ("second", "second")
    );
    assert_eq!(withheld.root_error.as_ref().unwrap().reason, "DEFINITION_REJECTED");
}

/// A CRD that is being deleted is not waited for until the step's timeout.
#[tokio::test(start_paused = true)]
async fn a_crd_that_is_being_deleted_has_failed() {
    let testbed = Testbed::in_memory().await;
    let group = own_group(&testbed);
    let draft = Draft::on(&["east"]).step_timeout(SHORT_TIMEOUT_MS).apply(
        "definition",
        &[],
        &crd(&group, "widgets", "Widget"),
    );
    assert_applied(&testbed.run(&draft).await, "definition", Change::Created);
    let path = format!("/apis/apiextensions.k8s.io/v1/customresourcedefinitions/widgets.{group}");
    testbed.east.scripted().edit(&path, |crd| {
        crd["metadata"]["finalizers"] = json!(["example.com/kept"]);
        crd["metadata"]["deletionTimestamp"] = crd["metadata"]["creationTimestamp"].clone();
    });

    let outcome = testbed.run(&draft).await;

    assert_failed(&outcome, "definition", "BEING_DELETED", &["being deleted", "east"]);
}

/// A kind that appears some time after the component that its objects depend on is found, with a
/// bounded number of requests for its group only.
#[tokio::test(start_paused = true)]
async fn a_kind_that_appears_during_the_run_is_found() {
    let testbed = Testbed::in_memory().await;
    let group = own_group(&testbed);
    let gate = Gate::shut();
    let version = format!("/apis/{group}/v1");
    // The kind is missed twice. The third request waits for a slow controller that creates the CRD.
    testbed.east.add(Rule::get(&version, Fault::Hold(gate.clone())).whole().after(2));
    let draft = Draft::on(&["east"]).apply("template", &[], &testbed.config_map("template")).apply(
        "constraint",
        &["template"],
        &custom(&testbed, "Constraint", "constraint"),
    );

    let (outcome, ()) = tokio::join!(testbed.run(&draft), async {
        testbed.east.wait_for(3, |seen| seen.path == version).await.unwrap();
        let all = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
        testbed.east.api().create(all, &crd(&group, "constraints", "Constraint")).await;
        eventually("the kind to be served", async || {
            testbed.east.api().read(&version).await.is_some()
        })
        .await;
        gate.open();
    });

    assert_applied(&outcome, "constraint", Change::Created);
    assert!(testbed.east.count(|seen| seen.is_discovery() && seen.path.contains(&group)) <= 10);
    assert_eq!(testbed.east.count(|seen| seen.path == "/apis"), 0, "only the group is asked for");
}

/// A typo takes seconds, is reported with the nearest kind, and delays nobody.
#[tokio::test(start_paused = true)]
async fn a_kind_that_is_truly_unknown_fails_within_seconds_and_names_a_near_miss() {
    let testbed = Testbed::in_memory().await;
    let mut plural = testbed.config_map("plural");
    plural["kind"] = json!("ConfigMaps");
    let nowhere = json!({
        "apiVersion": "nowhere.example.com/v1",
        "kind": "Thing",
        "metadata": {"name": "thing"},
    });
    let draft = Draft::on(&["east"])
        .apply("plural", &[], &plural)
        .apply("nowhere", &[], &nowhere)
        .apply("map", &[], &testbed.config_map("map"));

    let outcome = testbed.run(&draft).await;

    assert_failed(
        &outcome,
        "plural",
        "KIND_UNKNOWN",
        &["east", "ConfigMaps", "v1", "did you mean ConfigMap?"],
    );
    assert_failed(
        &outcome,
        "nowhere",
        "KIND_UNKNOWN",
        &["east", "Thing", "nowhere.example.com/v1"],
    );
    for name in ["plural", "nowhere"] {
        let target = outcome.target(name, "east").unwrap();
        assert_eq!(target.attempts, 0, "no write was sent");
        assert!(
            target.elapsed.unwrap().seconds >= 2,
            "a controller gets time to define it: {target:?}"
        );
    }
    // The pauses double, so four seconds have room for seven attempts, and half a minute for
    // twelve.
    assert!(testbed.east.count(|seen| seen.path == "/apis/nowhere.example.com/v1") <= 9);
    assert_applied(&outcome, "map", Change::Created);
    assert!(testbed.east.count(Seen::is_discovery) <= 20);
}

#[tokio::test]
async fn scope_comes_from_discovery_and_never_from_the_document() {
    let testbed = Testbed::real("scope").await;
    let role = format!("{}-role", testbed.namespace);
    let mut placed = cluster_role(&role);
    placed["metadata"]["namespace"] = json!("x");
    let mut homeless = testbed.config_map("homeless");
    homeless["metadata"].as_object_mut().unwrap().remove("namespace");
    let draft = Draft::on(&["east"])
        .options(|options| options.default_namespace.clone_from(&testbed.namespace))
        .apply("role", &[], &placed)
        .apply("homeless", &[], &homeless);

    let outcome = testbed.run(&draft).await;

    assert_applied(&outcome, "role", Change::Created);
    let target = outcome.target("role", "east").unwrap();
    assert_eq!(target.object.as_ref().unwrap().namespace, "");
    assert!(target.warnings[0].contains("ClusterRole is cluster-scoped"), "{:?}", target.warnings);
    assert_applied(&outcome, "homeless", Change::Created);
    assert_eq!(
        outcome.target("homeless", "east").unwrap().object.as_ref().unwrap().namespace,
        testbed.namespace
    );
    assert!(testbed.object("v1/configmaps", "homeless").await.is_some());
}

/// One PATCH per object and one request per group version, whatever the number of objects.
#[tokio::test(start_paused = true)]
async fn two_hundred_objects_of_five_kinds_take_two_requests_per_kind_and_two_hundred_writes() {
    let testbed = Testbed::in_memory_with(&["--max-in-flight", "32"]).await.with_locks_apart();
    let namespace = &testbed.namespace;
    let kinds = [
        ("v1", "ConfigMap", json!({})),
        ("v1", "Secret", json!({})),
        ("networking.k8s.io/v1", "NetworkPolicy", json!({"spec": {"podSelector": {}}})),
        ("rbac.authorization.k8s.io/v1", "Role", json!({"rules": []})),
        ("policy/v1", "PodDisruptionBudget", json!({"spec": {"maxUnavailable": 1}})),
    ];
    let mut draft = Draft::on(&["east"]);
    for number in 0..200 {
        let (api_version, kind, rest) = &kinds[number % kinds.len()];
        let name = format!("object-{number}");
        let mut object = rest.clone();
        object["apiVersion"] = json!(api_version);
        object["kind"] = json!(kind);
        object["metadata"] = json!({"name": name, "namespace": namespace});
        draft = draft.apply(&name, &[], &object);
    }

    // Writes are held until eight are in flight, so that the peak does not depend on who is faster.
    let gate = Gate::shut();
    testbed.east.add(Rule::patch("/object-", Fault::Hold(gate.clone())));
    let (outcome, ()) = tokio::join!(testbed.run(&draft), async {
        testbed.east.wait_for(8, Seen::is_write).await.unwrap();
        gate.open();
    });

    assert_eq!(outcome.summary.counts["succeeded"], 200, "{:?}", outcome.summary.counts);
    assert_eq!(testbed.east.count(Seen::is_write), 200);
    let others: Vec<_> = testbed
        .east
        .seen()
        .into_iter()
        .filter(|seen| !seen.is_write())
        .map(|seen| seen.path)
        .collect();
    let expected = [
        "/version",
        "/api",
        "/api/v1/replicationcontrollers",
        "/api/v1",
        "/apis/networking.k8s.io/v1",
        "/apis/policy/v1",
        "/apis/rbac.authorization.k8s.io/v1",
        // The schema of each kind, once per run.
        "/openapi/v3",
        // The objects of each kind that belong to no design.
        "/api/v1/namespaces/shop/configmaps",
        "/api/v1/namespaces/shop/secrets",
        "/apis/networking.k8s.io/v1/namespaces/shop/networkpolicies",
        "/apis/policy/v1/namespaces/shop/poddisruptionbudgets",
        "/apis/rbac.authorization.k8s.io/v1/namespaces/shop/roles",
    ];
    assert_eq!(others.len(), expected.len(), "{others:?}");
    assert!(expected.iter().all(|path| others.iter().any(|other| other == path)), "{others:?}");
    let peak = testbed.east.peak_in_flight();
    assert!((8..=32).contains(&peak), "{peak}");
}

/// A CRD whose conversion webhook is gone breaks only its own kind, and the message names the
/// cause.
#[tokio::test(start_paused = true)]
async fn a_broken_conversion_webhook_is_distinguished() {
    let testbed = Testbed::in_memory().await;
    let group = own_group(&testbed);
    let down = Canned::recorded("conversion webhook is down for a new one");
    testbed.east.add(Rule::patch("/gadgets/object", Fault::Respond(down)));
    let draft = Draft::on(&["east"])
        .step_timeout(SHORT_TIMEOUT_MS)
        .apply("definition", &[], &crd(&group, "gadgets", "Gadget"))
        .apply("object", &["definition"], &custom(&testbed, "Gadget", "object"))
        .apply("map", &[], &testbed.config_map("map"));

    let outcome = testbed.run(&draft).await;

    assert_applied(&outcome, "definition", Change::Created);
    assert_failed(&outcome, "object", "CONVERSION_UNAVAILABLE", &["Gadget", "conversion webhook"]);
    assert_applied(&outcome, "map", Change::Created);
}

/// A CRD that is not served yet does not count as a write in flight.
#[tokio::test(start_paused = true)]
async fn a_crd_that_is_waited_for_holds_up_nobody_else() {
    let testbed = Testbed::in_memory().await;
    let group = own_group(&testbed);
    let gate = Gate::shut();
    // Two reads come before the write. They look for an existing CRD, and for its owner.
    testbed.east.add(Rule::get("/customresourcedefinitions/", Fault::Hold(gate.clone())).after(2));
    let mut draft = Draft::on(&["east"]).options(|options| options.max_in_flight = 1).apply(
        "definition",
        &[],
        &crd(&group, "widgets", "Widget"),
    );
    for name in ["one", "two", "three"] {
        draft = draft.apply(name, &[], &testbed.config_map(name));
    }

    // Wait for results, not only for requests: a write in flight when the gate opens may be
    // answered after the CRD.
    let all_reported = |reported: &client::Outcome| {
        if reported.results.len() == 3 {
            gate.open();
        }
    };
    let outcome = testbed.run_watched(&draft, all_reported).await;

    assert_eq!(outcome.summary.counts["succeeded"], 4);
    assert_eq!(outcome.results.last().unwrap().step_id, "definition");
}

/// A CRD that is not served in time has failed, with the missing condition.
#[tokio::test(start_paused = true)]
async fn a_crd_that_is_not_served_in_time_has_failed() {
    let testbed = Testbed::in_memory().await;
    let group = own_group(&testbed);
    let not_established = Arc::new(|response: &mut Canned| {
        let mut object: Value = serde_json::from_slice(response.body()).unwrap();
        object["status"] = json!({});
        *response = Canned::status(200).json(&object);
    });
    testbed
        .east
        .add(Rule::get("/customresourcedefinitions/", Fault::Alter(not_established)).after(2));
    let draft = Draft::on(&["east"])
        .step_timeout(SHORT_TIMEOUT_MS)
        .apply("definition", &[], &crd(&group, "widgets", "Widget"))
        .apply("object", &["definition"], &custom(&testbed, "Widget", "object"));

    let outcome = testbed.run(&draft).await;

    assert_failed(&outcome, "definition", "DEFINITION_NOT_SERVED", &["east", "not established"]);
    assert!(failure(&outcome, "definition", "east").retryable);
    assert_eq!(outcome.outcomes()["object"], Outcome::Withheld);
    let stored = format!("/apis/apiextensions.k8s.io/v1/customresourcedefinitions/widgets.{group}");
    eventually("the definition to be stored", async || {
        testbed.east.api().read(&stored).await.is_some()
    })
    .await;
}

/// Clusters of different versions. A kind that one of them does not serve fails there alone, with
/// the reason, and withholds its dependents on both.
#[tokio::test(start_paused = true)]
async fn clusters_that_serve_different_kinds_are_distinguished() {
    let testbed = Testbed::in_memory().await;
    let crd_draft = Draft::on(&["east"]).apply(
        "definition",
        &[],
        &crd(&own_group(&testbed), "engines", "Engine"),
    );
    testbed.run(&crd_draft).await;
    let draft = Draft::on(&["east", "west"])
        .apply("engine", &[], &custom(&testbed, "Engine", "engine"))
        .apply("behind", &["engine"], &testbed.config_map("behind"))
        .apply("aside", &[], &testbed.config_map("aside"));
    let outcome = testbed.run(&draft).await;
    assert_eq!(outcome.target("engine", "east").unwrap().change(), Change::Created);
    assert_eq!(failure(&outcome, "engine", "west").reason, "KIND_UNKNOWN");
    assert!(
        failure(&outcome, "engine", "west")
            .message
            .contains("cluster west does not serve kind Engine")
    );
    let outcomes = outcome.outcomes();
    assert_eq!((outcomes["engine"], outcomes["behind"]), (Outcome::Failed, Outcome::Withheld));
    assert_eq!(outcomes["aside"], Outcome::Succeeded);
}

/// Adds objects of seven group versions, each depending on the previous one.
fn many_groups(testbed: &Testbed) -> Draft {
    let own = |api_version: &str, kind: &str, name: &str, rest: Value| {
        let mut object = rest;
        object["apiVersion"] = json!(api_version);
        object["kind"] = json!(kind);
        object["metadata"] = json!({"name": name, "namespace": testbed.namespace});
        object
    };
    let objects = [
        own("v1", "ConfigMap", "map", json!({})),
        own(
            "networking.k8s.io/v1",
            "NetworkPolicy",
            "policy",
            json!({"spec": {"podSelector": {}}}),
        ),
        own("rbac.authorization.k8s.io/v1", "Role", "role", json!({"rules": []})),
        own("policy/v1", "PodDisruptionBudget", "budget", json!({"spec": {"maxUnavailable": 1}})),
        own("coordination.k8s.io/v1", "Lease", "lease", json!({"spec": {}})),
        own(
            "discovery.k8s.io/v1",
            "EndpointSlice",
            "slice",
            json!({"addressType": "IPv4", "endpoints": []}),
        ),
        own(
            "batch/v1",
            "CronJob",
            "cron",
            json!({
                "spec": {
                    "schedule": "0 0 1 1 *",
                    "suspend": true,
                    "jobTemplate": {
                        "spec": {
                            "template": {
                                "spec": {
                                    "restartPolicy": "Never",
                                    "containers": [{"name": "c", "image": "i"}],
                                },
                            },
                        },
                    },
                },
            }),
        ),
    ];
    objects
        .iter()
        .fold(Draft::on(&["east"]).options(|options| options.max_in_flight = 1), |draft, object| {
            draft.apply(object["metadata"]["name"].as_str().unwrap(), &[], object)
        })
}

/// One request answers discovery for all groups of a plan, and later runs need none.
#[tokio::test(start_paused = true)]
async fn many_groups_take_one_question_and_the_next_run_none() {
    // With Leases all groups are read ahead at once. The core group then comes last, and aggregated
    // discovery does not have it.
    asks_for_many_groups(Testbed::in_memory().await, 5).await;
    asks_for_many_groups(Testbed::in_memory_with(&["--run-lock", "process"]).await, 4).await;
}

async fn asks_for_many_groups(testbed: Testbed, single_requests: usize) {
    let draft = many_groups(&testbed);
    let questions = || {
        testbed
            .east
            .seen()
            .into_iter()
            .filter(Seen::is_discovery)
            .map(|seen| seen.path)
            .collect::<Vec<_>>()
    };

    let outcome = testbed.run(&draft).await;
    assert_eq!(
        outcome.summary.counts["succeeded"] as usize,
        draft.steps(),
        "{:?}",
        outcome.summary
    );
    let asked = questions();
    assert_eq!(asked.iter().filter(|path| *path == "/apis").count(), 1, "{asked:?}");
    assert!(
        asked.iter().filter(|path| path.matches('/').count() > 1).count() <= single_requests,
        "{asked:?}"
    );

    testbed.east.forget();
    testbed.run(&draft).await;
    assert_eq!(questions(), ["/api"], "the proof that the cluster is workable and nothing else");
}

/// Cached discovery is not trusted for ever: a kind that was removed and created again is found.
#[tokio::test]
async fn kind_that_went_and_came_back_is_found_by_the_next_run() {
    let testbed = Testbed::real("came-back").await;
    let group = own_group(&testbed);
    let crd = crd(&group, "engines", "Engine");
    let draft = Draft::on(&["east"]).apply("definition", &[], &crd).apply(
        "engine",
        &["definition"],
        &custom(&testbed, "Engine", "engine"),
    );
    let alone = Draft::on(&["east"]).apply("engine", &[], &custom(&testbed, "Engine", "engine"));
    assert_eq!(testbed.run(&draft).await.summary.counts["succeeded"], 2);
    let path = format!("/apis/apiextensions.k8s.io/v1/customresourcedefinitions/engines.{group}");
    testbed.east.api().remove(&path).await;
    eventually("the definition to be gone", async || {
        testbed.east.api().read(&path).await.is_none()
    })
    .await;

    assert_failed(&testbed.run(&alone).await, "engine", "KIND_UNKNOWN", &[]);
    assert_eq!(testbed.run(&draft).await.summary.counts["succeeded"], 2);
}

/// A path that is no longer served shows that the cached discovery of its group is out of date.
#[tokio::test(start_paused = true)]
async fn kind_that_has_another_path_than_in_the_last_run_is_found() {
    let testbed = Testbed::in_memory().await;
    let group = own_group(&testbed);
    let cluster = testbed.east.scripted();
    cluster.create(&crd(&group, "engines", "Engine"));
    let draft = Draft::on(&["east"]).apply("engine", &[], &custom(&testbed, "Engine", "engine"));
    assert_applied(&testbed.run(&draft).await, "engine", Change::Created);

    let old = format!("/apis/apiextensions.k8s.io/v1/customresourcedefinitions/engines.{group}");
    cluster.edit(&old, |crd| crd["spec"]["versions"][0]["served"] = json!(false));
    cluster.create(&crd(&group, "motors", "Engine"));

    assert_applied(&testbed.run(&draft).await, "engine", Change::Created);
    assert!(testbed.object(&format!("{group}/v1/motors"), "engine").await.is_some());
}

/// Groups that the aggregated response lacks, or all groups if that response never comes, are
/// requested individually.
#[tokio::test(start_paused = true)]
async fn groups_that_are_missing_in_aggregated_discovery_are_requested_one_by_one() {
    let testbed = Testbed::in_memory().await;
    let draft = many_groups(&testbed);
    let stale = Arc::new(|response: &mut Canned| {
        let mut groups: Value = serde_json::from_slice(response.body()).unwrap();
        assert_eq!(groups["kind"], "APIGroupDiscoveryList");
        for group in groups["items"].as_array_mut().unwrap() {
            // The API server's response for a group whose own server is down.
            for version in group["versions"].as_array_mut().unwrap() {
                version["freshness"] = json!("Stale");
                version["resources"] = json!([]);
            }
        }
        *response = Canned::status(200).json(&groups);
    });
    for fault in [Fault::Alter(stale), Fault::Respond(Canned::status(503)), Fault::Ignore] {
        // Through a new proxy, so that nothing of the cluster is cached yet.
        let proxy = testbed.another_proxy(&testbed.east);
        proxy.add(Rule::get("/apis", fault).whole());
        let access = vec![client::kubeconfig("east", proxy.kubeconfig().to_string())];
        let outcome = testbed.try_run(&draft, access).await.unwrap();
        assert_eq!(
            outcome.summary.counts["succeeded"] as usize,
            draft.steps(),
            "{:?}",
            outcome.summary
        );
        assert_eq!(proxy.count(|seen| seen.path == "/apis"), 1);
        assert_eq!(proxy.count(|seen| seen.path == "/apis/batch/v1"), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_kind_in_another_version_is_reported_with_the_version_that_is_served() {
    let testbed = Testbed::in_memory().await;
    let group = own_group(&testbed);
    let crds = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    testbed.east.api().create(crds, &crd(&group, "widgets", "Widget")).await;
    let path = format!("/apis/{group}/v1/namespaces/{}/widgets", testbed.namespace);
    eventually("the kind to be served", async || testbed.east.api().read(&path).await.is_some())
        .await;
    let mut object = custom(&testbed, "Widget", "w");
    object["apiVersion"] = json!(format!("{group}/v2"));
    let outcome = testbed.run(&Draft::on(&["east"]).apply("w", &[], &object)).await;
    assert_failed(&outcome, "w", "KIND_UNKNOWN", &[&format!("it serves it as {group}/v1")]);
}
