//! What a rollback reports about the objects that it has restored.

use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};
use switchyard_proto::v1::{OnFailure, Outcome, Readiness, SummaryRow, Verdict};
use switchyard_tests::{
    client,
    harness::{
        clusters::cluster_with_controllers,
        design::design,
        objects::{config_map_with, object, with},
        request::Request,
        services::Services,
        wait::{LIMIT, SHORT_TIMEOUT, within},
    },
    plan::Draft,
};

/// Returns a request for these objects that requires readiness and rolls back.
fn atomic(id: &str, objects: &[&Value], seconds: u64) -> Request {
    Request::of(&design(id, objects)).options(|options| {
        options.require_ready = true;
        options.set_on_failure(OnFailure::RollBack);
        options.step_timeout = std::time::Duration::from_secs(seconds).try_into().ok();
    })
}

/// Returns a component that is refused after another one.
fn broken(after: &Value) -> Value {
    let broken = with(&object("ClusterRole", "broken", ""), "metadata labels !", "x");
    with(&broken, "dependsOn", json!([after["metadata"]["name"]]))
}

fn config_map(name: &str, namespace: &str, data: Value) -> Value {
    with(&config_map_with(name, data), "metadata namespace", namespace)
}

fn row<'a>(outcome: &'a client::Outcome, name: &str) -> &'a SummaryRow {
    outcome.summary.rows.iter().find(|row| row.component == name).unwrap()
}

async fn workload(kind: &str, test: &str) -> (String, Value) {
    let namespace = cluster_with_controllers().await.namespace_for(test).await.unwrap();
    let web = with(&with(&object("Deployment", "web", ""), "kind", kind), "spec replicas", 1);
    (namespace.clone(), with(&web, "metadata namespace", namespace))
}

#[tokio::test]
async fn restored_workload_is_waited_for() {
    let (id, web) = workload("Deployment", "restored-ready").await;
    atomic(&id, &[&web], LIMIT.as_secs()).run(Verdict::Succeeded).await;
    let next = with(&web, "spec template spec containers", json!([{"name": "c", "image": "next"}]));

    let outcome = atomic(&id, &[&next, &broken(&next)], LIMIT.as_secs()).run(Verdict::Failed).await;

    let result = outcome.result("web").unwrap();
    assert_eq!(
        (result.outcome(), result.rolled_back[0].readiness()),
        (Outcome::RolledBack, Readiness::Ready)
    );
    let live = cluster_with_controllers().await.api().await.get(&web).await.unwrap();
    assert_eq!(live["status"]["observedGeneration"], live["metadata"]["generation"]);
}

#[tokio::test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
async fn stateful_set_whose_pod_stays_on_the_bad_revision_is_reported_as_not_ready() {
    let (id, web) = workload("StatefulSet", "restored-stuck").await;
    atomic(&id, &[&web], LIMIT.as_secs()).run(Verdict::Succeeded).await;
    let next = with(&web, "spec template spec nodeSelector", json!({"has": "nothing"}));

    let outcome =
        atomic(&id, &[&next], 2 * SHORT_TIMEOUT.unsigned_abs()).run(Verdict::Failed).await;

    let result = outcome.result("web").unwrap();
    let because = &row(&outcome, "web").because;
    assert_eq!(result.outcome(), Outcome::RolledBack);
    assert!(
        matches!(result.rolled_back[0].readiness(), Readiness::Progressing | Readiness::Stalled),
        "{because}"
    );
    assert!(
        because.split_once("after the rollback").is_some_and(|(_, note)| note.contains("delete")),
        "{because}"
    );
}

#[tokio::test]
async fn field_that_only_the_new_version_of_a_kind_has_is_rolled_back_too() {
    let cluster = cluster_with_controllers().await;
    let id = cluster.namespace_for("restored-version").await.unwrap();
    let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "elsewhere"});
    let old = json!({
        "apiVersion": "autoscaling/v1",
        "kind": "HorizontalPodAutoscaler",
        "metadata": {"name": "w", "namespace": id},
        "spec": {"scaleTargetRef": target, "maxReplicas": 3},
    });
    Request::of(&design(&id, &[&old])).run(Verdict::Succeeded).await;
    let new = with(
        &with(&old, "apiVersion", "autoscaling/v2"),
        "spec behavior scaleDown selectPolicy",
        "Min",
    );
    let api = cluster.api().await;
    let before = api.get(&new).await.unwrap();

    let request = Request::of(&design(&id, &[&new, &broken(&new)]));
    let outcome = request
        .options(|options| options.set_on_failure(OnFailure::RollBack))
        .run(Verdict::Failed)
        .await;

    assert_eq!(row(&outcome, "w").outcome(), Outcome::RolledBack, "{}", row(&outcome, "w").because);
    assert_eq!(api.get(&new).await.unwrap()["spec"], before["spec"]);
}

#[tokio::test]
async fn change_that_cannot_be_undone_is_not_called_rolled_back() {
    let id = cluster_with_controllers().await.namespace_for("restored-never").await.unwrap();
    let old = with(
        &with(&object("ConfigMap", "c", ""), "metadata namespace", id.as_str()),
        "data a",
        "1",
    );
    Request::of(&design(&id, &[&old])).run(Verdict::Succeeded).await;
    let new = with(&with(&old, "data a", "2"), "immutable", true);

    let outcome = atomic(&id, &[&new, &broken(&new)], LIMIT.as_secs()).run(Verdict::Partial).await;

    let row = row(&outcome, "c");
    assert!(
        row.outcome() == Outcome::Succeeded && row.because.contains("could not be rolled back"),
        "{row:?}"
    );
}

#[tokio::test]
async fn fields_that_were_taken_over_and_removed_go_back_to_their_manager() {
    let cluster = cluster_with_controllers().await;
    let id = cluster.namespace_for("restored-taken").await.unwrap();
    let ours = with(
        &with(&object("ConfigMap", "c", ""), "metadata namespace", id.as_str()),
        "data a",
        "2",
    );
    let maps = kube::Api::<ConfigMap>::namespaced(cluster.client().await.unwrap(), &id);
    let theirs = with(&ours, "data", json!({"a": "1", "dropped": "1"}));
    let before = maps.patch("c", &PatchParams::apply("helm"), &Patch::Apply(theirs)).await.unwrap();

    let request = atomic(&id, &[&ours, &broken(&ours)], LIMIT.as_secs());
    let outcome = request
        .options(|options| options.take_over_managers = vec!["helm".into()])
        .run(Verdict::Failed)
        .await;

    assert_eq!(row(&outcome, "c").outcome(), Outcome::RolledBack, "{}", row(&outcome, "c").because);
    let state = |config_map: ConfigMap| {
        let owners = config_map
            .metadata
            .managed_fields
            .into_iter()
            .flatten()
            .map(|entry| (entry.manager, entry.fields_v1));
        (
            config_map.data,
            config_map.metadata.labels,
            config_map.metadata.annotations,
            owners.collect::<Vec<_>>(),
        )
    };
    assert_eq!(state(maps.get("c").await.unwrap()), state(before));
}

/// The planner converts `stringData` to `data`, so this test builds its own plans.
#[tokio::test]
async fn key_of_a_secret_that_string_data_has_overwritten_gets_the_value_of_its_editor_back() {
    let services = Services::with_controllers().await;
    let id = services.cluster().namespace_for("restored-string-data").await.unwrap();
    let plan = |token: &str| {
        let secret = json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": "s", "namespace": id},
            "stringData": {"token": token},
        });
        Draft::on(&["main"]).design(&id).apply("s", &[], &secret)
    };
    let run = async |plan: Draft| {
        let run = services.client().await.execute(plan.seal(), services.access()).await.unwrap();
        within(run.finish()).await.unwrap()
    };
    assert_eq!(run(plan("first")).await.verdict(), Verdict::Succeeded);

    let secrets = kube::Api::<Secret>::namespaced(services.cluster().client().await.unwrap(), &id);
    let edit = Patch::Merge(json!({"stringData": {"token": "edited"}}));
    let before = secrets.patch("s", &PatchParams::default(), &edit).await.unwrap();

    let refused = config_map("refused", &id, json!({"no such key!": "x"}));
    let failing = plan("second")
        .apply("refused", &["s"], &refused)
        .options(|options| options.set_on_failure(OnFailure::RollBack));
    let outcome = run(failing).await;

    assert_eq!(row(&outcome, "s").outcome(), Outcome::RolledBack, "{}", row(&outcome, "s").because);
    assert_eq!(secrets.get("s").await.unwrap().data, before.data);
}

#[tokio::test]
async fn last_key_of_a_map_comes_back_although_somebody_has_applied_the_map_as_empty() {
    let cluster = cluster_with_controllers().await;
    let id = cluster.namespace_for("restored-empty").await.unwrap();
    let empty = config_map("c", &id, json!({}));
    Request::of(&design(&id, &[&with(&empty, "data a", "1")])).run(Verdict::Succeeded).await;

    let maps = kube::Api::<ConfigMap>::namespaced(cluster.client().await.unwrap(), &id);
    let before =
        maps.patch("c", &PatchParams::apply("other"), &Patch::Apply(&empty)).await.unwrap();

    let next = with(&empty, "data", Value::Null);
    let outcome = atomic(&id, &[&next, &broken(&next)], LIMIT.as_secs()).run(Verdict::Failed).await;

    assert_eq!(row(&outcome, "c").outcome(), Outcome::RolledBack, "{}", row(&outcome, "c").because);
    assert_eq!(maps.get("c").await.unwrap().data, before.data);
}

#[tokio::test]
async fn field_that_the_run_has_only_come_to_share_belongs_to_its_editor_alone_again() {
    let cluster = cluster_with_controllers().await;
    let id = cluster.namespace_for("restored-shared").await.unwrap();
    let ours = config_map("c", &id, json!({"a": "1"}));
    Request::of(&design(&id, &[&ours])).run(Verdict::Succeeded).await;

    let maps = kube::Api::<ConfigMap>::namespaced(cluster.client().await.unwrap(), &id);
    let edit = Patch::Merge(json!({"data": {"a": "2"}}));
    let edited = maps.patch("c", &PatchParams::default(), &edit).await.unwrap();

    // With an entry of this very second, the executor would take its apply for a change of values.
    let mut backdated = json!(edited.metadata.managed_fields);
    for entry in backdated.as_array_mut().unwrap() {
        entry["time"] = json!("2020-01-01T00:00:00Z");
    }
    let undo = Patch::Merge(json!({"data": {"a": "1"}, "metadata": {"managedFields": backdated}}));
    maps.patch("c", &PatchParams::default(), &undo).await.unwrap();

    let owners = async || {
        let entries = maps.get("c").await.unwrap().metadata.managed_fields.unwrap();
        entries.into_iter().map(|entry| (entry.manager, entry.fields_v1)).collect::<Vec<_>>()
    };
    let before = owners().await;

    atomic(&id, &[&ours, &broken(&ours)], LIMIT.as_secs()).run(Verdict::Failed).await;

    let after = owners().await;
    assert!(before.iter().all(|owner| after.contains(owner)), "{before:#?} became {after:#?}");
}
