//! The executor inside the test's own process. It starts at once, and lacks only its telemetry.

use std::io;

use anyhow::Context as _;
use hyper_util::rt::TokioIo;
use switchyard_executor::{Flags, transport::run_with_connector};
use switchyard_service::{
    program::{self, Program},
    serve::{Drained, Listener},
    shutdown::Shutdown,
};
use tokio::{io::DuplexStream, net::TcpListener, sync::mpsc, task::JoinHandle};
use tonic::transport::Channel;

use crate::{
    client::Client,
    fault::{Network, memory},
};

const PROGRAM: Program =
    Program { name: "switchyard-executor", version: "test", listen: "127.0.0.1:0" };

/// An executor that serves until it is [drained](Self::drain), or until this value is dropped.
#[derive(Debug)]
pub struct Executor {
    url: String,
    /// Takes its connections, if it has no port.
    in_memory: Option<mpsc::UnboundedSender<DuplexStream>>,
    shutdown: Shutdown,
    serving: Option<JoinHandle<Result<Drained, program::Error>>>,
}

impl Executor {
    /// Starts an executor with flags of the real program.
    pub async fn start(flags: &[&str]) -> anyhow::Result<Self> {
        let flags = parse(flags)?;
        let listener = TcpListener::bind(flags.serve.listen).await?;
        let url = format!("http://{}", listener.local_addr()?);
        let shutdown = Shutdown::new();
        let serving = tokio::spawn(switchyard_executor::run(flags, listener, shutdown.clone()));
        Ok(Self { url, in_memory: None, shutdown, serving: Some(serving) })
    }

    /// Starts an executor that uses no socket, so that the test can pause time. It reaches only the
    /// proxies on `network`, and only [`Self::client`] reaches it. It must not have a store.
    pub fn in_memory(network: &Network, flags: &[&str]) -> anyhow::Result<Self> {
        let flags = parse(flags)?;
        let (connections, accepted) = mpsc::unbounded_channel();
        let listener = Listener::in_memory(accepted);

        let shutdown = Shutdown::new();
        let serving = run_with_connector(flags, listener, network.connector(), shutdown.clone());
        Ok(Self {
            url: "http://executor.invalid".to_owned(),
            in_memory: Some(connections),
            shutdown,
            serving: Some(tokio::spawn(serving)),
        })
    }

    /// Returns its URL.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Connects to it. The client has no planner.
    pub async fn client(&self) -> anyhow::Result<Client> {
        let Some(connections) = self.in_memory.clone() else {
            return Client::connect(&self.url, &self.url).await;
        };

        let connector = tower::service_fn(move |_| {
            let (ours, theirs) = memory::connection();
            let sent = connections.send(theirs).map_err(|_| io::ErrorKind::ConnectionRefused);
            std::future::ready(sent.map(|()| TokioIo::new(ours)).map_err(io::Error::from))
        });
        let channel =
            Channel::from_shared(self.url.clone())?.connect_with_connector(connector).await?;
        Ok(Client::over(channel.clone(), channel))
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

fn parse(flags: &[&str]) -> anyhow::Result<Flags> {
    program::install_crypto();
    Ok(program::parse_from::<Flags>(&PROGRAM, [&[PROGRAM.name], flags].concat())?)
}

impl Drop for Executor {
    fn drop(&mut self) {
        if let Some(serving) = &self.serving {
            serving.abort();
        }
    }
}
