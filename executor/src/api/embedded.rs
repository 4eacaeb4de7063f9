//! The executor inside another program, such as the `switchyard` command.
//!
//! It opens no listening socket, and installs neither a tracing subscriber nor a signal handler. A
//! program that installs charts calls [`helm::become_helm`] first in its `main`.

use std::{path::PathBuf, sync::Arc, time::Duration};

use switchyard_service::{Shutdown, budget::Budget, config::MAX_HELD_BYTES, helm, program};
use tokio_util::task::TaskTracker;
use tonic::service::Routes;

pub use crate::{
    api::config::StartError,
    mask::{is_secret_variable, number_spellings},
    policy::diff::whole::Masker,
};
use crate::{
    api::{
        config::{self, RunLock},
        grpc,
    },
    clients::{
        adapter::{Adapters, allow::AddressPattern},
        addresses::Reach,
        prometheus::UnlistedUrlPolicy,
    },
    engine::{
        self, Engine,
        callers::Callers,
        history::ProgramKind,
        preflight::{self, EarlyPreflight},
        rollouts::Rollouts,
    },
    kubernetes::client::{
        access::{Access, AccessSource},
        kept::ConnectionUse,
        plugin::PluginUser,
    },
};

/// Settings of an [`Embedded`] executor. The defaults are those of the flags in
/// [`Flags`](crate::Flags).
#[derive(Clone, derive_more::Debug)]
#[non_exhaustive]
// The URL of the store may contain a password.
#[debug("Settings {{ kubeconfig: {kubeconfig:?}, .. }}")]
pub struct Settings {
    /// The kubeconfig, or several separated by colons, merged as kubectl does. Files that do not
    /// exist are skipped.
    pub kubeconfig: Option<PathBuf>,
    /// Namespace of the Leases that prevent concurrent runs of a design on one cluster.
    pub lock_namespace: String,
    /// Scope of that lock.
    pub run_lock: RunLock,
    /// The helm program; `None` uses the one on `PATH`.
    pub helm: Option<PathBuf>,
    /// Adapters that may receive credentials of the kubeconfig.
    pub adapter_allow: Vec<AddressPattern>,
    /// PEM file with the certificate authorities of adapters; `None` means plaintext.
    pub adapter_ca: Option<PathBuf>,
    /// File with health rules, which add to the shipped ones.
    pub health_rules: Option<PathBuf>,
    /// File with the credentials for URLs of Prometheus. Checks may name other URLs too, which get
    /// none.
    pub prometheus_config: Option<PathBuf>,
    /// File with the webhooks that get the events of rollouts. It needs a store. See
    /// [`Embedded::send_events`].
    pub webhooks: Option<PathBuf>,
    /// Whether exec plugins get this process's standard input and standard error, so that a person
    /// can log in. Set it only if standard input is a terminal that nothing else reads.
    pub interactive: bool,
    /// URL of the store for runs that may change something; `None` keeps them in memory. Runs that
    /// another program has left there are ended when runs are read, and never continued.
    pub store: Option<String>,
    /// File with the keys of the store; `None` is the one beside an SQLite database.
    pub store_key_file: Option<PathBuf>,
    /// How long the store keeps a run after its end.
    pub retention: Duration,
    /// Memory that one plan may take, in bytes.
    pub max_plan_bytes: usize,
    /// Memory that all plans and events may take together, in bytes.
    pub max_held_bytes: usize,
}

/// Reason why the cluster of a context cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ClusterError(tower::BoxError);

/// An executor in this process. End it with [`finish`](Self::finish).
#[derive(derive_more::Debug)]
#[debug("Embedded")]
pub struct Embedded {
    engine: Arc<Engine>,
    ahead: Arc<EarlyPreflight>,
    /// `None` without a store.
    rollouts: Option<Arc<Rollouts>>,
    routes: Routes,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            kubeconfig: None,
            lock_namespace: config::LOCK_NAMESPACE.into(),
            run_lock: config::RUN_LOCK,
            helm: None,
            adapter_allow: Vec::new(),
            adapter_ca: None,
            health_rules: None,
            prometheus_config: None,
            webhooks: None,
            interactive: false,
            store: None,
            store_key_file: None,
            retention: humantime::parse_duration(config::RETENTION).expect("the default is valid"),
            max_plan_bytes: config::MAX_PLAN_BYTES.bytes(),
            max_held_bytes: MAX_HELD_BYTES.bytes(),
        }
    }
}

impl Embedded {
    /// Reads the kubeconfig and starts the executor. No cluster is contacted before a plan or
    /// [`connect`](Self::connect) names it.
    ///
    /// # Errors
    ///
    /// Fails if a setting is invalid, or names a file or a store that cannot be used.
    pub async fn start(settings: Settings) -> Result<Self, StartError> {
        let Settings {
            kubeconfig,
            lock_namespace,
            run_lock,
            helm,
            adapter_allow,
            adapter_ca,
            health_rules,
            prometheus_config,
            webhooks,
            interactive,
            store,
            store_key_file,
            retention,
            max_plan_bytes,
            max_held_bytes,
        } = settings;
        program::install_crypto();
        let lock_namespace = config::namespace(&lock_namespace).map_err(|why| {
            program::Error::usage(format!("--lock-namespace {lock_namespace}: {why}"))
        })?;
        let tls = config::adapter_tls(adapter_ca.as_deref(), None)?;
        let user = if interactive { PluginUser::AtTerminal } else { PluginUser::Local };
        let access = Access::of_user(kubeconfig.as_deref(), user).map_err(|error| {
            program::Error::usage(format!("{}: {error}", kubeconfig.unwrap_or_default().display()))
        })?;
        let default_objects = config::IN_EVERY_NAMESPACE
            .split(',')
            .map(|object| object.parse().expect("the default is valid"));
        let webhooks = config::webhooks(webhooks.as_deref())?;
        let engine = engine::open(engine::Config {
            access,
            adapters: Adapters::new(tls, adapter_allow.clone(), Reach::All),
            adapter_allow,
            helm: config::helm(helm)?,
            prometheus: config::prometheus(
                prometheus_config.as_deref(),
                UnlistedUrlPolicy::Allowed,
            )?,
            rules: config::health_rules(health_rules.as_deref())?,
            default_objects: default_objects.collect(),
            lock_namespace: (run_lock == RunLock::Lease).then_some(lock_namespace),
            max_runs: config::MAX_RUNS.into(),
            max_in_flight: None,
            budget: Budget::new(max_held_bytes),
            shutdown: Shutdown::new(),
            grace: Duration::ZERO,
            history: config::history(
                store.as_deref(),
                store_key_file.as_deref(),
                retention,
                ProgramKind::Command,
                webhooks,
            )
            .await?,
            callers: Callers::default(),
        });
        // In the background, because the folder for temporary files can be large.
        engine.tasks.spawn_blocking(helm::sweep);
        let max_bytes = config::MAX_PLAN_BYTES.bytes();
        let timeout =
            humantime::parse_duration(config::PLAN_TIMEOUT).expect("the default is valid");
        let incoming = grpc::Incoming::new(engine.clone(), max_plan_bytes, timeout);
        let rollouts = Rollouts::open(&engine);
        let ahead = Arc::<EarlyPreflight>::default();
        let deployments = grpc::Deployments::server(engine.clone(), max_bytes, max_plan_bytes);
        // `finish` does not wait for streams: its caller may hold one that it no longer reads.
        let (service, rollout_service) = grpc::Executor::servers(
            engine.clone(),
            ahead.clone(),
            Arc::new(incoming),
            rollouts.clone(),
            None,
            TaskTracker::new(),
            max_bytes,
        );
        let routes =
            Routes::new(service).add_service(deployments).add_service(rollout_service).prepare();
        Ok(Self { engine, ahead, rollouts, routes })
    }

    /// Returns `ExecutorService`, `DeploymentService` and `RolloutService` as a tower service,
    /// which a tonic client takes in place of a channel.
    pub fn routes(&self) -> Routes {
        self.routes.clone()
    }

    /// Begins to connect to these contexts for the next run, which saves time while its plan is
    /// made. Nothing is written, and failures are reported by that run. Contexts with an exec
    /// plugin are left to it. Needs a Tokio runtime.
    pub fn connect(&self, contexts: &[String]) {
        // Among many runs at once, a late one could get what was read for another, and is out of
        // date by then.
        if !self.engine.kept_connections.have_begun() {
            self.ahead.begin(&self.engine, contexts);
        }
    }

    /// After [`connect`](Self::connect), begins to list the CRDs that a design has on these
    /// contexts, for the next run.
    pub fn list_crds(&self, design_id: &str, contexts: &[String]) {
        self.ahead.list_crds(design_id, contexts);
    }

    /// Has all later runs share one connection to each context. None of them may write.
    pub fn keep_connections(&self) {
        self.engine.kept_connections.begin(ConnectionUse::OnlyRead);
    }

    /// Does the same for runs that may write.
    pub fn keep_connections_for_writes(&self) {
        self.engine.kept_connections.begin(ConnectionUse::MayWrite);
    }

    /// Returns a client for a context, with the credentials that a run has.
    ///
    /// # Errors
    ///
    /// Returns why the cluster cannot be used.
    pub async fn client(&self, context: &str) -> Result<kube::Client, ClusterError> {
        let id = uuid::Uuid::new_v4().to_string();
        let connection =
            preflight::check(&self.engine, (context, &AccessSource::Name), &id, None, false).await;
        connection
            .map(|connection| connection.watching())
            .map_err(|error| ClusterError(error.into()))
    }

    /// Returns the names of all contexts.
    pub fn contexts(&self) -> Vec<String> {
        self.engine.access.contexts()
    }

    /// Returns the `current-context` of the first file of the kubeconfig that sets one.
    pub fn current_context(&self) -> Option<String> {
        self.engine.access.current_context()
    }

    /// Returns the namespace of a context; `None` if it sets none or does not exist.
    pub fn namespace_of(&self, context: &str) -> Option<String> {
        self.engine.access.namespace_of(context)
    }

    /// Sends the events that the webhooks have not had yet, for up to 10 seconds, and returns
    /// warnings about those that it could not send. Events are also sent in the background, but
    /// [`finish`](Self::finish) does not wait for that.
    pub async fn send_events(&self) -> Vec<String> {
        let Some(rollouts) = self.rollouts.clone() else { return Vec::new() };
        // In a task without a span, for the same reason as in `finish`.
        tokio::spawn(async move { rollouts.send_events().await })
            .await
            .unwrap_or_else(|error| vec![error.to_string()])
    }

    /// Cancels the runs in progress, and waits until their writes in flight have ended, their
    /// Leases are released and helm's folders are removed. Later plans are refused.
    pub async fn finish(self) {
        self.ahead.stop();
        self.engine.shutdown.drain();
        self.engine.tasks.close();
        self.engine.tasks.wait().await;
        // In a task without a span: SQLite's threads would hold the caller's span beyond the export
        // of its trace.
        let engine = self.engine.clone();
        tokio::spawn(async move { engine.close_store().await }).await.ok();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Starts with a list of kubeconfigs. `None` is a file that does not exist.
    async fn start(files: &[Option<&str>]) -> Result<Embedded, program::Error> {
        let folder = tempfile::tempdir().unwrap();
        let paths = files.iter().enumerate().map(|(number, text)| {
            let path = folder.path().join(number.to_string());
            text.inspect(|text| std::fs::write(&path, text).unwrap());
            path
        });
        let kubeconfig = Some(std::env::join_paths(paths).unwrap().into());
        Ok(Embedded::start(Settings { kubeconfig, ..Settings::default() }).await?)
    }

    #[tokio::test]
    async fn first_file_that_sets_a_value_wins() {
        let executor = start(&[
            None,
            Some(""),
            Some(
                "current-context: ''\nusers: null\n\
                 contexts: [{name: a, context: {cluster: k, namespace: ''}}]",
            ),
            Some(
                "current-context: b\ncontexts: [{name: a, context: {cluster: k, namespace: late}}]",
            ),
            Some(
                "current-context: c\ncontexts: [{name: b, context: {cluster: k, namespace: shop}}]",
            ),
        ]);
        let executor = executor.await.unwrap();
        assert_eq!(executor.current_context().as_deref(), Some("b"));
        assert_eq!(
            ["a", "b", "c"].map(|context| executor.namespace_of(context)),
            [None, Some("shop".into()), None]
        );
    }

    #[tokio::test]
    async fn kubeconfig_without_a_file_is_empty() {
        for files in [&[][..], &[None], &[None, None]] {
            assert_eq!(start(files).await.unwrap().current_context(), None);
        }
    }

    #[tokio::test]
    async fn settings_that_cannot_be_used_are_named() {
        let broken = start(&[Some("users: [{token: canary-7f1")]).await.unwrap_err().to_string();
        assert!(
            broken.contains("/0: the kubeconfig cannot be read") && !broken.contains("canary"),
            "{broken}"
        );
        for (settings, named) in [
            (
                Settings { lock_namespace: "Not_Valid".into(), ..Settings::default() },
                "--lock-namespace Not_Valid",
            ),
            (
                Settings { helm: Some("/nonexistent".into()), ..Settings::default() },
                "--helm /nonexistent",
            ),
            (
                Settings { adapter_ca: Some("/nonexistent".into()), ..Settings::default() },
                "--adapter-ca /nonexistent",
            ),
        ] {
            let error = Embedded::start(settings).await.unwrap_err().into();
            assert!(
                matches!(&error, program::Error::Usage(text) if text.starts_with(named)),
                "{error}"
            );
        }
    }
}
