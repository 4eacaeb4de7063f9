//! The OTLP exporter, configured by the standard variables.
//!
//! The SDK reads most of them by itself: `OTEL_EXPORTER_OTLP_[TRACES_]HEADERS`, `_TIMEOUT`,
//! `_COMPRESSION`, `OTEL_TRACES_SAMPLER[_ARG]`, `OTEL_BSP_*`, `OTEL_SPAN_*_LIMIT`,
//! `OTEL_RESOURCE_ATTRIBUTES`, `OTEL_SERVICE_NAME`. This module handles the rest: whether to export
//! at all, the endpoint, the protocol, and certificates.

mod http;

use std::{env, path::PathBuf};

use opentelemetry_otlp::{Protocol, SpanExporter, WithExportConfig, WithTonicConfig};
use tonic::transport::{Certificate, ClientTlsConfig, Identity};

// The variable for traces, and the one for all signals, which it overrides.
const ENDPOINT: [&str; 2] = ["OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT"];
const TIMEOUT: [&str; 2] = ["OTEL_EXPORTER_OTLP_TRACES_TIMEOUT", "OTEL_EXPORTER_OTLP_TIMEOUT"];
const AUTHORITY: [&str; 2] =
    ["OTEL_EXPORTER_OTLP_TRACES_CERTIFICATE", "OTEL_EXPORTER_OTLP_CERTIFICATE"];
const CLIENT_CERTIFICATE: [&str; 2] =
    ["OTEL_EXPORTER_OTLP_TRACES_CLIENT_CERTIFICATE", "OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE"];
const CLIENT_KEY: [&str; 2] =
    ["OTEL_EXPORTER_OTLP_TRACES_CLIENT_KEY", "OTEL_EXPORTER_OTLP_CLIENT_KEY"];

/// Reason why traces cannot be exported. Endpoints are left out, because they can contain a
/// password.
#[derive(Debug, thiserror::Error)]
pub(super) enum Trouble {
    #[error("{variable} is {asked}, but only {known} is supported")]
    Unknown { variable: &'static str, asked: String, known: &'static str },
    #[error("could not read {}, which {variable} names: {kind}", path.display())]
    File { variable: &'static str, path: PathBuf, kind: std::io::ErrorKind },
    #[error("{variable} is not a valid endpoint")]
    Endpoint { variable: &'static str },
    #[error("{variable} needs a scheme: http://HOST:PORT, or https://HOST:PORT for TLS")]
    Scheme { variable: &'static str },
    #[error("{variable} has a user or a password; put credentials into OTEL_EXPORTER_OTLP_HEADERS")]
    User { variable: &'static str },
    #[error("{variable} cannot be used: {why}")]
    Tls { variable: &'static str, why: String },
}

/// Creates the exporter, unless exporting is disabled by the environment.
pub(super) fn from_environment() -> Result<Option<SpanExporter>, Trouble> {
    if read("OTEL_SDK_DISABLED").is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        return Ok(None);
    }
    match read("OTEL_TRACES_EXPORTER").as_deref() {
        None | Some("otlp") => {}
        Some("none") => return Ok(None),
        Some(other) => {
            return Err(Trouble::Unknown {
                variable: "OTEL_TRACES_EXPORTER",
                asked: other.to_owned(),
                known: "otlp or none",
            });
        }
    }
    // In the OpenTelemetry specification, the default endpoint is on localhost. Here, nothing is
    // exported without an endpoint.
    let Some((variable, endpoint)) = first_of(ENDPOINT) else {
        return Ok(None);
    };
    let is_http =
        match first_of(["OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "OTEL_EXPORTER_OTLP_PROTOCOL"]) {
            None => false,
            Some((_, protocol)) if protocol.eq_ignore_ascii_case("grpc") => false,
            Some((_, protocol)) if protocol.eq_ignore_ascii_case("http/protobuf") => true,
            Some((variable, asked)) => {
                return Err(Trouble::Unknown { variable, asked, known: "grpc or http/protobuf" });
            }
        };
    // Without a scheme, it is unclear whether TLS is meant, unless plaintext is asked for.
    let is_insecure =
        first_of(["OTEL_EXPORTER_OTLP_TRACES_INSECURE", "OTEL_EXPORTER_OTLP_INSECURE"])
            .is_some_and(|(_, value)| value.eq_ignore_ascii_case("true"));
    let endpoint = if is_insecure && !endpoint.contains("://") {
        format!("http://{endpoint}")
    } else {
        endpoint
    };
    if !["http://", "https://"].iter().any(|scheme| endpoint.starts_with(scheme)) {
        return Err(Trouble::Scheme { variable });
    }
    if is_http {
        return http::exporter(variable, &endpoint).map(Some);
    }
    let mut builder =
        SpanExporter::builder().with_tonic().with_protocol(Protocol::Grpc).with_endpoint(&endpoint);
    if endpoint.starts_with("https:") {
        builder = builder.with_tls_config(tls()?);
    }
    builder.build().map(Some).map_err(|_| Trouble::Endpoint { variable })
}

fn tls() -> Result<ClientTlsConfig, Trouble> {
    let mut tls = ClientTlsConfig::new();
    tls = match pem(AUTHORITY)? {
        Some(authority) => tls.ca_certificate(Certificate::from_pem(authority)),
        None => tls.with_enabled_roots(),
    };
    let certificate = pem(CLIENT_CERTIFICATE)?;
    let key = pem(CLIENT_KEY)?;
    Ok(match (certificate, key) {
        (Some(certificate), Some(key)) => tls.identity(Identity::from_pem(certificate, key)),
        _ => tls,
    })
}

fn pem(variables: [&'static str; 2]) -> Result<Option<Vec<u8>>, Trouble> {
    let Some((variable, path)) = first_of(variables) else { return Ok(None) };
    match crate::file::lossy_text(path.as_ref()) {
        Ok(text) => Ok(Some(text.into_bytes())),
        Err(error) => Err(Trouble::File { variable, path: path.into(), kind: error.kind() }),
    }
}

fn first_of<const N: usize>(variables: [&'static str; N]) -> Option<(&'static str, String)> {
    variables.into_iter().find_map(|variable| Some((variable, read(variable)?)))
}

/// Reads a variable. An empty one counts as unset, as the OpenTelemetry specification requires.
pub(super) fn read(variable: &str) -> Option<String> {
    env::var(variable).ok().map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
}
