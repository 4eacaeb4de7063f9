//! Downloads manifests, values and charts. The command does that itself, so that no password in a
//! URL becomes an argument of helm.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use http::{Request, Response, Uri, header};
use http_body_util::{BodyExt as _, Empty};
use hyper::body::Incoming;
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::TokioExecutor,
};
use percent_encoding::percent_decode_str;
use switchyard_planner::registry::watch::chain;
use switchyard_proto::{presentable, userinfo, without_userinfo};
use switchyard_service::{
    cluster::{Version, connector, proxy::Proxy},
    program::install_crypto,
    tls,
};
use tokio::time::timeout;

use crate::{limits::MAX_BYTES, sources::error::ReadError};

const MOST_REDIRECTS: usize = 10;
/// Time for which a server may be silent.
const SILENCE: Duration = Duration::from_secs(60);

/// How the server of a chart or of a URL is reached. The files have PEM.
#[derive(Clone, Default)]
pub(crate) struct TlsOptions {
    /// `None` takes the authorities of the system.
    pub(crate) ca_file: Option<PathBuf>,
    pub(crate) cert_file: Option<PathBuf>,
    pub(crate) key_file: Option<PathBuf>,
    pub(crate) insecure_skip_tls_verify: bool,
}

/// A user and a password for a server.
#[derive(Clone)]
pub(crate) struct Login {
    pub(crate) user: String,
    pub(crate) password: String,
}

impl Login {
    pub(crate) fn in_url(url: &str) -> Option<Self> {
        let given = userinfo(url)?;
        let (user, password) = given.split_once(':').unwrap_or((given, ""));
        let decode = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
        Some(Self { user: decode(user), password: decode(password) })
    }

    /// Returns both in base64, as for basic authentication.
    pub(crate) fn encoded(&self) -> String {
        STANDARD.encode(format!("{}:{}", self.user, self.password))
    }
}

/// Returns an argument if it is a URL that [`get`] takes.
pub(crate) fn url_in(argument: &Path) -> Option<&str> {
    argument.to_str().filter(|text| text.starts_with("https://") || text.starts_with("http://"))
}

/// Returns a text of another program without the credentials in its URLs.
pub(crate) fn without_credentials(text: &str) -> String {
    let hide = |word: &str| {
        if word.contains("://") {
            presentable(word.trim_end()) + &word[word.trim_end().len()..]
        } else {
            word.to_owned()
        }
    };
    text.split_inclusive(char::is_whitespace).map(hide).collect()
}

/// Returns the body at a URL. The `login`, or the one in the URL, goes only to the server that the
/// URL names.
pub(crate) async fn get(
    url: &str,
    login: Option<&Login>,
    tls: &TlsOptions,
) -> Result<Bytes, ReadError> {
    let login = login.cloned().or_else(|| Login::in_url(url));
    let downloaded = follow(&without_userinfo(url), login, tls).await;
    downloaded.map_err(|why| ReadError::Download { url: presentable(url), why })
}

async fn follow(url: &str, login: Option<Login>, tls: &TlsOptions) -> Result<Bytes, String> {
    let first = parse(url)?;
    let mut url = first.clone();
    for _ in 0..=MOST_REDIRECTS {
        let login = if (url.scheme(), url.authority()) == (first.scheme(), first.authority()) {
            login.as_ref()
        } else {
            None
        };
        let response = timeout(SILENCE, send(&url, login, tls)).await.map_err(|_| silent())??;
        let status = response.status();
        if status.is_success() {
            return body(response).await;
        }
        let location =
            response.headers().get(header::LOCATION).and_then(|location| location.to_str().ok());
        let next = match location {
            Some(location) if status.is_redirection() => parse(&resolve(&url, location))?,
            _ => return Err(format!("the server has responded with {status}")),
        };
        if next.scheme_str() != Some("https") && next.scheme() != url.scheme() {
            return Err(format!(
                "the server redirects to {}, which is not https",
                presentable(&next.to_string())
            ));
        }
        url = next;
    }
    Err(format!("the server redirects more than {MOST_REDIRECTS} times"))
}

fn parse(url: &str) -> Result<Uri, String> {
    url.split('#')
        .next()
        .unwrap_or_default()
        .parse()
        .map_err(|error| format!("that is no URL: {error}"))
}

/// Returns the URL that a redirect names.
fn resolve(from: &Uri, location: &str) -> String {
    let scheme = from.scheme_str().unwrap_or_default();
    let server = from.authority().map_or("", |authority| authority.as_str());
    let folder = from.path().rsplit_once('/').map_or("", |(folder, _)| folder);
    match location {
        _ if url_in(location.as_ref()).is_some() => location.to_owned(),
        _ if location.starts_with("//") => format!("{scheme}:{location}"),
        _ if location.starts_with('/') => format!("{scheme}://{server}{location}"),
        _ => format!("{scheme}://{server}{folder}/{location}"),
    }
}

async fn send(
    uri: &Uri,
    login: Option<&Login>,
    settings: &TlsOptions,
) -> Result<Response<Incoming>, String> {
    install_crypto();
    let mut config = kube::Config::new(uri.clone());
    if let Some(ca) = &settings.ca_file {
        let authorities = tls::certificates(ca)
            .map_err(|error| format!("--ca-file cannot be used: {}", chain(&error)))?;
        config.root_cert =
            Some(authorities.iter().map(|certificate| certificate.to_vec()).collect());
    } else if uri.scheme_str() == Some("http") {
        // A machine without any authorities can still use plaintext.
        config.root_cert = Some(Vec::new());
    }
    config.accept_invalid_certs = settings.insecure_skip_tls_verify;
    config.auth_info.client_certificate =
        settings.cert_file.as_ref().map(|path| path.display().to_string());
    config.auth_info.client_key = settings.key_file.as_ref().map(|path| path.display().to_string());
    let proxy = Proxy::of(uri, None)?;
    let https = connector(&config, proxy.as_ref(), HttpConnector::new(), Version::Http1)
        .map_err(|error| chain(&error))?;
    let mut request = Request::get(uri)
        .header(header::USER_AGENT, concat!("switchyard/", env!("CARGO_PKG_VERSION")));
    if let Some(login) = login {
        request = request.header(header::AUTHORIZATION, format!("Basic {}", login.encoded()));
    }
    let request = request.body(Empty::<Bytes>::new()).map_err(|error| error.to_string())?;
    Client::builder(TokioExecutor::new())
        .build(https)
        .request(request)
        .await
        .map_err(|error| chain(&error))
}

async fn body(mut response: Response<Incoming>) -> Result<Bytes, String> {
    let mut content = Vec::new();
    while let Some(frame) = timeout(SILENCE, response.frame()).await.map_err(|_| silent())? {
        content.extend_from_slice(
            &frame.map_err(|error| chain(&error))?.into_data().unwrap_or_default(),
        );
        if content.len() > MAX_BYTES {
            return Err("it exceeds 256 MiB".into());
        }
    }
    Ok(content.into())
}

fn silent() -> String {
    format!("the server has sent nothing for {} s", SILENCE.as_secs())
}
