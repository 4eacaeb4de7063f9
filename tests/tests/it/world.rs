//! One cluster with controllers and simulated pods, and both programs, for tests that need an
//! active cluster.

use std::{
    sync::{Arc, LazyLock, Weak},
    thread::available_parallelism,
    time::Duration,
};

use serde_json::Value;
use switchyard_proto::v1::{ClusterAccess, PlanRequest};
use switchyard_tests::{
    client::{self, Client},
    programs::{Program, Running},
    sandbox::{Builder, Cluster, ControlPlane},
};
use tokio::sync::{Mutex, OnceCell, Semaphore, SemaphorePermit};

/// Longer than any run here takes, so that a hanging run fails the test. It is also the step
/// timeout of a run that deletes a namespace: on a busy machine, the namespace controller can need
/// longer than the default of a minute.
pub(crate) const LIMIT: Duration = Duration::from_secs(240);

/// Timeout in seconds for runs in which a step is meant to time out. The healthy steps of the run
/// have the same timeout, and a last attempt may get only an eighth of it, so it is far longer than
/// a request takes on a busy machine. It is longer with the exhaustive tests, because they keep the
/// machine busier.
pub(crate) const RUNS_OUT: i64 = if cfg!(exhaustive) { 20 } else { 10 };
/// The same in milliseconds.
pub(crate) const RUNS_OUT_MS: u64 = RUNS_OUT.unsigned_abs() * 1_000;

/// Waits for the turn of a test that starts API servers or keeps the processor busy. One more than
/// there are cores may run, so that the servers which all tests share still get their time. A test
/// that asks twice may wait for ever.
pub(crate) async fn heavy() -> SemaphorePermit<'static> {
    static TURNS: LazyLock<Semaphore> =
        LazyLock::new(|| Semaphore::new(available_parallelism().map_or(1, usize::from) + 1));
    TURNS.acquire().await.expect("it is never closed")
}

/// Fails after a time limit instead of waiting for ever.
pub(crate) async fn within<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(LIMIT, future).await.expect("it ends in time")
}

/// Polls until a condition is met.
pub(crate) async fn eventually(what: &str, mut done: impl AsyncFnMut() -> bool) {
    let deadline = tokio::time::Instant::now() + LIMIT;
    while !done().await {
        assert!(tokio::time::Instant::now() < deadline, "waited in vain for {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Waits until the API server publishes the schema of a new CRD, which it does some time after it
/// serves the kind. An object that is applied before then lacks the annotation
/// `switchyard.dev/applied`, so a later run writes it although nothing changed.
pub(crate) async fn until_schema_is_published(client: &kube::Client, api_version: &str) {
    eventually(&format!("the schema of {api_version}"), async || {
        let request = http::Request::get("/openapi/v3").body(Vec::new()).unwrap();
        let index = client.request::<Value>(request).await;
        index.is_ok_and(|index| index["paths"][format!("apis/{api_version}")].is_object())
    })
    .await;
}

/// A control plane that neighbouring tests share. It stops with its last user, since even an idle
/// API server takes processor time.
pub(crate) struct SharedPlane(Mutex<Weak<ControlPlane>>);

impl SharedPlane {
    pub(crate) const fn new() -> Self {
        Self(Mutex::const_new(Weak::new()))
    }

    /// Returns the control plane that another test uses now, or else starts one.
    pub(crate) async fn get(&self, builder: Builder) -> Arc<ControlPlane> {
        let mut in_use = self.0.lock().await;
        if let Some(running) = in_use.upgrade() {
            return running;
        }
        let started = Arc::new(builder.start().await.unwrap());
        *in_use = Arc::downgrade(&started);
        started
    }
}

pub(crate) struct World {
    control_plane: ControlPlane,
    planner: Running,
    executor: Running,
}

static WORLD: LazyLock<OnceCell<World>> = LazyLock::new(OnceCell::new);

impl World {
    /// Token and name of a user that has no rights until a test grants some.
    pub(crate) const DEPLOYER: (&str, &str) = ("token-of-the-deployer", "deployer");

    /// Returns the environment, which is started on first use and ends with the process.
    pub(crate) async fn shared() -> &'static Self {
        let start = || async {
            let (token, user) = Self::DEPLOYER;
            let control_plane =
                ControlPlane::builder().admin_with_token().audit().token_user(token, user, &[]);
            let control_plane =
                control_plane.controller_manager().scheduler().kwok().start().await?;
            let planner = Program::Planner.prepare().start().await?;
            let executor = Program::Executor.prepare().start().await?;
            anyhow::Ok(Self { control_plane, planner, executor })
        };
        WORLD.get_or_init(|| async { start().await.expect("the world starts") }).await
    }

    /// Returns the cluster, which plans call `main`.
    pub(crate) fn cluster(&self) -> &Cluster {
        self.control_plane.first()
    }

    /// Returns an administrator's access to it.
    pub(crate) fn access(&self) -> Vec<ClusterAccess> {
        vec![client::kubeconfig("main", self.cluster().kubeconfig_admin().to_string())]
    }

    pub(crate) async fn client(&self) -> Client {
        Client::connect(&self.planner.url(), &self.executor.url()).await.expect("both listen")
    }

    pub(crate) async fn run(&self, request: PlanRequest) -> client::Outcome {
        self.run_with(request, self.access()).await
    }

    pub(crate) async fn run_with(
        &self,
        request: PlanRequest,
        access: Vec<ClusterAccess>,
    ) -> client::Outcome {
        let client = self.client().await;
        let run = tokio::time::timeout(LIMIT, client.run(request, access));
        run.await.expect("the run ends").expect("the run starts")
    }
}
