//! Objects of others that would be lost with a namespace or a CRD.

use std::sync::Arc;

use http::Method;
use serde_json::{Value, json};
use switchyard_proto::v1::Change;
use switchyard_tests::{
    client::Outcome,
    fault::{Canned, Fault, Gate, Rule},
    harness::{
        objects::{CRDS, config_map},
        outcomes::{assert_applied, assert_failed},
        testbed::Testbed,
        wait::eventually,
    },
    plan::Draft,
};

fn with_ownership_label(testbed: &Testbed, mut object: Value) -> Value {
    object["metadata"]["labels"] = json!({"design.meshery.io/id": testbed.design_id()});
    object
}

fn namespace(testbed: &Testbed, name: &str) -> Value {
    with_ownership_label(
        testbed,
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}),
    )
}

fn crd(testbed: &Testbed, group: &str, plural: &str, version: &Value) -> Value {
    let kind = format!("{}{}", plural[..1].to_uppercase(), &plural[1..plural.len() - 1]);
    let schema = json!({
        "openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true},
    });
    let mut version = version.clone();
    version["schema"] = schema;
    version["storage"] = json!(true);
    with_ownership_label(
        testbed,
        json!({
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": format!("{plural}.{group}")},
            "spec": {
                "group": group, "scope": "Namespaced", "versions": [version],
                "names": {"plural": plural, "singular": kind.to_lowercase(), "kind": kind},
            },
        }),
    )
}

/// Returns a new namespace with the design's ownership label, and the plan that undeploys it.
async fn with_namespace(testbed: &Testbed) -> (String, Draft) {
    let name = format!("{}-own", testbed.namespace);
    testbed.deployed("/api/v1/namespaces", &namespace(testbed, &name)).await;
    let down = Draft::on(&["east"]).design(&testbed.design_id()).undeploy().apply(
        "namespace",
        &[],
        &namespace(testbed, &name),
    );
    (name, down.step_timeout(60_000))
}

async fn create_config_map(testbed: &Testbed, namespace: &str, object: &Value) -> Value {
    testbed.east.api().create(&format!("/api/v1/namespaces/{namespace}/configmaps"), object).await
}

/// Waits until all discovery endpoints of the API server list a kind.
async fn served(testbed: &Testbed, group: &str, plural: &str) {
    eventually(&format!("{plural} to be served"), async || {
        let request = http::Request::get("/apis")
            .header(
                "accept",
                "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList",
            )
            .body(bytes::Bytes::new())
            .unwrap();
        let all: Value = serde_json::from_slice(testbed.east.bypass(request).await.body()).unwrap();
        let groups = all["items"].as_array().unwrap().iter();
        let versions = groups
            .filter(|listed| listed["metadata"]["name"] == group)
            .flat_map(|group| group["versions"].as_array());
        versions
            .flatten()
            .flat_map(|version| version["resources"].as_array())
            .flatten()
            .any(|resource| resource["resource"] == plural)
    })
    .await;
}

fn expired() -> Canned {
    Canned::refusal(410, "Expired", "The provided continue parameter is too old", Value::Null)
}

fn deletes(testbed: &Testbed) -> usize {
    testbed.east.count(|seen| seen.method == Method::DELETE)
}

#[track_caller]
fn assert_kept(testbed: &Testbed, outcome: &Outcome, component: &str, texts: &[&str]) {
    assert_failed(outcome, component, "FOREIGN_CONTENTS", texts);
    assert_eq!(deletes(testbed), 0);
}

/// Objects after the first page count, even if the list has to start again (410).
#[tokio::test(start_paused = true)]
async fn a_foreign_object_behind_the_first_page_keeps_a_namespace() {
    let testbed = Testbed::in_memory().await;
    let (name, down) = with_namespace(&testbed).await;
    let list = format!("/api/v1/namespaces/{name}/configmaps");
    for ix in 0..505 {
        let object = with_ownership_label(&testbed, config_map(&name, &format!("own-{ix}")));
        testbed.deployed(&list, &object).await;
    }
    create_config_map(&testbed, &name, &config_map(&name, "zz-other")).await;
    let texts = ["it holds 1 object outside the deployment", "configmaps", "/zz-other"];
    assert_kept(&testbed, &testbed.run(&down).await, "namespace", &texts);

    let pages = || testbed.east.count(|seen| seen.path == list);
    assert_eq!(pages(), 2);
    testbed.east.add(Rule::get(&list, Fault::Respond(expired())).whole().after(1).times(1));
    assert_kept(&testbed, &testbed.run(&down).await, "namespace", &texts);
    assert_eq!(pages(), 6, "the first page, 410, both pages again");
}

/// Lets the token for the second page of a list expire, and deletes an object before the list
/// starts again.
pub(super) async fn delete_during_restart(testbed: &Testbed, list: &str, object: &str) {
    let gate = Gate::shut();
    testbed.east.add(Rule::get(list, Fault::Respond(expired())).whole().after(1).times(1));
    testbed.east.add(Rule::get(list, Fault::Hold(gate.clone())).whole().after(1));

    testbed.east.wait_for(3, |seen| seen.path == list).await.unwrap();
    testbed.east.api().remove(object).await;
    gate.open();
}

#[tokio::test(start_paused = true)]
async fn an_object_that_went_before_the_list_restarted_keeps_no_field_in_its_crd() {
    let testbed = Testbed::in_memory().await;
    let with_fields = |properties: Value| {
        let mut crd =
            crd(&testbed, "example.com", "widgets", &json!({"name": "v1", "served": true}));
        crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"] =
            json!({"type": "object", "properties": properties});
        Draft::on(&["east"])
            .design(&testbed.design_id())
            .options(|options| options.keep_crds_in_use = true)
            .apply("definition", &[], &crd)
    };
    let text = json!({"type": "string"});
    testbed.run(&with_fields(json!({"size": text, "backup": text}))).await;
    for ix in 0..=500 {
        testbed.east.scripted().create(&json!({
            "apiVersion": "example.com/v1", "kind": "Widget",
            "metadata": {"name": format!("w-{ix}"), "namespace": testbed.namespace},
        }));
    }
    let first = testbed.path("example.com/v1/widgets", "w-0");
    testbed.east.scripted().edit(&first, |widget| widget["backup"] = json!("daily"));
    let smaller = with_fields(json!({"size": text}));
    assert_applied(&testbed.run(&smaller).await, "definition", Change::Unchanged);

    testbed.east.forget();
    let restart = delete_during_restart(&testbed, "/apis/example.com/v1/widgets", &first);
    let ((), outcome) = tokio::join!(restart, testbed.run(&smaller));

    assert_applied(&outcome, "definition", Change::Configured);
}

/// A kind that only another version of its group serves is checked too.
#[tokio::test]
async fn a_kind_outside_its_groups_preferred_version_keeps_a_namespace() {
    let testbed = Testbed::real("versions").await;
    let (name, down) = with_namespace(&testbed).await;
    let group = format!("{}.example.com", testbed.namespace);
    let east = &testbed.east;
    for (plural, version) in [("moderns", "v1"), ("legacies", "v1alpha1")] {
        let object = crd(&testbed, &group, plural, &json!({"name": version, "served": true}));
        testbed.deployed(CRDS, &object).await;
        served(&testbed, &group, plural).await;
    }
    let legacy = json!({
        "apiVersion": format!("{group}/v1alpha1"),
        "kind": "Legacie",
        "metadata": {"name": "filter"},
    });
    east.api().create(&format!("/apis/{group}/v1alpha1/namespaces/{name}/legacies"), &legacy).await;
    assert_kept(&testbed, &testbed.run(&down).await, "namespace", &["legacies", "/filter"]);
}

fn owned_by(mut object: Value, owner: &Value) -> Value {
    object["metadata"]["ownerReferences"] = json!([{
        "apiVersion": owner["apiVersion"], "kind": owner["kind"],
        "name": owner["metadata"]["name"], "uid": owner["metadata"]["uid"],
    }]);
    object
}

/// Owned objects of a CRD's kind count, because their owners are not deleted with it.
#[tokio::test]
async fn owned_objects_keep_a_crd() {
    let testbed = Testbed::real("owned-kind").await;
    let east = &testbed.east;
    let group = format!("{}.example.com", testbed.namespace);
    let widgets = crd(&testbed, &group, "widgets", &json!({"name": "v1", "served": true}));
    testbed.deployed(CRDS, &widgets).await;
    served(&testbed, &group, "widgets").await;
    let mut owner =
        create_config_map(&testbed, &testbed.namespace, &testbed.config_map("theirs")).await;
    owner["apiVersion"] = json!("v1");
    owner["kind"] = json!("ConfigMap");
    let widget = json!({
        "apiVersion": format!("{group}/v1"),
        "kind": "Widget",
        "metadata": {"name": "certificate"},
    });
    let path = format!("/apis/{group}/v1/namespaces/{}/widgets", testbed.namespace);
    east.api().create(&path, &owned_by(widget, &owner)).await;
    let down = Draft::on(&["east"]).design(&testbed.design_id()).undeploy().apply(
        "definition",
        &[],
        &widgets,
    );
    assert_kept(
        &testbed,
        &testbed.run(&down).await,
        "definition",
        &["1 object", "widgets", "/certificate"],
    );
}

/// An owner outside the namespace stays, so the objects that it owns would be lost.
#[tokio::test]
async fn an_object_whose_owner_lies_elsewhere_keeps_a_namespace() {
    let testbed = Testbed::real("owned-from-afar").await;
    let (name, down) = with_namespace(&testbed).await;
    let role = json!({
        "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole",
        "metadata": {"name": format!("{name}-owner")}, "rules": [],
    });
    let role =
        testbed.east.api().create("/apis/rbac.authorization.k8s.io/v1/clusterroles", &role).await;
    create_config_map(&testbed, &name, &owned_by(config_map(&name, "report"), &role)).await;
    assert_kept(&testbed, &testbed.run(&down).await, "namespace", &["configmaps", "/report"]);
}

/// Objects that the garbage collector is about to remove are waited for. They neither count as lost
/// nor block the deletion.
#[tokio::test(start_paused = true)]
async fn what_lost_its_owner_is_waited_for() {
    let testbed = Testbed::in_memory().await;
    let (name, down) = with_namespace(&testbed).await;
    let gone = json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "metadata": {"name": "gone", "uid": "11111111-2222-3333-4444-555555555555"},
    });
    create_config_map(&testbed, &name, &owned_by(config_map(&name, "orphan"), &gone)).await;
    let path = format!("/api/v1/namespaces/{name}/configmaps");
    // There is no garbage collector here.
    let kept = testbed.run(&down).await;
    assert_kept(&testbed, &kept, "namespace", &["configmaps", "/orphan"]);

    testbed.east.forget();
    let collected = async {
        testbed.east.wait_for(2, |seen| seen.path == path).await.unwrap();
        testbed.east.api().remove(&format!("{path}/orphan")).await;
    };
    tokio::join!(run_until_delete(&testbed, &down), collected);
    assert_eq!(deletes(&testbed), 1, "the namespace is deleted");
}

/// A forged page is not an empty list, and a group that does not answer is not empty.
#[tokio::test(start_paused = true)]
async fn what_cannot_be_listed_is_not_taken_for_empty() {
    let testbed = Testbed::in_memory().await;
    let (name, down) = with_namespace(&testbed).await;
    let page = || Canned::status(404).text("<html>not found</html>");
    let welcome = || Canned::status(200).text("{}");
    let stale: Arc<dyn Fn(&mut Canned) + Send + Sync> = Arc::new(|response: &mut Canned| {
        let text = String::from_utf8_lossy(response.body()).replacen("\"Current\"", "\"Stale\"", 1);
        *response = response.clone().text(text);
    });
    let faults = [
        Rule::get(&format!("/namespaces/{name}/configmaps"), Fault::Respond(page())),
        Rule::get(&format!("/namespaces/{name}/configmaps"), Fault::Respond(welcome())),
        Rule::get("/apis", Fault::Alter(stale)).whole(),
    ];
    for fault in faults {
        testbed.east.clear();
        testbed.east.add(fault);
        let outcome = testbed.run(&down).await;
        assert_failed(&outcome, "namespace", "API_UNAVAILABLE", &["is kept", "cannot check"]);
        assert_eq!(deletes(&testbed), 0);
    }
}

/// A CRD that serves no version may have objects that cannot be listed.
#[tokio::test]
async fn a_crd_that_serves_no_version_is_kept() {
    let testbed = Testbed::real("unserved").await;
    let group = format!("{}.example.com", testbed.namespace);
    let mut object = crd(&testbed, &group, "widgets", &json!({"name": "v1", "served": true}));
    testbed.deployed(CRDS, &object).await;
    served(&testbed, &group, "widgets").await;
    object["spec"]["versions"][0]["served"] = json!(false);
    testbed.seize_as("somebody", &format!("{CRDS}/widgets.{group}"), &object).await;
    let down = Draft::on(&["east"])
        .design(&testbed.design_id())
        .undeploy()
        .step_timeout(60_000)
        .apply("definition", &[], &object);
    let outcome = testbed.run(&down).await;
    assert_failed(&outcome, "definition", "API_UNAVAILABLE", &["is kept", "serves no version"]);

    // The first read is that of the metadata.
    let refusal = Canned::refusal(403, "Forbidden", "the proxy allows only metadata", Value::Null);
    testbed
        .east
        .add(Rule::get(&format!("{CRDS}/widgets.{group}"), Fault::Respond(refusal)).after(1));
    let texts = ["is kept", "cannot be read", "the proxy allows only metadata"];
    assert_failed(&testbed.run(&down).await, "definition", "API_UNAVAILABLE", &texts);
    assert_eq!(deletes(&testbed), 0);

    testbed.east.clear();
    let forced = testbed.run(&down.options(|options| options.delete_foreign = true)).await;
    assert_eq!(forced.target("definition", "east").unwrap().change(), Change::Removed);
}

/// Kinds that can be listed but not deleted are views of other data, and do not count.
#[tokio::test(start_paused = true)]
async fn kinds_that_nobody_can_delete_are_in_nobodys_way() {
    let testbed = Testbed::in_memory().await;
    let (_, down) = with_namespace(&testbed).await;
    let alter: Arc<dyn Fn(&mut Canned) + Send + Sync> = Arc::new(|response: &mut Canned| {
        let mut all: Value = serde_json::from_slice(response.body()).unwrap();
        let view = json!({
            "resource": "packagemanifests",
            "scope": "Namespaced",
            "verbs": ["get", "list"],
            "responseKind": {
                "group": "packages.example",
                "version": "v1",
                "kind": "PackageManifest",
            },
        });
        all["items"].as_array_mut().unwrap().push(json!({
            "metadata": {"name": "packages.example"},
            "versions": [{"version": "v1", "freshness": "Current", "resources": [view]}],
        }));
        *response = response.clone().text(all.to_string());
    });
    testbed.east.add(Rule::get("/apis", Fault::Alter(alter)).whole());
    let list = json!({
        "kind": "PartialObjectMetadataList", "apiVersion": "meta.k8s.io/v1", "metadata": {},
        "items": [{"metadata": {"name": "catalog"}}],
    });
    testbed
        .east
        .add(Rule::get("/apis/packages.example", Fault::Respond(Canned::status(200).json(&list))));
    run_until_delete(&testbed, &down).await;
    assert_eq!(deletes(&testbed), 1, "the namespace is deleted");
}

/// Runs an undeploy until it sends the DELETE of a namespace. That is refused, since a scripted
/// cluster cannot carry it out.
async fn run_until_delete(testbed: &Testbed, down: &Draft) {
    let forbidden = Canned::recorded("right is missing");
    testbed.east.add(Rule::delete("/api/v1/namespaces/", Fault::Respond(forbidden)));

    assert_failed(&testbed.run(down).await, "namespace", "FORBIDDEN", &[]);
}
