//! The flags of the program.

use std::{
    path::PathBuf,
    time::{Duration, SystemTime},
};

use switchyard_service::{
    auth::AuthArgs,
    config::{ByteSize, ServeArgs},
};

use super::config::{self, RunLock};
use crate::{clients::adapter::allow::AddressPattern, kubernetes::objects::contents::Place};

/// Executes deployment plans on Kubernetes clusters and streams the results.
#[derive(Clone, clap::Parser)]
pub struct Flags {
    /// Flags that both programs have.
    #[command(flatten)]
    pub serve: ServeArgs,
    /// Kubeconfig of the executor, or several separated by colons, merged as kubectl does. Requests
    /// can name its contexts as clusters. Without it, only `in-cluster` and kubeconfigs sent in
    /// requests can be used.
    #[arg(long, env = "SWITCHYARD_KUBECONFIG", value_name = "PATH")]
    pub kubeconfig: Option<PathBuf>,
    /// Reject credentials sent in requests.
    #[arg(long, env = "SWITCHYARD_DENY_REQUEST_KUBECONFIGS")]
    pub(crate) deny_request_kubeconfigs: bool,
    /// Do not connect to loopback, private and other special addresses for an API server or adapter
    /// named in a request. Link-local addresses are always refused. Host names are checked when
    /// they are resolved. Does not apply to contexts of --kubeconfig, adapters of --adapter-allow,
    /// and helm, which fetches charts itself.
    #[arg(long, env = "SWITCHYARD_DENY_PRIVATE_ADDRESSES")]
    pub(crate) deny_private_addresses: bool,
    /// Maximum number of writes in flight per cluster and run; a request may ask for fewer. Without
    /// it, the executor adapts to what each cluster can handle. Either way, runs on one cluster
    /// share its capacity evenly.
    #[arg(
        long,
        env = "SWITCHYARD_MAX_IN_FLIGHT",
        value_name = "N",
        value_parser = clap::value_parser!(u16).range(1..),
    )]
    pub max_in_flight: Option<u16>,
    /// Maximum number of concurrent runs.
    #[arg(
        long,
        env = "SWITCHYARD_MAX_RUNS",
        value_name = "N",
        default_value_t = config::MAX_RUNS,
        value_parser = clap::value_parser!(u16).range(1..),
    )]
    pub max_runs: u16,
    /// Maximum size of a plan, in bytes or with a unit such as 256MiB: its encoded size plus about
    /// 1 KiB for each step.
    #[arg(
        long,
        env = "SWITCHYARD_MAX_PLAN_BYTES",
        value_name = "BYTES",
        default_value_t = config::MAX_PLAN_BYTES,
    )]
    pub max_plan_bytes: ByteSize,
    /// Time limit for receiving a plan, from the opening of its stream to its trailer. A stream
    /// that is silent for 5 min (10 s while 64 or more plans are being received) is ended earlier.
    #[arg(
        long,
        env = "SWITCHYARD_PLAN_TIMEOUT",
        value_name = "DURATION",
        default_value = config::PLAN_TIMEOUT,
        value_parser = humantime::parse_duration,
    )]
    pub(crate) plan_timeout: Duration,
    /// Namespace of the Leases that prevent concurrent runs of a design on one cluster, across
    /// executors. It must exist in every cluster.
    #[arg(
        long,
        env = "SWITCHYARD_LOCK_NAMESPACE",
        value_name = "NAME",
        default_value = config::LOCK_NAMESPACE,
        value_parser = config::namespace,
    )]
    pub lock_namespace: String,
    /// Scope of the lock that prevents concurrent runs of a design on one cluster: `lease` for all
    /// executors, `process` for this one only.
    #[arg(
        long,
        env = "SWITCHYARD_RUN_LOCK",
        value_name = "HOW",
        value_enum,
        default_value_t = config::RUN_LOCK,
    )]
    pub run_lock: RunLock,
    /// Objects that controllers create in every namespace, as RESOURCE/NAME or RESOURCE.GROUP/NAME,
    /// comma-separated. They do not prevent a namespace from being undeployed, and are deleted with
    /// it.
    #[arg(
        long,
        env = "SWITCHYARD_IN_EVERY_NAMESPACE",
        value_name = "OBJECT",
        value_delimiter = ',',
        default_value = config::IN_EVERY_NAMESPACE
    )]
    pub(crate) in_every_namespace: Vec<Place>,
    /// The helm program (3.16 or later) that installs charts for Include Dependencies. Default: the
    /// one on PATH. Without helm, components are still applied, and their prerequisites fail with
    /// HELM_MISSING. helm verifies chart hosts with SSL_CERT_FILE and SSL_CERT_DIR and connects
    /// through HTTPS_PROXY and NO_PROXY; no other environment variables are passed on to it.
    #[arg(long, env = "SWITCHYARD_HELM", value_name = "PATH")]
    pub helm: Option<PathBuf>,
    /// Adapters that may receive cluster credentials, as HOST:PORT, comma-separated. `*` in HOST
    /// matches any characters, `*` as PORT any port. A kubeconfig in a request also goes to the
    /// adapters of that request's design. Default: none.
    #[arg(long, env = "SWITCHYARD_ADAPTER_ALLOW", value_name = "HOST:PORT", value_delimiter = ',')]
    pub adapter_allow: Vec<AddressPattern>,
    /// PEM file with the certificate authorities that adapters are verified with. Without it,
    /// connections to adapters are plaintext, which is what existing adapters use.
    #[arg(long, env = "SWITCHYARD_ADAPTER_CA", value_name = "PATH")]
    pub adapter_ca: Option<PathBuf>,
    /// PEM file with the client certificate for connections to adapters. Default: none.
    #[arg(
        long,
        env = "SWITCHYARD_ADAPTER_CERT",
        value_name = "PATH",
        requires_all = ["adapter_ca", "adapter_key"],
    )]
    pub(crate) adapter_cert: Option<PathBuf>,
    /// PEM file with the private key of --adapter-cert. Default: none.
    #[arg(
        long,
        env = "SWITCHYARD_ADAPTER_KEY",
        value_name = "PATH",
        requires_all = ["adapter_ca", "adapter_cert"],
    )]
    pub(crate) adapter_key: Option<PathBuf>,
    /// YAML file with rules in CEL that say when objects of a kind are ready, in the shape of
    /// Flux's healthCheckExprs. They take precedence over the shipped rules. Read at the start.
    /// Default: none.
    #[arg(long, env = "SWITCHYARD_HEALTH_RULES", value_name = "FILE")]
    pub health_rules: Option<PathBuf>,
    /// YAML file with the URLs of Prometheus that the checks of rollouts may name, as a list whose
    /// items have `url`, and may have `tokenFile`, `ca` and `headers`. Read at the start. Default:
    /// none; checks can name only a Service in each cluster.
    #[arg(long, env = "SWITCHYARD_PROMETHEUS_CONFIG", value_name = "FILE")]
    pub prometheus_config: Option<PathBuf>,
    /// YAML file with the webhooks that are told when a rollout waits for a person, goes back or
    /// ends, as a list whose items have `name` and `url`, and a `secret` for signatures. Read at
    /// the start. Requires --store. Default: none.
    #[arg(long, env = "SWITCHYARD_WEBHOOKS", value_name = "FILE", requires = "store")]
    pub webhooks: Option<PathBuf>,
    /// Database for runs: sqlite://PATH on one machine, or postgres://… for any number of
    /// executors, which then answer for each other's runs and take them over. Default: none; runs
    /// are kept in memory.
    #[arg(long, env = "SWITCHYARD_STORE", value_name = "URL", hide_env_values = true)]
    pub store: Option<StoreUrl>,
    /// File with the keys that encrypt what is stored: 32 bytes in base64, one key a line; the
    /// first encrypts. Required for PostgreSQL. Default for SQLite: PATH.key, which is created.
    #[arg(long, env = "SWITCHYARD_STORE_KEY_FILE", value_name = "FILE", requires = "store")]
    pub store_key_file: Option<PathBuf>,
    /// How long the store keeps a run after its end. The last successful runs of each deployment
    /// are kept longer.
    #[arg(
        long,
        env = "SWITCHYARD_RETENTION",
        value_name = "DURATION",
        default_value = config::RETENTION,
        value_parser = humantime::parse_duration,
    )]
    pub retention: Duration,
    /// Time at which the store was restored from a backup, such as 2026-12-28T09:00:00Z. Runs that
    /// began before it are ended instead of continued. Later runs are not affected, so the flag can
    /// stay. Default: none.
    #[arg(
        long,
        env = "SWITCHYARD_RESTORED_AT",
        value_name = "TIME",
        requires = "store",
        value_parser = config::past_time,
    )]
    pub restored_at: Option<SystemTime>,
    /// Planner that makes the plans for Deploy, as HOST:PORT or a URL. Without a scheme it is
    /// reached over TLS, except on loopback. It gets each caller's bearer token, but in plaintext
    /// only on loopback. Default: none; Deploy is refused.
    #[arg(long, env = "SWITCHYARD_PLANNER", value_name = "ADDRESS")]
    pub planner: Option<String>,
    /// PEM file with the certificate authorities that the planner is verified with, reloaded when
    /// it changes. Default: those of the system.
    #[arg(long, env = "SWITCHYARD_PLANNER_CA", value_name = "PATH", requires = "planner")]
    pub planner_ca: Option<PathBuf>,
    /// PEM file with the client certificate for the planner, reloaded when it changes. Default:
    /// none.
    #[arg(
        long,
        env = "SWITCHYARD_PLANNER_CERT",
        value_name = "PATH",
        requires_all = ["planner", "planner_key"],
    )]
    pub planner_cert: Option<PathBuf>,
    /// PEM file with the private key of --planner-cert. Default: none.
    #[arg(long, env = "SWITCHYARD_PLANNER_KEY", value_name = "PATH", requires = "planner_cert")]
    pub planner_key: Option<PathBuf>,
    /// Time limit for the planner to send the whole plan of a Deploy.
    #[arg(
        long,
        env = "SWITCHYARD_PLANNER_TIMEOUT",
        value_name = "DURATION",
        default_value = config::PLANNER_TIMEOUT,
        value_parser = humantime::parse_duration,
    )]
    pub(crate) planner_timeout: Duration,
    /// The flags for authenticating callers.
    #[command(flatten)]
    pub auth: AuthArgs,
    /// Act as the caller on the contexts of --kubeconfig, so that each cluster's RBAC decides and
    /// its audit log names the caller. Adapters then never receive the executor's credentials.
    /// With --impersonate=false, a permitted caller has all rights of the executor. Default: true
    /// with --auth-cluster.
    #[arg(
        long,
        env = "SWITCHYARD_IMPERSONATE",
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        requires_if("true", "auth_cluster"),
    )]
    pub impersonate: Option<bool>,
    /// Maximum number of concurrent runs of one caller in this executor, including those being
    /// started. Requires --auth-cluster. Default: none; only --max-runs applies.
    #[arg(
        long,
        env = "SWITCHYARD_MAX_RUNS_PER_CALLER",
        value_name = "N",
        requires = "auth_cluster",
        value_parser = clap::value_parser!(u16).range(1..),
    )]
    pub(crate) max_runs_per_caller: Option<u16>,
}

/// URL of a store. It may contain a password, so `Debug` does not show it.
#[derive(Clone, derive_more::From, derive_more::Debug)]
#[debug("StoreUrl([redacted])")]
pub struct StoreUrl(pub(super) String);

impl AsRef<ServeArgs> for Flags {
    fn as_ref(&self) -> &ServeArgs {
        &self.serve
    }
}
