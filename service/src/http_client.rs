//! Builds the HTTP clients for servers other than API servers: downloads, webhooks, Prometheus and
//! the trace collector.

use std::path::{Path, PathBuf};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use reqwest::{ClientBuilder, redirect};
use url::Url;

use crate::{
    cluster::{self, proxy, proxy::Proxy},
    tls,
};

/// TLS settings for one server. The files are in PEM format.
#[derive(Clone, Default)]
pub struct TlsOptions {
    /// The trusted authorities. `None` uses those of the system.
    pub ca_file: Option<PathBuf>,
    /// The client certificate.
    pub cert_file: Option<PathBuf>,
    /// The key of the client certificate.
    pub key_file: Option<PathBuf>,
    /// Whether any server certificate is accepted.
    pub insecure_skip_tls_verify: bool,
}

/// Reason why the TLS settings cannot be used. The caller knows the name of each setting.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file with the authorities is wrong.
    #[error(transparent)]
    Authority(tls::Error),
    /// The file with the client certificate is wrong.
    #[error(transparent)]
    Certificate(tls::Error),
    /// The file with the key is wrong.
    #[error(transparent)]
    Key(tls::Error),
    /// The files do not fit together, or the system has no authorities.
    #[error("TLS cannot be set up")]
    Setup(#[source] Box<kube::Error>),
}

/// Begins a client for the server at `url`. It follows no redirects, and uses no proxy. Server
/// certificates are verified in the same way as those of API servers.
pub fn builder(url: &Url, options: &TlsOptions) -> Result<ClientBuilder, Error> {
    tls::install_crypto();

    Ok(reqwest::Client::builder()
        .tls_backend_preconfigured(tls_config(url, options)?)
        .user_agent(concat!("switchyard/", env!("CARGO_PKG_VERSION")))
        .redirect(redirect::Policy::none())
        // The previous URL may contain a signature.
        .referer(false)
        .no_proxy())
}

/// Returns the proxy of the environment for a URL, if it has one.
pub fn proxy_for(url: &Url) -> Result<Option<Proxy>, proxy::Error> {
    // The origin of an HTTP URL is always a valid URI.
    let origin = url.origin().ascii_serialization().parse().unwrap_or_default();
    Proxy::of(&origin, None)
}

/// Returns the setting that sends each request through the proxy that [`proxy_for`] chooses.
pub fn environment_proxy() -> reqwest::Proxy {
    reqwest::Proxy::custom(|url| {
        let proxy_url = proxy_for(url).ok()??.url();
        // As in Go, a SOCKS proxy resolves the server's name.
        Some(proxy_url.replacen("socks5://", "socks5h://", 1))
    })
}

fn tls_config(url: &Url, options: &TlsOptions) -> Result<rustls::ClientConfig, Error> {
    let TlsOptions { ca_file, cert_file, key_file, insecure_skip_tls_verify } = options;

    let mut config = kube::Config::new(http::Uri::default());
    config.accept_invalid_certs = *insecure_skip_tls_verify;
    if let Some(path) = ca_file {
        let authorities = tls::certificates(path).map_err(Error::Authority)?;
        config.root_cert = Some(authorities.iter().map(|authority| authority.to_vec()).collect());
    }
    if let Some(path) = cert_file {
        let pem = tls::certificates(path).and_then(|_| in_base64(path));
        config.auth_info.client_certificate_data = Some(pem.map_err(Error::Certificate)?);
    }
    if let Some(path) = key_file {
        let pem = tls::private_key(path).and_then(|_| in_base64(path));
        config.auth_info.client_key_data = Some(pem.map_err(Error::Key)?.into());
    }

    let mut result = cluster::tls::config(&config);
    if result.is_err() && url.scheme() == "http" {
        // A machine without any authorities can still use plaintext.
        config.root_cert.get_or_insert_default();
        result = cluster::tls::config(&config);
    }
    result.map_err(|error| Error::Setup(Box::new(error)))
}

fn in_base64(path: &Path) -> Result<String, tls::Error> {
    Ok(BASE64_STANDARD.encode(tls::read(path)?))
}
