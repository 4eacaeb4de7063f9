//! Reaches planner and executor: as servers, or in this process without a socket.

use std::{
    collections::HashMap,
    env, fs,
    io::{self, IsTerminal as _},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
};

use switchyard_executor::embedded::{Embedded, Settings, StartError};
use switchyard_proto::v1::{
    ExecutorServiceGetCapabilitiesRequest, ExecutorServiceGetCapabilitiesResponse,
    GetClusterRequest, GetClusterResponse, PlannerServiceGetCapabilitiesRequest,
    deployment_service_client::DeploymentServiceClient,
    executor_service_client::ExecutorServiceClient, planner_service_client::PlannerServiceClient,
    registry_service_client::RegistryServiceClient, rollout_service_client::RolloutServiceClient,
};
use switchyard_service::{
    VERSION, dial, program,
    serve::InProcess,
    status::{ErrorReason, chain, reason_of},
    telemetry,
};
use tokio::sync::OnceCell;
use tonic::{
    Status,
    body::Body,
    transport::{Certificate, ClientTlsConfig, Endpoint, Identity},
};
use tower::{BoxError, Service, ServiceExt as _, util::BoxCloneSyncService};

use crate::{
    args,
    error::Error,
    limits::{MAX_BYTES, MAX_PLAN_BYTES},
    model::names::some_of,
    render::{self, Screen},
    sources::home::{IN_CLUSTER, find_kubeconfig},
    store::{self, Need},
    token::TokenFile,
};

type Transport = BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Status>;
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
    /// See [`Executor::of_own_contexts`].
    own: OnceCell<Box<Executor>>,
}

pub(crate) async fn planner(input: &args::Input) -> Result<Planner, Error> {
    if let Some(url) = &input.planner {
        let client = PlannerServiceClient::new(dial_planner(url, &input.credentials).await?);
        return Ok(Planner::Server(client.max_decoding_message_size(MAX_BYTES)));
    }
    let settings = switchyard_planner::embedded::Settings { registry: input.registry.clone() };
    switchyard_planner::embedded::Embedded::new(settings)
        .map(Planner::Embedded)
        .map_err(not_started)
}

pub(crate) async fn registry(
    flags: &args::Models,
) -> Result<RegistryServiceClient<Transport>, Error> {
    let settings = switchyard_planner::embedded::Settings { registry: flags.registry.clone() };
    Ok(RegistryServiceClient::new(match &flags.planner {
        Some(url) if flags.registry.is_none() => dial_planner(url, &flags.credentials).await?,
        _ => transport(switchyard_planner::embedded::routes(settings).map_err(not_started)?),
    }))
}

async fn dial_planner(url: &str, credentials: &args::Credentials) -> Result<Transport, Error> {
    let transport = dial(url, credentials).await?;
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
    async fn server(url: &str, credentials: &args::Credentials) -> Result<Self, Error> {
        let executor = Self::new(dial(url, credentials).await?, None);
        let capabilities = executor.capabilities().await.map_err(Error::Refused)?;

        check_release("--executor", &capabilities.version).map_err(Error::Refused)?;
        Ok(executor)
    }

    /// Returns a server that will get tokens through [`with_token`](Self::with_token). Asking for
    /// its release needs such a token, so the caller has to check the release.
    pub(crate) async fn for_tokens_of_others(
        address: &str,
        credentials: &args::Credentials,
    ) -> Result<Self, Error> {
        Ok(Self::new(connect(address, credentials, Some("the users' tokens are")).await?, None))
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

    /// Returns an executor for reading and cancelling runs. It reads no kubeconfig.
    pub(crate) async fn history(flags: &args::History, screen: &Screen) -> Result<Self, Error> {
        Self::history_with_webhooks(flags, None, screen).await
    }

    /// The same, and it sends the events of rollouts to the webhooks of this file.
    pub(crate) async fn history_with_webhooks(
        flags: &args::History,
        webhooks: Option<PathBuf>,
        screen: &Screen,
    ) -> Result<Self, Error> {
        if let Some(url) = &flags.url {
            return Self::server(url, &flags.credentials).await;
        }
        let mut settings = Settings::default();
        settings.webhooks = webhooks;
        store::configure(&mut settings, &flags.store, Need::History, screen)?;
        Self::embed(settings).await
    }

    /// Returns an executor for reading what clusters record. It opens no store.
    pub(crate) async fn reading(flags: &args::Clusters) -> Result<Self, Error> {
        Self::reading_with(flags, None).await
    }

    /// Does the same with the health rules of a project, which count unless the flags have some.
    pub(crate) async fn reading_with(
        flags: &args::Clusters,
        health_rules: Option<&Path>,
    ) -> Result<Self, Error> {
        if let Some(url) = &flags.url {
            return Self::server(url, &flags.credentials).await;
        }
        let mut settings =
            settings_for_reading(flags.kubeconfig.as_deref(), flags.lock_namespace.as_deref())?;
        settings.health_rules = flags.health_rules.as_deref().or(health_rules).map(Path::to_owned);
        Self::embed(settings).await
    }

    /// Does the same for a command that reads revisions. `server` is the value of `--executor`.
    pub(crate) async fn for_revisions(
        server: Option<(&str, &args::Credentials)>,
        kubeconfig: Option<&Path>,
        lock_namespace: Option<&str>,
    ) -> Result<Self, Error> {
        if let Some((url, credentials)) = server {
            return Self::server(url, credentials).await;
        }
        Self::embed(settings_for_reading(kubeconfig, lock_namespace)?).await
    }

    /// Returns an executor in this process, only for its connections to clusters.
    pub(crate) async fn connecting(kubeconfig: Option<&Path>) -> Result<Self, Error> {
        Self::embed(settings_for_reading(kubeconfig, None)?).await
    }

    /// Does the same, and lets no login plugin ask a question.
    pub(crate) async fn without_terminal(kubeconfig: Option<PathBuf>) -> Result<Self, Error> {
        let mut settings = settings_for_reading(kubeconfig.as_deref(), None)?;
        settings.interactive = false;
        Self::embed(settings).await
    }

    pub(crate) async fn start(
        flags: &args::ExecutorArgs,
        credentials: &args::Credentials,
        need: Need,
        webhooks: Option<PathBuf>,
        screen: &Screen,
    ) -> Result<Self, Error> {
        let args::ExecutorArgs {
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
            return Self::server(url, credentials).await;
        }
        let mut settings = Settings::default();
        settings.kubeconfig = find_kubeconfig(kubeconfig.as_deref())?;
        settings.lock_namespace = lock_namespace.clone().unwrap_or(settings.lock_namespace);
        settings.run_lock = run_lock.unwrap_or(settings.run_lock);
        settings.helm.clone_from(helm);
        settings.health_rules.clone_from(health_rules);
        settings.prometheus_config.clone_from(prometheus_config);
        settings.webhooks = webhooks;
        settings.adapter_allow.clone_from(adapter_allow);
        settings.adapter_ca.clone_from(adapter_ca);
        settings.interactive = io::stdin().is_terminal();
        store::configure(&mut settings, store, need, screen)?;
        Self::embed(settings).await
    }

    async fn embed(mut settings: Settings) -> Result<Self, Error> {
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
            own: OnceCell::new(),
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
    pub(crate) async fn has_feature(&self, feature: &str) -> Result<bool, Error> {
        let features = self.capabilities().await.map_err(Error::Refused)?.features;
        Ok(features.iter().any(|known| known == feature))
    }

    /// Returns the contexts that the user may use.
    pub(crate) async fn all_contexts(&self) -> Result<Vec<String>, Error> {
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
    pub(crate) fn contexts(&self, named: &[String]) -> Result<Vec<String>, Error> {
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
    ) -> Result<(Vec<String>, String), Error> {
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

    /// Reports whether using a context may ask a person to log in.
    pub(crate) fn may_ask_for_login(&self, context: &str) -> bool {
        self.embedded.as_ref().is_some_and(|embedded| embedded.has_plugin(context))
    }

    /// Returns a client for a cluster of the executor in this process.
    pub(crate) async fn cluster(&self, context: &str) -> Result<kube::Client, NoClient> {
        let embedded = self.embedded.as_ref().ok_or(NoClient::RemoteExecutor)?;
        Ok(self.client_cell(context).get_or_try_init(|| embedded.client(context)).await?.clone())
    }

    /// Returns the place of the client for a context, so that the command makes it once.
    pub(crate) fn client_cell(&self, context: &str) -> Arc<OnceCell<kube::Client>> {
        let mut clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        clients.entry(context.into()).or_default().clone()
    }

    /// Returns an executor in this process with the user's kubeconfig, for what a server does not
    /// tell of its clusters. The kubeconfig is not read before the first call.
    pub(crate) async fn of_own_contexts(&self) -> Result<&Self, Error> {
        let starting = async || Box::pin(Self::connecting(None)).await.map(Box::new);
        Ok(self.own.get_or_try_init(starting).await?)
    }

    /// Returns the version and the APIs of a cluster.
    pub(crate) async fn describe(&self, context: &str) -> Result<GetClusterResponse, Error> {
        let request = GetClusterRequest { cluster: context.into(), access: None };
        let response = self.deployments.clone().get_cluster(request).await;
        response.map(tonic::Response::into_inner).map_err(Error::Refused)
    }

    /// Lets an executor in this process send what its webhooks have not had, and warns of what
    /// remains.
    pub(crate) async fn send_events(&self, screen: &Screen) {
        let Some(embedded) = &self.embedded else { return };
        for warning in embedded.send_events().await {
            screen.note(&render::caution(&warning));
        }
    }

    /// Waits until an executor in this process has released its locks, and returns how the command
    /// has `ended`.
    pub(crate) async fn finish<T>(self, ended: Result<T, Error>) -> Result<T, Error> {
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

fn settings_for_reading(
    kubeconfig: Option<&Path>,
    lock_namespace: Option<&str>,
) -> Result<Settings, Error> {
    let mut settings = Settings::default();
    settings.kubeconfig = find_kubeconfig(kubeconfig)?;
    settings.lock_namespace = lock_namespace.map_or(settings.lock_namespace, String::from);
    settings.interactive = io::stdin().is_terminal();
    Ok(settings)
}

fn not_started(error: program::Error) -> Error {
    Error::Usage(chain(&error))
}

fn transport<S>(service: S) -> Transport
where
    S: Service<http::Request<Body>, Response = http::Response<Body>>
        + Clone
        + Send
        + Sync
        + 'static,
    S::Error: Into<BoxError>,
    S::Future: Send,
{
    let service = service.map_response(crate::messages::response_with_flags);
    BoxCloneSyncService::new(service.map_err(|error: S::Error| Status::from_error(error.into())))
}

async fn dial(address: &str, credentials: &args::Credentials) -> Result<Transport, Error> {
    let tokens = credentials.token_file.as_ref().map(|_| "the token of --token-file is");
    connect(address, credentials, tokens).await
}

/// `tokens` names the tokens that will be sent, if any, as the subject of a sentence.
async fn connect(
    address: &str,
    credentials: &args::Credentials,
    tokens: Option<&str>,
) -> Result<Transport, Error> {
    let url = url(address, credentials.ca.is_some() || credentials.cert.is_some())?;
    let token_file = credentials.token_file.clone();
    let (target, fallback) = match tokens {
        Some(tokens) => targets_for_token(&url, tokens)?,
        None => (url.clone(), None),
    };
    if let Some(file) = token_file.clone() {
        // A pipe blocks until its writer is done, and an interrupt must still work.
        tokio::task::spawn_blocking(move || file.header())
            .await
            .map_err(|error| Error::System(error.into()))??;
    }
    let mut connected = endpoint(target, credentials)?.connect().await;
    if connected.is_err()
        && let Some(fallback) = fallback
    {
        connected = endpoint(fallback, credentials)?.connect().await.or(connected);
    }
    let channel = connected
        .map_err(|error| Error::Unreachable { url: url.to_string(), cause: chain(&error) })?;
    Ok(transport(tower::service_fn(move |mut request: http::Request<Body>| {
        telemetry::inject_current(request.headers_mut());
        let channel = channel.clone();
        let token = token_file.as_ref().map(TokenFile::header).transpose();
        async move {
            if let Some(token) =
                token.map_err(|error| Status::unauthenticated(error.to_string()))?
            {
                request.headers_mut().insert(http::header::AUTHORIZATION, token);
            }
            channel.oneshot(request).await.map_err(BoxError::from)
        }
    })))
}

fn endpoint(url: http::Uri, credentials: &args::Credentials) -> Result<Endpoint, Error> {
    let endpoint = dial::endpoint(url);
    if endpoint.uri().scheme_str() != Some("https") {
        return Ok(endpoint);
    }
    let read = |path: &PathBuf| {
        switchyard_service::file::lossy_text(path)
            .map_err(|source| Error::Unreadable { path: path.clone(), source })
    };
    let mut config = match &credentials.ca {
        Some(ca) => ClientTlsConfig::new().ca_certificate(Certificate::from_pem(read(ca)?)),
        None => ClientTlsConfig::new().with_native_roots(),
    };
    if let Some((cert, key)) = credentials.cert.as_ref().zip(credentials.key.as_ref()) {
        config = config.identity(Identity::from_pem(read(cert)?, read(key)?));
    }
    let unusable =
        |error| Error::Usage(format!("the TLS settings cannot be used: {}", chain(&error)));
    endpoint.tls_config(config).map_err(unusable)
}

fn targets_for_token(
    url: &http::Uri,
    tokens: &str,
) -> Result<(http::Uri, Option<http::Uri>), Error> {
    dial::targets_for_token(url).ok_or_else(|| {
        Error::Usage(format!(
            "{url} is plaintext and not loopback, so {tokens} not sent; use https://, or a \
             tunnel to localhost such as `kubectl port-forward`"
        ))
    })
}

fn url(address: &str, has_tls_flags: bool) -> Result<http::Uri, Error> {
    dial::url(address, has_tls_flags).map_err(Error::usage)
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

    #[test]
    fn token_travels_over_tls_or_to_a_loopback_address() {
        let targets = |address: &str| {
            let (target, fallback) = targets_for_token(&url(address, false).unwrap(), "it is")?;
            Ok::<_, Error>(
                [target]
                    .iter()
                    .chain(&fallback)
                    .map(ToString::to_string)
                    .collect::<Vec<_>>()
                    .join(" "),
            )
        };
        for (address, expected) in [
            ("executor.example:7002", "https://executor.example:7002/"),
            ("localhost.example:7002", "https://localhost.example:7002/"),
            ("127.8.9.1:7002", "http://127.8.9.1:7002/"),
            ("http://[::1]:7002", "http://[::1]:7002/"),
            ("localhost:7002", "http://127.0.0.1:7002/ http://[::1]:7002/"),
            ("http://LOCALHOST", "http://127.0.0.1:80/ http://[::1]:80/"),
        ] {
            assert_eq!(targets(address).unwrap(), expected);
        }
        for host in [
            "executor.example",
            "localhost.example",
            "a.localhost",
            "127.0.0.1.example",
            "0.0.0.0",
            "[::]",
        ] {
            let refused = targets(&format!("http://{host}:7002")).unwrap_err();
            assert!(refused.to_string().contains("is not sent"), "{refused}");
        }
    }

    #[test]
    fn address_without_a_scheme_is_plaintext_only_on_loopback() {
        for (address, has_tls_flags, expected) in [
            ("localhost:7002", false, Some("http://localhost:7002/")),
            ("[::1]:7002", false, Some("http://[::1]:7002/")),
            ("localhost:7002", true, Some("https://localhost:7002/")),
            ("executor.example:7002", false, Some("https://executor.example:7002/")),
            ("http://executor.example:7002", false, Some("http://executor.example:7002/")),
            ("http://executor.example:7002", true, None),
            ("https://me:password@executor.example", false, None),
            ("ftp://executor.example", false, None),
        ] {
            assert_eq!(
                url(address, has_tls_flags).ok().map(|uri| uri.to_string()).as_deref(),
                expected,
                "{address}"
            );
        }
    }
}
