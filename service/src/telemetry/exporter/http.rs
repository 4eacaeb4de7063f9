//! OTLP over HTTP: the URL, and the client with its certificates.

use std::{path::PathBuf, time::Duration};

use bytes::Bytes;
use http::{Request, Response};
use opentelemetry_http::{HttpClient, HttpError};
use opentelemetry_otlp::{
    OTEL_EXPORTER_OTLP_TIMEOUT_DEFAULT, Protocol, SpanExporter, WithExportConfig as _,
    WithHttpConfig as _,
};
use tokio::runtime::Handle;
use url::Url;

use super::{
    AUTHORITY, CLIENT_CERTIFICATE, CLIENT_KEY, ENDPOINT, TIMEOUT, Trouble, first_of, read,
};
use crate::{
    http_client::{self, TlsOptions},
    http_url,
    status::chain,
};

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
    let client = OnRuntime { client: client(variable, &url, timeout)?, runtime: Handle::current() };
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
fn url(variable: &'static str, endpoint: &str) -> Result<Url, Trouble> {
    let mut url = http_url::parse(endpoint).map_err(|error| match error {
        // The SDK would log the password.
        http_url::Error::Credentials => Trouble::User { variable },
        http_url::Error::Malformed | http_url::Error::Port => Trouble::Endpoint { variable },
    })?;

    let [of_traces, _] = ENDPOINT;
    if variable != of_traces {
        url.set_path(&format!("{}/v1/traces", url.path().trim_end_matches('/')));
    }
    Ok(url)
}

fn client(
    endpoint: &'static str,
    url: &Url,
    timeout: Duration,
) -> Result<reqwest::Client, Trouble> {
    let options = if url.scheme() == "https" { tls_options()? } else { TlsOptions::default() };

    let builder = http_client::builder(url, &options).map_err(|error| {
        let variables = match error {
            http_client::Error::Authority(_) => AUTHORITY,
            http_client::Error::Certificate(_) => CLIENT_CERTIFICATE,
            http_client::Error::Key(_) | http_client::Error::Setup(_) => CLIENT_KEY,
        };
        let variable = first_of(variables).map_or(endpoint, |(variable, _)| variable);
        Trouble::Tls { variable, why: chain(&error) }
    })?;
    builder
        .timeout(timeout)
        .build()
        .map_err(|error| Trouble::Tls { variable: endpoint, why: chain(&error) })
}

fn tls_options() -> Result<TlsOptions, Trouble> {
    if let (Some((variable, _)), None) | (None, Some((variable, _))) =
        (first_of(CLIENT_CERTIFICATE), first_of(CLIENT_KEY))
    {
        let why = "set both the client certificate and its key".to_owned();
        return Err(Trouble::Tls { variable, why });
    }

    let path_in = |variables| first_of(variables).map(|(_, path)| PathBuf::from(path));
    Ok(TlsOptions {
        ca_file: path_in(AUTHORITY),
        cert_file: path_in(CLIENT_CERTIFICATE),
        key_file: path_in(CLIENT_KEY),
        insecure_skip_tls_verify: false,
    })
}

/// Client that can be called without a tokio runtime, which the SDK's thread does not have.
#[derive(Debug)]
struct OnRuntime {
    client: reqwest::Client,
    runtime: Handle,
}

#[tonic::async_trait]
impl HttpClient for OnRuntime {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let client = self.client.clone();
        let response = self.runtime.spawn(async move { client.send_bytes(request).await }).await?;
        let response = response.map_err(without_url);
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

/// Removes the URL from an error, because its query may contain a key.
fn without_url(error: HttpError) -> HttpError {
    match error.downcast::<reqwest::Error>() {
        Ok(error) => Box::new(error.without_url()),
        Err(other) => other,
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
            assert_eq!(
                url(variable, endpoint).as_ref().ok().map(Url::as_str),
                expected,
                "{endpoint}"
            );
        }
    }
}
