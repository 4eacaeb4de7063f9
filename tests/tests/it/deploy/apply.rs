//! Server-side apply: what a real API server does with it, and refusals that last.

use serde_json::{Value, json};
use switchyard_proto::v1::{Change, Existing, Outcome};
use switchyard_tests::{
    fault::{Canned, Fault, Gate, Rule, Seen},
    harness::{
        objects::config_map,
        outcomes::{assert_applied, assert_failed, failure},
        testbed::Testbed,
        wait::SHORT_TIMEOUT_MS,
    },
    plan::Draft,
};

fn deployment(testbed: &Testbed, name: &str, spec: &Value) -> Value {
    let labels = json!({"app": name});
    let mut object = json!({
        "apiVersion": "apps/v1", "kind": "Deployment",
        "metadata": {"name": name, "namespace": testbed.namespace},
        "spec": {
            "selector": {"matchLabels": labels},
            "template": {
                "metadata": {"labels": labels},
                "spec": {"containers": [{"name": "main", "image": "nginx"}]},
            },
        },
    });
    for (key, value) in spec.as_object().unwrap() {
        object["spec"][key] = value.clone();
    }
    object
}

fn resource_version(object: &Value) -> &str {
    object["metadata"]["resourceVersion"].as_str().unwrap()
}

/// A field of another manager is a conflict that names both, unless it is to be taken over.
#[tokio::test]
async fn a_field_of_another_manager_is_not_taken_without_being_asked() {
    let testbed = Testbed::real("conflict").await;
    let path = testbed.path("apps/v1/deployments", "web");
    let design = Draft::on(&["east"]);
    let without = design.clone().apply("web", &[], &deployment(&testbed, "web", &json!({})));
    assert_applied(&testbed.run(&without).await, "web", Change::Created);
    testbed
        .apply_as("autoscaler", &path, &deployment(&testbed, "web", &json!({"replicas": 2})))
        .await;
    let with = design.apply("web", &[], &deployment(&testbed, "web", &json!({"replicas": 1})));

    let refused = testbed.run(&with).await;
    assert_failed(
        &refused,
        "web",
        "CONFLICT",
        &["autoscaler", ".spec.replicas", "force_conflicts"],
    );
    let cause = &failure(&refused, "web", "east").causes[0];
    assert_eq!(
        (cause.field.as_str(), cause.reason.as_str()),
        (".spec.replicas", "FieldManagerConflict")
    );
    assert_eq!(refused.target("web", "east").unwrap().attempts, 1);

    assert_applied(&testbed.run(&without).await, "web", Change::Unchanged);
    assert_eq!(testbed.object("apps/v1/deployments", "web").await.unwrap()["spec"]["replicas"], 2);

    let forced = testbed.run(&with.options(|options| options.force_conflicts = true)).await;
    assert_applied(&forced, "web", Change::Configured);
    assert_eq!(testbed.object("apps/v1/deployments", "web").await.unwrap()["spec"]["replicas"], 1);
}

/// Only the cluster knows that the kind has no namespaces, so two components are one object.
#[tokio::test]
async fn two_components_that_met_one_object_are_reported() {
    let testbed = Testbed::real("met").await;
    let role = |namespace: &str| {
        json!({
            "apiVersion": "rbac.authorization.k8s.io/v1",
            "kind": "ClusterRole",
            "metadata": {"name": format!("{}-met", testbed.namespace), "namespace": namespace},
            "rules": [],
        })
    };
    let draft =
        Draft::on(&["east"]).apply("one", &[], &role("a")).apply("two", &["one"], &role("b"));
    let outcome = testbed.run(&draft).await;
    let warned = |step: &str| {
        let warnings = &outcome.target(step, "east").unwrap().warnings;
        warnings.iter().any(|warning| warning.contains("the same object as one;"))
    };
    assert!(!warned("one") && warned("two"), "{:#?}", outcome.results);
}

/// Deploying again never conflicts with the first deployment, and without changes nothing is
/// written.
#[tokio::test]
async fn deploying_again_leaves_one_entry_and_writes_only_what_changed() {
    let testbed = Testbed::real("again").await;
    let first = testbed.config_map("map");
    let mut second = first.clone();
    second["metadata"]["annotations"] = json!({"example.com/changed": "yes"});
    let design = Draft::on(&["east"]);
    let manager = format!("switchyard/{}", design.design_id());
    let entries = async || {
        let object = testbed.object("v1/configmaps", "map").await.unwrap();
        let managed = object["metadata"]["managedFields"].as_array().unwrap().clone();
        (resource_version(&object).to_owned(), managed)
    };

    assert_applied(
        &testbed.run(&design.clone().apply("map", &[], &first)).await,
        "map",
        Change::Created,
    );
    let changed = testbed.run(&design.clone().apply("map", &[], &second)).await;
    assert_applied(&changed, "map", Change::Configured);
    let (version, managed) = entries().await;
    assert_eq!(managed.len(), 1, "{managed:?}");
    assert_eq!(
        (&managed[0]["manager"], &managed[0]["operation"]),
        (&json!(manager), &json!("Apply"))
    );
    assert_eq!(
        changed.target("map", "east").unwrap().object.as_ref().unwrap().resource_version,
        version
    );

    assert_applied(
        &testbed.run(&design.apply("map", &[], &second)).await,
        "map",
        Change::Unchanged,
    );
    assert_eq!(entries().await.0, version);
    assert_eq!(testbed.east.count(|seen| seen.is_write() && seen.method != http::Method::PATCH), 0);
}

/// A list with duplicate keys is refused with its path, and nothing is replaced instead.
#[tokio::test]
async fn a_list_whose_keys_repeat_is_refused_with_its_path() {
    let testbed = Testbed::real("list-keys").await;
    let pod = |name: &str, ports: Value| {
        json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": name, "namespace": testbed.namespace},
            "spec": {"containers": [{"name": "main", "image": "nginx", "ports": ports}]},
        })
    };
    let twice =
        json!([{"containerPort": 93, "hostPort": 1093}, {"containerPort": 93, "hostPort": 2093}]);
    let both =
        json!([{"containerPort": 53, "protocol": "TCP"}, {"containerPort": 53, "protocol": "UDP"}]);
    let draft = Draft::on(&["east"]).apply("twice", &[], &pod("twice", twice)).apply(
        "both",
        &[],
        &pod("both", both),
    );

    let outcome = testbed.run(&draft).await;

    assert_failed(&outcome, "twice", "INVALID", &["ports", "93"]);
    assert_applied(&outcome, "both", Change::Created);
    assert_eq!(testbed.east.count(Seen::is_write), 2);
}

/// The user's fields are sent unchanged; a field that is left out the second time is removed.
#[tokio::test]
async fn objects_are_sent_as_they_are_and_what_is_dropped_goes() {
    let testbed = Testbed::real("as-written").await;
    let pod = |args: Value| {
        json!({
            "spec": {
                "volumes": [{"name": "scratch", "emptyDir": {}}],
                "containers": [{
                    "name": "main",
                    "image": "nginx",
                    "env": [],
                    "args": args,
                    "resources": {},
                }],
            },
        })
    };
    let object = |template: &Value| {
        let mut object = deployment(&testbed, "web", &json!({}));
        object["spec"]["template"]["spec"] = template["spec"].clone();
        object
    };
    let with = object(&pod(json!(["-v"])));
    let mut without = with.clone();
    without["spec"]["template"]["spec"]["containers"][0].as_object_mut().unwrap().remove("args");
    let empty = json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": "empty", "namespace": testbed.namespace},
        "data": {"k": ""},
    });
    let design = Draft::on(&["east"]);

    let first =
        testbed.run(&design.clone().apply("web", &[], &with).apply("empty", &[], &empty)).await;
    assert_eq!(first.summary.counts["succeeded"], 2, "{:?}", first.summary.rows);
    let sent = testbed.east.seen().into_iter().find(|seen| seen.is_apply_of("/web")).unwrap();
    // Except for the annotation with the applied manifest.
    let sent = String::from_utf8(sent.body.to_vec()).unwrap();
    let (head, rest) = sent.split_once(r#""annotations":{"switchyard.dev/applied":""#).unwrap();
    let (_, tail) = rest.split_once(r#""},"#).unwrap();
    assert_eq!(format!("{head}{tail}"), with.to_string());
    assert_eq!(testbed.object("v1/configmaps", "empty").await.unwrap()["data"], json!({"k": ""}));

    assert_applied(
        &testbed.run(&design.apply("web", &[], &without)).await,
        "web",
        Change::Configured,
    );
    let live = testbed.object("apps/v1/deployments", "web").await.unwrap();
    let live = &live["spec"]["template"]["spec"];
    assert_eq!(live["containers"][0]["args"], Value::Null);
    assert_eq!(live["volumes"][0]["emptyDir"], json!({}));
}

/// A default that forbids a change is removed. The same field in the design is refused, with the
/// API server's message.
#[tokio::test]
async fn a_default_does_not_block_a_change_and_a_declared_field_does() {
    let testbed = Testbed::real("default-blocks").await;
    let design = Draft::on(&["east"]);
    let with = |spec: Value| design.clone().apply("web", &[], &deployment(&testbed, "web", &spec));
    assert_applied(&testbed.run(&with(json!({}))).await, "web", Change::Created);

    let refused = testbed
        .run(&with(json!({"strategy": {"type": "Recreate", "rollingUpdate": {"maxSurge": 1}}})))
        .await;
    assert_failed(&refused, "web", "INVALID", &["spec.strategy.rollingUpdate", "Forbidden"]);
    assert_eq!(failure(&refused, "web", "east").causes[0].field, "spec.strategy.rollingUpdate");

    for strategy in
        [json!({"type": "Recreate"}), json!({"type": "Recreate", "rollingUpdate": null})]
    {
        assert_applied(
            &testbed.run(&with(json!({"strategy": strategy}))).await,
            "web",
            Change::Configured,
        );
        assert_applied(&testbed.run(&with(json!({}))).await, "web", Change::Configured);
    }
}

#[tokio::test]
async fn a_change_to_an_immutable_field_fails_and_deletes_nothing() {
    let testbed = Testbed::real("immutable").await;
    let job = |image: &str| {
        json!({
            "apiVersion": "batch/v1",
            "kind": "Job",
            "metadata": {"name": "job", "namespace": testbed.namespace},
            "spec": {
                "template": {
                    "spec": {
                        "restartPolicy": "Never",
                        "containers": [{"name": "main", "image": image}],
                    },
                },
            },
        })
    };
    let design = Draft::on(&["east"]);
    assert_applied(
        &testbed.run(&design.clone().apply("job", &[], &job("one"))).await,
        "job",
        Change::Created,
    );

    let changed = design.apply("job", &[], &job("two")).apply(
        "after",
        &["job"],
        &testbed.config_map("after"),
    );
    let outcome = testbed.run(&changed).await;

    assert_failed(&outcome, "job", "IMMUTABLE", &["spec.template", "immutable"]);
    assert!(
        failure(&outcome, "job", "east").causes.iter().any(|cause| cause.field == "spec.template")
    );
    assert_eq!(outcome.outcomes()["after"], Outcome::Withheld);
    assert_eq!(testbed.east.count(|seen| seen.method == http::Method::DELETE), 0);
    let live = testbed.object("batch/v1/jobs", "job").await.unwrap();
    assert_eq!(live["spec"]["template"]["spec"]["containers"][0]["image"], "one");
}

/// A missing namespace is named, and not created from a typo.
#[tokio::test]
async fn a_missing_namespace_is_named_and_not_created() {
    let testbed = Testbed::real("ns-missing").await;
    let typo = format!("{}-typo", testbed.namespace);
    let draft = Draft::on(&["east"]).apply("map", &[], &config_map(&typo, "map"));

    let outcome = testbed.run(&draft).await;

    assert_failed(&outcome, "map", "NAMESPACE_NOT_FOUND", &[&typo, "not found on cluster east"]);
    assert_eq!(testbed.east.count(Seen::is_write), 1);
    assert_eq!(testbed.east.api().read(&format!("/api/v1/namespaces/{typo}")).await, None);
}

/// Twenty components in one new namespace create it once on each cluster.
#[tokio::test]
async fn a_missing_namespace_is_created_exactly_once_when_that_is_wanted() {
    let testbed = Testbed::real("ns-created").await;
    let new = format!("{}-new", testbed.namespace);
    let mut draft =
        Draft::on(&["east", "west"]).options(|options| options.create_namespaces = true);
    for number in 0..20 {
        let name = format!("map-{number}");
        draft = draft.apply(&name, &[], &config_map(&new, &name));
    }

    let outcome = testbed.run(&draft).await;

    assert_eq!(outcome.summary.counts["succeeded"], 20, "{:?}", outcome.summary.rows);
    for proxy in [&testbed.east, &testbed.west] {
        assert_eq!(
            proxy.count(|seen| seen.is_write() && seen.path == format!("/api/v1/namespaces/{new}")),
            1
        );
    }
    assert!(
        testbed
            .west
            .api()
            .read(&format!("/api/v1/namespaces/{new}/configmaps/map-19"))
            .await
            .is_some()
    );
}

fn namespace(name: &str) -> Value {
    json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
}

/// A write that is refused because its namespace is being deleted is repeated when the namespace
/// exists again.
#[tokio::test(start_paused = true)]
async fn a_namespace_that_is_being_terminated_is_waited_for() {
    let testbed = Testbed::in_memory().await;
    let terminating = Canned::recorded("namespace is being terminated");
    let gone = Canned::recorded("namespace is not there");
    testbed.east.add(Rule::patch("/map", Fault::Respond(terminating)).times(5));
    testbed.east.add(Rule::patch("/map", Fault::Respond(gone)).times(2));
    let draft = Draft::on(&["east"]).apply("namespace", &[], &namespace(&testbed.namespace)).apply(
        "map",
        &["namespace"],
        &testbed.config_map("map"),
    );

    let outcome = testbed.run(&draft).await;

    assert_applied(&outcome, "map", Change::Created);
}

/// A namespace that stays in deletion is a failure with that reason. Dependents are withheld, and
/// other components report the cause.
#[tokio::test(start_paused = true)]
async fn a_namespace_that_stays_terminating_fails_what_needs_it() {
    let testbed = Testbed::in_memory().await;
    // The namespace that the recorded refusal names.
    let stuck = "ending";
    let mut object = namespace(stuck);
    object["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
    object["metadata"]["finalizers"] = json!(["example.com/kept"]);
    object["status"] = json!({"phase": "Terminating"});
    testbed.east.scripted().create(&object);
    let terminating = Canned::recorded("namespace is being terminated");
    testbed.east.add(Rule::patch("/namespaces/ending/configmaps/", Fault::Respond(terminating)));
    let draft = Draft::on(&["east"])
        .step_timeout(SHORT_TIMEOUT_MS)
        .apply("namespace", &[], &namespace(stuck))
        .apply("dependent", &["namespace"], &config_map(stuck, "dependent"))
        .apply("undeclared", &[], &config_map(stuck, "undeclared"));

    let outcome = testbed.run(&draft).await;

    assert_failed(&outcome, "namespace", "BEING_DELETED", &["being deleted", stuck]);
    assert_eq!(outcome.outcomes()["dependent"], Outcome::Withheld);
    assert_failed(&outcome, "undeclared", "NAMESPACE_TERMINATING", &[stuck, "being terminated"]);
}

#[tokio::test(start_paused = true)]
async fn missing_rights_are_not_tried_again() {
    let testbed = Testbed::in_memory().await;
    let forbidden = Canned::recorded("right is missing");
    testbed.east.add(Rule::patch("/map", Fault::Respond(forbidden)));
    let draft = Draft::on(&["east"]).apply("map", &[], &testbed.config_map("map"));

    let outcome = testbed.run(&draft).await;

    assert_failed(&outcome, "map", "FORBIDDEN", &["is forbidden"]);
    assert_eq!(testbed.east.count(Seen::is_write), 1);
}

/// Each of the four size limits is reported in a sentence, and objects below them are applied.
#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn what_is_too_large_is_reported_and_what_is_not_is_applied() {
    let testbed = Testbed::real("large").await;
    let map = |name: &str, bytes: usize| {
        let mut map = testbed.config_map(name);
        map["data"]["key"] = json!("x".repeat(bytes));
        map
    };
    let group = format!("{}.example.com", testbed.namespace);
    let description = "x".repeat(900 * 1024);
    let crd = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("widgets.{group}")},
        "spec": {
            "group": group, "scope": "Namespaced", "names": {"plural": "widgets", "kind": "Widget"},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": {
                "openAPIV3Schema": {"type": "object", "description": description},
            }}],
        },
    });
    let draft = Draft::on(&["east"])
        .apply("definition", &[], &crd)
        .apply("fits", &[], &map("fits", 900 * 1024))
        .apply("object", &[], &map("object", 1_200 * 1024))
        .apply("database", &[], &map("database", 1_600 * 1024))
        .apply("request", &[], &map("request", 4 * 1024 * 1024));

    let outcome = testbed.run(&draft).await;

    assert_applied(&outcome, "definition", Change::Created);
    assert_applied(&outcome, "fits", Change::Created);
    assert_failed(&outcome, "object", "INVALID", &["422", "1048576 bytes"]);
    for (name, reason) in [("object", "INVALID"), ("database", "INVALID"), ("request", "TOO_LARGE")]
    {
        assert_eq!(outcome.outcomes()[name], Outcome::Failed);
        let failure = failure(&outcome, name, "east");
        assert!(failure.reason == reason && !failure.retryable, "{name}: {failure:?}");
        assert!(failure.message.len() < 5_000);
        assert_eq!(outcome.target(name, "east").unwrap().attempts, 1);
    }
    let path = format!("/apis/apiextensions.k8s.io/v1/customresourcedefinitions/widgets.{group}");
    let stored = testbed.east.api().read(&path).await.unwrap();
    assert_eq!(annotations(&stored), ["switchyard.dev/applied"]);
}

/// Returns the names of an object's annotations.
fn annotations(object: &Value) -> Vec<&String> {
    object["metadata"]["annotations"]
        .as_object()
        .map_or_else(Vec::new, |annotations| annotations.keys().collect())
}

/// A key that is dropped from a Secret is removed (the planner has turned `stringData` into
/// `data`).
#[tokio::test]
async fn a_key_that_is_dropped_from_a_secret_goes() {
    let testbed = Testbed::real("secret-keys").await;
    let secret = |data: Value| {
        json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": "secret", "namespace": testbed.namespace},
            "data": data,
        })
    };
    let design = Draft::on(&["east"]);

    let both = secret(json!({"a": "YQ==", "b": "Yg=="}));
    assert_applied(
        &testbed.run(&design.clone().apply("secret", &[], &both)).await,
        "secret",
        Change::Created,
    );
    let one = secret(json!({"a": "YQ=="}));
    assert_applied(
        &testbed.run(&design.apply("secret", &[], &one)).await,
        "secret",
        Change::Configured,
    );

    let live = testbed.object("v1/secrets", "secret").await.unwrap();
    assert_eq!(live["data"], json!({"a": "YQ=="}));
    // Server-side apply copies no secret values into annotations.
    assert_eq!(annotations(&live), ["switchyard.dev/applied"]);
}

/// Applying an object that is being deleted is not a success, since it will be gone.
#[tokio::test]
async fn an_object_that_is_on_its_way_out_is_no_success() {
    let testbed = Testbed::real("on-its-way-out").await;
    let mut kept = testbed.config_map("kept");
    kept["metadata"]["finalizers"] = json!(["example.com/kept"]);
    testbed.east.api().create(&testbed.path("v1/configmaps", ""), &kept).await;
    testbed.east.api().remove(&testbed.path("v1/configmaps", "kept")).await;
    let draft = Draft::on(&["east"]).step_timeout(SHORT_TIMEOUT_MS).apply(
        "kept",
        &[],
        &testbed.config_map("kept"),
    );

    let outcome = testbed.run(&draft).await;

    assert_failed(&outcome, "kept", "BEING_DELETED", &["ConfigMap kept", "east", "being deleted"]);
}

/// Fields from client-side kubectl that the design lacks stay, which is reported.
#[tokio::test]
async fn fields_that_kubectl_apply_left_behind_are_named() {
    let testbed = Testbed::real("left-by-kubectl").await;
    let mut before = testbed.config_map("map");
    before["data"]["old"] = json!("x");
    let path = format!(
        "{}?fieldManager=kubectl-client-side-apply",
        testbed.path("v1/configmaps", "").trim_end_matches('/')
    );
    testbed.east.api().create(&path, &before).await;
    let adopting = Draft::on(&["east"]).options(|options| options.set_existing(Existing::Adopt));
    let outcome = testbed.run(&adopting.apply("map", &[], &testbed.config_map("map"))).await;
    assert_applied(&outcome, "map", Change::Configured);
    let warnings = &outcome.target("map", "east").unwrap().warnings;
    let named = |warning: &String| {
        warning.contains("kubectl-client-side-apply") && warning.contains("data.old")
    };
    assert!(warnings.iter().any(named), "{warnings:?}");
}

/// With `force_conflicts`, the fields from client-side kubectl are taken over. Those that the
/// design lacks are removed, and fields of other managers stay.
#[tokio::test]
async fn fields_that_kubectl_apply_left_behind_go_when_conflicts_are_forced() {
    let testbed = Testbed::real("taken-from-kubectl").await;
    let mut before = testbed.config_map("map");
    before["data"]["old"] = json!("x");
    before["metadata"]["annotations"] =
        json!({"kubectl.kubernetes.io/last-applied-configuration": before.to_string()});
    let path = |manager: &str| {
        format!(
            "{}?fieldManager={manager}",
            testbed.path("v1/configmaps", "").trim_end_matches('/')
        )
    };
    testbed.east.api().create(&path("kubectl-client-side-apply"), &before).await;
    let mut of_another = testbed.config_map("map");
    of_another["data"] = json!({"another": "y"});
    testbed.apply_as("another", &testbed.path("v1/configmaps", "map"), &of_another).await;
    let draft = Draft::on(&["east"])
        .options(|options| options.set_existing(Existing::Adopt))
        .options(|options| options.force_conflicts = true)
        .apply("map", &[], &testbed.config_map("map"));

    let asked = testbed.run(&draft.clone().dry_run()).await;
    let warnings = &asked.target("map", "east").unwrap().warnings;
    assert!(
        warnings
            .iter()
            .any(|warning| warning.contains("would be taken over and removed: data.old")),
        "{warnings:?}"
    );

    let outcome = testbed.run(&draft).await;

    assert_applied(&outcome, "map", Change::Configured);
    let warnings = &outcome.target("map", "east").unwrap().warnings;
    assert!(
        warnings.iter().any(|warning| warning.contains("taken over and removed: data.old")),
        "{warnings:?}"
    );
    let object = testbed.object("v1/configmaps", "map").await.unwrap();
    assert_eq!(object["data"], json!({"key": "value", "another": "y"}));
    assert_eq!(
        object["metadata"]["annotations"]["kubectl.kubernetes.io/last-applied-configuration"],
        Value::Null
    );
    let managers: Vec<_> = object["metadata"]["managedFields"]
        .as_array()
        .unwrap()
        .iter()
        .map(|entry| &entry["manager"])
        .collect();
    assert!(
        managers.len() == 2
            && managers.iter().all(|manager| *manager != "kubectl-client-side-apply"),
        "{managers:?}"
    );
    let again = testbed.run(&draft).await;
    assert_applied(&again, "map", Change::Unchanged);
    assert!(again.target("map", "east").unwrap().warnings.is_empty());
}

/// A controller's concurrent write does not turn *unchanged* into *configured*.
#[tokio::test]
async fn an_object_that_a_controller_wrote_meanwhile_is_unchanged() {
    let testbed = Testbed::real("written-meanwhile").await;
    let draft = Draft::on(&["east"]).apply("web", &[], &deployment(&testbed, "web", &json!({})));
    assert_applied(&testbed.run(&draft).await, "web", Change::Created);
    testbed.east.forget();
    let gate = Gate::shut();
    testbed.east.add(Rule::patch("/web", Fault::Hold(gate.clone())));
    let controller = async {
        testbed.east.wait_for(1, |seen| seen.is_apply_of("/web")).await.unwrap();
        let object = json!({
            "apiVersion": "apps/v1", "kind": "Deployment",
            "metadata": {"name": "web", "annotations": {"deployment.kubernetes.io/revision": "1"}},
        });
        testbed.apply_as("controller", &testbed.path("apps/v1/deployments", "web"), &object).await;
        gate.open();
    };

    let (outcome, ()) = tokio::join!(testbed.run(&draft), controller);

    assert_applied(&outcome, "web", Change::Unchanged);
    let changed = draft.apply("second", &["web"], &testbed.config_map("second"));
    assert_applied(&testbed.run(&changed).await, "web", Change::Unchanged);
}

/// An API server answers 500 to values that it cannot decode, and would do so again.
#[tokio::test]
async fn values_of_which_no_object_can_be_made_are_refused_at_once() {
    let testbed = Testbed::real("values").await;
    let containers =
        json!([{"name": "main", "image": "nginx", "resources": {"limits": {"memory": "1Gb"}}}]);
    let template =
        json!({"metadata": {"labels": {"app": "web"}}, "spec": {"containers": containers}});
    let secret = json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": "login", "namespace": testbed.namespace},
        "data": {"password": "not base64!"},
    });
    let draft = Draft::on(&["east"])
        .apply("web", &[], &deployment(&testbed, "web", &json!({"template": template})))
        .apply("login", &[], &secret);

    let outcome = testbed.run(&draft).await;

    for name in ["web", "login"] {
        let failure = failure(&outcome, name, "east");
        assert!(failure.reason == "INVALID" && !failure.retryable, "{name}: {failure:?}");
        assert_eq!(outcome.target(name, "east").unwrap().attempts, 1, "{name}");
    }
}
