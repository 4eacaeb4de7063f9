//! A planner and an executor as processes, with the clusters `east` and `west` as contexts. The
//! clusters are the shared real ones, or scripted ones of a single test.

use std::convert::identity;

use anyhow::ensure;
use switchyard_proto::v1::PlanRequest;
use tokio::sync::OnceCell;

use super::{clusters::scripted_cluster, wait::wait_for};
use crate::{
    client::{Client, Outcome},
    fault::Proxy,
    programs::{Preparation, Program, Running},
    sandbox::{Folder, Sandbox},
};

/// Both programs on the shared real clusters.
pub struct Pair {
    pub world: &'static Sandbox,
    pub planner: Running,
    pub executor: Running,
    _folder: Folder,
}

/// A log filter for everything but the frames of HTTP/2, which would cost an executor most of its
/// time.
pub const WITHOUT_FRAMES: &str = "trace,h2=info";

/// The namespace that both clusters of a [`ScriptedPair`] have.
pub const SHOP: &str = "shop";

/// Allows any adapter of the tests, including a host name that does not exist.
const ANY_ADAPTER: &str = "--adapter-allow=127.0.0.1:*,[::1]:*,*.invalid:*";

impl Pair {
    /// Returns the pair that is started on first use and ends with the process.
    pub async fn shared() -> &'static Self {
        static SHARED: OnceCell<Pair> = OnceCell::const_new();
        SHARED.get_or_init(|| async { Self::start(None).await.expect("the pair starts") }).await
    }

    /// Returns another such pair, which exports spans and logs at level trace. That takes much
    /// processor time.
    pub async fn traced() -> &'static Self {
        static TRACED: OnceCell<Pair> = OnceCell::const_new();
        let start = async || Self::start(Some(WITHOUT_FRAMES)).await.expect("the pair starts");
        TRACED.get_or_init(start).await
    }

    /// Starts a pair whose executor logs everything, for a test that searches the log for secrets.
    pub async fn logging_everything() -> Self {
        Self::start(Some("trace")).await.expect("the pair starts")
    }

    /// Starts a pair. With a log filter for the executor, both programs also export spans.
    async fn start(log: Option<&str>) -> anyhow::Result<Self> {
        let world = Sandbox::shared().await?;
        let folder = Folder::new("pair")?;
        let kubeconfig =
            folder.write("kubeconfig.yaml", &world.control_plane().kubeconfig().to_string())?;

        let mut planner = Program::Planner.prepare();
        let mut executor =
            Program::Executor.prepare().arg("--kubeconfig").arg(&kubeconfig).arg(ANY_ADAPTER);
        if let Some(log) = log {
            let otlp = world.collector().otlp_url();
            planner = planner.traced(&otlp);
            executor = executor.arg("--log").arg(log).traced(&otlp);
        }

        let planner = planner.start().await?;
        let executor = executor.arg("--planner").arg(planner.url()).start().await?;
        Ok(Self { world, planner, executor, _folder: folder })
    }

    /// Returns a client of both.
    pub async fn client(&self) -> Client {
        Client::connect(&self.planner.url(), &self.executor.url()).await.expect("both listen")
    }
}

/// The shared planner, and an executor and two scripted clusters for one test. The clusters run in
/// the test's runtime, which must not be blocked.
pub struct ScriptedPair {
    pub planner: &'static Running,
    pub executor: Running,
    pub east: Proxy,
    pub west: Proxy,
    /// An executor with the clusters as contexts, and no other flag.
    prepared: Preparation,
    _folder: Folder,
}

impl ScriptedPair {
    pub async fn start() -> Self {
        Self::start_with(identity).await
    }

    /// Starts a pair whose executor has further flags or variables.
    pub async fn start_with(change: impl FnOnce(Preparation) -> Preparation) -> Self {
        let east = Proxy::before_scripted(&scripted_cluster("east")).await.unwrap();
        let west = Proxy::before_scripted(&scripted_cluster("west")).await.unwrap();
        let folder = Folder::new("pair").unwrap();
        let kubeconfig = east.kubeconfig().merge(west.kubeconfig()).to_string();
        let kubeconfig = folder.write("kubeconfig.yaml", &kubeconfig).unwrap();

        let prepared = Program::Executor.prepare().arg("--kubeconfig").arg(kubeconfig);
        let planner = planner().await;
        let executor = prepared.clone().arg(ANY_ADAPTER).arg("--planner").arg(planner.url());
        let executor = change(executor).start_serving().await.unwrap();
        Self { planner, executor, east, west, prepared, _folder: folder }
    }

    /// Prepares a further executor with the same contexts. It has no planner and allows no adapter.
    pub fn another_executor(&self) -> Preparation {
        self.prepared.clone()
    }

    /// Returns a client of both.
    pub async fn client(&self) -> Client {
        self.client_of(&self.executor).await
    }

    /// Returns a client of the planner and of this executor.
    pub async fn client_of(&self, executor: &Running) -> Client {
        Client::connect(&self.planner.url(), &executor.url()).await.expect("both listen")
    }

    /// Plans a design, and runs the plan to its end.
    pub async fn run(&self, request: PlanRequest) -> Outcome {
        self.client().await.run(request, vec![]).await.expect("the run is reported to its end")
    }
}

/// Returns a planner that is started on first use and ends with the process. It needs no cluster.
pub async fn planner() -> &'static Running {
    static PLANNER: OnceCell<Running> = OnceCell::const_new();
    PLANNER
        .get_or_init(|| async { Program::Planner.prepare().start().await.expect("it starts") })
        .await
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
