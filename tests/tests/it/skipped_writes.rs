//! Objects that a list proves to be unchanged are not written.

mod random_edits;

use std::sync::Arc;

use http::Method;
use serde_json::{Value, json};
use switchyard_proto::v1::{Change, Evidence, Existing, Outcome, Verdict};
use switchyard_tests::{
    client,
    fault::{Canned, Fault, Rule, Seen},
    harness::{objects::CRDS, outcomes::assert_applied, testbed::Testbed},
    plan::Draft,
};

fn is_patch(seen: &Seen) -> bool {
    seen.method == Method::PATCH && !seen.path.contains("/leases/")
}

/// Reports whether a request lists the design's objects of a kind.
fn is_list(seen: &Seen) -> bool {
    seen.method == Method::GET && seen.query.contains("labelSelector=design%2Emeshery%2Eio%2Fid%3D")
}

/// The objects of one design, with the planner's ownership metadata.
struct Deployed {
    testbed: Testbed,
    objects: Vec<Value>,
    version: &'static str,
}

impl Deployed {
    async fn set(test: &str, objects: impl Fn(&Testbed) -> Vec<Value>) -> Self {
        Self::on(Testbed::real_with(test, &[]).await, objects)
    }

    fn on(testbed: Testbed, objects: impl Fn(&Testbed) -> Vec<Value>) -> Self {
        let objects = objects(&testbed);
        Self { testbed, objects, version: "0.0.1" }
    }

    /// Returns the objects after their first deployment to a real cluster.
    async fn first(test: &str, objects: impl Fn(&Testbed) -> Vec<Value>) -> Self {
        Self::set(test, objects).await.deploy_first().await
    }

    /// Does the same with a scripted cluster.
    async fn in_memory(objects: impl Fn(&Testbed) -> Vec<Value>) -> Self {
        Self::on(Testbed::in_memory_with(&[]).await, objects).deploy_first().await
    }

    /// Deploys for the first time: nothing is listed, and everything is written.
    async fn deploy_first(self) -> Self {
        let outcome = self.run(self.draft()).await;
        assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
        let east = &self.testbed.east;
        assert_eq!((east.count(is_patch), east.count(is_list)), (self.objects.len(), 0));
        assert!(outcome.targets().all(|target| target.evidence() == Evidence::Written));
        self
    }

    fn draft(&self) -> Draft {
        let add = |draft: Draft, (ix, object): (usize, &Value)| {
            let component = format!("component-{ix}");
            let mut object = self.testbed.with_ownership_metadata(object.clone(), &component);
            object["metadata"]["annotations"]["design.meshery.io/version"] = json!(self.version);
            draft.apply(&component, &[], &object)
        };
        self.objects
            .iter()
            .enumerate()
            .fold(Draft::on(&["east"]).design(&self.testbed.design_id()), add)
    }

    /// Resets the counters and runs the plan.
    async fn run(&self, draft: Draft) -> client::Outcome {
        self.testbed.east.forget();
        self.testbed.run(&draft).await
    }

    /// Deploys again, and returns the numbers of lists and PATCHes.
    async fn again(&self) -> (client::Outcome, usize, usize) {
        let outcome = self.run(self.draft()).await;
        assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
        let east = &self.testbed.east;
        (outcome, east.count(is_list), east.count(is_patch))
    }
}

fn maps(number: usize) -> impl Fn(&Testbed) -> Vec<Value> {
    move |testbed| (0..number).map(|ix| testbed.config_map(&format!("map-{ix}"))).collect()
}

#[track_caller]
fn assert_left(outcome: &client::Outcome, component: &str) {
    assert_applied(outcome, component, Change::Unchanged);
    let target = outcome.target(component, "east").unwrap();
    assert_eq!((target.evidence(), target.attempts), (Evidence::Listed, 0), "{target:?}");
    let object = target.object.as_ref().unwrap();
    assert!(
        !object.uid.is_empty()
            && !object.resource_version.is_empty()
            && !object.namespace.is_empty()
    );
}

/// 200 objects: one page.
#[tokio::test]
async fn design_that_is_as_it_was_costs_lists_and_no_write_and_one_change_costs_one() {
    let mut deployed = Deployed::first("two-hundred", maps(200)).await;
    let (outcome, lists, patches) = deployed.again().await;
    assert_eq!((lists, patches), (1, 0));
    (0..200).for_each(|ix| assert_left(&outcome, &format!("component-{ix}")));
    // In addition to the lists: the check of the cluster, one request for the kinds' schemas, and
    // the two Leases.
    let seen = deployed.testbed.east.seen();
    let of_a_run = |seen: &Seen| {
        let asked =
            ["/version", "/api", "/api/v1", "/api/v1/replicationcontrollers", "/openapi/v3"];
        asked.contains(&seen.path.as_str()) || seen.path.contains("/leases/")
    };
    let rest: Vec<_> = seen.iter().filter(|seen| !is_list(seen) && !of_a_run(seen)).collect();
    assert!(rest.is_empty() && seen.len() <= 10, "{rest:?}");

    deployed.objects[77]["data"]["key"] = json!("changed");
    let (outcome, lists, patches) = deployed.again().await;
    assert_eq!((lists, patches), (1, 1));
    assert_applied(&outcome, "component-77", Change::Configured);
    assert_eq!(outcome.target("component-77", "east").unwrap().evidence(), Evidence::Written);
    assert_left(&outcome, "component-78");
}

#[tokio::test]
async fn more_than_a_page_is_listed_to_the_last() {
    let deployed = Deployed::first("pages", maps(501)).await;
    let (outcome, lists, patches) = deployed.again().await;
    assert_eq!((lists, patches), (2, 0));
    assert_left(&outcome, "component-500");
    let lists: Vec<_> = deployed.testbed.east.seen().into_iter().filter(is_list).collect();
    assert!(
        lists.iter().all(
            |list| list.query.contains("limit=500") && !list.query.contains("resourceVersion")
        )
    );
}

/// The beginning of a page has the token of the next one, which is requested at once.
#[tokio::test(start_paused = true)]
async fn next_page_is_requested_while_one_still_arrives() {
    let deployed = Deployed::in_memory(maps(1)).await;
    let page = r#"{"kind":"ConfigMapList","apiVersion":"v1","metadata":{"continue":"ahead","resourceVersion":"1"},"items":["#;
    let east = &deployed.testbed.east;
    east.add(Rule::get("/configmaps", Fault::Begin(Canned::status(200).text(page))).times(1));
    let outcome = deployed.run(deployed.draft().step_timeout(30_000)).await;
    // What no list shows in time is written.
    assert_eq!(
        (outcome.verdict(), east.count(is_patch)),
        (Verdict::Succeeded, 1),
        "{:#?}",
        outcome.summary
    );
    assert_eq!(east.count(|seen| is_list(seen) && seen.query.contains("continue=ahead")), 1);
}

/// The version on an object is that of the design when it last changed the object.
#[tokio::test]
async fn another_version_of_the_design_is_no_reason_to_write() {
    let mut deployed = Deployed::first("next-version", maps(3)).await;
    deployed.version = "0.0.2";
    deployed.objects[1]["data"]["key"] = json!("changed");
    let (outcome, _, patches) = deployed.again().await;
    assert_eq!(patches, 1);
    assert_left(&outcome, "component-0");
    assert_applied(&outcome, "component-1", Change::Configured);
    let mut versions = Vec::new();
    for name in ["map-0", "map-1"] {
        let object = deployed.testbed.object("v1/configmaps", name).await.unwrap();
        versions.push(object["metadata"]["annotations"]["design.meshery.io/version"].clone());
    }
    assert_eq!(versions, ["0.0.1", "0.0.2"]);
}

#[tokio::test]
async fn what_somebody_edited_is_written_and_nothing_else() {
    let deployed = Deployed::first("edited", maps(3)).await;
    let testbed = &deployed.testbed;
    let mut edited = testbed.object("v1/configmaps", "map-1").await.unwrap();
    edited["metadata"]["managedFields"] = Value::Null;
    edited["data"]["key"] = json!("by hand");
    edited = json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": "map-1"},
        "data": edited["data"],
    });
    testbed.seize_as("kubectl-edit", &testbed.path("v1/configmaps", "map-1"), &edited).await;
    let outcome = deployed.run(deployed.draft()).await;
    assert_eq!(testbed.east.count(is_patch), 1);
    assert_left(&outcome, "component-0");
    assert_eq!(
        outcome.target("component-1", "east").unwrap().error.as_ref().unwrap().reason,
        "CONFLICT"
    );

    let forced =
        deployed.run(deployed.draft().options(|options| options.force_conflicts = true)).await;
    assert_applied(&forced, "component-1", Change::Configured);
    let repaired = testbed.object("v1/configmaps", "map-1").await.unwrap();
    assert_eq!(repaired["data"]["key"], "value");
    assert_eq!(deployed.again().await.2, 0);
}

#[tokio::test]
async fn what_is_gone_is_made_anew() {
    let deployed = Deployed::first("gone", maps(2)).await;
    let testbed = &deployed.testbed;
    testbed.east.api().remove(&testbed.path("v1/configmaps", "map-0")).await;
    let (outcome, lists, patches) = deployed.again().await;
    assert_eq!((lists, patches), (1, 1));
    assert_applied(&outcome, "component-0", Change::Created);
    assert_left(&outcome, "component-1");
}

#[tokio::test]
async fn everything_is_written_when_that_is_asked_for() {
    let deployed = Deployed::first("write-always", maps(3)).await;
    let outcome =
        deployed.run(deployed.draft().options(|options| options.write_always = true)).await;
    let east = &deployed.testbed.east;
    // Listed only to find left-over objects.
    assert_eq!((east.count(is_list), east.count(is_patch)), (1, 3));
    assert_applied(&outcome, "component-0", Change::Unchanged);
    assert_eq!(outcome.target("component-0", "east").unwrap().evidence(), Evidence::Written);
    assert_eq!(deployed.again().await.2, 0);
}

/// Credentials that may list a namespace but not the cluster are enough; without any right to list,
/// everything is written as before.
#[tokio::test(start_paused = true)]
async fn credentials_that_may_not_list_cost_writes_and_no_failure() {
    let deployed = Deployed::in_memory(maps(3)).await;
    let east = &deployed.testbed.east;
    let forbidden = || {
        Fault::Respond(Canned::refusal(403, "Forbidden", "configmaps is forbidden", Value::Null))
    };
    east.add(Rule::get("/api/v1/configmaps", forbidden()).whole());
    let (outcome, lists, patches) = deployed.again().await;
    assert_eq!((lists, patches), (2, 0));
    assert_left(&outcome, "component-0");

    let in_namespace = format!("/api/v1/namespaces/{}/configmaps", deployed.testbed.namespace);
    east.add(Rule::get(&in_namespace, forbidden()).whole());
    let (outcome, lists, patches) = deployed.again().await;
    assert_eq!((lists, patches), (2, 3));
    assert_applied(&outcome, "component-0", Change::Unchanged);
}

/// An object that a list could not show is written; it does not count as missing.
#[tokio::test(start_paused = true)]
async fn lists_that_fail_cost_writes_and_no_failure() {
    let deployed = Deployed::in_memory(maps(3)).await;
    let east = &deployed.testbed.east;
    let html = Canned::status(200).text("<html>welcome</html>");
    for response in [Canned::status(503), Canned::status(404), html] {
        east.add(Rule::get("/api/v1/configmaps", Fault::Respond(response)).whole().times(1));
        let (outcome, _, patches) = deployed.again().await;
        assert_eq!(patches, 3);
        assert_applied(&outcome, "component-0", Change::Unchanged);
    }
    assert_eq!(deployed.again().await.2, 0);
}

/// Controllers of a component that was just changed may have changed its dependents.
#[tokio::test]
async fn what_depends_on_something_that_was_changed_is_written() {
    let mut deployed = Deployed::set("depends", maps(4)).await;
    let drafts = |deployed: &Deployed| {
        let add = |draft: Draft, (ix, object): (usize, &Value)| {
            let component = format!("component-{ix}");
            let object = deployed.testbed.with_ownership_metadata(object.clone(), &component);
            let before: &[&str] = match ix {
                1 => &["component-0"],
                _ => &[],
            };
            let draft = draft.apply(&component, before, &object);
            if ix == 2 { draft.runs_after(&["component-0"]) } else { draft }
        };
        deployed
            .objects
            .iter()
            .enumerate()
            .fold(Draft::on(&["east"]).design(&deployed.testbed.design_id()), add)
    };
    deployed.run(drafts(&deployed)).await;
    deployed.objects[0]["data"]["key"] = json!("changed");
    let outcome = deployed.run(drafts(&deployed)).await;
    assert_eq!(deployed.testbed.east.count(is_patch), 3);
    assert_applied(&outcome, "component-0", Change::Configured);
    for component in ["component-1", "component-2"] {
        assert_applied(&outcome, component, Change::Unchanged);
        assert_eq!(outcome.target(component, "east").unwrap().evidence(), Evidence::Written);
    }
    assert_left(&outcome, "component-3");
    deployed.run(drafts(&deployed)).await;
    assert_eq!(deployed.testbed.east.count(is_patch), 0);
}

/// Objects from a list by label have the ownership label, and need not be read to check it.
#[tokio::test]
async fn objects_that_are_listed_are_not_read_for_their_ownership_label() {
    let mut deployed = Deployed::first("marked", maps(3)).await;
    deployed.objects[0]["data"]["key"] = json!("changed");
    let draft = deployed.draft().options(|options| options.set_existing(Existing::RefuseUnmarked));
    let outcome = deployed.run(draft).await;
    assert_eq!(outcome.verdict(), Verdict::Succeeded);
    assert_eq!(
        deployed
            .testbed
            .east
            .count(|seen| seen.method == Method::GET && seen.path.contains("/map-")),
        0
    );
}

fn new_group() -> String {
    format!("g{}.example", &uuid::Uuid::new_v4().simple().to_string()[..8])
}

fn gadgets(group: &str) -> Value {
    let size = json!({"type": "integer", "description": "<size> & more"});
    let tags =
        json!({"type": "array", "items": {"type": "string"}, "x-kubernetes-list-type": "set"});
    let spec = json!({"type": "object", "properties": {"size": size, "tags": tags}});
    let schema = json!({"type": "object", "properties": {"spec": spec}});
    json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("gadgets.{group}")},
        "spec": {
            "group": group,
            "scope": "Namespaced",
            "names": {"kind": "Gadget", "plural": "gadgets"},
            "preserveUnknownFields": false,
            "versions": [{
                "name": "v1",
                "served": true,
                "storage": true,
                "schema": {"openAPIV3Schema": schema},
            }],
        },
    })
}

/// Returns a fault that replaces a text in a response.
fn replacing(text: &'static str, with: &'static str) -> Fault {
    Fault::Alter(Arc::new(move |response| {
        let body = String::from_utf8_lossy(response.body()).into_owned();
        assert!(body.contains(text), "{body}");
        *response =
            Canned::status(200).json(&serde_json::from_str(&body.replace(text, with)).unwrap());
    }))
}

#[tokio::test]
async fn large_crd_is_read_only_once_discovery_has_its_kind() {
    let group = new_group();
    let mut large = gadgets(&group);
    large["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["description"] =
        json!("a".repeat(40_000));
    let deployed = Deployed::first("large-definition", |_| vec![large.clone()]).await;
    let seen = deployed.testbed.east.seen();
    let mut reads = seen
        .iter()
        .skip_while(|seen| !is_patch(seen))
        .skip(1)
        .filter(|seen| seen.path.contains(&group));
    assert!(reads.next().unwrap().is_discovery());
    assert!(reads.any(|seen| seen.path.starts_with(CRDS)));
    assert_eq!(deployed.again().await.2, 0);
}

/// Admission can change a schema on another's write, and leaves it in our managed fields.
#[tokio::test]
async fn crd_is_written_if_its_schema_differs_and_read_if_it_is_not_established() {
    let deployed = Deployed::first("other-schema", |_| vec![gadgets(&new_group())]).await;
    let east = &deployed.testbed.east;
    east.add(Rule::get(CRDS, replacing(r#""integer""#, r#""number""#)).whole().times(1));
    let (_, lists, patches) = deployed.again().await;
    assert_eq!((lists, patches), (1, 1));

    east.add(Rule::get(CRDS, replacing(r#""Established""#, r#""Other""#)).whole().times(1));
    let (_, lists, patches) = deployed.again().await;
    assert_eq!((lists, patches, east.count(|seen| seen.path.contains("/gadgets."))), (1, 0, 1));
}

#[tokio::test(start_paused = true)]
async fn crds_that_were_listed_ahead_are_listed_again_if_another_run_came_in_between() {
    let deployed = Deployed::in_memory(|_| vec![gadgets(&new_group())]).await;
    let east = &deployed.testbed.east;
    // What is read before the lock is the state after another run than the last.
    east.add(Rule::get("/leases/", replacing("SUCCEEDED", "PARTIAL")).times(1));
    east.add(Rule::get(CRDS, replacing(r#""integer""#, r#""number""#)).whole().times(1));
    let (_, lists, patches) = deployed.again().await;
    assert_eq!((lists, patches), (2, 0));
}

/// Returns objects with values that an API server drops, completes or respells.
fn stored_in_another_form(testbed: &Testbed) -> Vec<Value> {
    let object = |api_version: &str, kind: &str, mut rest: Value| {
        rest["apiVersion"] = json!(api_version);
        rest["kind"] = json!(kind);
        rest["metadata"] = json!({"name": "converted", "namespace": testbed.namespace});
        rest
    };
    let workload = |kind: &str, pod: Value, mut spec: Value| {
        let metadata =
            json!({"labels": {"app": "a"}, "annotations": {}, "creationTimestamp": null});
        spec["selector"] = json!({"matchLabels": {"app": "a"}});
        spec["template"] = json!({"metadata": metadata, "spec": pod});
        object("apps/v1", kind, json!({"spec": spec}))
    };
    let empty = json!({
        "containers": [{
            "name": "a",
            "image": "a:1",
            "args": [],
            "command": [],
            "env": [],
            "envFrom": [],
            "ports": [],
            "volumeMounts": [],
            "resources": null,
            "imagePullPolicy": null,
            "stdin": false,
            "tty": false,
        }],
        "affinity": null,
        "hostAliases": [],
        "hostIPC": false,
        "hostNetwork": false,
        "hostPID": false,
        "imagePullSecrets": [],
        "initContainers": [],
        "nodeSelector": {},
        "priorityClassName": "",
        "tolerations": [],
        "topologySpreadConstraints": [],
        "volumes": [],
        "securityContext": {
            "fsGroup": 1,
            "sysctls": [],
            "supplementalGroups": [],
            "seLinuxOptions": {},
        },
    });
    let filled = json!({
        "containers": [{
            "name": "a",
            "image": "a:1",
            "env": [
                {"name": "A", "value": ""},
                {"name": "B", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
                {"name": "C", "valueFrom": {"resourceFieldRef": {"resource": "limits.cpu"}}},
                {
                    "name": "D",
                    "valueFrom": {"resourceFieldRef": {"resource": "limits.cpu", "divisor": 1}},
                },
            ],
            "ports": [{"containerPort": 80, "hostPort": 0}],
            "readinessProbe": {"tcpSocket": {"port": 80}, "initialDelaySeconds": 0},
            "resources": {
                "limits": {"cpu": 1, "memory": "1.5Gi"},
                "requests": {"cpu": 0.5, "memory": "1024Mi"},
            },
            "volumeMounts": [{"name": "a", "mountPath": "/a", "readOnly": false, "subPath": ""}],
        }],
        "tolerations": [{"key": "a", "value": ""}],
        "volumes": [
            {"name": "a", "emptyDir": {"sizeLimit": "2048Mi"}},
            {"name": "b", "projected": {"sources": [{"serviceAccountToken": {"path": "b"}}]}},
        ],
    });
    let claim =
        json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1024Mi"}}});
    let subjects = json!([
        {"kind": "User", "name": "a"},
        {"kind": "ServiceAccount", "name": "a", "apiGroup": ""},
    ]);
    let policy = json!({"podSelector": {}, "ingress": [{"ports": [{"port": 80}]}]});
    let job = json!({
        "metadata": null,
        "spec": {"restartPolicy": "Never", "containers": [{"name": "a", "image": "a"}]},
    });
    let binding = json!({"roleRef": {"kind": "Role", "name": "a"}, "subjects": subjects});
    vec![
        workload("DaemonSet", empty.clone(), json!({"updateStrategy": {}})),
        workload(
            "Deployment",
            empty,
            json!({
                "paused": false,
                "replicas": null,
                "minReadySeconds": 0,
                "strategy": {"rollingUpdate": null},
            }),
        ),
        workload(
            "StatefulSet",
            filled,
            json!({
                "volumeClaimTemplates": [{"metadata": {"name": "c"}, "spec": claim}],
                "updateStrategy": {"rollingUpdate": {}},
                "podManagementPolicy": "",
            }),
        ),
        object("v1", "ConfigMap", json!({"data": {}})),
        object("rbac.authorization.k8s.io/v1", "Role", json!({"rules": null})),
        object(
            "batch/v1",
            "CronJob",
            json!({"spec": {"schedule": "0 0 1 1 *", "jobTemplate": {"spec": {"template": job}}}}),
        ),
        object(
            "v1",
            "Service",
            json!({"spec": {"clusterIP": "None", "ports": [], "publishNotReadyAddresses": false}}),
        ),
        object("v1", "ResourceQuota", json!({"spec": {"hard": {"count/jobs.batch": 1000}}})),
        object("networking.k8s.io/v1", "NetworkPolicy", json!({"spec": policy})),
        object("rbac.authorization.k8s.io/v1", "RoleBinding", binding),
    ]
}

#[tokio::test]
async fn values_that_are_stored_in_another_form_cost_no_write() {
    let deployed = Deployed::first("stored-form", stored_in_another_form).await;
    let (_, _, patches) = deployed.again().await;
    let written: Vec<_> =
        deployed.testbed.east.seen().into_iter().filter(is_patch).map(|seen| seen.path).collect();
    assert_eq!(patches, 0, "{written:?}");
    // The API server agrees.
    let outcome =
        deployed.run(deployed.draft().options(|options| options.write_always = true)).await;
    (0..deployed.objects.len())
        .for_each(|ix| assert_applied(&outcome, &format!("component-{ix}"), Change::Unchanged));
}

/// A CRD and its objects, twice: the second time nothing is written, and the CRD is found to be
/// served.
#[tokio::test]
async fn crd_of_the_design_and_its_objects_are_left_as_they_are() {
    let group = new_group();
    let deployed = Deployed::set("definition", |testbed| {
        vec![
            gadgets(&group),
            json!({
                "apiVersion": format!("{group}/v1"),
                "kind": "Gadget",
                "metadata": {"name": "gadget", "namespace": testbed.namespace},
                "spec": {"size": 1, "tags": []},
            }),
        ]
    })
    .await;
    let draft = || deployed.draft().runs_after(&["component-0"]);
    let outcome = deployed.run(draft()).await;
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.summary);
    let outcome = deployed.run(draft()).await;
    let east = &deployed.testbed.east;
    assert_eq!((east.count(is_list), east.count(is_patch)), (2, 0), "{:#?}", outcome.results);
    for component in ["component-0", "component-1"] {
        assert_applied(&outcome, component, Change::Unchanged);
        assert_eq!(outcome.target(component, "east").unwrap().evidence(), Evidence::Listed);
    }
    // The list has shown that it is established.
    assert_eq!(east.count(|seen| seen.path.contains("/customresourcedefinitions/")), 0);
}

/// The annotation belongs to the executor alone.
#[tokio::test]
async fn annotation_that_a_plan_brings_along_does_not_get_through() {
    let mut deployed = Deployed::set("forged", maps(1)).await;
    deployed.objects[0]["metadata"]["annotations"]["switchyard.dev/applied"] = json!("forged");
    let outcome = deployed.run(deployed.draft()).await;
    assert_eq!(outcome.outcomes()["component-0"], Outcome::Succeeded);
    let object = deployed.testbed.object("v1/configmaps", "map-0").await.unwrap();
    let applied = object["metadata"]["annotations"]["switchyard.dev/applied"].as_str().unwrap();
    assert!(applied.len() == 32 && applied.chars().all(|c| c.is_ascii_hexdigit()), "{applied}");
    assert_eq!(deployed.again().await.2, 0);
}
