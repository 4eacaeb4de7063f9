//! A planner and an executor that export their spans, for tests that need no API server's spans.

use switchyard_tests::{
    client::Client,
    programs::{Program, Running},
    sandbox::Collector,
};
use tokio::sync::OnceCell;

/// Both programs and their collector. The executor has no clusters of its own.
pub(crate) struct TelemetryFixture {
    pub(crate) collector: Collector,
    pub(crate) executor: Running,
    planner: Running,
}

impl TelemetryFixture {
    /// Returns the programs, which are started on first use and end with the process.
    pub(crate) async fn shared() -> &'static Self {
        static TRACED: OnceCell<TelemetryFixture> = OnceCell::const_new();
        TRACED.get_or_init(|| async { Self::start().await.expect("the programs start") }).await
    }

    async fn start() -> anyhow::Result<Self> {
        let collector = Collector::start().await?;
        let otlp = collector.otlp_url();

        let planner = Program::Planner.prepare().traced(&otlp).start().await?;
        let executor = Program::Executor.prepare().arg("--adapter-allow=127.0.0.1:*");
        let executor = executor.traced(&otlp).start().await?;
        Ok(Self { collector, executor, planner })
    }

    /// Returns a client of both.
    pub(crate) async fn client(&self) -> Client {
        Client::connect(&self.planner.url(), &self.executor.url()).await.expect("both listen")
    }
}
