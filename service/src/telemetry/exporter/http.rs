//! OTLP over HTTP: the URL, and the client with its certificates.

use std::{path::Path, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{Request, Response, Uri};
use hyper_rustls::{ConfigBuilderExt as _, HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::connect::HttpConnector;
use opentelemetry_http::{HttpClient, HttpError, hyper::HyperClient};
use opentelemetry_otlp::{
    OTEL_EXPORTER_OTLP_TIMEOUT_DEFAULT, Protocol, SpanExporter, WithExportConfig as _,
    WithHttpConfig as _,
};
use rustls::{ClientConfig, RootCertStore};
use tokio::runtime::Handle;

use super::{
    AUTHORITY, CLIENT_CERTIFICATE, CLIENT_KEY, ENDPOINT, TIMEOUT, Trouble, first_of, read,
};
use crate::{status::chain, tls};

/// Creates the exporter for `endpoint`, the value of `variable`. Its requests are sent by the
/// current tokio runtime.
pub(super) fn exporter(variable: &'static str, endpoint: &str) -> Result<SpanExporter, Trouble> {
    let url = url(variable, endpoint)?;
    let timeout = match TIMEOUT.into_iter().find_map(|variable| read(variable)?.parse().ok()) {
        None => OTEL_EXPORTER_OTLP_TIMEOUT_DEFAULT,
        // The specification's value for no limit.
        Some(0) => Duration::MAX,
        Some(milliseconds) => Duration::from_millis(milliseconds),
    };
    let tls = tls_config(variable, url.starts_with("https:"))?;
    let connector =
        HttpsConnectorBuilder::new().with_tls_config(tls).https_or_http().enable_http1().build();
    let client = OnRuntime {
        client: HyperClient::new(connector, timeout, None),
        runtime: Handle::current(),
    };
    let builder = SpanExporter::builder()
        .with_http()
        .with_protocol(Protocol::HttpBinary)
        .with_http_client(client);
    builder
        .with_endpoint(url)
        .with_timeout(timeout)
        .build()
        .map_err(|_| Trouble::Endpoint { variable })
}

/// Returns the URL for spans: the endpoint for traces as it is, or `v1/traces` below the endpoint
/// for all signals.
fn url(variable: &'static str, endpoint: &str) -> Result<String, Trouble> {
    let uri: Uri = endpoint.parse().map_err(|_| Trouble::Endpoint { variable })?;
    let (scheme, authority) =
        uri.scheme().zip(uri.authority()).ok_or(Trouble::Endpoint { variable })?;
    // hyper would not send the password, and the SDK would log it.
    if authority.as_str().contains('@') {
        return Err(Trouble::User { variable });
    }
    let [of_traces, _] = ENDPOINT;
    if variable == of_traces {
        return Ok(uri.to_string());
    }
    let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    Ok(format!("{scheme}://{authority}{}/v1/traces{query}", uri.path().trim_end_matches('/')))
}

fn tls_config(endpoint: &'static str, is_used: bool) -> Result<ClientConfig, Trouble> {
    fn unusable<E: std::error::Error + 'static>(variable: &'static str) -> impl Fn(E) -> Trouble {
        move |error| Trouble::Tls { variable, why: chain(&error) }
    }
    let builder =
        ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let builder = builder.with_safe_default_protocol_versions().map_err(unusable(endpoint))?;
    let mut roots = RootCertStore::empty();
    if !is_used {
        return Ok(builder.with_root_certificates(roots).with_no_client_auth());
    }
    let builder = match first_of(AUTHORITY) {
        Some((variable, path)) => {
            for authority in tls::certificates(Path::new(&path)).map_err(unusable(variable))? {
                roots.add(authority).map_err(unusable(variable))?;
            }
            builder.with_root_certificates(roots)
        }
        None => builder.with_native_roots().map_err(unusable(endpoint))?,
    };
    match (first_of(CLIENT_CERTIFICATE), first_of(CLIENT_KEY)) {
        (Some((of_chain, chain)), Some((of_key, key))) => {
            let chain = tls::certificates(Path::new(&chain)).map_err(unusable(of_chain))?;
            let key = tls::private_key(Path::new(&key)).map_err(unusable(of_key))?;
            builder.with_client_auth_cert(chain, key).map_err(unusable(of_key))
        }
        (Some((variable, _)), None) | (None, Some((variable, _))) => Err(Trouble::Tls {
            variable,
            why: "set both the client certificate and its key".to_owned(),
        }),
        (None, None) => Ok(builder.with_no_client_auth()),
    }
}

/// Client that can be called without a tokio runtime, which the SDK's thread does not have.
#[derive(Debug)]
struct OnRuntime {
    client: HyperClient<HttpsConnector<HttpConnector>>,
    runtime: Handle,
}

#[tonic::async_trait]
impl HttpClient for OnRuntime {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let client = self.client.clone();
        let response = self.runtime.spawn(async move { client.send_bytes(request).await }).await?;
        if let Err(error) = &response {
            // The SDK's own warning has no cause. `Quiet` limits the rate of warnings with this
            // target.
            let error = chain(error.as_ref());
            tracing::warn!(
                name: "no response",
                target: "opentelemetry_http",
                error,
                "no response from the collector",
            );
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_endpoint_for_all_signals_gets_a_path() {
        let [of_traces, of_all] = ENDPOINT;
        for (variable, endpoint, expected) in [
            (of_all, "http://collector:4318", Some("http://collector:4318/v1/traces")),
            (of_all, "https://collector/otlp/", Some("https://collector/otlp/v1/traces")),
            (
                of_all,
                "http://[::1]:4318/otlp?tenant=a",
                Some("http://[::1]:4318/otlp/v1/traces?tenant=a"),
            ),
            (of_traces, "http://collector:4318", Some("http://collector:4318/")),
            (of_traces, "http://collector/a@b/", Some("http://collector/a@b/")),
            (of_traces, "http://me:password@collector", None),
            (of_all, "http://", None),
            (of_all, "http://a b", None),
        ] {
            assert_eq!(url(variable, endpoint).ok().as_deref(), expected, "{endpoint}");
        }
    }
}
