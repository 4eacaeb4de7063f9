//! One traced planner and one traced executor for all tests of this binary, with the shared
//! clusters as contexts.

use std::sync::LazyLock;

use switchyard_tests::{
    client::Client,
    programs::{Program, Running},
    sandbox::{Folder, Sandbox},
};
use tokio::sync::OnceCell;

use crate::world::LIMIT;

/// Both programs and their environment.
pub(crate) struct Pair {
    pub(crate) world: &'static Sandbox,
    pub(crate) planner: Running,
    pub(crate) executor: Running,
    _folder: Folder,
}

/// A log filter for everything but the frames of HTTP/2, which would cost an executor most of its
/// time.
pub(crate) const WITHOUT_FRAMES: &str = "trace,h2=info";

static PAIR: LazyLock<OnceCell<Pair>> = LazyLock::new(OnceCell::new);

impl Pair {
    /// Returns the executor's log once it has a message about a run or trace. Lines may be written
    /// after the response.
    pub(crate) async fn log_with(&self, message: &str, id: &str) -> String {
        let deadline = std::time::Instant::now() + LIMIT;
        loop {
            let log = self.executor.log();
            if log
                .lines()
                .any(|line| line.contains(message) && line.contains(id) && line.ends_with('}'))
            {
                return log;
            }
            assert!(std::time::Instant::now() < deadline, "`{message}` is not logged for {id}");
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    }

    /// Returns the pair, which is started on first use and ends with the process.
    pub(crate) async fn shared() -> &'static Self {
        PAIR.get_or_init(|| async { Self::start(WITHOUT_FRAMES).await.expect("the pair starts") })
            .await
    }

    /// Starts a pair whose executor logs everything, for a test that searches the log for secrets.
    pub(crate) async fn logging_everything() -> Self {
        Self::start("trace").await.expect("the pair starts")
    }

    async fn start(log: &str) -> anyhow::Result<Self> {
        let world = Sandbox::shared().await?;
        let folder = Folder::new("pair")?;
        let kubeconfig =
            folder.write("kubeconfig.yaml", &world.control_plane().kubeconfig().to_string())?;
        let otlp = world.collector().otlp_url();
        let planner = Program::Planner.prepare().traced(&otlp).start().await?;
        let executor = Program::Executor
            .prepare()
            .arg("--kubeconfig")
            .arg(&kubeconfig)
            // Any adapter of the tests, including a host name that does not exist.
            .arg("--adapter-allow=127.0.0.1:*,[::1]:*,*.invalid:*")
            .arg("--log")
            .arg(log)
            .traced(&otlp)
            .start()
            .await?;
        Ok(Self { world, planner, executor, _folder: folder })
    }

    /// Returns a client of both.
    pub(crate) async fn client(&self) -> Client {
        Client::connect(&self.planner.url(), &self.executor.url()).await.expect("both listen")
    }
}
