//! Kubernetes, a collector of traces and PostgreSQL on this machine, for the duration of a test
//! binary.

use std::io::Write as _;

use anyhow::anyhow;
use tokio::sync::OnceCell;

pub mod audit;
pub(crate) mod cache;
pub mod certs;
mod cluster;
mod collector;
mod conda;
mod control_plane;
mod controllers;
mod etcd;
mod folder;
pub(crate) mod gobuild;
mod guardian;
pub mod helmfile;
pub(crate) mod http;
mod jaeger;
mod kubeconfig;
mod metrics;
mod node;
mod ports;
mod postgres;
pub(crate) mod process;
pub(crate) mod progress;
mod prometheus;
pub mod sops;
pub mod suite;
pub(crate) mod tools;
mod trace;

pub use cluster::Cluster;
pub use collector::Collector;
pub use control_plane::{Builder, ControlPlane};
pub use etcd::Etcd;
pub use folder::Folder;
pub use gobuild::target_folder;
pub use jaeger::Jaeger;
pub use kubeconfig::{Credential, Kubeconfig, client_config};
pub use metrics::Metrics;
pub use node::{Image, Node};
pub use ports::closed_address;
pub use postgres::Postgres;
pub use process::{Ended, Process, is_alive};
pub(crate) use process::{POLL, START};
pub use prometheus::Prometheus;
pub use tools::{Tool, Toolbox, are_pinned, use_pinned};
pub use trace::{Link, Span, SpanEvent, Trace};

/// The environment that all tests of one binary share: the clusters `east` and `west` on one etcd,
/// and a collector that receives their spans.
#[derive(Debug)]
pub struct Sandbox {
    control_plane: ControlPlane,
    collector: Collector,
}

impl Sandbox {
    /// Token of the user `operator` on both clusters, which has no rights until a test grants some.
    pub const OPERATOR_TOKEN: &str = "operator-token";

    /// Returns the shared sandbox. The first call starts it, and it ends with the process.
    ///
    /// If the start fails, all later calls return the same error at once instead of trying again.
    pub async fn shared() -> anyhow::Result<&'static Self> {
        static SHARED: OnceCell<Result<Sandbox, String>> = OnceCell::const_new();
        SHARED
            .get_or_init(|| async { Self::start().await.map_err(|error| format!("{error:#}")) })
            .await
            .as_ref()
            .map_err(|error| anyhow!("{error}"))
    }

    /// Starts a sandbox for the caller alone.
    pub async fn start() -> anyhow::Result<Self> {
        let collector = Collector::start().await?;
        let control_plane = ControlPlane::builder()
            .cluster("east")
            .cluster("west")
            .tracing(&collector.otlp_endpoint())
            .audit()
            .token_user(Self::OPERATOR_TOKEN, "operator", &[])
            .start()
            .await?;
        Ok(Self { control_plane, collector })
    }

    /// Returns the cluster `east`.
    pub fn east(&self) -> &Cluster {
        &self.control_plane.clusters()[0]
    }

    /// Returns the cluster `west`.
    pub fn west(&self) -> &Cluster {
        &self.control_plane.clusters()[1]
    }

    /// Returns the control plane of both clusters.
    pub fn control_plane(&self) -> &ControlPlane {
        &self.control_plane
    }

    /// Returns the collector that receives all spans.
    pub fn collector(&self) -> &Collector {
        &self.collector
    }
}

/// Writes a line to standard error at once. The test harness captures the output of `eprintln!`.
pub fn report(line: &str) {
    let mut stderr = std::io::stderr().lock();
    // Errors are ignored, for example if standard error is closed.
    writeln!(stderr, "{line}").ok();
}
