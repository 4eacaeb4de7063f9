//! An executor in the test's process, two clusters behind proxies, and a namespace on both. The
//! clusters are real or scripted.

use std::time::Duration;

use serde_json::{Value, json};
use switchyard_proto::v1::{ClusterAccess, PlanRequest};
use tonic::Status;

use super::{
    clusters::{SHOP, namespace_on_both, scripted, scripted_cluster},
    controllers::reconcile,
    objects::{CRD, config_map, object, owned_by, path},
    outcomes::check,
    wait::within,
};
use crate::{
    client::{self, Client, Outcome},
    embedded::Executor,
    fault::{Network, Proxy},
    plan::Draft,
    sandbox::Sandbox,
};

pub mod runs;

/// An executor in the test's process, and the clusters `east` and `west`.
pub struct Testbed {
    /// The proxy of the cluster `east`.
    pub east: Proxy,
    /// The proxy of the cluster `west`.
    pub west: Proxy,
    /// The executor.
    pub executor: Executor,
    /// A client of the executor.
    pub client: Client,
    /// The namespace, which exists on both clusters.
    pub namespace: String,
    /// The connections of a testbed in memory.
    network: Option<Network>,
}

impl Testbed {
    /// Creates a testbed on the shared real clusters. Every write that a proxy counts belongs to
    /// the plan. The executor takes Leases, as by default.
    pub async fn real(test: &str) -> Self {
        Self::real_with(test, &[]).await.with_locks_apart()
    }

    /// Does the same with an executor that has these flags. The proxies count the requests about
    /// Leases like all others.
    pub async fn real_with(test: &str, flags: &[&str]) -> Self {
        let sandbox = Sandbox::shared().await.unwrap();
        let executor = Executor::start(flags).await.unwrap();
        Self {
            east: Proxy::before(sandbox.east()).await.unwrap(),
            west: Proxy::before(sandbox.west()).await.unwrap(),
            client: executor.client().await.unwrap(),
            executor,
            namespace: namespace_on_both(test).await,
            network: None,
        }
    }

    /// Like [`Self::real`], with scripted clusters and no socket. Time has to be paused.
    pub async fn in_memory() -> Self {
        Self::in_memory_with(&[]).await.with_locks_apart()
    }

    /// Like [`Self::real_with`], with scripted clusters and no socket.
    pub async fn in_memory_with(flags: &[&str]) -> Self {
        // The executor relies on a Lease by whichever clock is ahead, the real one or Tokio's. On a
        // busy machine, that would be the real one at first.
        tokio::time::advance(Duration::from_secs(3_600)).await;

        let network = Network::default();
        let executor = Executor::in_memory(&network, flags).unwrap();
        Self {
            east: Proxy::in_memory(&network, &scripted_cluster("east")).unwrap(),
            west: Proxy::in_memory(&network, &scripted_cluster("west")).unwrap(),
            client: executor.client().await.unwrap(),
            executor,
            namespace: SHOP.to_owned(),
            network: Some(network),
        }
    }

    /// Like [`Self::in_memory`], and [`reconcile`] plays the controllers of the cluster east.
    pub async fn with_controllers() -> Self {
        let testbed = Self::in_memory().await;
        testbed.east.scripted().control(reconcile);
        testbed
    }

    /// Like [`Self::real`], with scripted clusters that other processes can reach. Time must not be
    /// paused.
    pub async fn on_loopback() -> Self {
        Self::on_loopback_with(&[]).await.with_locks_apart()
    }

    /// Like [`Self::real_with`], with scripted clusters that other processes can reach.
    pub async fn on_loopback_with(flags: &[&str]) -> Self {
        let executor = Executor::start(flags).await.unwrap();
        Self {
            east: scripted("east").await,
            west: scripted("west").await,
            client: executor.client().await.unwrap(),
            executor,
            namespace: SHOP.to_owned(),
            network: None,
        }
    }

    /// Makes the proxies record the requests about Leases apart from the others.
    pub fn with_locks_apart(self) -> Self {
        Self { east: self.east.with_locks_apart(), west: self.west.with_locks_apart(), ..self }
    }

    /// Starts a further executor in memory, which reaches the same clusters.
    pub fn another_executor(&self, flags: &[&str]) -> Executor {
        Executor::in_memory(self.network(), flags).unwrap()
    }

    /// Starts a further proxy in memory for one of the clusters. Executors take it for another API
    /// server.
    pub fn another_proxy(&self, cluster: &Proxy) -> Proxy {
        Proxy::in_memory(self.network(), cluster.scripted()).unwrap()
    }

    fn network(&self) -> &Network {
        self.network.as_ref().expect("the testbed is in memory")
    }

    /// Returns access to both clusters, through the proxies.
    pub fn access(&self) -> Vec<ClusterAccess> {
        [("east", &self.east), ("west", &self.west)]
            .map(|(name, proxy)| client::kubeconfig(name, proxy.kubeconfig().to_string()))
            .into()
    }

    /// Returns access to the clusters of the plan.
    pub fn access_for(&self, draft: &Draft) -> Vec<ClusterAccess> {
        self.access().into_iter().filter(|access| draft.clusters().contains(&access.name)).collect()
    }

    /// Runs a plan to its end and checks the rules for every outcome of a run.
    pub async fn run(&self, draft: &Draft) -> Outcome {
        let outcome = self.try_run(draft, self.access_for(draft)).await.unwrap();
        check(&outcome, draft.steps());
        outcome
    }

    /// Does the same, and calls a function with the outcome so far after each event.
    pub async fn run_watched(&self, draft: &Draft, mut seen: impl FnMut(&Outcome)) -> Outcome {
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

    /// Plans a design in this process, and runs the plan to its end. Its clusters are `east` or
    /// `west`.
    pub async fn run_design(&self, request: PlanRequest) -> Outcome {
        let mut access = self.access();
        access.retain(|access| request.clusters.contains(&access.name));

        let plan = client::plan_in_process(request).await.unwrap();
        within(async { self.client.execute(plan, access).await?.finish().await }).await.unwrap()
    }

    /// Runs a plan with this access, and returns its unchecked outcome or its refusal.
    pub async fn try_run(
        &self,
        draft: &Draft,
        access: Vec<ClusterAccess>,
    ) -> Result<Outcome, Status> {
        within(async { self.client.execute(draft.seal(), access).await?.finish().await }).await
    }

    /// Returns the id of the test's own design.
    pub fn design_id(&self) -> String {
        format!("{}-design", self.namespace)
    }

    /// Returns an object with the ownership metadata that the planner gives to the objects of a
    /// component, here one of the test's own design.
    pub fn with_ownership_metadata(&self, mut object: Value, component: &str) -> Value {
        object["metadata"]["labels"]["design.meshery.io/id"] = json!(self.design_id());
        object["metadata"]["annotations"]["component.meshery.io/id"] = json!(component);
        object
    }

    /// Returns a ConfigMap in the test's namespace.
    pub fn config_map(&self, name: &str) -> Value {
        config_map(&self.namespace, name)
    }

    /// Returns the path of an object in the test's namespace. `kind` is for example `v1/configmaps`
    /// or `apps/v1/deployments`.
    pub fn path(&self, kind: &str, name: &str) -> String {
        let (version, plural) = kind.rsplit_once('/').unwrap();
        let root = if version.contains('/') { "apis" } else { "api" };
        format!("/{root}/{version}/namespaces/{}/{plural}/{name}", self.namespace)
    }

    /// Reads an object of the test's namespace from the cluster east.
    pub async fn object(&self, kind: &str, name: &str) -> Option<Value> {
        self.east.api().read(&self.path(kind, name)).await
    }

    /// Creates an object in the collection at `path` on the cluster east, as a deployment of the
    /// design in its label does.
    pub async fn deployed(&self, path: &str, object: &Value) -> Value {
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
    pub async fn apply_as(&self, manager: &str, path: &str, object: &Value) -> Value {
        let path = format!("{path}?fieldManager={manager}");
        self.east.api().apply(&path, object).await
    }

    /// Does the same, and takes over the fields of others.
    pub async fn seize_as(&self, manager: &str, path: &str, object: &Value) -> Value {
        let path = format!("{path}?fieldManager={manager}&force=true");
        self.east.api().apply(&path, object).await
    }
}

/// Creates an object as a controller does for its owner, and returns it.
pub fn create_owned(testbed: &Testbed, owner: &Value, object: &Value) -> Value {
    let cluster = testbed.east.scripted();
    cluster.create(&owned_by(&cluster.get(&path(owner)).unwrap(), object))
}

/// Reports whether the scripted cluster `east` stores an object.
pub fn exists(testbed: &Testbed, object: &Value) -> bool {
    testbed.east.scripted().get(&path(object)).is_some()
}

/// Creates the CRD of Widgets, which then belongs to no deployment.
pub fn define_widgets(testbed: &Testbed) {
    testbed.east.scripted().create(&object(CRD, "shop", "shop"));
}
