//! Connects to the planner and the executor that the flags name.

use std::path::{Path, PathBuf};

use switchyard_executor::embedded::Settings;
use switchyard_proto::v1::registry_service_client::RegistryServiceClient;

use super::{Clusters, Credentials, ExecutorArgs, History, Input, Models, Need, store};
use crate::{
    client::{
        connect::{self, Executor, Planner},
        dial::{Server, Transport},
        reconnect::OutageListener,
    },
    error::Result,
    output::Screen,
};

impl Credentials {
    /// Returns the server at `address`, with these credentials.
    pub(crate) fn at<'a>(&'a self, address: &'a str) -> Server<'a> {
        Server {
            address,
            token_file: self.token_file.as_ref(),
            ca: self.ca.as_deref(),
            cert: self.cert.as_deref(),
            key: self.key.as_deref(),
        }
    }
}

impl OutageListener for Screen {
    fn on_outage(&self, message: &str) {
        self.say(message);
    }
}

pub(crate) async fn planner(input: &Input) -> Result<Planner> {
    match &input.planner {
        Some(url) => Planner::server(input.credentials.at(url)).await,
        None => Planner::embed(input.registry.clone()),
    }
}

pub(crate) async fn registry(flags: &Models) -> Result<RegistryServiceClient<Transport>> {
    let server = match &flags.planner {
        Some(url) if flags.registry.is_none() => Some(flags.credentials.at(url)),
        _ => None,
    };
    connect::registry(server, flags.registry.clone()).await
}

/// Returns an executor for reading and cancelling runs. It reads no kubeconfig, and sends the
/// events of rollouts to the webhooks in the file `webhooks`.
pub(crate) async fn history(
    flags: &History,
    webhooks: Option<PathBuf>,
    screen: &Screen,
) -> Result<Executor> {
    if let Some(url) = &flags.url {
        return Executor::server(flags.credentials.at(url)).await;
    }

    let mut settings = Settings::default();
    settings.webhooks = webhooks;
    store::configure(&mut settings, &flags.store, Need::History, screen)?;
    Executor::embed(settings).await
}

/// Returns an executor for reading what clusters record. It opens no store. The `health_rules` of
/// a project count unless the flags have some.
pub(crate) async fn reading(flags: &Clusters, health_rules: Option<&Path>) -> Result<Executor> {
    if let Some(url) = &flags.url {
        return Executor::server(flags.credentials.at(url)).await;
    }

    let mut settings =
        connect::settings(flags.kubeconfig.as_deref(), flags.lock_namespace.as_deref())?;
    settings.health_rules = flags.health_rules.as_deref().or(health_rules).map(Path::to_owned);
    Executor::embed(settings).await
}

/// Returns an executor for runs and rollouts.
pub(crate) async fn executor(
    flags: &ExecutorArgs,
    credentials: &Credentials,
    need: Need,
    webhooks: Option<PathBuf>,
    screen: &Screen,
) -> Result<Executor> {
    let ExecutorArgs {
        url,
        kubeconfig,
        lock_namespace,
        run_lock,
        helm,
        health_rules,
        prometheus_config,
        adapter_allow,
        adapter_ca,
        store,
    } = flags;
    if let Some(url) = url {
        return Executor::server(credentials.at(url)).await;
    }

    let mut settings = connect::settings(kubeconfig.as_deref(), lock_namespace.as_deref())?;
    settings.run_lock = run_lock.unwrap_or(settings.run_lock);
    settings.helm.clone_from(helm);
    settings.health_rules.clone_from(health_rules);
    settings.prometheus_config.clone_from(prometheus_config);
    settings.webhooks = webhooks;
    settings.adapter_allow.clone_from(adapter_allow);
    settings.adapter_ca.clone_from(adapter_ca);
    store::configure(&mut settings, store, need, screen)?;
    Executor::embed(settings).await
}

/// Sends the pending events to the webhooks, warns of unsent events, and ends the executor.
pub(crate) async fn finish_with_webhooks<T>(
    executor: Executor,
    ended: Result<T>,
    screen: &Screen,
) -> Result<T> {
    for warning in executor.send_events().await {
        screen.warn(&warning);
    }
    executor.finish(ended).await
}
