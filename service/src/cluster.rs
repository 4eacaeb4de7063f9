//! Reaches an API server the way kubectl does: the kubeconfig, proxies, TLS, bearer tokens and
//! `Retry-After`.
//!
//! The executor's clusters and the auth cluster both use this module. It is not part of the API.

pub mod kubeconfig;
pub mod proxy;
pub mod throttle;
pub mod tls;
pub mod token;

use http::Uri;
use hyper_rustls::{
    FixedServerNameResolver, HttpsConnector, HttpsConnectorBuilder, MaybeHttpsStream,
    builderstates::WantsProtocols1,
};
use hyper_util::client::legacy::connect::{HttpConnector, dns::Name};
use tower::{BoxError, Service, ServiceExt};

use self::proxy::{Connector, Proxy};

/// Version of HTTP.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Version {
    /// HTTP/1.1.
    Http1,
    /// HTTP/2.
    Http2,
}

/// Returns a connector for the server of `config`, which opens its sockets with `http`.
pub fn connector<R>(
    config: &kube::Config,
    proxy: Option<&Proxy>,
    mut http: HttpConnector<R>,
    version: Version,
) -> Result<HttpsConnector<Connector>, kube::Error>
where
    R: Service<
            Name,
            Response: Iterator<Item = std::net::SocketAddr>,
            Error: Into<BoxError>,
            Future: Send,
        >,
    R: Clone + Send + Sync + 'static,
{
    http.enforce_http(false);
    http.set_nodelay(true);
    let tls = tls::config(config)?;

    let tcp = match proxy {
        // As in kubectl, the TLS settings of the cluster also apply to an `https://` proxy.
        Some(proxy) => proxy
            .connector(Connector::new(with_tls(config, &tls)?.enable_http1().wrap_connector(http))),
        None => Connector::new(
            ServiceExt::<Uri>::map_err(http, BoxError::from).map_response(MaybeHttpsStream::Http),
        ),
    };

    Ok(match version {
        Version::Http1 => with_tls(config, &tls)?.enable_http1().wrap_connector(tcp),
        Version::Http2 => with_tls(config, &tls)?.enable_http2().wrap_connector(tcp),
    })
}

/// Begins a connector with these TLS settings, and the server name of `config` if it has one.
fn with_tls(
    config: &kube::Config,
    tls: &rustls::ClientConfig,
) -> Result<HttpsConnectorBuilder<WantsProtocols1>, kube::Error> {
    let builder = HttpsConnectorBuilder::new().with_tls_config(tls.clone()).https_or_http();
    let Some(name) = &config.tls_server_name else { return Ok(builder) };
    let name = name.clone().try_into().map_err(|error| kube::Error::Service(Box::new(error)))?;
    Ok(builder.with_server_name_resolver(FixedServerNameResolver::new(name)))
}
