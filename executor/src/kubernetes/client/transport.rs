//! HTTP client with kube's configuration and authentication, but its own connection.
//!
//! kube's connector uses HTTP/1.1 without `TCP_NODELAY`. Its TLS handshake per connection and
//! stalls of 40 ms cost half of the throughput. This client uses HTTP/2 on one connection, or on
//! several for a distant server, or HTTP/1.1 if the server does not support HTTP/2. kube's client
//! also hands each request to a separate task; this one passes it directly to the connection.

use std::{
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures::future::BoxFuture;
use http::{Request, Response, Uri};
use hyper::body::Incoming;
use hyper_util::{
    client::legacy::Client as HyperClient,
    rt::{TokioExecutor, TokioTimer},
};
use kube::client::{Body, ConfigExt};
use switchyard_service::cluster::{self, Version, token};
use tokio::time::Instant;
use tower::{
    BoxError, Service, ServiceBuilder, ServiceExt, layer::layer_fn, util::BoxCloneSyncService,
};

use super::{
    access::ClusterConfig,
    breaker::{Breaker, BreakerOpenError},
    connector::{Connector, Stream},
    obstacle,
    plugin::{self, WithToken},
    spread::{STREAMS, Spread},
};
use crate::{
    clients::addresses::Reach,
    mask::{Unmasked, sources},
};

/// Timeout for connecting, TLS included. A cluster on another continent needs about one second.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Client for one cluster, with its credentials.
#[derive(Clone)]
pub(crate) struct Client {
    service: Layered,
    /// The same connections without impersonating the caller.
    as_executor: Layered,
    connections: Connections,
    version: Version,
}

type Connections = Spread<HyperClient<Dial, Body>>;

type Layered = BoxCloneSyncService<Request<Body>, Response<Incoming>, BoxError>;

/// Extension of a request that is sent as the executor, even if all others act as a caller.
#[derive(Clone, Copy)]
pub(crate) struct AsExecutor;

impl Client {
    /// Sends one request.
    pub(crate) fn send(
        &self,
        request: Request<Body>,
    ) -> impl Future<Output = Result<Response<Incoming>, BoxError>> + use<> {
        let service = if request.extensions().get::<AsExecutor>().is_some() {
            &self.as_executor
        } else {
            &self.service
        };
        service.clone().oneshot(request)
    }

    /// Returns the version of HTTP that the client uses.
    pub(crate) fn version(&self) -> Version {
        self.version
    }

    /// Returns a client with other headers on the same connections.
    pub(super) fn with_config(&self, cluster_config: &ClusterConfig) -> Result<Self, kube::Error> {
        on_connections(self.connections.clone(), self.version, cluster_config)
    }

    /// Returns kube's own client over the same connection, for features that this one lacks.
    pub(crate) fn kube(&self) -> kube::Client {
        kube::Client::new(self.service.clone(), "default")
    }
}

/// Creates a client for the cluster in `config`. It connects on the first request.
pub(crate) fn client(
    cluster_config: &ClusterConfig,
    version: Version,
) -> Result<Client, kube::Error> {
    let connector = match &cluster_config.connector {
        Some(connector) => connector.clone(),
        None => network(cluster_config, version)?,
    };

    let mut hyper = HyperClient::builder(TokioExecutor::new());
    hyper.pool_timer(TokioTimer::new()).timer(TokioTimer::new());
    if version == Version::Http2 {
        hyper
            .http2_only(true)
            // Responses are larger than requests. With small windows the server would have to wait
            // for us.
            .http2_initial_stream_window_size(1 << 20)
            .http2_initial_connection_window_size(1 << 24)
            .http2_keep_alive_interval(Duration::from_secs(20))
            .http2_keep_alive_timeout(Duration::from_secs(10));
    }

    // With HTTP/1.1, hyper's client opens a connection for each request in flight.
    let most = if version == Version::Http2 { STREAMS } else { usize::MAX };
    let dial = Dial { connector, reach: cluster_config.reach, breaker: Arc::default() };
    on_connections(Spread::new(most, move || hyper.build(dial.clone())), version, cluster_config)
}

/// Returns a connector that uses TCP, with the proxy and the TLS settings of the cluster.
fn network(
    ClusterConfig { config, reach, proxy, .. }: &ClusterConfig,
    version: Version,
) -> Result<Connector, kube::Error> {
    let mut http = reach.connector();
    http.set_connect_timeout(Some(CONNECT_TIMEOUT));

    let https = cluster::connector(config, proxy.as_ref(), http, version)?;
    Ok(Connector::new(https.map_response(|stream| Box::new(stream) as Box<dyn Stream>)))
}

fn on_connections(
    connections: Connections,
    version: Version,
    ClusterConfig { config, plugin, caller, .. }: &ClusterConfig,
) -> Result<Client, kube::Error> {
    let (bearer, other) = token::for_api_server(config)?;
    let authenticated = ServiceBuilder::new()
        .map_request(move |request: Request<Body>| bearer.add_to(request))
        .option_layer(other)
        .option_layer(
            plugin
                .clone()
                .map(|plugin| layer_fn(move |inner| WithToken { inner, plugin: plugin.clone() })),
        )
        .map_err(BoxError::from)
        .service(connections.clone());

    let as_executor = add_config_layers(&authenticated, config)?;
    let service = match caller {
        Some(caller) => {
            let mut config = config.clone();
            caller.apply(&mut config.auth_info);
            add_config_layers(&authenticated, &config)?
        }
        None => as_executor.clone(),
    };
    Ok(Client { service, as_executor, connections, version })
}

/// Wraps a service in the layers that add the base URI and the extra headers of `config`, such as
/// those for impersonation.
fn add_config_layers<S>(service: &S, config: &kube::Config) -> Result<Layered, kube::Error>
where
    S: Service<Request<Body>, Response = Response<Incoming>, Error = BoxError, Future: Send>
        + Clone
        + Send
        + Sync
        + 'static,
{
    let layers =
        ServiceBuilder::new().layer(config.base_uri_layer()).layer(config.extra_headers_layer()?);
    Ok(BoxCloneSyncService::new(layers.service(service.clone())))
}

/// Connector with a circuit breaker: does not dial while the breaker is open, and reports
/// each result to it.
#[derive(Clone)]
struct Dial {
    connector: Connector,
    reach: Reach,
    breaker: Arc<Breaker>,
}

impl Service<Uri> for Dial {
    type Response = Box<dyn Stream>;
    type Error = BoxError;
    type Future = BoxFuture<'static, Result<Self::Response, BoxError>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.connector.poll_ready(context)
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        if let Err(denied) = self.reach.check(uri.host().unwrap_or_default()) {
            return Box::pin(async move { Err(denied.into()) });
        }
        if let Err(open) = self.breaker.permit(Instant::now()) {
            return Box::pin(async move { Err(open.into()) });
        }

        let dialling = self.connector.call(uri);
        let breaker = self.breaker.clone();
        Box::pin(async move {
            let outcome = match tokio::time::timeout(CONNECT_TIMEOUT, dialling).await {
                Ok(outcome) => outcome,
                Err(_) => Err(obstacle::TooLate(CONNECT_TIMEOUT).into()),
            };
            match &outcome {
                Ok(_) => breaker.closed(),
                Err(error) => {
                    breaker.failed(obstacle::of(&**error), innermost(&**error), Instant::now())
                }
            }
            outcome
        })
    }
}

/// Returns the text of the innermost cause. If the breaker is open, returns why the last connection
/// failed.
pub(crate) fn innermost(error: &(dyn std::error::Error + 'static)) -> Unmasked {
    let open =
        sources::sources(error).last().and_then(|error| error.downcast_ref::<BreakerOpenError>());
    open.map_or_else(|| sources::innermost(error), BreakerOpenError::why)
}

/// Reports whether the server cannot have processed the request: there was no connection, or the
/// server has stated that it did not process it (RFC 9113 sections 6.8 and 8.7), as it does when it
/// shuts down or rebalances clients.
pub(crate) fn was_not_sent(error: &(dyn std::error::Error + 'static)) -> bool {
    for error in sources::sources(error) {
        // Without credentials no request is sent.
        if error.is::<plugin::Error>() {
            return true;
        }
        if let Some(error) = error.downcast_ref::<hyper_util::client::legacy::Error>()
            && error.is_connect()
        {
            return true;
        }
        if let Some(error) = error.downcast_ref::<h2::Error>() {
            let refused = error.reason() == Some(h2::Reason::REFUSED_STREAM);
            let goes_away = error.is_go_away() && error.reason() == Some(h2::Reason::NO_ERROR);
            return error.is_remote() && (refused || goes_away);
        }
    }
    false
}
