//! The executor: receives a plan, applies it to the selected clusters, and streams each component's result as it happens,
//! followed by a summary.
//!
//! `ARCHITECTURE.md` lists what each module holds.

mod adapter;
mod addresses;
mod answers;
mod attributes;
mod cluster;
mod config;
mod core;
mod deletion;
pub mod embedded;
mod engine;
mod fields;
mod fulfil;
mod grpc;
mod helm;
mod in_use;
mod journal;
mod mask;
mod metrics;
mod objects;
mod ownership;
mod present;
pub mod proof;
mod readiness;
mod record;
mod report;
mod resume;
mod run;
mod store;
mod together;
mod user_agent;
mod wire;

pub use crate::objects::contents::Place;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use switchyard_service::{
    auth::{Auth, AuthArgs},
    config::{ByteSize, ServeArgs, duration},
    program,
    serve::{Drained, Server},
    shutdown::Shutdown,
};
use tokio::net::TcpListener;

pub use crate::adapter::allow::AddressPattern;
pub use crate::config::RunLock;
pub use crate::helm::become_helm;
use crate::{
    adapter::Adapters,
    addresses::Reach,
    cluster::access::Access,
    engine::{Engine, callers::Callers, history::Role},
};

/// Path of the method whose plan may carry the call's trace context.
const EXECUTE: &str = "/switchyard.v1.ExecutorService/Execute";

/// Paths of the methods that describe the executor and its runs, or cancel a run. They are served until the end of a drain,
/// when they are needed most.
const ABOUT_RUNS: [&str; 5] = [
    "/switchyard.v1.ExecutorService/GetCapabilities",
    "/switchyard.v1.ExecutorService/GetRun",
    "/switchyard.v1.ExecutorService/ListRuns",
    "/switchyard.v1.ExecutorService/WatchRun",
    "/switchyard.v1.ExecutorService/CancelRun",
];

/// Paths of the methods that check what their caller may do. With authentication, any other is denied.
const WITH_RULE: &[&str] = &[
    EXECUTE,
    "/switchyard.v1.ExecutorService/Compare",
    "/switchyard.v1.ExecutorService/GetCapabilities",
    "/switchyard.v1.ExecutorService/GetRun",
    "/switchyard.v1.ExecutorService/ListRuns",
    "/switchyard.v1.ExecutorService/WatchRun",
    "/switchyard.v1.ExecutorService/CancelRun",
];

/// The flags for serving, clusters, limits, helm and adapters. [`Flags`] has all of them.
#[derive(Clone, Debug, clap::Parser)]
pub struct Args {
    /// Flags that both programs have.
    #[command(flatten)]
    pub serve: ServeArgs,
    /// Kubeconfig of the executor, or several separated by colons, merged as kubectl does. Requests can name its contexts as
    /// clusters. Without it, only `in-cluster` and kubeconfigs sent in requests can be used.
    #[arg(long, env = "SWITCHYARD_KUBECONFIG", value_name = "PATH")]
    pub kubeconfig: Option<PathBuf>,
    /// Reject credentials sent in requests.
    #[arg(long, env = "SWITCHYARD_DENY_REQUEST_KUBECONFIGS")]
    pub deny_request_kubeconfigs: bool,
    /// Do not connect to loopback, link-local, private and other special addresses for an API server or adapter named in a
    /// request. Host names are checked when they are resolved. Does not apply to contexts of --kubeconfig, adapters of
    /// --adapter-allow, and helm, which fetches charts itself.
    #[arg(long, env = "SWITCHYARD_DENY_PRIVATE_ADDRESSES")]
    pub deny_private_addresses: bool,
    /// Maximum number of writes in flight per cluster and run; a request may ask for fewer. Without it, the executor adapts to
    /// what each cluster can handle. Either way, runs on one cluster share its capacity evenly.
    #[arg(long, env = "SWITCHYARD_MAX_IN_FLIGHT", value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    pub max_in_flight: Option<u16>,
    /// Maximum number of concurrent runs.
    #[arg(long, env = "SWITCHYARD_MAX_RUNS", value_name = "N", default_value_t = config::MAX_RUNS, value_parser = clap::value_parser!(u16).range(1..))]
    pub max_runs: u16,
    /// Maximum size of a plan, in bytes or with a unit such as 256MiB: its encoded size plus about 1 KiB for each step.
    #[arg(long, env = "SWITCHYARD_MAX_PLAN_BYTES", value_name = "BYTES", default_value_t = config::MAX_PLAN_BYTES)]
    pub max_plan_bytes: ByteSize,
    /// Time limit for receiving a plan, from the opening of its stream to its trailer. A stream that is silent for 5 min (10 s
    /// while 64 or more plans are being received) is ended earlier.
    #[arg(long, env = "SWITCHYARD_PLAN_TIMEOUT", value_name = "DURATION", default_value = config::PLAN_TIMEOUT, value_parser = duration)]
    pub plan_timeout: Duration,
    /// Namespace of the Leases that prevent concurrent runs of a design on one cluster, across executors. It must exist in
    /// every cluster.
    #[arg(long, env = "SWITCHYARD_LOCK_NAMESPACE", value_name = "NAME", default_value = config::LOCK_NAMESPACE, value_parser = config::namespace)]
    pub lock_namespace: String,
    /// Scope of the lock that prevents concurrent runs of a design on one cluster: `lease` for all executors, `process` for
    /// this one only.
    #[arg(long, env = "SWITCHYARD_RUN_LOCK", value_name = "HOW", value_enum, default_value_t = config::RUN_LOCK)]
    pub run_lock: RunLock,
    /// Objects that controllers create in every namespace, as RESOURCE/NAME or RESOURCE.GROUP/NAME, comma-separated. They do
    /// not prevent a namespace from being undeployed, and are deleted with it.
    #[arg(
        long,
        env = "SWITCHYARD_IN_EVERY_NAMESPACE",
        value_name = "OBJECT",
        value_delimiter = ',',
        default_value = config::IN_EVERY_NAMESPACE
    )]
    pub in_every_namespace: Vec<Place>,
    /// The helm program (3.16 or later) that installs charts for Include Dependencies. Default: the one on PATH. Without helm,
    /// components are still applied, and their prerequisites fail with HELM_MISSING. helm verifies chart hosts with
    /// SSL_CERT_FILE and SSL_CERT_DIR and connects through HTTPS_PROXY and NO_PROXY; no other environment variables are passed
    /// on to it.
    #[arg(long, env = "SWITCHYARD_HELM", value_name = "PATH")]
    pub helm: Option<PathBuf>,
    /// Adapters that may receive credentials of the executor's own clusters (contexts of --kubeconfig), as HOST:PORT,
    /// comma-separated. `*` in HOST matches any characters, `*` as PORT any port. A kubeconfig sent in a request is passed to
    /// any adapter. Default: none.
    #[arg(long, env = "SWITCHYARD_ADAPTER_ALLOW", value_name = "HOST:PORT", value_delimiter = ',')]
    pub adapter_allow: Vec<AddressPattern>,
    /// PEM file with the certificate authorities that adapters are verified with. Without it, connections to adapters are
    /// plaintext, which is what existing adapters use.
    #[arg(long, env = "SWITCHYARD_ADAPTER_CA", value_name = "PATH")]
    pub adapter_ca: Option<PathBuf>,
    /// PEM file with the client certificate for connections to adapters. Default: none.
    #[arg(long, env = "SWITCHYARD_ADAPTER_CERT", value_name = "PATH", requires_all = ["adapter_ca", "adapter_key"])]
    pub adapter_cert: Option<PathBuf>,
    /// PEM file with the private key of --adapter-cert. Default: none.
    #[arg(long, env = "SWITCHYARD_ADAPTER_KEY", value_name = "PATH", requires_all = ["adapter_ca", "adapter_cert"])]
    pub adapter_key: Option<PathBuf>,
}

impl AsRef<ServeArgs> for Args {
    fn as_ref(&self) -> &ServeArgs {
        &self.serve
    }
}

/// Executes deployment plans on Kubernetes clusters and streams the results.
// All flags of the program. New ones go here: other crates can build `Args` by a literal, which a new field would break.
#[derive(Clone, Debug, clap::Parser)]
#[non_exhaustive]
pub struct Flags {
    /// The flags for serving, clusters, limits, helm and adapters.
    #[command(flatten)]
    pub args: Args,
    /// YAML file with rules in CEL that say when objects of a kind are ready, in the shape of Flux's healthCheckExprs. They
    /// take precedence over the shipped rules. Read at the start. Default: none.
    #[arg(long, env = "SWITCHYARD_HEALTH_RULES", value_name = "FILE")]
    pub health_rules: Option<PathBuf>,
    /// Database for runs: sqlite://PATH on one machine, or postgres://… for any number of executors, which then answer for each
    /// other's runs and take them over. Default: none; runs are kept in memory.
    #[arg(long, env = "SWITCHYARD_STORE", value_name = "URL", hide_env_values = true)]
    pub store: Option<StoreUrl>,
    /// File with the keys that encrypt what is stored: 32 bytes in base64, one key a line; the first encrypts. Required for
    /// PostgreSQL. Default for SQLite: PATH.key, which is created.
    #[arg(long, env = "SWITCHYARD_STORE_KEY_FILE", value_name = "FILE", requires = "store")]
    pub store_key_file: Option<PathBuf>,
    /// How long the store keeps a run after its end.
    #[arg(long, env = "SWITCHYARD_RETENTION", value_name = "DURATION", default_value = config::RETENTION, value_parser = duration)]
    pub retention: Duration,
    /// The flags for authenticating callers.
    #[command(flatten)]
    pub auth: AuthArgs,
    /// Act as the caller on the contexts of --kubeconfig, so that each cluster's RBAC decides and its audit log names the
    /// caller. Adapters then never receive the executor's credentials. Requires --auth-cluster.
    #[arg(long, env = "SWITCHYARD_IMPERSONATE", requires_if("true", "auth_cluster"))]
    pub impersonate: bool,
    /// Maximum number of concurrent runs of one caller in this executor, including those being started. Requires
    /// --auth-cluster. Default: none; only --max-runs applies.
    #[arg(long, env = "SWITCHYARD_MAX_RUNS_PER_CALLER", value_name = "N", requires = "auth_cluster", value_parser = clap::value_parser!(u16).range(1..))]
    pub max_runs_per_caller: Option<u16>,
}

/// URL of a store. It may contain a password, so `Debug` does not show it.
#[derive(Clone)]
#[non_exhaustive]
pub struct StoreUrl(String);

impl From<String> for StoreUrl {
    fn from(url: String) -> Self {
        Self(url)
    }
}

impl std::fmt::Debug for StoreUrl {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("StoreUrl([redacted])")
    }
}

impl AsRef<ServeArgs> for Flags {
    fn as_ref(&self) -> &ServeArgs {
        &self.args.serve
    }
}

/// Like [`run_with`], with the defaults of the other [`Flags`].
///
/// # Errors
///
/// As [`run_with`].
pub async fn run(args: Args, listener: TcpListener, shutdown: Shutdown) -> Result<Drained, program::Error> {
    let retention = duration(config::RETENTION).map_err(program::Error::usage)?;
    let flags = Flags {
        args,
        health_rules: None,
        store: None,
        store_key_file: None,
        retention,
        auth: AuthArgs::default(),
        impersonate: false,
        max_runs_per_caller: None,
    };
    run_with(flags, listener, shutdown).await
}

/// Serves on `listener` until `shutdown` is requested and the drain has ended.
///
/// # Errors
///
/// Returns an error if a file named by a flag cannot be used, or if serving fails.
pub async fn run_with(flags: Flags, listener: TcpListener, shutdown: Shutdown) -> Result<Drained, program::Error> {
    let Flags { args, health_rules, store, store_key_file, retention, auth, impersonate, max_runs_per_caller } = flags;
    let Args {
        serve,
        kubeconfig,
        deny_request_kubeconfigs,
        deny_private_addresses,
        max_in_flight,
        max_runs,
        max_plan_bytes,
        plan_timeout,
        lock_namespace: namespace,
        run_lock,
        in_every_namespace,
        helm,
        adapter_allow,
        adapter_ca,
        adapter_cert,
        adapter_key,
    } = args;
    let tls = config::adapter_tls(adapter_ca.as_deref(), adapter_cert.as_deref().zip(adapter_key.as_deref()))?;
    let reach = if deny_private_addresses { Reach::Public } else { Reach::All };
    let access = Access::new(kubeconfig.as_deref(), deny_request_kubeconfigs, reach).map_err(|error| {
        let path = kubeconfig.as_deref().unwrap_or(Path::new(""));
        program::Error::usage(format!("--kubeconfig {}: {error}", path.display()))
    })?;
    let auth = Auth::new(&auth, kubeconfig.as_deref()).await?;
    if auth.is_none() && (impersonate || max_runs_per_caller.is_some()) {
        return Err(program::Error::usage("--impersonate and --max-runs-per-caller require --auth-cluster"));
    }
    let helm = config::helm(helm)?;
    let rules = config::health_rules(health_rules.as_deref())?;
    let url = store.as_ref().map(|url| url.0.as_str());
    let history = config::history(url, store_key_file.as_deref(), retention, Role::Server).await?;
    let store = history.as_ref().map(|history| history.store.clone());
    // Failing to remove old folders must not prevent the start.
    tokio::task::spawn_blocking(helm::sweep).await.ok();
    for trouble in access.problems() {
        tracing::warn!(trouble, "a context of --kubeconfig cannot be used");
    }
    let server = Server::new(&serve, shutdown.clone()).auth(auth.clone(), WITH_RULE);
    let engine = Engine::new(engine::Config {
        access,
        adapters: Adapters::new(tls, adapter_allow.clone(), reach),
        adapter_allow,
        helm,
        rules,
        everywhere: in_every_namespace.into_iter().collect(),
        lock_namespace: (run_lock == RunLock::Lease).then_some(namespace),
        max_runs: max_runs.into(),
        max_in_flight: max_in_flight.map(usize::from),
        budget: server.budget(),
        shutdown,
        history,
        callers: auth.map(|auth| Callers::new(auth, max_runs_per_caller.map(usize::from))),
        impersonates: impersonate,
    });
    let limits = grpc::Limits {
        max_message_bytes: serve.max_message_bytes(),
        max_plan_bytes: max_plan_bytes.bytes(),
        plan_timeout,
    };
    // The drain waits for streams as it does for runs.
    let tasks = engine.tasks.clone();
    let service = grpc::Executor::server(engine, limits, tasks.clone());
    let server = ABOUT_RUNS.into_iter().fold(server, Server::to_the_end);
    let drained = server.add(service).parent_in_first_message(EXECUTE).tasks(tasks).serve(listener).await?;
    if let Some(store) = store {
        // A database that does not answer must not delay the exit.
        tokio::time::timeout(Duration::from_secs(1), store.close()).await.ok();
    }
    Ok(drained)
}
