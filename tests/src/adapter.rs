//! The reference adapter in `sandbox/go/adapter`: a grpc-go server that writes to the clusters it
//! is given, and misbehaves on demand in the ways that real adapters do.

use std::{
    ffi::{OsStr, OsString},
    fs,
    net::SocketAddr,
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::{Context as _, bail};
use prost_types::{Value, value::Kind};
use serde::Deserialize;
use switchyard_proto::v1::{AdapterProtocol, Model, Registrant, Registry};

use crate::sandbox::{Folder, Process, START, Tool, Toolbox};

const POLL: Duration = Duration::from_millis(20);

/// Settings for starting the adapter. Without knobs it behaves correctly.
#[derive(Debug, Clone, Default)]
pub struct Preparation {
    knobs: Vec<OsString>,
    listen: Option<SocketAddr>,
    otlp: Option<String>,
}

impl Preparation {
    /// Adds a flag for misbehaviour, such as `--fail-empty` or `--slow=2s`; the adapter's `--help`
    /// lists them.
    #[must_use]
    pub fn knob(mut self, knob: impl AsRef<OsStr>) -> Self {
        self.knobs.push(knob.as_ref().to_owned());
        self
    }

    /// Sets the address to listen on. By default the kernel chooses a port.
    #[must_use]
    pub fn at(self, address: SocketAddr) -> Self {
        Self { listen: Some(address), ..self }
    }

    /// Makes it send its spans to `otlp` (a URL), as the service `adapter`.
    #[must_use]
    pub fn traced(self, otlp: &str) -> Self {
        Self { otlp: Some(otlp.to_owned()), ..self }
    }

    /// Starts the adapter and waits until it has written its address.
    pub async fn start(self) -> anyhow::Result<Adapter> {
        let Self { knobs, listen, otlp } = self;
        let folder = Folder::new("adapter")?;
        let calls = folder.path().join("calls");
        let mut command = Toolbox::get(&[Tool::Adapter]).await?.command(Tool::Adapter)?;
        command
            .arg("--listen")
            .arg(listen.map_or_else(|| "127.0.0.1:0".to_owned(), |address| address.to_string()));
        command
            .arg("--port-file")
            .arg(folder.path().join("address"))
            .arg("--call-log")
            .arg(&calls)
            .args(knobs);
        command.env_remove("OTEL_EXPORTER_OTLP_ENDPOINT").env_remove("KUBECONFIG");
        if let Some(otlp) = otlp {
            command.env("OTEL_EXPORTER_OTLP_ENDPOINT", otlp).env("OTEL_SERVICE_NAME", "adapter");
        }
        let mut process = Process::start("adapter", &command, &folder.path().join("log"))?;
        let deadline = Instant::now() + START;
        let address = loop {
            let written = fs::read_to_string(folder.path().join("address"));
            if let Some(address) = written.ok().and_then(|text| text.trim().parse().ok()) {
                break address;
            }
            process.check_running()?;
            if Instant::now() >= deadline {
                bail!(
                    "the adapter did not write its address within {START:?}:\n{}",
                    process.log_tail()
                );
            }
            tokio::time::sleep(POLL).await;
        };
        Ok(Adapter { process, address, calls, folder })
    }
}

/// An adapter that runs until this value is dropped.
#[derive(Debug)]
pub struct Adapter {
    process: Process,
    address: SocketAddr,
    calls: PathBuf,
    folder: Folder,
}

/// One line of the adapter's log.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(default)]
#[derive(Default)]
pub struct Entry {
    /// `connection`, `call`, `written` (the requested change has been made) or `end`.
    pub event: String,
    /// Id of the call.
    pub id: u64,
    /// `Provision` or `ProcessOAM`.
    pub method: String,
    /// Names of the components.
    pub names: Vec<String>,
    /// Whether the components are removed.
    pub delete_op: bool,
    /// User name in the request.
    pub username: String,
    /// Number of kubeconfigs in the request.
    pub kubeconfigs: usize,
    /// URLs of the clusters in each kubeconfig.
    pub servers: Vec<Vec<String>>,
    /// Time until the call's deadline, in milliseconds.
    pub deadline: Option<u64>,
    /// The `traceparent` header.
    pub traceparent: String,
    /// Id of the run that the call belongs to.
    pub run: String,
    /// Id of the step that the call belongs to.
    pub step: String,
    /// Compression of the request; empty if there was none.
    pub compression: String,
    /// Number of calls in progress, including this one.
    pub running: u64,
    /// The component in the request.
    pub component: serde_json::Value,
    /// Status code of the call.
    pub code: String,
    /// Whether the caller had gone away.
    pub left: bool,
}

impl Adapter {
    /// Returns the default settings for a start.
    pub fn prepare() -> Preparation {
        Preparation::default()
    }

    /// Returns the address it listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the process, to stop it or to check whether it has ended.
    pub fn process(&mut self) -> &mut Process {
        &mut self.process
    }

    /// Returns the adapter's temporary folder, which is removed with this value.
    pub fn folder(&self) -> &Folder {
        &self.folder
    }

    /// Returns the text of its log, for example to search it for secrets.
    pub fn call_log(&self) -> String {
        fs::read_to_string(&self.calls).unwrap_or_default()
    }

    /// Returns the entries of its log so far.
    pub fn entries(&self) -> Vec<Entry> {
        let log = self.call_log();
        // The last line may still be incomplete.
        let whole = log.rfind('\n').map_or("", |end| &log[..end]);
        whole
            .lines()
            .map(|line| serde_json::from_str(line).expect("the adapter writes JSON lines"))
            .collect()
    }

    /// Returns the calls so far that did not end as UNIMPLEMENTED.
    pub fn calls(&self) -> Vec<Entry> {
        let entries = self.entries().into_iter();
        entries.filter(|entry| entry.event == "call" && entry.code != "Unimplemented").collect()
    }

    /// Waits for an entry, at most `limit`.
    pub async fn wait_for(
        &self,
        limit: Duration,
        mut wanted: impl FnMut(&Entry) -> bool,
    ) -> anyhow::Result<Entry> {
        let deadline = Instant::now() + limit;
        loop {
            if let Some(entry) = self.entries().into_iter().find(&mut wanted) {
                return Ok(entry);
            }
            if Instant::now() >= deadline {
                bail!("the adapter's log has no such entry after {limit:?}:\n{}", self.call_log());
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Kills the adapter and returns the address it listened on.
    pub fn kill(mut self) -> SocketAddr {
        self.process.kill();
        self.address
    }
}

/// Returns a registry in which the registrant `mesh` at this address stands behind the model
/// `mesh`.
pub fn registry(address: SocketAddr, protocol: AdapterProtocol) -> Registry {
    registry_at(&address.ip().to_string(), address.port().into(), protocol)
}

/// Returns the same registry for an address that need not be usable.
pub fn registry_at(host: &str, port: f64, protocol: AdapterProtocol) -> Registry {
    let registrant = Registrant {
        name: "mesh".into(),
        kind: "meshery".into(),
        host: host.into(),
        port: Some(Value { kind: Some(Kind::NumberValue(port)) }),
        protocol: protocol.into(),
    };
    let model = Model { name: "mesh".into(), registrant: "mesh".into(), ..Model::default() };
    Registry { registrants: vec![registrant], models: vec![model], ..Registry::default() }
}

/// Returns an address that nothing listens on.
pub fn free_address() -> anyhow::Result<SocketAddr> {
    let listener =
        std::net::TcpListener::bind("127.0.0.1:0").context("failed to find a free port")?;
    Ok(listener.local_addr()?)
}
