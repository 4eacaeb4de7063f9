//! Opens a connection to a server, with TLS and a token.

use http::Uri;
use std::path::Path;

use switchyard_service::{dial, status::chain, telemetry};
use tonic::{
    Status,
    body::Body,
    transport::{Certificate, ClientTlsConfig, Endpoint, Identity},
};
use tower::{BoxError, Service, ServiceExt as _, util::BoxCloneSyncService};

use super::token::TokenFile;
use crate::error::{Error, Result};

pub(crate) type Transport = BoxCloneSyncService<http::Request<Body>, http::Response<Body>, Status>;

/// The address of a planner or an executor, and the credentials for it.
#[derive(Clone, Copy)]
pub(crate) struct Server<'a> {
    pub(crate) address: &'a str,
    pub(crate) token_file: Option<&'a TokenFile>,
    pub(crate) ca: Option<&'a Path>,
    pub(crate) cert: Option<&'a Path>,
    pub(crate) key: Option<&'a Path>,
}

pub(crate) fn transport<S>(service: S) -> Transport
where
    S: Service<http::Request<Body>, Response = http::Response<Body>>
        + Clone
        + Send
        + Sync
        + 'static,
    S::Error: Into<BoxError>,
    S::Future: Send,
{
    let service = service.map_response(crate::client::messages::response_with_flags);
    BoxCloneSyncService::new(service.map_err(|error: S::Error| Status::from_error(error.into())))
}

pub(crate) async fn dial(server: Server<'_>) -> Result<Transport> {
    let tokens = server.token_file.map(|_| "the token of --token-file is");
    connect(server, tokens).await
}

/// `tokens` names the tokens that will be sent, if any, as the subject of a sentence.
pub(crate) async fn connect(server: Server<'_>, tokens: Option<&str>) -> Result<Transport> {
    let url = url(server.address, server.ca.is_some() || server.cert.is_some())?;
    let token_file = server.token_file.cloned();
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
    let mut connected = endpoint(target, server)?.connect().await;
    if connected.is_err()
        && let Some(fallback) = fallback
    {
        connected = endpoint(fallback, server)?.connect().await.or(connected);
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

fn endpoint(url: Uri, server: Server<'_>) -> Result<Endpoint> {
    let endpoint = dial::endpoint(url);
    if endpoint.uri().scheme_str() != Some("https") {
        return Ok(endpoint);
    }
    let read = |path: &Path| {
        switchyard_service::file::lossy_text(path)
            .map_err(|source| Error::Unreadable { path: path.to_owned(), source })
    };
    let mut config = match server.ca {
        Some(ca) => ClientTlsConfig::new().ca_certificate(Certificate::from_pem(read(ca)?)),
        None => ClientTlsConfig::new().with_native_roots(),
    };
    if let Some((cert, key)) = server.cert.zip(server.key) {
        config = config.identity(Identity::from_pem(read(cert)?, read(key)?));
    }
    let unusable =
        |error| Error::Usage(format!("the TLS settings cannot be used: {}", chain(&error)));
    endpoint.tls_config(config).map_err(unusable)
}

fn targets_for_token(url: &Uri, tokens: &str) -> Result<(Uri, Option<Uri>)> {
    dial::targets_for_token(url).ok_or_else(|| {
        Error::Usage(format!(
            "{url} is plaintext and not loopback, so {tokens} not sent; use https://, or a \
             tunnel to localhost such as `kubectl port-forward`"
        ))
    })
}

fn url(address: &str, has_tls_flags: bool) -> Result<Uri> {
    dial::url(address, has_tls_flags).map_err(Error::usage)
}

#[cfg(test)]
mod tests {
    use super::*;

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
