//! A planner and an executor as processes, with the clusters that they deploy to.

use std::{convert::identity, sync::Arc};

use anyhow::ensure;
use switchyard_proto::v1::{ClusterAccess, PlanRequest};
use tokio::sync::OnceCell;

use super::{
    clusters::{cluster_with_controllers, east_and_west},
    wait::{wait_for, within},
};
use crate::{
    client::{self, Client, Outcome},
    fault::Proxy,
    programs::{Preparation, Program, Running},
    sandbox::{Cluster, Folder, Kubeconfig, Sandbox},
};

/// A log filter for everything but the frames of HTTP/2, which would cost an executor most of its
/// time.
const WITHOUT_FRAMES: &str = "trace,h2=info";

/// Allows any adapter of the tests, including a host name that does not exist.
const ANY_ADAPTER: &str = "--adapter-allow=127.0.0.1:*,[::1]:*,*.invalid:*";

/// Both services. The shared instances start on first use, and end with the test process.
pub struct Services {
    /// The planner, which other instances may share.
    pub planner: Arc<Running>,
    /// The executor.
    pub executor: Running,
    clusters: Clusters,
    /// An executor with the same contexts, and no other flag.
    bare_executor: Preparation,
    _folder: Folder,
}

enum Clusters {
    /// The real clusters `east` and `west`, which are contexts of the executor.
    Sandbox(&'static Sandbox),
    /// The real cluster `main`, whose kubeconfig each call contains.
    WithControllers(&'static Cluster),
    /// The scripted clusters `east` and `west`, which are contexts of the executor.
    Scripted(Box<[Proxy; 2]>),
}

impl Services {
    /// Returns the shared services for the real clusters `east` and `west`.
    pub async fn shared() -> &'static Self {
        static SHARED: OnceCell<Services> = OnceCell::const_new();
        SHARED.get_or_init(|| Self::on_sandbox(None)).await
    }

    /// Like [`Self::shared`], with services that export spans and log at level trace. That takes
    /// much processor time.
    pub async fn traced() -> &'static Self {
        static TRACED: OnceCell<Services> = OnceCell::const_new();
        TRACED.get_or_init(|| Self::on_sandbox(Some(WITHOUT_FRAMES))).await
    }

    /// Starts services whose executor logs everything, for a test that searches the log for
    /// secrets.
    pub async fn logging_everything() -> Self {
        Self::on_sandbox(Some("trace")).await
    }

    /// Returns the shared services for the [`cluster_with_controllers`]. Their executor has no
    /// flags.
    pub async fn with_controllers() -> &'static Self {
        static WITH_CONTROLLERS: OnceCell<Services> = OnceCell::const_new();

        let start = async || {
            let bare_executor = Program::Executor.prepare();
            Self {
                clusters: Clusters::WithControllers(cluster_with_controllers().await),
                planner: Arc::new(Program::Planner.prepare().start().await.unwrap()),
                executor: bare_executor.clone().start().await.unwrap(),
                bare_executor,
                _folder: Folder::new("services").unwrap(),
            }
        };
        WITH_CONTROLLERS.get_or_init(start).await
    }

    /// Starts an executor and two scripted clusters for one test. The clusters run in the test's
    /// runtime, which must not be blocked.
    pub async fn scripted() -> Self {
        Self::scripted_with(identity).await
    }

    /// Like [`Self::scripted`], with further flags or variables for the executor.
    pub async fn scripted_with(change: impl FnOnce(Preparation) -> Preparation) -> Self {
        let (kubeconfig, proxies) = east_and_west().await;
        let clusters = Clusters::Scripted(Box::new(proxies));
        Self::with_contexts(clusters, &kubeconfig, shared_planner().await, change).await
    }

    /// With a log filter for the executor, both services also export spans.
    async fn on_sandbox(log: Option<&str>) -> Self {
        let sandbox = Sandbox::shared().await.unwrap();
        let otlp = sandbox.collector().otlp_url();

        let mut planner = Program::Planner.prepare();
        if log.is_some() {
            planner = planner.traced(&otlp);
        }
        let planner = Arc::new(planner.start().await.unwrap());

        let change = |executor: Preparation| match log {
            Some(log) => executor.arg("--log").arg(log).traced(&otlp),
            None => executor,
        };
        let kubeconfig = sandbox.control_plane().kubeconfig();
        Self::with_contexts(Clusters::Sandbox(sandbox), &kubeconfig, planner, change).await
    }

    async fn with_contexts(
        clusters: Clusters,
        kubeconfig: &Kubeconfig,
        planner: Arc<Running>,
        change: impl FnOnce(Preparation) -> Preparation,
    ) -> Self {
        let folder = Folder::new("services").unwrap();
        let file = folder.write("kubeconfig.yaml", &kubeconfig.to_string()).unwrap();
        let bare_executor = Program::Executor.prepare().arg("--kubeconfig").arg(file);

        let executor = bare_executor.clone().arg(ANY_ADAPTER).arg("--planner").arg(planner.url());
        let executor = change(executor).start_serving().await.unwrap();
        Self { planner, executor, clusters, bare_executor, _folder: folder }
    }

    /// Returns the sandbox, which has the real clusters `east` and `west`.
    #[track_caller]
    pub fn sandbox(&self) -> &'static Sandbox {
        let Clusters::Sandbox(sandbox) = self.clusters else {
            panic!("these services do not use the sandbox's clusters")
        };
        sandbox
    }

    /// Returns the cluster with controllers.
    #[track_caller]
    pub fn cluster(&self) -> &'static Cluster {
        let Clusters::WithControllers(cluster) = self.clusters else {
            panic!("these services do not use the cluster with controllers")
        };
        cluster
    }

    /// Returns the proxy of the scripted cluster `east`.
    #[track_caller]
    pub fn east(&self) -> &Proxy {
        &self.proxies()[0]
    }

    /// Returns the proxy of the scripted cluster `west`.
    #[track_caller]
    pub fn west(&self) -> &Proxy {
        &self.proxies()[1]
    }

    #[track_caller]
    fn proxies(&self) -> &[Proxy; 2] {
        let Clusters::Scripted(proxies) = &self.clusters else { panic!("the clusters are real") };
        proxies
    }

    /// Returns an administrator's access to the clusters that are not contexts of the executor.
    pub fn access(&self) -> Vec<ClusterAccess> {
        match self.clusters {
            Clusters::WithControllers(cluster) => {
                vec![client::kubeconfig("main", cluster.kubeconfig_admin().to_string())]
            }
            Clusters::Sandbox(_) | Clusters::Scripted(_) => Vec::new(),
        }
    }

    /// Prepares a further executor with the same contexts. It has no planner and allows no adapter.
    pub fn another_executor(&self) -> Preparation {
        self.bare_executor.clone()
    }

    /// Returns a client of both services.
    pub async fn client(&self) -> Client {
        self.client_of(&self.executor).await
    }

    /// Returns a client of the planner and of this executor.
    pub async fn client_of(&self, executor: &Running) -> Client {
        Client::connect(&self.planner.url(), &executor.url()).await.expect("both listen")
    }

    /// Plans a design, and runs the plan to its end.
    pub async fn run(&self, request: PlanRequest) -> Outcome {
        self.run_with(request, self.access()).await
    }

    /// Like [`Self::run`], with this access to the clusters.
    pub async fn run_with(&self, request: PlanRequest, access: Vec<ClusterAccess>) -> Outcome {
        let client = self.client().await;
        within(client.run(request, access)).await.expect("the run is reported to its end")
    }
}

/// Returns a planner that starts on first use and ends with the process. It needs no cluster.
pub async fn shared_planner() -> Arc<Running> {
    static PLANNER: OnceCell<Arc<Running>> = OnceCell::const_new();

    let start = async || Arc::new(Program::Planner.prepare().start().await.unwrap());
    PLANNER.get_or_init(start).await.clone()
}

/// Returns an executor's log once it has a message about a run or trace. Lines may be written after
/// the response.
pub async fn log_with(executor: &Running, message: &str, id: &str) -> String {
    let is_wanted = |line: &str| line.contains(message) && line.contains(id) && line.ends_with('}');
    wait_for(async || {
        let log = executor.log();
        ensure!(log.lines().any(is_wanted), "`{message}` is not logged for {id}");
        Ok(log)
    })
    .await
}
