//! The connection to the auth cluster, which is made anew when its credentials have been renewed or
//! it has fallen silent.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use http::{Request, Response, StatusCode, header};
use hyper_util::{
    client::legacy::{Client as HyperClient, connect::HttpConnector},
    rt::{TokioExecutor, TokioTimer},
};
use kube::{
    Config,
    client::{AuthError, Body, ConfigExt},
};
use tokio::{
    sync::Mutex,
    time::{Instant, sleep},
};
use tower::{BoxError, ServiceBuilder};

use crate::{
    cluster::{
        Version, connector, kubeconfig,
        proxy::{self, Proxy},
        throttle, token,
    },
    status::{causes, chain},
    tls,
};

/// The name for the cluster that the program runs in, unless the kubeconfig has a context of this
/// name.
const IN_CLUSTER: &str = "in-cluster";
/// Shortest time between two reloads of the context, each of which may run its exec plugin.
const RELOAD: Duration = Duration::from_secs(5);
/// Time without a response after which a request is also sent over a new connection.
const SILENCE: Duration = Duration::from_secs(2);
/// Idle time after which TCP checks a connection, and the pause between the checks. The checks also
/// keep a NAT from forgetting the connection.
const KEEPALIVE: Duration = Duration::from_secs(10);

/// Reason why the auth cluster cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("give --kubeconfig with this context, or use {IN_CLUSTER}")]
    NoKubeconfig,
    #[error("could not read {}: {error}", path.display())]
    Kubeconfig { path: PathBuf, error: kubeconfig::ReadError },
    #[error("--kubeconfig has no such context")]
    UnknownContext,
    #[error(transparent)]
    Context(#[from] kubeconfig::LoadError),
    #[error(transparent)]
    Proxy(#[from] proxy::Error),
    #[error("the program does not run in a pod: {}", chain(.0))]
    NotInAPod(kube::config::InClusterError),
    #[error("the credentials of the context cannot be loaded")]
    Credentials,
    #[error("the request is invalid")]
    InvalidRequest,
    /// An error of kube, without the output of credential plugins.
    #[error("{0}")]
    Client(String),
}

pub(super) struct Client {
    context: String,
    kubeconfig: Option<PathBuf>,
    /// The client, and when the context was last reloaded.
    current: Mutex<(kube::Client, Option<Instant>)>,
}

impl Client {
    /// Creates the client, or returns why the context cannot be used.
    pub(super) async fn new(context: &str, kubeconfig: Option<&Path>) -> Result<Self, Error> {
        tls::install_crypto();
        let current = Mutex::new((load(context, kubeconfig).await?, None));
        Ok(Self {
            context: context.to_owned(),
            kubeconfig: kubeconfig.map(Path::to_owned),
            current,
        })
    }

    /// Sends JSON. If the server cannot be reached, is silent or refuses the credentials, reloads
    /// the context, which drops all connections, and tries once more.
    pub(super) async fn post(&self, path: &str, body: Vec<u8>) -> Result<Response<Body>, Error> {
        let (client, reloaded) = self.current.lock().await.clone();
        let anew = async {
            loop {
                sleep(SILENCE).await;
                if let Some(client) = self.newer_than(reloaded).await {
                    return send(client, path, &body).await;
                }
            }
        };

        // The first request goes on beside the second, since the server may only be slow.
        let first = tokio::select! {
            first = send(client, path, &body) => first,
            Ok(response) = anew => return Ok(response),
        };
        if first.as_ref().is_ok_and(|response| response.status() != StatusCode::UNAUTHORIZED) {
            return first;
        }

        match self.newer_than(reloaded).await {
            Some(client) => send(client, path, &body).await,
            None => first,
        }
    }

    /// Returns the client for another attempt. `failed` is the time of the last reload when the
    /// failed client was taken. Reloads the context unless another call has tried that since.
    /// Returns `None` if the last reload is too recent, or this call's reload fails.
    async fn newer_than(&self, failed: Option<Instant>) -> Option<kube::Client> {
        let mut current = self.current.lock().await;
        if current.1 == failed {
            if failed.is_some_and(|reloaded| reloaded.elapsed() < RELOAD) {
                return None;
            }
            current.1 = Some(Instant::now());
            let loaded = load(&self.context, self.kubeconfig.as_deref()).await;
            current.0 = loaded
                .inspect_err(|why| tracing::warn!(%why, "cannot reload the auth cluster's context"))
                .ok()?;
        }
        Some(current.0.clone())
    }
}

async fn send(client: kube::Client, path: &str, body: &[u8]) -> Result<Response<Body>, Error> {
    let request = Request::post(path).header(header::CONTENT_TYPE, "application/json");
    let request = request.body(Body::from(body.to_vec())).map_err(|_| Error::InvalidRequest)?;
    client.send(request).await.map_err(|error| Error::Client(describe(&error)))
}

async fn load(context: &str, path: Option<&Path>) -> Result<kube::Client, Error> {
    let all = path.map(read_kubeconfig).transpose()?;
    let named =
        all.iter().flat_map(|all| &all.contexts).find(|named| named.name == context).cloned();

    let (config, proxy) = match (all, named) {
        (Some(all), Some(named)) => {
            let name = named.context.map(|context| context.cluster);
            let cluster = all.clusters.iter().find(|named| Some(&named.name) == name.as_ref());
            let proxy_url = cluster.and_then(|named| named.cluster.as_ref()?.proxy_url.clone());
            let config = kubeconfig::load(all, context.to_owned()).await?;
            let proxy = Proxy::of(&config.cluster_url, proxy_url.as_deref())?;
            (config, proxy)
        }
        _ if context == IN_CLUSTER => {
            let config = Config::incluster().map_err(Error::NotInAPod)?;
            (config, None)
        }
        (Some(_), None) => return Err(Error::UnknownContext),
        (None, _) => {
            return Err(Error::NoKubeconfig);
        }
    };

    // kube waits for an exec plugin on the calling thread.
    tokio::task::spawn_blocking(move || {
        build(&config, proxy.as_ref())
            .map_err(|error| Error::Client(describe_build_error(&config, error)))
    })
    .await
    .map_err(|_| Error::Credentials)?
}

fn read_kubeconfig(path: &Path) -> Result<kube::config::Kubeconfig, Error> {
    kubeconfig::read(path).map_err(|error| Error::Kubeconfig { path: path.to_owned(), error })
}

fn build(config: &Config, proxy: Option<&Proxy>) -> Result<kube::Client, kube::Error> {
    let mut http = HttpConnector::new();
    http.set_keepalive(Some(KEEPALIVE));
    http.set_keepalive_interval(Some(KEEPALIVE));
    http.set_keepalive_retries(Some(3));
    let https = connector(config, proxy, http, Version::Http1)?;
    let connections = HyperClient::builder(TokioExecutor::new())
        .pool_timer(TokioTimer::new())
        .build::<_, Body>(https);

    let (bearer, other) = token::for_api_server(config)?;
    let service = ServiceBuilder::new()
        .layer(config.base_uri_layer())
        .layer(config.extra_headers_layer()?)
        .map_request(move |request: Request<Body>| bearer.add_to(request))
        .option_layer(other)
        .map_err(BoxError::from)
        .service(connections);
    Ok(throttle::repeating(kube::Client::new(service, "default")))
}

/// Describes why [`build`] failed, with advice if an exec plugin cannot be started.
fn describe_build_error(config: &Config, error: kube::Error) -> String {
    match (error, &config.auth_info.exec) {
        (kube::Error::Auth(AuthError::AuthExecStart(error)), Some(exec)) => {
            let command = exec.command.as_deref().unwrap_or_default();
            let hint = exec.install_hint.as_deref();
            format!(
                "its exec plugin {command} cannot be started ({}); {}",
                error.kind(),
                hint.unwrap_or("install it")
            )
        }
        (error, _) => describe(&error),
    }
}

/// Describes an error of the client without the output of credential plugins.
fn describe(error: &kube::Error) -> String {
    match causes(error).find_map(|cause| cause.downcast_ref::<AuthError>()) {
        Some(error @ AuthError::ReadTokenFile(..)) => error.to_string(),
        Some(_) => "the credentials of the context cannot be loaded".to_owned(),
        None => causes(error).last().map(ToString::to_string).unwrap_or_default(),
    }
}
