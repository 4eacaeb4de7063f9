//! Ownership of objects: one field manager per design, checked by the API server.

use http::Method;
use serde_json::{Value, json};
use switchyard_proto::v1::{Change, Existing, Outcome};
use switchyard_tests::{
    fault::{Canned, Fault, Rule},
    harness::{
        outcomes::{assert_applied, assert_failed},
        testbed::Testbed,
    },
    plan::Draft,
};

/// The two designs of a test.
struct Two {
    testbed: Testbed,
    a: String,
    b: String,
}

impl Two {
    async fn designs(test: &str) -> Self {
        let testbed = Testbed::real(test).await;
        let a = format!("{}-a", testbed.namespace);
        let b = format!("{}-b", testbed.namespace);
        Self { testbed, a, b }
    }

    /// Returns a plan with one component called `it`: this object with the ownership metadata of
    /// the design.
    fn plan(&self, design: &str, object: &Value) -> Draft {
        let mut object = object.clone();
        object["metadata"]["labels"]["design.meshery.io/id"] = json!(design);
        object["metadata"]["annotations"] = json!({
            "design.meshery.io/version": "0.0.1",
            "component.meshery.io/id": format!("component of {design}"),
        });
        Draft::on(&["east"]).design(design).apply("it", &[], &object)
    }

    fn map(&self, value: &str) -> Value {
        let mut object = self.testbed.config_map("map");
        object["data"]["key"] = json!(value);
        object
    }

    async fn map_is_of(&self) -> (String, String) {
        let object = self.testbed.object("v1/configmaps", "map").await.unwrap();
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        (text(&object["metadata"]["labels"]["design.meshery.io/id"]), text(&object["data"]["key"]))
    }

    fn patches(&self) -> usize {
        self.testbed
            .east
            .count(|seen| seen.method == Method::PATCH && !seen.query.contains("dryRun"))
    }
}

fn with(draft: Draft, existing: Existing) -> Draft {
    draft.options(|options| options.set_existing(existing))
}

fn force(draft: Draft) -> Draft {
    draft.options(|options| options.force_conflicts = true)
}

#[track_caller]
fn assert_shared(outcome: &switchyard_tests::client::Outcome, with: &str) {
    assert_applied(outcome, "it", Change::Unchanged);
    assert_eq!(outcome.target("it", "east").unwrap().shared_with, with);
}

/// The second design is refused and changes nothing; the first one is not affected.
#[tokio::test]
async fn an_object_of_another_design_is_refused_and_left_as_it_is() {
    let two = Two::designs("owned").await;
    let Two { testbed, a, b } = &two;
    let first = two.plan(a, &two.map("first"));
    let second = two.plan(b, &two.map("second"));
    assert_applied(&testbed.run(&first).await, "it", Change::Created);
    assert_eq!(two.patches(), 1);
    for second in [
        second.clone(),
        force(second.clone()),
        second.clone().dry_run(),
        with(second, Existing::Share),
    ] {
        let refused = testbed.run(&second).await;
        assert_failed(&refused, "it", "OWNED_BY_DESIGN", &[a.as_str(), "EXISTING_TAKE_OVER"]);
        assert_eq!(two.map_is_of().await, (a.clone(), "first".to_owned()));
    }
    assert_applied(&testbed.run(&first).await, "it", Change::Unchanged);
    let kept = testbed.run(&two.plan(b, &two.map("second")).undeploy()).await;
    assert_failed(&kept, "it", "NOT_OURS", &[a.as_str()]);
    assert_applied(&testbed.run(&first.undeploy()).await, "it", Change::Removed);
}

/// The ownership label decides, whoever wrote it: an adapter writes with its own field manager.
#[tokio::test]
async fn an_object_that_an_adapter_made_for_another_design_is_not_forced() {
    let two = Two::designs("of-adapter").await;
    let Two { testbed, a, b } = &two;
    let mut object = two.map("first");
    object["metadata"]["labels"] = json!({"design.meshery.io/id": a});
    testbed.apply_as("adapter", &testbed.path("v1/configmaps", "map"), &object).await;
    let refused = testbed.run(&force(two.plan(b, &two.map("second")))).await;
    assert_failed(&refused, "it", "OWNED_BY_DESIGN", &[a.as_str()]);
    assert_eq!(two.map_is_of().await, (a.clone(), "first".to_owned()));
}

/// Taking over is reported and complete; fields of managers other than designs are only taken on
/// request.
#[tokio::test]
async fn an_object_is_taken_over_only_when_that_is_asked_for() {
    let two = Two::designs("taken").await;
    let Two { testbed, a, b } = &two;
    let first = two.plan(a, &two.map("first"));
    testbed.run(&first).await;
    let mut of_person = two.map("first");
    of_person["data"] = json!({"extra": "by hand"});
    testbed.apply_as("kubectl", &testbed.path("v1/configmaps", "map"), &of_person).await;
    let mut wanted = two.map("second");
    wanted["data"]["extra"] = json!("by design");
    let second = with(two.plan(b, &wanted), Existing::TakeOver);
    assert_failed(&testbed.run(&second).await, "it", "CONFLICT", &["kubectl", "force_conflicts"]);
    assert_eq!(two.map_is_of().await.0, *a);

    let taken = testbed.run(&force(second)).await;
    assert_applied(&taken, "it", Change::Configured);
    let target = taken.target("it", "east").unwrap();
    assert_eq!(target.attempts, 2);
    assert!(
        target
            .warnings
            .iter()
            .any(|warning| warning.contains(&format!("deployment {a} and was taken over"))),
        "{target:?}"
    );
    assert_eq!(two.map_is_of().await, (b.clone(), "second".to_owned()));
    assert_failed(&testbed.run(&first).await, "it", "OWNED_BY_DESIGN", &[b.as_str()]);
    assert_failed(&testbed.run(&first.undeploy()).await, "it", "NOT_OURS", &[b.as_str()]);
}

/// Many designs contain the namespace they are in, or a CRD that they need.
#[tokio::test]
async fn namespaces_and_crds_that_are_as_asked_are_shared() {
    let two = Two::designs("shared").await;
    let Two { testbed, a, b } = &two;
    let namespace = json!({
        "apiVersion": "v1", "kind": "Namespace",
        "metadata": {"name": format!("{}-both", testbed.namespace), "labels": {"team": "shop"}},
    });
    let group = format!("{}.example.com", testbed.namespace);
    let schema = json!({
        "openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": true},
    });
    let crd = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": format!("widgets.{group}"), "labels": {"team": "shop"}},
        "spec": {
            "group": group, "scope": "Namespaced", "names": {"plural": "widgets", "kind": "Widget"},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
        },
    });
    for object in [namespace, crd] {
        assert_applied(&testbed.run(&two.plan(a, &object)).await, "it", Change::Created);
        let second = two.plan(b, &object);
        assert_shared(&testbed.run(&second).await, a);
        assert_shared(&testbed.run(&second.clone().dry_run()).await, a);
        let mut other = object.clone();
        other["metadata"]["labels"]["team"] = json!("another");
        let refused = testbed.run(&two.plan(b, &other)).await;
        assert_failed(&refused, "it", "OWNED_BY_DESIGN", &[a.as_str(), "metadata.labels.team"]);
        assert_shared(&testbed.run(&second.undeploy()).await, a);
        // It was not changed.
        let first = testbed.run(&two.plan(a, &object)).await;
        assert_applied(&first, "it", Change::Unchanged);
        assert_eq!(first.target("it", "east").unwrap().shared_with, "");
    }
}

/// With EXISTING_SHARE, objects of all kinds are shared, not only namespaces and CRDs.
#[tokio::test]
async fn objects_of_other_designs_can_be_shared() {
    let two = Two::designs("share-all").await;
    let Two { testbed, a, b } = &two;
    testbed.run(&two.plan(a, &two.map("same"))).await;
    let same = with(two.plan(b, &two.map("same")), Existing::Share);
    assert_shared(&testbed.run(&same).await, a);
    let other = with(two.plan(b, &two.map("other")), Existing::Share);
    assert_failed(&testbed.run(&other).await, "it", "OWNED_BY_DESIGN", &[a.as_str(), "data.key"]);
    assert_shared(&testbed.run(&same.undeploy()).await, a);
    assert_eq!(two.map_is_of().await, (a.clone(), "same".to_owned()));
}

/// Existing objects without an owner are refused. On request they are adopted, which is reported
/// once.
#[tokio::test]
async fn an_unowned_object_is_refused_or_adopted_with_a_warning() {
    let two = Two::designs("unmarked").await;
    let Two { testbed, a, .. } = &two;
    let path = testbed.path("v1/configmaps", "");
    testbed.east.api().create(path.trim_end_matches('/'), &testbed.config_map("map")).await;
    let plan = |value: &str| {
        two.plan(a, &two.map(value)).options(|options| options.force_conflicts = true)
    };
    let strict = with(plan("new"), Existing::RefuseUnmarked);
    for refusing in [plan("new"), strict.clone(), strict.dry_run()] {
        let refused = testbed.run(&refusing).await;
        assert_failed(&refused, "it", "NOT_OURS", &["already exists", "EXISTING_ADOPT"]);
    }
    assert_eq!(testbed.east.count(|seen| seen.method == Method::PATCH), 0);

    let warned = |outcome: &switchyard_tests::client::Outcome| {
        let target = outcome.target("it", "east").unwrap();
        assert_eq!(target.outcome(), Outcome::Succeeded, "{target:?}");
        target
            .warnings
            .iter()
            .any(|warning| warning.contains("existed before and carried no deployment's mark"))
    };
    let adopting = with(plan("new"), Existing::Adopt);
    assert!(warned(&testbed.run(&adopting.clone().dry_run()).await));
    let adopted = testbed.run(&adopting).await;
    assert_applied(&adopted, "it", Change::Configured);
    assert!(warned(&adopted), "{:?}", adopted.results);
    assert!(!warned(&testbed.run(&with(plan("newer"), Existing::RefuseUnmarked)).await));
    assert_applied(&testbed.run(&plan("newer").undeploy()).await, "it", Change::Removed);
}

/// The refusal of a migration says nothing about the manifest, whatever its reason.
#[tokio::test]
async fn object_whose_migration_is_refused_is_not_recreated() {
    let two = Two::designs("unmigrated").await;
    let Two { testbed, a, .. } = &two;
    let mut old = two.map("old");
    old["metadata"]["labels"]["design.meshery.io/id"] = json!(a);
    old["metadata"]["annotations"] =
        json!({"component.meshery.io/id": format!("component of {a}")});
    // The field manager of format version 1, with which the first PATCH conflicts. The second one
    // migrates its fields.
    let before = testbed.apply_as("switchyard", &testbed.path("v1/configmaps", "map"), &old).await;
    let immutable =
        Canned::refusal(422, "Invalid", "data: Forbidden: field is immutable", json!({}));
    testbed.east.add(Rule::patch("/configmaps/map", Fault::Respond(immutable)).after(1).times(1));

    let outcome = testbed
        .run(&two.plan(a, &two.map("new")).options(|options| options.recreate_immutable = true))
        .await;

    assert_failed(&outcome, "it", "IMMUTABLE", &[]);
    let after = testbed.object("v1/configmaps", "map").await.unwrap();
    assert_eq!(
        (&after["metadata"]["uid"], &after["data"]),
        (&before["metadata"]["uid"], &before["data"])
    );
}
