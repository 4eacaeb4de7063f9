//! Objects that a design no longer has are reported, or removed on request.

use http::Method;
use serde_json::{Value, json};
use switchyard_proto::v1::{Change, LeftOver, Outcome, Prune, Verdict, plan_step::Route};
use switchyard_tests::{
    client,
    fault::{Canned, Fault, Rule},
    harness::{outcomes, testbed::Testbed},
    plan::Draft,
};

use super::contents::delete_during_restart;

/// A design whose components can be dropped.
struct Design {
    testbed: Testbed,
}

impl Design {
    async fn new(test: &str) -> Self {
        Self { testbed: Testbed::real_with(test, &[]).await }
    }

    async fn in_memory() -> Self {
        Self { testbed: Testbed::in_memory_with(&[]).await }
    }

    /// Returns a plan with these ConfigMaps, each of which depends on the previous one.
    fn chain(&self, names: &[&str]) -> Draft {
        self.add(Draft::on(&["east"]).design(&self.testbed.design_id()), names)
    }

    fn add(&self, draft: Draft, names: &[&str]) -> Draft {
        let mut before: Option<&str> = None;
        names.iter().fold(draft, |draft, name| {
            let object = self.testbed.with_ownership_metadata(self.testbed.config_map(name), name);
            draft.apply(name, before.replace(name).as_slice(), &object)
        })
    }

    async fn run(&self, draft: Draft) -> client::Outcome {
        self.testbed.east.forget();
        self.testbed.run(&draft).await
    }

    async fn has(&self, name: &str) -> bool {
        self.testbed.object("v1/configmaps", name).await.is_some()
    }

    /// Returns the names of objects in the order of their DELETEs.
    fn deleted(&self) -> Vec<String> {
        let seen =
            self.testbed.east.seen().into_iter().filter(|seen| seen.method == Method::DELETE);
        seen.map(|seen| seen.path.rsplit('/').next().unwrap().to_owned()).collect()
    }
}

fn pruned(draft: Draft) -> Draft {
    draft.options(|options| options.set_prune(Prune::Delete))
}

fn left_overs(outcome: &client::Outcome) -> Vec<LeftOver> {
    outcomes::left_overs(outcome).cloned().collect()
}

/// Returns names, outcomes and changes.
fn reported(outcome: &client::Outcome) -> Vec<(String, Outcome, Change)> {
    let left_overs = left_overs(outcome);
    assert_eq!(outcome.summary.left_overs as usize, left_overs.len());
    assert!(left_overs.iter().all(|left_over| left_over.cluster == "east"
        && !left_over.object.as_ref().unwrap().uid.is_empty()));
    left_overs
        .iter()
        .map(|left_over| {
            (
                left_over.object.as_ref().unwrap().name.clone(),
                left_over.outcome(),
                left_over.change(),
            )
        })
        .collect()
}

#[tokio::test]
async fn what_the_plan_no_longer_has_is_reported_and_stays() {
    let design = Design::new("left-over").await;
    assert_eq!(reported(&design.run(design.chain(&["a", "b"])).await), []);
    // An object with the same name but another kind is a different object, and those of others are
    // not ours.
    let other = json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": "theirs", "namespace": design.testbed.namespace},
    });
    design
        .testbed
        .east
        .api()
        .create(&design.testbed.path("v1/configmaps", "x").replace("/x", ""), &other)
        .await;
    let outcome = design.run(design.chain(&["a"])).await;
    assert_eq!(outcome.verdict(), Verdict::Succeeded);
    assert_eq!(reported(&outcome), [("b".to_owned(), Outcome::Unspecified, Change::Unspecified)]);
    assert_eq!(left_overs(&outcome)[0].component_id, "b");
    assert!(design.has("b").await && design.deleted().is_empty());
    // It is reported again as long as it exists, and not at all if that is not wanted.
    assert_eq!(reported(&design.run(design.chain(&["a"])).await).len(), 1);
    let never = design.chain(&["a"]).options(|options| options.set_prune(Prune::Never));
    assert_eq!(reported(&design.run(never).await), []);
}

#[tokio::test]
async fn what_the_plan_no_longer_has_is_removed_dependents_first_when_that_is_asked_for() {
    let design = Design::new("pruned").await;
    design.run(design.chain(&["a", "b", "c", "d"])).await;
    let annotations =
        design.testbed.object("v1/configmaps", "c").await.unwrap()["metadata"]["annotations"]
            .clone();
    assert_eq!(annotations["switchyard.dev/depends-on"], "b");
    let outcome = design.run(pruned(design.chain(&["a"]))).await;
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", left_overs(&outcome));
    let wanted = ["d", "c", "b"].map(|name| (name.to_owned(), Outcome::Succeeded, Change::Removed));
    assert_eq!(reported(&outcome), wanted);
    assert_eq!(design.deleted(), ["d", "c", "b"]);
    assert!(design.has("a").await && !design.has("b").await);
    assert_eq!(reported(&design.run(pruned(design.chain(&["a"]))).await), []);
}

/// A namespace or CRD that the plan no longer has stays as long as it holds what the plan still
/// has.
#[tokio::test]
async fn namespace_with_components_of_the_plan_is_not_pruned() {
    let design = Design::new("pruned-space").await;
    let space = format!("{}-own", design.testbed.namespace);
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": space}});
    let mut map = design.testbed.with_ownership_metadata(design.testbed.config_map("map"), "map");
    map["metadata"]["namespace"] = json!(space);
    let plan = || Draft::on(&["east"]).design(&design.testbed.design_id());
    let both = plan()
        .apply("space", &[], &design.testbed.with_ownership_metadata(namespace, "space"))
        .apply("map", &["space"], &map);
    assert_eq!(design.run(both).await.verdict(), Verdict::Succeeded);
    for deletes_foreign in [false, true] {
        let next = pruned(plan().apply("map", &[], &map))
            .options(|options| options.delete_foreign = deletes_foreign);
        let outcome = design.run(next).await;
        assert_eq!(outcome.verdict(), Verdict::Partial);
        let error = left_overs(&outcome)[0].error.clone().unwrap();
        assert!(error.message.contains(&format!("configmaps {space}/map")), "{error:?}");
        let path = format!("/api/v1/namespaces/{space}/configmaps/map");
        assert!(design.testbed.east.api().read(&path).await.is_some());
    }
}

/// The Lease has the kinds that the plan no longer has.
#[tokio::test]
async fn objects_of_kinds_that_the_plan_has_no_more_are_found() {
    let design = Design::new("kinds").await;
    let secret = json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": "secret", "namespace": design.testbed.namespace},
        "stringData": {"key": "canary"},
    });
    let both = design.chain(&["a"]).apply(
        "secret",
        &[],
        &design.testbed.with_ownership_metadata(secret, "secret"),
    );
    design.run(both).await;
    let outcome = design.run(pruned(design.chain(&["a"]))).await;
    assert_eq!(reported(&outcome), [("secret".to_owned(), Outcome::Succeeded, Change::Removed)]);
    assert!(design.testbed.object("v1/secrets", "secret").await.is_none());
}

#[tokio::test]
async fn more_than_may_go_stay_all_of_them() {
    let design = Design::new("at-most").await;
    design.run(design.chain(&["a", "b", "c", "d"])).await;
    let at_most =
        |most: u32| pruned(design.chain(&["a"])).options(|options| options.prune_at_most = most);
    let outcome = design.run(at_most(2)).await;
    assert_eq!(outcome.verdict(), Verdict::Partial);
    let wanted =
        ["b", "c", "d"].map(|name| (name.to_owned(), Outcome::Cancelled, Change::Unspecified));
    assert_eq!(reported(&outcome), wanted);
    let error = left_overs(&outcome)[0].error.clone().unwrap();
    assert!(
        error.message.contains("3 objects would be removed, and `prune_at_most` is 2"),
        "{error:?}"
    );
    assert!(design.deleted().is_empty());
    assert_eq!(design.run(at_most(3)).await.verdict(), Verdict::Succeeded);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_removed_unless_every_component_succeeded() {
    let design = Design::in_memory().await;
    design.run(design.chain(&["a", "b"])).await;
    let invalid = Canned::recorded("key of a ConfigMap");
    design.testbed.east.add(Rule::patch("/configmaps/wrong", Fault::Respond(invalid)));
    let draft = design.add(pruned(design.chain(&["a"])), &["wrong"]);
    let outcome = design.run(draft).await;
    assert_eq!(reported(&outcome), [("b".to_owned(), Outcome::Cancelled, Change::Unspecified)]);
    assert_eq!(outcome.verdict(), Verdict::Partial);
    assert!(design.has("b").await);
}

/// The dependencies of an object that could not be removed stay too.
#[tokio::test(start_paused = true)]
async fn what_cannot_be_removed_is_reported_and_holds_back_what_it_depends_on() {
    let design = Design::in_memory().await;
    design.run(design.chain(&["a", "b", "c"])).await;
    let forbidden = Canned::refusal(403, "Forbidden", "configmaps is forbidden", Value::Null);
    design.testbed.east.add(Rule::delete("/c", Fault::Respond(forbidden)));
    let outcome = design.run(pruned(design.chain(&["a"]))).await;
    let unspecified = Change::Unspecified;
    let wanted = [
        ("c".to_owned(), Outcome::Failed, unspecified),
        ("b".to_owned(), Outcome::Cancelled, unspecified),
    ];
    assert_eq!(reported(&outcome), wanted);
    assert_eq!(outcome.verdict(), Verdict::Partial);
    assert_eq!(left_overs(&outcome)[0].error.as_ref().unwrap().reason, "FORBIDDEN");
    assert!(design.has("b").await);
}

#[tokio::test(start_paused = true)]
async fn pod_that_went_before_the_list_restarted_keeps_nothing_that_it_used() {
    let design = Design::in_memory().await;
    let testbed = &design.testbed;
    let set = json!({
        "apiVersion": "apps/v1", "kind": "StatefulSet",
        "metadata": {"name": "db", "namespace": testbed.namespace},
    });
    let set = testbed.with_ownership_metadata(set, "db");
    design.run(design.chain(&["old"]).apply("db", &[], &set)).await;
    let uid = &testbed.object("apps/v1/statefulsets", "db").await.unwrap()["metadata"]["uid"];
    let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db", "uid": uid});
    for ix in 0..=500 {
        let name = format!("db-{ix}");
        testbed.east.scripted().create(&json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {"name": name, "namespace": testbed.namespace, "ownerReferences": [owner]},
        }));
    }
    let first = testbed.path("v1/pods", "db-0");
    let volumes = json!([{"name": "settings", "configMap": {"name": "old"}}]);
    testbed.east.scripted().edit(&first, |pod| pod["spec"]["volumes"] = volumes);
    let next = pruned(design.chain(&[]).apply("db", &[], &set));
    design.run(next.clone()).await;
    assert!(design.has("old").await, "the pod uses it");

    testbed.east.forget();
    let restart = delete_during_restart(testbed, first.trim_end_matches("/db-0"), &first);
    let ((), outcome) = tokio::join!(restart, testbed.run(&next));

    let removed = ("old".to_owned(), Outcome::Succeeded, Change::Removed);
    assert_eq!(reported(&outcome), [removed], "{:#?}", left_overs(&outcome));
}

/// Marked objects that were not applied by the executor are reported and stay, and so do those that
/// another design has taken over.
#[tokio::test]
async fn what_others_have_applied_or_taken_is_left() {
    let design = Design::new("of-others").await;
    design.run(design.chain(&["a", "taken"])).await;
    let made = design.testbed.with_ownership_metadata(design.testbed.config_map("made"), "made");
    let path = design.testbed.path("v1/configmaps", "made");
    design.testbed.apply_as("adapter", &path, &made).await;
    let mut taken = design.testbed.config_map("taken");
    taken["metadata"]["labels"] = json!({"design.meshery.io/id": "another"});
    design
        .testbed
        .seize_as("switchyard/another", &design.testbed.path("v1/configmaps", "taken"), &taken)
        .await;
    let outcome = design.run(pruned(design.chain(&["a"]))).await;
    assert_eq!(
        reported(&outcome),
        [("made".to_owned(), Outcome::Unspecified, Change::Unspecified)]
    );
    assert_eq!(outcome.verdict(), Verdict::Succeeded);
    assert!(design.has("made").await && design.has("taken").await);
}

/// On request, an undeploy removes objects of earlier versions; otherwise the Lease stays and keeps
/// the record of them.
#[tokio::test]
async fn undeploy_reports_what_earlier_versions_left_and_removes_it_when_asked() {
    let design = Design::new("down").await;
    design.run(design.chain(&["a", "b"])).await;
    let down = design.chain(&["a"]).undeploy();
    let outcome = design.run(down.clone()).await;
    assert_eq!(reported(&outcome), [("b".to_owned(), Outcome::Unspecified, Change::Unspecified)]);
    assert!(design.has("b").await);
    let outcome = design.run(pruned(down)).await;
    assert_eq!(reported(&outcome), [("b".to_owned(), Outcome::Succeeded, Change::Removed)]);
    assert!(!design.has("b").await);
    let leases = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases";
    let leases = design.testbed.east.api().read(leases).await.unwrap();
    let is_its = |lease: &Value| {
        let purpose = lease["metadata"]["annotations"]["switchyard.meshery.io/purpose"]
            .as_str()
            .unwrap_or_default();
        purpose.contains(&design.testbed.design_id())
    };
    assert!(
        !leases["items"].as_array().unwrap().iter().any(is_its),
        "with the last object goes the Lease"
    );
}

/// A renamed component leaves an object with its old name; one that moved between the paths does
/// not.
#[tokio::test]
async fn renamed_component_is_left_over_under_its_old_name() {
    let design = Design::new("renamed").await;
    design.run(design.chain(&["old"])).await;
    let mut renamed = design.chain(&["new"]).seal();
    for step in &mut renamed.steps {
        step.id = "old".into();
        assert!(matches!(step.route, Some(Route::Direct(_))));
    }
    let access =
        design.testbed.access().into_iter().filter(|access| access.name == "east").collect();
    let outcome = design
        .testbed
        .client
        .execute(renamed.resealed(), access)
        .await
        .unwrap()
        .finish()
        .await
        .unwrap();
    assert_eq!(reported(&outcome), [("old".to_owned(), Outcome::Unspecified, Change::Unspecified)]);
}
