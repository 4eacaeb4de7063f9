//! What an undeploy costs, and what proves that an object is gone.

use http::Method;
use serde_json::{Value, json};
use switchyard_proto::v1::{Change, Evidence, Outcome, Prune, Verdict};
use switchyard_tests::{
    client,
    fault::{Canned, Fault, Gate, Rule, Seen},
    harness::{outcomes::assert_failed, testbed::Testbed, wait::eventually},
    plan::Draft,
};

/// Most requests of a run in addition to its DELETEs, for example for version, discovery, the lists
/// and the Lease.
const ONCE: usize = 12;

/// A design whose ConfigMaps have been deployed, so that its Lease has a record of it.
struct Deployed {
    testbed: Testbed,
}

impl Deployed {
    async fn new(test: &str, names: &[&str]) -> Self {
        Self::on(Testbed::real_with(test, &[]).await, names).await
    }

    async fn in_memory(names: &[&str]) -> Self {
        Self::on(Testbed::in_memory_with(&[]).await, names).await
    }

    async fn on(testbed: Testbed, names: &[&str]) -> Self {
        let deployed = Self { testbed };
        let draft =
            names.iter().fold(deployed.draft(), |draft, name| deployed.add(draft, name, &[]));
        assert_eq!(deployed.testbed.run(&draft).await.verdict(), Verdict::Succeeded);
        deployed.testbed.east.forget();
        deployed
    }

    fn draft(&self) -> Draft {
        Draft::on(&["east"]).design(&self.testbed.design_id())
    }

    fn add(&self, draft: Draft, name: &str, depends_on: &[&str]) -> Draft {
        draft.apply(name, depends_on, &self.owned_config_map(name))
    }

    fn owned_config_map(&self, name: &str) -> Value {
        self.testbed.with_ownership_metadata(self.testbed.config_map(name), name)
    }

    fn path(&self, name: &str) -> String {
        self.testbed.path("v1/configmaps", name)
    }

    async fn has(&self, name: &str) -> bool {
        self.testbed.object("v1/configmaps", name).await.is_some()
    }

    /// Returns the numbers of reads and DELETEs of an object.
    fn requests(&self, name: &str) -> (usize, usize) {
        let path = self.path(name);
        let count = |method: Method| {
            self.testbed.east.count(|seen| seen.method == method && seen.path == path)
        };
        (count(Method::GET), count(Method::DELETE))
    }

    /// Gives objects a finalizer, or takes it away.
    async fn hold(&self, names: &[&str], finalizers: &[&str]) {
        for name in names {
            let object = with_metadata(name, &json!({"finalizers": finalizers}));
            self.testbed.apply_as("controller", &self.path(name), &object).await;
        }
    }
}

/// Returns a ConfigMap for a partial apply.
fn with_metadata(name: &str, metadata: &Value) -> Value {
    let mut object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata});
    object["metadata"]["name"] = name.into();
    object
}

#[track_caller]
fn assert_removed(outcome: &client::Outcome, evidence: Evidence) {
    assert_eq!(outcome.verdict(), Verdict::Succeeded, "{:#?}", outcome.results);
    for target in outcome.targets() {
        assert_eq!(
            (target.change(), target.evidence()),
            (Change::Removed, evidence),
            "{target:#?}"
        );
    }
}

#[tokio::test]
async fn undeploy_costs_one_list_per_kind_and_one_delete_per_object() {
    let names: Vec<_> = (0..200).map(|ix| format!("map-{ix}")).collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    let deployed = Deployed::new("costs", &names).await;
    let down = names
        .iter()
        .fold(deployed.draft().undeploy(), |draft, name| deployed.add(draft, name, &[]));
    let began = std::time::Instant::now();
    assert_removed(&deployed.testbed.run(&down).await, Evidence::Written);
    let took = began.elapsed();

    let prefix = deployed.path("");
    let (of_objects, others): (Vec<_>, Vec<_>) =
        deployed.testbed.east.seen().into_iter().partition(|seen| seen.path.starts_with(&prefix));
    assert!(of_objects.iter().all(|seen| seen.method == Method::DELETE));
    assert_eq!(of_objects.len(), names.len());
    let others: Vec<_> =
        others.iter().map(|seen| format!("{} {}?{}", seen.method, seen.path, seen.query)).collect();
    let (of_owned, others): (Vec<_>, Vec<_>) = others.iter().partition(|seen| {
        seen.starts_with("GET ") && seen.contains("/namespaces/") && seen.contains("?limit=500")
    });
    assert_eq!(
        others.iter().filter(|seen| seen.contains("/configmaps?")).count(),
        1,
        "{others:#?}"
    );
    assert!(others.len() <= ONCE, "{others:#?}");
    // The check lists three kinds of dependents and seven of users, and again only after two
    // seconds.
    let searches = 1 + took.as_secs() as usize / 2;
    assert!((10..=10 * searches).contains(&of_owned.len()), "{of_owned:#?}");
    for name in ["map-0", "map-199"] {
        assert!(!deployed.has(name).await);
    }
}

/// The DELETE deletes only what the list has shown: whatever has changed since is checked again.
#[tokio::test]
async fn object_that_has_changed_since_the_list_is_checked_again() {
    let rest = ["edited", "taken", "deleted", "anew"];
    let deployed = Deployed::new("changed", &["first", "edited", "taken", "deleted", "anew"]).await;
    let testbed = &deployed.testbed;
    let down = deployed.add(deployed.draft().undeploy(), "first", &[]);
    let down = rest.iter().fold(down, |draft, name| deployed.add(draft, name, &["first"]));
    let gate = Gate::shut();
    testbed.east.add(Rule::delete("/configmaps/first", Fault::Hold(gate.clone())));
    let others = async {
        testbed.east.wait_for(1, |seen| seen.method == Method::DELETE).await.unwrap();
        let edit = with_metadata("edited", &json!({"annotations": {"other": "value"}}));
        testbed.apply_as("somebody", &deployed.path("edited"), &edit).await;
        let ownership_label =
            with_metadata("taken", &json!({"labels": {"design.meshery.io/id": "another"}}));
        testbed.seize_as("switchyard/another", &deployed.path("taken"), &ownership_label).await;
        for name in ["deleted", "anew"] {
            testbed.east.api().remove(&deployed.path(name)).await;
        }
        let maps = deployed.path("");
        testbed
            .east
            .api()
            .create(maps.trim_end_matches('/'), &deployed.owned_config_map("anew"))
            .await;
        gate.open();
    };
    let (outcome, ()) = tokio::join!(testbed.run(&down), others);
    for name in ["edited", "deleted", "anew"] {
        assert_eq!(
            outcome.target(name, "east").unwrap().change(),
            Change::Removed,
            "{:#?}",
            outcome.results
        );
    }
    assert_failed(&outcome, "taken", "NOT_OURS", &["has the id another"]);
    let warnings = &outcome.target("anew", "east").unwrap().warnings;
    assert!(warnings.iter().any(|warning| warning.contains("created again")), "{warnings:?}");
    assert!(
        deployed.has("taken").await && deployed.has("anew").await && !deployed.has("edited").await
    );
    assert_eq!(rest.map(|name| deployed.requests(name)), [(1, 2), (1, 1), (0, 1), (1, 1)]);
}

/// The wait for objects with finalizers takes one watch for all of them.
#[tokio::test]
async fn objects_with_finalizers_are_watched_together_until_they_are_gone() {
    let names = ["a", "b", "c", "d"];
    let deployed = Deployed::new("finalizers", &names).await;
    deployed.hold(&names, &["example.com/cleanup"]).await;
    let down = names
        .iter()
        .fold(deployed.draft().undeploy(), |draft, name| deployed.add(draft, name, &[]));
    let controller = async {
        deployed.testbed.east.wait_for(1, Seen::is_watch).await.unwrap();
        for name in names {
            eventually("the DELETE", async || {
                let object = deployed.testbed.object("v1/configmaps", name).await.unwrap();
                object["metadata"]["deletionTimestamp"].is_string()
            })
            .await;
        }
        deployed.hold(&names, &[]).await;
    };
    let (outcome, ()) = tokio::join!(deployed.testbed.run(&down), controller);
    assert_removed(&outcome, Evidence::Read);
    for name in names {
        let (gets, deletes) = deployed.requests(name);
        // An object whose DELETE was answered after a later one is read once: the watch may have
        // begun too late for it.
        assert!(gets <= 1 && deletes == 1, "{name}: {gets} GETs, {deletes} DELETEs");
    }
    assert_eq!(deployed.testbed.east.count(Seen::is_watch), 1);
}

#[tokio::test(start_paused = true)]
async fn objects_with_finalizers_are_read_where_they_cannot_be_watched() {
    let deployed = Deployed::in_memory(&["a"]).await;
    let path = deployed.path("a");
    let cluster = deployed.testbed.east.scripted();
    cluster.edit(&path, |map| map["metadata"]["finalizers"] = json!(["example.com/cleanup"]));
    let refusal = Canned::refusal(403, "Forbidden", "configmaps is forbidden", Value::Null);
    deployed.testbed.east.add(Rule::watch("/configmaps", Fault::Respond(refusal)));
    let controller = async {
        deployed
            .testbed
            .east
            .wait_for(3, |seen| seen.method == Method::GET && seen.path == path)
            .await
            .unwrap();
        cluster.edit(&path, |map| map["metadata"]["finalizers"] = json!([]));
    };
    let down = deployed.add(deployed.draft().undeploy(), "a", &[]);
    let (outcome, ()) = tokio::join!(deployed.testbed.run(&down), controller);
    assert_removed(&outcome, Evidence::Read);
}

/// Without a list, each object is read before its DELETE. Absent ones are still no failure.
#[tokio::test(start_paused = true)]
async fn objects_are_read_first_where_they_cannot_be_listed() {
    let deployed = Deployed::in_memory(&["a"]).await;
    let refusal = Canned::refusal(403, "Forbidden", "configmaps is forbidden", Value::Null);
    deployed.testbed.east.add(
        Rule::get(deployed.path("").trim_end_matches('/'), Fault::Respond(refusal.clone())).whole(),
    );
    deployed.testbed.east.add(Rule::get("/api/v1/configmaps", Fault::Respond(refusal)).whole());
    let down = deployed.add(deployed.draft().undeploy(), "a", &[]);
    let outcome = deployed.testbed.run(&deployed.add(down, "never-there", &[])).await;
    let change = |name| outcome.target(name, "east").unwrap().change();
    assert_eq!(
        (change("a"), change("never-there")),
        (Change::Removed, Change::Absent),
        "{:#?}",
        outcome.results
    );
    assert_eq!((deployed.requests("a"), deployed.requests("never-there")), ((1, 1), (1, 0)));
}

/// Left-overs have been listed already, so they need no read before their DELETE.
#[tokio::test]
async fn left_overs_cost_one_delete_each() {
    let deployed = Deployed::new("pruned-by-list", &["a", "b", "c", "d"]).await;
    let less = deployed
        .add(deployed.draft(), "a", &[])
        .options(|options| options.set_prune(Prune::Delete));
    let outcome = deployed.testbed.run(&less).await;
    assert_eq!((outcome.verdict(), outcome.summary.left_overs), (Verdict::Succeeded, 3));
    assert_eq!(outcome.outcomes()["a"], Outcome::Succeeded);
    assert_eq!(["b", "c", "d"].map(|name| deployed.requests(name)), [(0, 1); 3]);
    assert!(deployed.has("a").await && !deployed.has("b").await);
}
