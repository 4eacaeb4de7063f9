//! What counts as removed, and what does not.

use std::sync::Arc;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::Method;
use serde_json::{Value, json};
use switchyard_proto::v1::{Change, Outcome, Verdict};
use switchyard_tests::{
    fault::{Canned, Fault, Gate, Loss, Rule, Seen},
    harness::{
        objects::CRDS,
        outcomes::{assert_failed, check, failure},
        testbed::Testbed,
        wait::{SHORT_TIMEOUT_MS, eventually, within},
    },
    plan::Draft,
};

fn owned_config_map(testbed: &Testbed, name: &str) -> Value {
    let mut object = testbed.config_map(name);
    object["metadata"]["labels"] = json!({"design.meshery.io/id": testbed.design_id()});
    object
}

/// Creates a chain of ConfigMaps on the clusters, each needed by the next, and returns the plan
/// that undeploys it.
async fn up(testbed: &Testbed, clusters: &[&str], names: &[&str]) -> Draft {
    let deploy =
        names.iter().fold(Draft::on(clusters).design(&testbed.design_id()), |draft, name| {
            draft.apply(name, &[], &owned_config_map(testbed, name))
        });
    assert_eq!(testbed.run(&deploy).await.verdict(), Verdict::Succeeded);
    let mut dependent: Option<&str> = None;
    names.iter().rev().fold(
        Draft::on(clusters).design(&testbed.design_id()).undeploy(),
        |draft, name| {
            let first: Vec<_> = dependent.replace(name).into_iter().collect();
            draft.apply(name, &first, &owned_config_map(testbed, name))
        },
    )
}

/// Flags for faults in the read of a single object before its DELETE. With Leases, one list
/// replaces these reads.
const READING_EACH_OBJECT: &[&str] = &["--run-lock", "process"];

/// An unreachable object is not gone, and its dependencies stay on every cluster.
#[tokio::test(start_paused = true)]
async fn cluster_that_is_lost_is_not_taken_for_gone() {
    let testbed = Testbed::in_memory_with(READING_EACH_OBJECT).await;
    let down = up(&testbed, &["east", "west"], &["a", "b"]).await.step_timeout(SHORT_TIMEOUT_MS);
    let gate = Gate::shut();
    testbed.east.add(Rule::get("/configmaps/b", Fault::Hold(gate.clone())));
    let run = async {
        testbed.client.execute(down.seal(), testbed.access_for(&down)).await.unwrap().finish().await
    };
    let lost = async {
        testbed
            .east
            .wait_for(1, |seen| seen.method == Method::GET && seen.path.ends_with("/configmaps/b"))
            .await
            .unwrap();
        testbed.east.close();
        testbed.east.cut();
        gate.open();
    };
    let (outcome, ()) = within(async { tokio::join!(run, lost) }).await;
    let outcome = outcome.unwrap();

    check(&outcome, 2);
    assert_eq!(outcome.target("b", "west").unwrap().change(), Change::Removed);
    let target = outcome.target("b", "east").unwrap();
    assert!(matches!(target.outcome(), Outcome::Failed | Outcome::Indeterminate), "{target:?}");
    assert_eq!(outcome.outcomes()["a"], Outcome::Withheld);
    for cluster in [&testbed.east, &testbed.west] {
        assert!(cluster.api().read(&testbed.path("v1/configmaps", "a")).await.is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn deletion_without_a_response_may_have_happened_unless_it_was_a_dry_run() {
    let testbed = Testbed::in_memory().await;
    let down = up(&testbed, &["east"], &["map"]).await;
    testbed.east.add(Rule::delete("/configmaps/map", Fault::Cut));

    for (draft, consequence) in
        [(down.clone().dry_run(), "it has changed nothing"), (down, "may have been deleted")]
    {
        let outcome = testbed.run(&draft).await;

        assert_eq!(outcome.outcomes()["map"], Outcome::Indeterminate);
        let message = &failure(&outcome, "map", "east").message;
        assert!(message.contains(consequence), "{message}");
    }
}

#[tokio::test(start_paused = true)]
async fn refusal_in_a_dry_run_stands_after_a_lost_response() {
    let testbed = Testbed::in_memory().await;
    let down = up(&testbed, &["east"], &["map"]).await.dry_run();
    let forbidden = Canned::refusal(403, "Forbidden", "the role was revoked", Value::Null);
    testbed.east.add(Rule::delete("/configmaps/map", Fault::Lose(Loss::GatewayTimeout)).times(1));
    testbed.east.add(Rule::get("/configmaps/map", Fault::Respond(forbidden)).after(1));

    let outcome = testbed.run(&down).await;

    assert_eq!(
        testbed
            .east
            .count(|seen| seen.method == Method::DELETE && seen.path.contains("/configmaps/map")),
        1
    );
    assert_failed(&outcome, "map", "FORBIDDEN", &["the role was revoked"]);
    let message = &failure(&outcome, "map", "east").message;
    assert!(!message.contains("may have"), "{message}");
}

/// A page forged by something between is not the API server's response.
#[tokio::test(start_paused = true)]
async fn not_found_of_somebody_else_is_no_proof() {
    let testbed = Testbed::in_memory_with(READING_EACH_OBJECT).await;
    let down = up(&testbed, &["east"], &["page", "empty"]).await.step_timeout(SHORT_TIMEOUT_MS);
    let page =
        Canned::status(404).text("<html>not found</html>").header("content-type", "text/html");
    testbed.east.add(Rule::get("/configmaps/page", Fault::Respond(page)));
    testbed.east.add(Rule::get("/configmaps/empty", Fault::Respond(Canned::status(404))));
    let outcome = testbed.run(&down).await;
    assert_ne!(outcome.outcomes()["empty"], Outcome::Succeeded, "{:?}", outcome.results);
    assert_eq!(outcome.outcomes()["page"], Outcome::Withheld);

    testbed.east.clear();
    let page =
        Canned::status(404).text("<html>not found</html>").header("content-type", "text/html");
    testbed.east.add(Rule::get("/configmaps/page", Fault::Respond(page)));
    let outcome = testbed.run(&down).await;
    assert_eq!(outcome.outcomes()["empty"], Outcome::Succeeded);
    assert_ne!(outcome.outcomes()["page"], Outcome::Succeeded, "{:?}", outcome.results);
    assert!(testbed.object("v1/configmaps", "page").await.is_some());
}

/// A refusal proves nothing about an earlier DELETE whose response was lost.
#[tokio::test(start_paused = true)]
async fn refusal_after_a_lost_delete_is_decided_by_a_read_or_by_nobody() {
    let testbed = Testbed::in_memory_with(READING_EACH_OBJECT).await;
    let down = up(&testbed, &["east"], &["seen", "unseen"]).await;
    let later = || {
        Fault::Respond(
            Canned::refusal(429, "TooManyRequests", "later", Value::Null).retry_after(600),
        )
    };
    for name in ["seen", "unseen"] {
        testbed.east.add(
            Rule::delete(&format!("/configmaps/{name}"), Fault::Lose(Loss::BeforeHeaders)).times(1),
        );
    }
    // The first read comes before the DELETE, the second one before it is sent again.
    testbed.east.add(Rule::get("/configmaps/seen", later()).after(1).times(1));
    testbed.east.add(Rule::get("/configmaps/unseen", later()).after(1));
    let outcome = testbed.run(&down).await;
    // It has no dependents, so it is removed first.
    assert_eq!(outcome.outcomes()["unseen"], Outcome::Indeterminate, "{:?}", outcome.results);
    assert_eq!(outcome.outcomes()["seen"], Outcome::Withheld);

    let alone = Draft::on(&["east"]).design(&testbed.design_id()).undeploy().apply(
        "seen",
        &[],
        &owned_config_map(&testbed, "seen"),
    );
    let outcome = testbed.run(&alone).await;
    let target = outcome.target("seen", "east").unwrap();
    assert_eq!(
        (target.outcome(), target.change()),
        (Outcome::Succeeded, Change::Removed),
        "{target:?}"
    );
}

/// An accepted DELETE is not a removal. The object's dependencies are deleted only when it is gone.
#[tokio::test]
async fn deletion_that_was_accepted_is_waited_for() {
    let testbed = Testbed::real("accepted").await;
    let down = up(&testbed, &["east"], &["operator", "cr"]).await;
    let finalizers = |list: Value| {
        json!({
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": "cr", "finalizers": list},
        })
    };
    let path = testbed.path("v1/configmaps", "cr");
    testbed.apply_as("controller", &path, &finalizers(json!(["example.com/cleanup"]))).await;
    let deletes = |name: &str| {
        let end = format!("/configmaps/{name}");
        testbed.east.count(|seen| seen.method == Method::DELETE && seen.path.ends_with(&end))
    };
    let run = testbed.run(&down);
    let controller = async {
        eventually("the DELETE to be accepted", async || {
            let object = testbed.object("v1/configmaps", "cr").await;
            object.is_some_and(|object| object["metadata"]["deletionTimestamp"].is_string())
        })
        .await;
        // The lingering object is watched.
        testbed
            .east
            .wait_for(1, |seen| seen.is_watch() && seen.path.ends_with("/configmaps"))
            .await
            .unwrap();
        assert_eq!((deletes("cr"), deletes("operator")), (1, 0));
        testbed.apply_as("controller", &path, &finalizers(json!([]))).await;
    };
    let (outcome, ()) = tokio::join!(run, controller);

    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:?}", outcome.results);
    assert_eq!((deletes("cr"), deletes("operator")), (1, 1));
    // Dependent objects are removed too, and no others.
    let seen = testbed.east.seen();
    for delete in seen.iter().filter(|seen| seen.method == Method::DELETE) {
        let options: Value = serde_json::from_slice(&delete.body).unwrap();
        assert_eq!(options["propagationPolicy"], "Background");
        assert!(options["preconditions"]["uid"].is_string(), "{options}");
    }
    assert_eq!(
        testbed.east.count(|seen| seen.method == Method::PATCH),
        2,
        "only what put them there"
    );
}

/// A kind that working discovery does not list has no objects; if discovery failed, the result is
/// indeterminate.
#[tokio::test(start_paused = true)]
async fn kind_that_is_gone_differs_from_one_that_is_unknown() {
    let testbed = Testbed::in_memory().await;
    let custom = |group: &str| {
        json!({
            "apiVersion": format!("{group}/v1"),
            "kind": "Widget",
            "metadata": {
                "name": "w",
                "namespace": testbed.namespace,
                "labels": {"design.meshery.io/id": testbed.design_id()},
            },
        })
    };
    testbed.east.add(Rule::get("/apis/broken.example/v1", Fault::Respond(Canned::status(503))));
    let down = Draft::on(&["east"])
        .design(&testbed.design_id())
        .undeploy()
        .step_timeout(SHORT_TIMEOUT_MS)
        .apply("gone", &[], &custom("gone.example"))
        .apply("broken", &[], &custom("broken.example"));
    let outcome = testbed.run(&down).await;
    assert_eq!(outcome.target("gone", "east").unwrap().change(), Change::Absent);
    assert_failed(
        &outcome,
        "broken",
        "API_UNAVAILABLE",
        &["cannot discover the kinds of broken.example/v1"],
    );
}

/// After a cancel, objects with a sent DELETE are removed, and the rest is not attempted.
#[tokio::test(start_paused = true)]
async fn cancel_in_the_middle_leaves_the_rest_in_place() {
    let testbed = Testbed::in_memory().await;
    let names = ["a", "b", "c", "d", "e"];
    let down = up(&testbed, &["east"], &names).await;
    let gate = Gate::shut();
    testbed.east.add(Rule::delete("/configmaps/c", Fault::Hold(gate.clone())));
    let mut execution =
        testbed.client.execute(down.seal(), testbed.access_for(&down)).await.unwrap();
    testbed
        .east
        .wait_for(1, |seen| seen.method == Method::DELETE && seen.path.ends_with("/c"))
        .await
        .unwrap();
    execution.cancel("enough").await;
    let mut outcome = switchyard_tests::client::Outcome::default();
    // The two that were not started are reported while the third is in flight.
    while outcome.results.len() < 4 {
        outcome.take(within(execution.next()).await.unwrap().unwrap());
    }
    gate.open();
    while let Some(event) = within(execution.next()).await.unwrap() {
        outcome.take(event);
    }

    check(&outcome, 5);
    let outcomes = outcome.outcomes();
    assert_eq!((outcomes["e"], outcomes["d"]), (Outcome::Succeeded, Outcome::Succeeded));
    // Its DELETE was answered after the cancel, which ends the wait until the object is gone.
    assert!(
        matches!(outcomes["c"], Outcome::Succeeded | Outcome::Indeterminate),
        "{:?}",
        outcomes["c"]
    );
    assert_eq!((outcomes["b"], outcomes["a"]), (Outcome::Cancelled, Outcome::Cancelled));
    assert!(
        outcome.summary.rows.iter().filter(|row| row.because.contains("not attempted")).count()
            == 2
    );
    assert!(testbed.object("v1/configmaps", "a").await.is_some());
    assert!(testbed.object("v1/configmaps", "b").await.is_some());
    assert_eq!(outcome.verdict(), Verdict::Cancelled);
}

/// In an undeploy, a step that failed on one cluster has failed, and its dependencies stay on both.
#[tokio::test(start_paused = true)]
async fn what_stays_on_one_cluster_holds_back_on_every_cluster() {
    let testbed = Testbed::in_memory().await;
    let down = up(&testbed, &["east", "west"], &["a", "b"]).await;
    let refusal = Canned::refusal(403, "Forbidden", "configmaps \"b\" is forbidden", Value::Null);
    testbed.west.add(Rule::delete("/configmaps/b", Fault::Respond(refusal)));
    let outcome = testbed.run(&down).await;
    assert_eq!(outcome.target("b", "east").unwrap().change(), Change::Removed);
    assert_eq!(failure(&outcome, "b", "west").reason, "FORBIDDEN");
    assert_eq!(outcome.outcomes()["a"], Outcome::Withheld);
    assert_eq!(outcome.result("a").unwrap().withheld.as_ref().unwrap().component, "b");
    for cluster in [&testbed.east, &testbed.west] {
        assert!(cluster.api().read(&testbed.path("v1/configmaps", "a")).await.is_some());
    }
}

/// Creates, without the executor, a CRD whose versions are served or not, and one object of its
/// kind with the ownership label.
async fn custom_object(testbed: &Testbed, versions: &[(&str, bool)]) -> (String, Value) {
    let group = format!("{}.example.com", testbed.namespace);
    let east = &testbed.east;
    east.api().create(CRDS, &crd(&group, versions)).await;
    let (version, _) = versions.iter().find(|(_, served)| *served).unwrap();
    let kind = format!("/apis/{group}/{version}/namespaces/{}/widgets", testbed.namespace);
    eventually("the kind to be served", async || east.api().read(&kind).await.is_some()).await;
    let object = json!({
        "apiVersion": format!("{group}/{version}"),
        "kind": "Widget",
        "metadata": {
            "name": "w",
            "namespace": testbed.namespace,
            "labels": {"design.meshery.io/id": testbed.design_id()},
        },
    });
    testbed.deployed(&kind, &object).await;
    (group, object)
}

fn crd(group: &str, versions: &[(&str, bool)]) -> Value {
    let version = |(ix, (name, served)): (usize, &(&str, bool))| {
        json!({
            "name": name,
            "served": served,
            "storage": ix == 0,
            "schema": {
                "openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true},
            },
        })
    };
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("widgets.{group}")},
        "spec": {
            "group": group, "scope": "Namespaced",
            "names": {"plural": "widgets", "singular": "widget", "kind": "Widget"},
            "versions": versions.iter().enumerate().map(version).collect::<Vec<_>>(),
        },
    })
}

/// An HTML page in place of a group does not mean that the group and its objects are gone.
#[tokio::test(start_paused = true)]
async fn a_page_in_place_of_a_group_is_no_proof_that_its_objects_are_gone() {
    let testbed = Testbed::in_memory().await;
    let (group, object) = custom_object(&testbed, &[("v1", true)]).await;
    let path = format!("/apis/{group}/v1/namespaces/{}/widgets/w", testbed.namespace);
    testbed
        .east
        .scripted()
        .edit(&path, |live| live["metadata"]["finalizers"] = json!(["example.com/cleanup"]));
    testbed
        .east
        .api()
        .create(
            testbed.path("v1/configmaps", "").trim_end_matches('/'),
            &owned_config_map(&testbed, "map"),
        )
        .await;
    let down = Draft::on(&["east"])
        .design(&testbed.design_id())
        .undeploy()
        .step_timeout(SHORT_TIMEOUT_MS)
        .apply("cr", &[], &object)
        .apply("map", &["cr"], &owned_config_map(&testbed, "map"));
    let page =
        || Canned::status(404).text("<html>not found</html>").header("content-type", "text/html");

    testbed.east.add(Rule::any(&format!("/apis/{group}"), Fault::Respond(page())));
    let outcome = testbed.run(&down).await;
    assert_failed(&outcome, "cr", "API_UNAVAILABLE", &["lists", "404"]);
    assert_eq!(outcome.outcomes()["map"], Outcome::Withheld);

    // The object is found and its DELETE sent; from then on a page is returned there.
    testbed.east.clear();
    testbed.east.forget();
    testbed.east.add(Rule::get(&format!("/apis/{group}"), Fault::Respond(page())).after(3));
    let outcome = testbed.run(&down).await;
    assert_eq!(
        testbed.east.count(|seen| seen.method == Method::DELETE),
        1,
        "{:?}",
        outcome.results
    );
    assert_eq!(outcome.outcomes()["cr"], Outcome::Indeterminate, "{:?}", outcome.results);
    assert_eq!(outcome.outcomes()["map"], Outcome::Withheld);
    assert!(testbed.object("v1/configmaps", "map").await.is_some());
    assert!(testbed.east.api().read(&path).await.is_some());
}

/// Somebody has just deleted the group's last CRD.
#[tokio::test(start_paused = true)]
async fn a_group_that_leaves_the_list_after_its_404_has_no_left_overs() {
    let testbed = Testbed::in_memory().await;
    let (group, mut object) = custom_object(&testbed, &[("v1", true)]).await;
    object["metadata"]["name"] = json!("another");
    let without_object = || {
        let draft = Draft::on(&["east"]).design(&testbed.design_id());
        draft.apply("map", &[], &owned_config_map(&testbed, "map"))
    };
    let first = testbed.run(&without_object().apply("cr", &[], &object)).await;
    assert_eq!(first.verdict(), Verdict::Succeeded);

    testbed.east.add(Rule::any(&format!("/apis/{group}"), Fault::Respond(Canned::status(404))));
    let without_group = Arc::new(move |response: &mut Canned| {
        let mut list: Value = serde_json::from_slice(response.body()).unwrap();
        list["groups"].as_array_mut().unwrap().retain(|listed| listed["name"] != group);
        *response = Canned::status(200).json(&list);
    });
    testbed.east.add(Rule::get("/apis", Fault::Alter(without_group)).whole().after(2));
    let outcome = testbed.run(&without_object()).await;

    assert_eq!(outcome.summary.warnings, [""; 0]);
}

/// Objects are not gone when a version is no longer served; they are the same in another one.
#[tokio::test]
async fn an_object_is_removed_in_the_version_that_is_served() {
    let testbed = Testbed::real("other-version").await;
    let (group, object) = custom_object(&testbed, &[("v1", true), ("v2", true)]).await;
    let later = crd(&group, &[("v1", false), ("v2", true)]);
    testbed.seize_as("somebody", &format!("{CRDS}/widgets.{group}"), &later).await;
    let east = &testbed.east;
    let path = |version: &str| {
        format!("/apis/{group}/{version}/namespaces/{}/widgets/w", testbed.namespace)
    };
    eventually("v1 to be served no longer", async || east.api().read(&path("v1")).await.is_none())
        .await;
    assert!(east.api().read(&path("v2")).await.is_some());
    let down =
        Draft::on(&["east"]).design(&testbed.design_id()).undeploy().apply("cr", &[], &object);
    let outcome = testbed.run(&down).await;
    assert_eq!(
        outcome.target("cr", "east").unwrap().change(),
        Change::Removed,
        "{:?}",
        outcome.results
    );
    assert!(east.api().read(&path("v2")).await.is_none());
}

/// An object that is created again during its removal is a new one and stays, whatever its
/// ownership label.
#[tokio::test]
async fn what_is_made_anew_meanwhile_is_left_in_place() {
    let testbed = Testbed::real_with("anew", READING_EACH_OBJECT).await;
    let down = up(&testbed, &["east"], &["held", "lost"]).await;
    let path = |name: &str| testbed.path("v1/configmaps", name);
    let anew = async |name: &str, is_there: bool| {
        if is_there {
            testbed.east.api().remove(&path(name)).await;
        }
        testbed
            .east
            .api()
            .create(
                testbed.path("v1/configmaps", "").trim_end_matches('/'),
                &owned_config_map(&testbed, name),
            )
            .await
    };
    testbed.east.forget();
    // One is created again between the read and the DELETE; the other after a DELETE whose response
    // was lost.
    let before = Gate::shut();
    let after = Gate::shut();
    testbed.east.add(Rule::delete("/configmaps/held", Fault::Hold(before.clone())));
    testbed.east.add(Rule::delete("/configmaps/lost", Fault::Lose(Loss::BeforeHeaders)).times(1));
    testbed.east.add(Rule::get("/configmaps/lost", Fault::Hold(after.clone())).after(1));
    let saw = async |method: Method, name: &str, times| {
        let fits = |seen: &Seen| {
            seen.method == method && seen.path.ends_with(&format!("/configmaps/{name}"))
        };
        testbed.east.wait_for(times, fits).await.unwrap();
    };
    let somebody = async {
        saw(Method::GET, "lost", 2).await;
        let lost = anew("lost", false).await;
        after.open();
        saw(Method::DELETE, "held", 1).await;
        let held = anew("held", true).await;
        before.open();
        (lost, held)
    };
    let (outcome, (lost, held)) = tokio::join!(testbed.run(&down), somebody);
    for (name, made) in [("lost", lost), ("held", held)] {
        let target = outcome.target(name, "east").unwrap();
        assert_eq!(
            (target.outcome(), target.change()),
            (Outcome::Succeeded, Change::Removed),
            "{target:?}"
        );
        assert!(
            target.warnings.iter().any(|warning| warning.contains("created again")),
            "{target:?}"
        );
        let there = testbed.object("v1/configmaps", name).await.unwrap();
        assert_eq!(there["metadata"]["uid"], made["metadata"]["uid"]);
    }
    assert_eq!(testbed.east.count(|seen| seen.method == Method::DELETE), 2);
}

/// Messages of refused removals are masked as in a deploy, and so is the value on the cluster,
/// which is from an earlier version of the design.
#[tokio::test(start_paused = true)]
async fn secret_values_in_what_denies_a_removal_are_masked() {
    let testbed = Testbed::in_memory().await;
    let secret = |field: &str, value: &str| {
        json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {
                "name": "secret",
                "namespace": testbed.namespace,
                "labels": {"design.meshery.io/id": testbed.design_id()},
            },
            field: {"password": value},
        })
    };
    let old = "old-canary&<7f1";
    let new = "new-canary&<7f1";
    assert_eq!(
        testbed
            .run(&Draft::on(&["east"]).design(&testbed.design_id()).apply(
                "secret",
                &[],
                &secret("data", &STANDARD.encode(old))
            ))
            .await
            .verdict(),
        Verdict::Succeeded
    );
    let quoted = format!("{old} {new} old-canary\\u0026\\u003c7f1");
    let denied = format!("admission webhook \"w\" denied the request: {quoted}");
    let denied = Canned::refusal(400, "", &denied, Value::Null)
        .header("warning", &format!("299 - \"it is {quoted}\""));
    testbed.east.add(Rule::delete("/secrets/secret", Fault::Respond(denied)));

    let outcome = testbed
        .run(&Draft::on(&["east"]).design(&testbed.design_id()).undeploy().apply(
            "secret",
            &[],
            &secret("stringData", new),
        ))
        .await;

    assert_failed(
        &outcome,
        "secret",
        "WEBHOOK_DENIED",
        &["denied the request: [redacted] [redacted] [redacted]"],
    );
    let target = outcome.target("secret", "east").unwrap();
    assert!(target.warnings[0].starts_with("it is [redacted]"), "{target:?}");
    assert!(!format!("{outcome:?}").contains("canary"), "{outcome:?}");
}
