//! Fields that others manage, on a cluster with controllers.

mod annotations;
mod managers;
mod meshery;
mod migrating;

use serde_json::{Value, json};
use switchyard_proto::v1::{Change, Evidence, Existing, RunOptions, TargetResult, Verdict};
use switchyard_tests::harness::{
    design::design,
    objects::{object, path, text, with},
    request::Request,
    services::Services,
    team::Team,
};

/// Sets the replicas of a workload, as an autoscaler does.
async fn scale(team: &Team, workload: &Value, replicas: u32) {
    let path = format!("{}/scale?fieldManager=autoscaler", path(workload));
    team.api.write("PATCH", &path, &json!({"spec": {"replicas": replicas}})).await;
}

fn annotated(object: &Value, key: &str, value: &str) -> Value {
    with(object, &format!("metadata annotations switchyard.dev/{key}"), value)
}

fn container(object: &Value, key: &str, value: impl Into<Value>) -> Value {
    let mut object = object.clone();
    object["spec"]["template"]["spec"]["containers"][0][key] = value.into();
    object
}

fn adopt(options: &mut RunOptions) {
    options.set_existing(Existing::Adopt);
}

fn force(options: &mut RunOptions) {
    options.force_conflicts = true;
}

/// Checks that the dry run, the comparison and the run agree on the change of an object, and
/// returns the results of the dry run and of the run.
async fn agreed(request: &Request, object: &Value, change: Change) -> [TargetResult; 2] {
    let services = Services::with_controllers().await;
    let name = text(&object["metadata"]["name"]);
    let dry = services.run(request.dry()).await.target(name, "main").unwrap().clone();
    assert_eq!(dry.change(), change, "dry run: {dry:#?}");
    let client = services.client().await;
    let compared = client
        .compare(client.plan(request.0.clone()).await.unwrap(), services.access())
        .await
        .unwrap();
    let compared = compared.target(name, "main").unwrap();
    assert_eq!(compared.error.is_none(), change == Change::Unchanged, "comparison: {compared:#?}");
    let run = request.run(Verdict::Succeeded).await.target(name, "main").unwrap().clone();
    assert_eq!(run.change(), change, "run: {run:#?}");
    [dry, run]
}

/// Checks that a run leaves the object alone, without a request.
async fn assert_proven(request: &Request, object: &Value) {
    let [_, run] = agreed(request, object, Change::Unchanged).await;
    assert_eq!(run.evidence(), Evidence::Listed, "{run:#?}");
}

/// Checks that the dry run and the run of one object fail for this reason, with this text.
async fn assert_refused(request: &Request, reason: &str, wanted: &str) {
    for request in [request.dry(), request.0.clone()] {
        let outcome = Services::with_controllers().await.run(request).await;
        let error = outcome
            .targets()
            .find_map(|target| target.error.as_ref())
            .unwrap_or_else(|| panic!("{:#?}", outcome.results));
        assert!(error.reason == reason && error.message.contains(wanted), "{error:#?}");
    }
}

#[track_caller]
fn assert_warn(results: &[TargetResult], texts: &[&str]) {
    for result in results {
        assert!(
            result.warnings.iter().any(|warning| texts.iter().all(|text| warning.contains(text))),
            "{texts:?}: {result:#?}"
        );
    }
}
