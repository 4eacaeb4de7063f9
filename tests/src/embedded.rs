//! The executor inside the test's own process. It starts at once, and lacks only its telemetry.

use anyhow::Context as _;
use switchyard_executor::Flags;
use switchyard_service::{
    program::{self, Program},
    serve::Drained,
    shutdown::Shutdown,
};
use tokio::{net::TcpListener, task::JoinHandle};

use crate::client::Client;

const PROGRAM: Program =
    Program { name: "switchyard-executor", version: "test", listen: "127.0.0.1:0" };

/// An executor that serves until it is [drained](Self::drain), or until this value is dropped.
#[derive(Debug)]
pub struct Executor {
    url: String,
    shutdown: Shutdown,
    serving: Option<JoinHandle<Result<Drained, program::Error>>>,
}

impl Executor {
    /// Starts an executor with flags of the real program.
    pub async fn start(flags: &[&str]) -> anyhow::Result<Self> {
        program::install_crypto();
        let flags = program::parse_from::<Flags>(&PROGRAM, [&[PROGRAM.name], flags].concat())?;
        let listener = TcpListener::bind(flags.args.serve.listen).await?;
        let url = format!("http://{}", listener.local_addr()?);
        let shutdown = Shutdown::new();
        let serving =
            tokio::spawn(switchyard_executor::run_with(flags, listener, shutdown.clone()));
        Ok(Self { url, shutdown, serving: Some(serving) })
    }

    /// Returns its URL.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Connects to it. The client has no planner.
    pub async fn client(&self) -> anyhow::Result<Client> {
        Client::connect(&self.url, &self.url).await
    }

    /// Returns the handle that signals trigger in the real program.
    pub fn shutdown(&self) -> &Shutdown {
        &self.shutdown
    }

    /// Drains it and returns the result.
    pub async fn drain(mut self) -> anyhow::Result<Drained> {
        self.shutdown.drain();
        let serving = self.serving.take().context("the executor has been drained already")?;
        Ok(serving.await??)
    }
}

impl Drop for Executor {
    fn drop(&mut self) {
        if let Some(serving) = &self.serving {
            serving.abort();
        }
    }
}
