//! Reaches planner and executor: as servers, or in this process without a socket.

use std::{
    collections::HashMap,
    env, fs,
    io::{self, IsTerminal as _},
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::Mutex;
use switchyard_executor::embedded::{Embedded, Settings, StartError};
use switchyard_proto::v1::{
    ChartFacts, ExecutorServiceGetCapabilitiesRequest, ExecutorServiceGetCapabilitiesResponse,
    GetChartFactsRequest, GetClusterRequest, GetClusterResponse,
    PlannerServiceGetCapabilitiesRequest, deployment_service_client::DeploymentServiceClient,
    executor_service_client::ExecutorServiceClient, planner_service_client::PlannerServiceClient,
    registry_service_client::RegistryServiceClient, rollout_service_client::RolloutServiceClient,
};
use switchyard_service::{
    VERSION, program,
    serve::InProcess,
    status::{ErrorReason, chain, reason_of},
};
use tokio::sync::OnceCell;
use tonic::{Status, body::Body};
use tower::{ServiceExt as _, util::BoxCloneSyncService};

use super::{
    dial::{Server, Transport, connect, dial, transport},
    store,
};
use crate::{
    error::{Error, Result},
    input::home::{IN_CLUSTER, find_kubeconfig},
    limits::{MAX_BYTES, MAX_PLAN_BYTES},
    view::names::some_of,
};

pub(crate) type Client = ExecutorServiceClient<Transport>;

/// Maximum number of contexts that GetCapabilities returns.
pub(crate) const MOST_LISTED: usize = 1_000;

const NAMESPACE_OF_POD: &str = "/var/run/secrets/kubernetes.io/serviceaccount/namespace";

pub(crate) enum Planner {
    Server(PlannerServiceClient<Transport>),
    Embedded(switchyard_planner::embedded::Embedded),
}

/// Reason why the command has no client of its own for a cluster.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NoClient {
    #[error("only the server of --executor reaches it")]
    RemoteExecutor,
    #[error(transparent)]
    Cluster(#[from] switchyard_executor::embedded::ClusterError),
}

pub(crate) struct Executor {
    pub(crate) client: Client,
    pub(crate) deployments: DeploymentServiceClient<Transport>,
    pub(crate) rollouts: RolloutServiceClient<Transport>,
    /// What a later command needs to go on with an open rollout; `None` for a server, and without a
    /// store.
    pub(crate) what_to_keep: Option<String>,
    transport: Transport,
    embedded: Option<Embedded>,
    /// The clients that the command has made, by their contexts.
    clients: Mutex<HashMap<String, Arc<OnceCell<kube::Client>>>>,
}

impl Planner {
    pub(crate) async fn server(server: Server<'_>) -> Result<Self> {
        let client = PlannerServiceClient::new(dial_planner(server).await?);
        Ok(Self::Server(client.max_decoding_message_size(MAX_BYTES)))
    }

    pub(crate) fn embed(registry: Option<PathBuf>) -> Result<Self> {
        let settings = switchyard_planner::embedded::Settings { registry };
        let embedded = switchyard_planner::embedded::Embedded::new(settings);
        embedded.map(Self::Embedded).map_err(not_started)
    }
}

/// Returns a client for the model registry. Without a server, a planner in this process serves it.
pub(crate) async fn registry(
    server: Option<Server<'_>>,
    registry: Option<PathBuf>,
) -> Result<RegistryServiceClient<Transport>> {
    let settings = switchyard_planner::embedded::Settings { registry };
    Ok(RegistryServiceClient::new(match server {
        Some(server) => dial_planner(server).await?,
        None => transport(switchyard_planner::embedded::routes(settings).map_err(not_started)?),
    }))
}

async fn dial_planner(server: Server<'_>) -> Result<Transport> {
    let transport = dial(server).await?;
    let mut client = PlannerServiceClient::new(transport.clone());
    let response = client.get_capabilities(PlannerServiceGetCapabilitiesRequest {}).await;
    let capabilities = response.map_err(Error::Refused)?.into_inner();

    check_release("--planner", &capabilities.version).map_err(Error::Refused)?;
    Ok(transport)
}

/// Fails unless the server that `flag` names has the version of this command. A server of another
/// release could ignore an option, and delete objects that the option is meant to keep.
pub(crate) fn check_release(flag: &str, version: &str) -> Result<(), Status> {
    if version == VERSION {
        return Ok(());
    }
    Err(Status::failed_precondition(format!(
        "the server of {flag} has version {version}, and this command has version {VERSION}; \
         install the same release for both"
    )))
}

impl Executor {
    pub(crate) async fn server(server: Server<'_>) -> Result<Self> {
        let executor = Self::new(dial(server).await?, None);
        let capabilities = executor.capabilities().await.map_err(Error::Refused)?;

        check_release("--executor", &capabilities.version).map_err(Error::Refused)?;
        Ok(executor)
    }

    /// Returns a server that will get tokens through [`with_token`](Self::with_token). Asking for
    /// its release needs such a token, so the caller has to check the release.
    pub(crate) async fn for_tokens_of_others(server: Server<'_>) -> Result<Self> {
        Ok(Self::new(connect(server, Some("the users' tokens are")).await?, None))
    }

    /// Returns the server that this process is.
    pub(crate) fn of_own_server(services: InProcess) -> Self {
        Self::new(transport(services), None)
    }

    /// Returns further clients of the same executor. `authorization` is the header of their calls,
    /// if they are made for somebody else.
    pub(crate) fn with_token(&self, authorization: Option<http::HeaderValue>) -> Self {
        let with_header = move |mut request: http::Request<Body>| {
            if let Some(authorization) = &authorization {
                request.headers_mut().insert(http::header::AUTHORIZATION, authorization.clone());
            }
            request
        };
        Self::new(BoxCloneSyncService::new(self.transport.clone().map_request(with_header)), None)
    }

    /// Returns an executor for reading what clusters record: the server, if there is one, or else
    /// an executor in this process that opens no store.
    pub(crate) async fn reading(
        server: Option<Server<'_>>,
        kubeconfig: Option<&Path>,
        lock_namespace: Option<&str>,
    ) -> Result<Self> {
        match server {
            Some(server) => Self::server(server).await,
            None => Self::embed(settings(kubeconfig, lock_namespace)?).await,
        }
    }

    /// Returns an executor in this process, only for its connections to clusters.
    pub(crate) async fn connecting(kubeconfig: Option<&Path>) -> Result<Self> {
        Self::embed(settings(kubeconfig, None)?).await
    }

    /// Does the same, and lets no login plugin ask a question.
    pub(crate) async fn without_terminal(kubeconfig: Option<PathBuf>) -> Result<Self> {
        let mut settings = settings(kubeconfig.as_deref(), None)?;
        settings.interactive = false;
        Self::embed(settings).await
    }

    pub(crate) async fn embed(mut settings: Settings) -> Result<Self> {
        settings.max_plan_bytes = MAX_PLAN_BYTES;
        settings.max_held_bytes = 2 * MAX_PLAN_BYTES;

        let what_to_keep = store::what_to_keep(&settings);
        let embedded = Embedded::start(settings).await.map_err(|error| match error {
            StartError::Store(error) => Error::Store(chain(&error)),
            other => not_started(other.into()),
        })?;
        Ok(Self { what_to_keep, ..Self::new(transport(embedded.routes()), Some(embedded)) })
    }

    fn new(transport: Transport, embedded: Option<Embedded>) -> Self {
        let deployments =
            DeploymentServiceClient::new(transport.clone()).max_decoding_message_size(MAX_BYTES);
        Self {
            rollouts: RolloutServiceClient::new(transport.clone())
                .max_decoding_message_size(MAX_BYTES),
            client: ExecutorServiceClient::new(transport.clone())
                .max_decoding_message_size(MAX_BYTES),
            deployments,
            what_to_keep: None,
            transport,
            embedded,
            clients: Mutex::default(),
        }
    }

    pub(crate) fn is_server(&self) -> bool {
        self.embedded.is_none()
    }

    pub(crate) async fn capabilities(
        &self,
    ) -> Result<ExecutorServiceGetCapabilitiesResponse, Status> {
        let request = ExecutorServiceGetCapabilitiesRequest {};
        Ok(self.client.clone().get_capabilities(request).await?.into_inner())
    }

    /// Reports whether the executor is configured with a feature, such as `store` or `callers`.
    pub(crate) async fn has_feature(&self, feature: &str) -> Result<bool> {
        let features = self.capabilities().await.map_err(Error::Refused)?.features;
        Ok(features.iter().any(|known| known == feature))
    }

    /// Returns the contexts that the user may use.
    pub(crate) async fn all_contexts(&self) -> Result<Vec<String>> {
        if let Some(embedded) = &self.embedded {
            return Ok(embedded.contexts());
        }
        let contexts = self.capabilities().await.map_err(Error::Refused)?.contexts;
        if contexts.len() >= MOST_LISTED {
            let why = "the server of --executor has more contexts than it lists; name the \
                       clusters with --context";
            return Err(Error::Usage(why.into()));
        }
        Ok(contexts)
    }

    /// Returns the contexts that are named, or else the current one.
    pub(crate) fn contexts(&self, named: &[String]) -> Result<Vec<String>> {
        let mut contexts = named.to_vec();
        if contexts.is_empty() {
            // Our current context says nothing about the contexts of a server.
            let no_default = || {
                Error::Usage(
                    "--executor needs --context, which names contexts of that executor".into(),
                )
            };
            let current = self.embedded.as_ref().ok_or_else(no_default)?.current_context();
            let in_pod = || env::var_os("KUBERNETES_SERVICE_HOST").map(|_| IN_CLUSTER.to_owned());
            contexts.push(current.or_else(in_pod).ok_or_else(|| self.no_current_context())?);
        }
        Ok(contexts)
    }

    /// Returns the clusters for a `DeploymentFilter`, where an empty list selects all clusters.
    /// On a server, all clusters are the default.
    pub(crate) fn contexts_to_search(
        &self,
        named: &[String],
        all_contexts: bool,
    ) -> Result<Vec<String>> {
        if all_contexts || (self.is_server() && named.is_empty()) {
            Ok(Vec::new())
        } else {
            self.contexts(named)
        }
    }

    fn no_current_context(&self) -> Error {
        const NAMED: usize = 8;
        let known: Vec<_> = self.embedded.iter().flat_map(Embedded::contexts).collect();
        Error::Usage(if known.is_empty() {
            "there is no current context, since the kubeconfig is missing or has no contexts; name \
             one with --kubeconfig or KUBECONFIG"
                .into()
        } else {
            format!("there is no current context; give --context one of {}", some_of(&known, NAMED))
        })
    }

    /// Returns the clusters and the default namespace, as kubectl finds them.
    pub(crate) fn destination(
        &self,
        named: &[String],
        namespace: Option<&String>,
    ) -> Result<(Vec<String>, String)> {
        let contexts = self.contexts(named)?;
        if let Some(namespace) = namespace {
            return Ok((contexts, namespace.clone()));
        }
        let of = |context: &String| {
            let in_pod = || {
                if context == IN_CLUSTER { fs::read_to_string(NAMESPACE_OF_POD).ok() } else { None }
            };
            let named = self
                .embedded
                .as_ref()
                .and_then(|embedded| embedded.namespace_of(context).or_else(in_pod));
            named.map_or_else(|| "default".to_owned(), |name| name.trim().to_owned())
        };
        let namespace = of(&contexts[0]);
        match contexts.iter().find(|context| of(context) != namespace) {
            Some(other) => Err(Error::Usage(format!(
                "context {} has the namespace {namespace}, and {other} has {}; choose one with \
                 --namespace",
                contexts[0],
                of(other)
            ))),
            None => Ok((contexts, namespace)),
        }
    }

    /// Lets an executor in this process connect to the clusters while the planner works.
    pub(crate) fn connect(&self, clusters: &[String]) {
        if let Some(embedded) = &self.embedded {
            embedded.connect(clusters);
        }
    }

    /// After [`connect`](Self::connect), lets it list the CRDs of a design on these clusters too.
    pub(crate) fn list_crds(&self, design_id: &str, clusters: &[String]) {
        if let Some(embedded) = &self.embedded {
            embedded.list_crds(design_id, clusters);
        }
    }

    /// Has an executor in this process connect to each cluster once, for many runs that write
    /// nothing.
    pub(crate) fn keep_connections(&self) {
        if let Some(embedded) = &self.embedded {
            embedded.keep_connections();
        }
    }

    /// Does the same for runs that may write.
    pub(crate) fn keep_connections_for_writes(&self) {
        if let Some(embedded) = &self.embedded {
            embedded.keep_connections_for_writes();
        }
    }

    /// Returns a client for a cluster of the executor in this process.
    pub(crate) async fn cluster(&self, context: &str) -> Result<kube::Client, NoClient> {
        let embedded = self.embedded.as_ref().ok_or(NoClient::RemoteExecutor)?;
        let cell = self.clients.lock().entry(context.into()).or_default().clone();
        Ok(cell.get_or_try_init(|| embedded.client(context)).await?.clone())
    }

    /// Returns the facts about a cluster that a chart is rendered with.
    pub(crate) async fn chart_facts(&self, request: GetChartFactsRequest) -> Result<ChartFacts> {
        let response = self.deployments.clone().get_chart_facts(request).await;
        Ok(response.map_err(Error::Refused)?.into_inner().facts.unwrap_or_default())
    }

    /// Returns the version and the APIs of a cluster.
    pub(crate) async fn describe(&self, context: &str) -> Result<GetClusterResponse> {
        let request = GetClusterRequest { cluster: context.into(), access: None };
        let response = self.deployments.clone().get_cluster(request).await;
        response.map(tonic::Response::into_inner).map_err(Error::Refused)
    }

    /// Lets an executor in this process send what its webhooks have not had, and returns a
    /// warning for what remains.
    pub(crate) async fn send_events(&self) -> Vec<String> {
        match &self.embedded {
            Some(embedded) => embedded.send_events().await,
            None => Vec::new(),
        }
    }

    /// Waits until an executor in this process has released its locks, and returns how the command
    /// has `ended`.
    pub(crate) async fn finish<T>(self, ended: Result<T>) -> Result<T> {
        let Some(embedded) = self.embedded else { return ended };
        embedded.finish().await;
        let is_of_store = |status: &Status| {
            matches!(
                reason_of(status),
                Some(ErrorReason::StoreUnavailable | ErrorReason::StoreUnreadable)
            )
        };
        ended.map_err(|error| match error {
            Error::Refused(status) if is_of_store(&status) => {
                Error::Store(status.message().to_owned())
            }
            other => other,
        })
    }
}

/// Returns the settings with which an executor in this process reaches clusters.
pub(crate) fn settings(
    kubeconfig: Option<&Path>,
    lock_namespace: Option<&str>,
) -> Result<Settings> {
    let mut settings = Settings::default();
    settings.kubeconfig = find_kubeconfig(kubeconfig)?;
    settings.lock_namespace = lock_namespace.map_or(settings.lock_namespace, String::from);
    settings.interactive = io::stdin().is_terminal();
    Ok(settings)
}

fn not_started(error: program::Error) -> Error {
    Error::Usage(chain(&error))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn only_a_store_that_cannot_be_opened_is_reported_as_one() {
        let mut settings = Settings::default();
        settings.store = Some("ftp://store".into());
        assert!(matches!(Executor::embed(settings.clone()).await, Err(Error::Store(_))));
        settings.retention = Duration::ZERO;
        assert!(matches!(Executor::embed(settings).await, Err(Error::Usage(_))));
    }
}
