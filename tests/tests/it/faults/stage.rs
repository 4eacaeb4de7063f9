//! The common environment of these tests: an executor, two clusters behind proxies, and a namespace
//! for each test.

use std::time::Duration;

use http::StatusCode;
use serde_json::{Value, json};
use switchyard_proto::v1::{self, ClusterAccess, execute_response::Event};
use switchyard_tests::{
    client::{self, Client, Outcome},
    embedded::Executor,
    fault::Proxy,
    plan::Draft,
    sandbox::{Cluster, Sandbox},
};
use tonic::Status;

use crate::world::LIMIT;
pub(super) use crate::world::{eventually, within};

pub(super) struct Stage {
    pub(super) world: &'static Sandbox,
    pub(super) east: Proxy,
    pub(super) west: Proxy,
    pub(super) executor: Executor,
    pub(super) client: Client,
    /// The namespace, which exists on both clusters.
    pub(super) namespace: String,
}

impl Stage {
    /// Creates a stage on which every write that a proxy counts belongs to the plan. The executor
    /// takes Leases, as by default.
    pub(super) async fn set(test: &str) -> Self {
        Self::set_with(test, &[]).await.with_locks_apart()
    }

    /// Makes the proxies record the requests about Leases apart from the others.
    pub(super) fn with_locks_apart(self) -> Self {
        Self { east: self.east.with_locks_apart(), west: self.west.with_locks_apart(), ..self }
    }

    /// Creates a stage with an executor that has these flags. The proxies count the requests about
    /// Leases like all others.
    pub(super) async fn set_with(test: &str, flags: &[&str]) -> Self {
        let world = Sandbox::shared().await.unwrap();
        let executor = Executor::start(flags).await.unwrap();
        let namespace = world.east().namespace_for(test).await.unwrap();
        let stage = Self {
            world,
            east: Proxy::before(world.east()).await.unwrap(),
            west: Proxy::before(world.west()).await.unwrap(),
            client: executor.client().await.unwrap(),
            executor,
            namespace,
        };
        let object =
            json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": stage.namespace}});
        stage.create(world.west(), "/api/v1/namespaces", &object).await;
        stage
    }

    /// Returns access to both clusters, through the proxies.
    pub(super) fn access(&self) -> Vec<ClusterAccess> {
        [("east", &self.east), ("west", &self.west)]
            .map(|(name, proxy)| client::kubeconfig(name, proxy.kubeconfig().to_string()))
            .into()
    }

    /// Returns access to the clusters of the plan.
    pub(super) fn access_for(&self, draft: &Draft) -> Vec<ClusterAccess> {
        self.access().into_iter().filter(|access| draft.clusters().contains(&access.name)).collect()
    }

    /// Runs a plan to its end and checks the rules for every outcome of a run.
    pub(super) async fn run(&self, draft: &Draft) -> Outcome {
        let outcome = self.try_run(draft, self.access_for(draft)).await.unwrap();
        check(&outcome, draft.steps());
        outcome
    }

    /// Does the same, and calls a function with the outcome so far after each event.
    pub(super) async fn run_watched(
        &self,
        draft: &Draft,
        mut seen: impl FnMut(&Outcome),
    ) -> Outcome {
        let mut execution =
            self.client.execute(draft.seal(), self.access_for(draft)).await.unwrap();
        let mut outcome = Outcome::default();
        while let Some(event) = within(execution.next()).await.unwrap() {
            outcome.take(event);
            seen(&outcome);
        }
        check(&outcome, draft.steps());
        outcome
    }

    pub(super) async fn try_run(
        &self,
        draft: &Draft,
        access: Vec<ClusterAccess>,
    ) -> Result<Outcome, Status> {
        within(async { self.client.execute(draft.seal(), access).await?.finish().await }).await
    }

    /// Returns the id of the test's own design.
    pub(super) fn design_id(&self) -> String {
        format!("{}-design", self.namespace)
    }

    /// Returns an object with the ownership metadata that the planner gives to the objects of a
    /// component, here one of the test's own design.
    pub(super) fn with_ownership_metadata(&self, mut object: Value, component: &str) -> Value {
        object["metadata"]["labels"]["design.meshery.io/id"] = json!(self.design_id());
        object["metadata"]["annotations"]["component.meshery.io/id"] = json!(component);
        object
    }

    pub(super) fn config_map(&self, name: &str) -> Value {
        config_map(&self.namespace, name)
    }

    /// Returns the path of an object in the test's namespace. `kind` is for example `v1/configmaps`
    /// or `apps/v1/deployments`.
    pub(super) fn path(&self, kind: &str, name: &str) -> String {
        let (version, plural) = kind.rsplit_once('/').unwrap();
        let root = if version.contains('/') { "apis" } else { "api" };
        format!("/{root}/{version}/namespaces/{}/{plural}/{name}", self.namespace)
    }

    /// Reads from a cluster without the proxy. Returns `None` if the object does not exist.
    pub(super) async fn read(&self, cluster: &Cluster, path: &str) -> Option<Value> {
        let deadline = tokio::time::Instant::now() + LIMIT;
        loop {
            let request = http::Request::get(path).body(Vec::new()).unwrap();
            match cluster.client().await.unwrap().request::<Value>(request).await {
                Ok(object) => return Some(object),
                Err(kube::Error::Api(status)) if status.code == StatusCode::NOT_FOUND.as_u16() => {
                    return None;
                }
                // The storage of a kind that was just defined is not ready yet.
                Err(kube::Error::Api(status))
                    if status.code == StatusCode::TOO_MANY_REQUESTS.as_u16()
                        && tokio::time::Instant::now() < deadline =>
                {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
                Err(error) => panic!("{path} of {} cannot be read: {error}", cluster.name()),
            }
        }
    }

    /// Reads an object of the test's namespace from the cluster east.
    pub(super) async fn object(&self, kind: &str, name: &str) -> Option<Value> {
        self.read(self.world.east(), &self.path(kind, name)).await
    }

    /// Creates an object without the executor.
    pub(super) async fn create(&self, cluster: &Cluster, path: &str, object: &Value) -> Value {
        send(cluster, "POST", path, "application/json", object).await
    }

    /// Creates an object in the collection at `path` on the cluster east, as a deployment of the
    /// design in its label does.
    pub(super) async fn deployed(&self, path: &str, object: &Value) -> Value {
        let [design, name] =
            [&object["metadata"]["labels"]["design.meshery.io/id"], &object["metadata"]["name"]]
                .map(|field| field.as_str().unwrap());
        self.apply_as(
            &format!("switchyard/{design}"),
            &format!("{}/{name}", path.trim_end_matches('/')),
            object,
        )
        .await
    }

    /// Applies an object without the executor, as another field manager.
    pub(super) async fn apply_as(&self, manager: &str, path: &str, object: &Value) -> Value {
        let path = format!("{path}?fieldManager={manager}");
        send(self.world.east(), "PATCH", &path, "application/apply-patch+yaml", object).await
    }

    /// Does the same, and takes over the fields of others.
    pub(super) async fn seize_as(&self, manager: &str, path: &str, object: &Value) -> Value {
        let path = format!("{path}?fieldManager={manager}&force=true");
        send(self.world.east(), "PATCH", &path, "application/apply-patch+yaml", object).await
    }

    /// Deletes an object without the executor.
    pub(super) async fn delete(&self, cluster: &Cluster, path: &str) -> Value {
        send(cluster, "DELETE", path, "application/json", &json!({})).await
    }
}

async fn send(
    cluster: &Cluster,
    method: &str,
    path: &str,
    content_type: &str,
    body: &Value,
) -> Value {
    let request =
        http::Request::builder().method(method).uri(path).header("content-type", content_type);
    let request = request.body(body.to_string().into_bytes()).unwrap();
    let response = cluster.client().await.unwrap().request::<Value>(request).await;
    response.unwrap_or_else(|error| panic!("{method} {path} on {} failed: {error}", cluster.name()))
}

/// Checks the rules for every outcome of a run. The client checks that sequence numbers have no
/// gaps.
pub(super) fn check(outcome: &Outcome, steps: usize) {
    assert!(
        matches!(outcome.events.first().unwrap().event, Some(Event::RunStarted(_))),
        "it begins with the beginning"
    );
    assert!(
        matches!(outcome.events.last().unwrap().event, Some(Event::Summary(_))),
        "the summary comes last"
    );
    assert_eq!(outcome.results.len(), steps, "every step has one result");
    assert_eq!(outcome.summary.rows.len(), steps, "every step has a row");
    assert_eq!(outcome.summary.run_id, outcome.started().unwrap().run_id);
    for row in &outcome.summary.rows {
        let result = outcome.results.iter().find(|result| result.step_id == row.step_id).unwrap();
        assert_eq!(row.outcome(), result.outcome(), "result and row agree on {}", row.step_id);
        let is_plain = row.outcome() == v1::Outcome::Succeeded && result.rolled_back.is_empty();
        assert_eq!(row.because.is_empty(), is_plain, "{row:?}");
        let targets = outcome.targets().filter(|target| target.step_id == row.step_id).count();
        assert_eq!(
            targets,
            result.targets.len(),
            "targets are reported as they end and again with the step"
        );
    }
    let mut counts: Vec<_> = outcome.summary.counts.values().copied().collect();
    counts.sort_unstable();
    assert_eq!(counts.iter().sum::<u32>() as usize, steps, "the counts count everything");
}

pub(super) fn config_map(namespace: &str, name: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "metadata": {"name": name, "namespace": namespace},
        "data": {"key": "value"},
    })
}

/// Returns the failure of a component on a cluster.
#[track_caller]
pub(super) fn failure<'a>(outcome: &'a Outcome, component: &str, cluster: &str) -> &'a v1::Failure {
    let target = outcome.target(component, cluster);
    let target = target
        .unwrap_or_else(|| panic!("no result of {component} on {cluster}: {:?}", outcome.results));
    target
        .error
        .as_ref()
        .unwrap_or_else(|| panic!("{component} did not fail on {cluster}: {target:?}"))
}

/// Checks the failure of a component on the cluster east.
#[track_caller]
pub(super) fn assert_failed(outcome: &Outcome, component: &str, reason: &str, texts: &[&str]) {
    let failure = failure(outcome, component, "east");
    assert_eq!(outcome.outcomes()[component], v1::Outcome::Failed, "{failure:?}");
    assert_eq!(failure.reason, reason, "{failure:?}");
    for text in texts {
        assert!(failure.message.contains(text), "`{text}` is missing in: {}", failure.message);
    }
}

/// Checks that a component was applied on the cluster east, with this change.
#[track_caller]
pub(super) fn assert_applied(outcome: &Outcome, component: &str, change: v1::Change) {
    let target =
        outcome.target(component, "east").unwrap_or_else(|| panic!("no result of {component}"));
    assert_eq!(target.outcome(), v1::Outcome::Succeeded, "{target:?}");
    assert_eq!(target.change(), change, "{target:?}");
}

/// Returns how often a run has reported that a component still waits on the cluster east. It does
/// so at most every five seconds, by the same timers that end the wait, so a machine that delays
/// both adds at most one report.
pub(super) fn waits_reported(outcome: &Outcome, component: &str) -> u64 {
    let east = Some(v1::step_progress::Target::Cluster("east".into()));
    let reports = outcome.events.iter().filter(|event| match &event.event {
        Some(Event::StepProgress(progress)) => {
            progress.step_id == component && progress.target == east
        }
        _ => false,
    });
    reports.count() as u64
}
