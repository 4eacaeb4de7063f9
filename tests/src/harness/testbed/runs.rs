//! Runs that a test follows while they go on.

use futures::TryStreamExt as _;
use serde_json::json;
use switchyard_proto::v1::{
    self, PlanRequest, WatchRunRequest, execute_request::Part, execute_response::Event,
};
use tonic::Status;

use super::Testbed;
use crate::{
    client::{self, Execution, Outcome},
    harness::wait::within,
    plan::Draft,
};

/// Returns a plan of ConfigMaps from `map-0` on, each of which depends on the one before.
pub fn chain(testbed: &Testbed, clusters: &[&str], number: usize) -> Draft {
    (0..number).fold(Draft::on(clusters), |draft, number| {
        let name = format!("map-{number}");
        let before = number.checked_sub(1).map(|before| format!("map-{before}"));
        draft.apply(
            &name,
            &before.iter().map(String::as_str).collect::<Vec<_>>(),
            &testbed.config_map(&name),
        )
    })
}

/// Reads until the run's id is known.
pub async fn run_id(execution: &mut Execution) -> String {
    let first = within(execution.next()).await.unwrap().unwrap();
    let Some(Event::RunStarted(started)) = first.event else { panic!("{first:?}") };
    started.run_id
}

/// Reads a run's events from `after` on, to its end.
pub async fn watch(testbed: &Testbed, run_id: &str, after: u64) -> client::Outcome {
    let request = WatchRunRequest { run_id: run_id.to_owned(), after_sequence: after };
    let mut events = testbed.client.executor().watch_run(request).await.unwrap().into_inner();
    let mut outcome = client::Outcome::default();
    while let Some(event) = within(events.message()).await.unwrap() {
        let event = event.event.unwrap();
        assert_eq!(event.sequence, after + outcome.events.len() as u64 + 1);
        outcome.take(event);
    }
    outcome
}

/// Waits until a run has reported the results of this number of steps.
pub async fn wait_for_results(testbed: &Testbed, run_id: &str, number: usize) {
    let request = WatchRunRequest { run_id: run_id.to_owned(), after_sequence: 0 };
    let mut events = testbed.client.executor().watch_run(request).await.unwrap().into_inner();
    let mut results = 0;
    while results < number {
        let event = within(events.message())
            .await
            .unwrap()
            .expect("the run reports all steps")
            .event
            .unwrap();
        results += usize::from(matches!(event.event, Some(Event::StepResult(_))));
    }
}

/// Returns the request to deploy a ConfigMap for each name and value, on both clusters.
pub fn request(testbed: &Testbed, objects: &[(&str, &str)]) -> PlanRequest {
    let manifests = objects.iter().map(|(name, value)| {
        let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"v": value}});
        format!("---\n{map}\n")
    });
    let options =
        v1::RunOptions { default_namespace: testbed.namespace.clone(), ..Default::default() };
    PlanRequest {
        name: testbed.namespace.clone(),
        options: Some(options),
        ..client::deploy(manifests.collect::<String>(), &["east", "west"])
    }
}

/// Returns the request to undeploy a deployment by its name alone.
pub fn by_name(testbed: &Testbed, name: &str) -> PlanRequest {
    let operation = v1::Operation::Undeploy.into();
    PlanRequest { name: name.into(), design: None, operation, ..request(testbed, &[]) }
}

/// Calls Execute with the testbed's kubeconfigs and these parts.
pub async fn execute(testbed: &Testbed, parts: Vec<Part>) -> Result<Outcome, Status> {
    let parts = testbed.access().into_iter().map(Part::Cluster).chain(parts).collect();
    within(async { testbed.client.open(parts).await?.finish().await }).await
}

/// Lists the deployments on both clusters, with kubeconfigs that the executor does not have.
pub async fn deployments(testbed: &Testbed, name: &str) -> Vec<v1::Deployment> {
    let filter = Some(v1::DeploymentFilter { name: name.into(), ..Default::default() });
    let request = v1::ListDeploymentsRequest { filter, access: testbed.access() };
    let responses = testbed.client.deployments().list_deployments(request).await.unwrap();

    let responses: Vec<_> = responses.into_inner().try_collect().await.unwrap();
    responses
        .into_iter()
        .map(|response| response.deployment.expect("the cluster is read"))
        .collect()
}
