//! An HTTP client for one server that a file of the operator names, with the credentials that the
//! file has for it.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, Uri, header};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper_rustls::HttpsConnector;
use hyper_util::{
    client::legacy::{self, Client, connect::HttpConnector},
    rt::{TokioExecutor, TokioTimer},
};
use serde::de::DeserializeOwned;
use switchyard_service::{
    cluster::{
        Version, connector,
        proxy::{Connector, Proxy},
        token::{self, Bearer},
    },
    file, telemetry, tls,
};

use super::user_agent;
use crate::mask::Secrets;

/// Least length of a header's value that is masked. A shorter one, such as the name of a tenant, is
/// often in labels too.
const LEAST_SECRET: usize = 8;

/// The keys `tokenFile`, `ca` and `headers` of an item of the file.
pub(super) struct Credentials {
    pub(super) token_file: Option<PathBuf>,
    pub(super) ca: Option<PathBuf>,
    pub(super) headers: BTreeMap<String, String>,
}

pub(super) struct Endpoint {
    client: Client<HttpsConnector<Connector>, Full<Bytes>>,
    headers: HeaderMap,
    bearer: Bearer,
}

/// Reads the items of a file. `keys` says which they have. The error quotes no value of the file,
/// which holds secrets.
pub(super) fn read_items<T: DeserializeOwned>(path: &Path, keys: &str) -> Result<Vec<T>, String> {
    let text = file::text(path).map_err(|error| format!("it cannot be read: {error}"))?;
    let lists: Vec<Vec<T>> =
        file::documents(&text, serde_saphyr::Options::default()).map_err(|error| {
            let why = unknown_key(&error, &text).unwrap_or_else(|| file::unparsed(&error));
            format!("{why}; it must be a list whose items have {keys}")
        })?;
    Ok(lists.into_iter().flatten().collect())
}

/// Names the key that an error is about. Within `{}`, YAML takes what follows a comma in a secret
/// for a key, so only a short word before a colon is named.
fn unknown_key(error: &serde_saphyr::Error, text: &str) -> Option<String> {
    const LONGEST_KEY: usize = 24;
    let serde_saphyr::Error::SerdeUnknownField { field, location, .. } = error.without_snippet()
    else {
        return None;
    };

    let is_word = field.chars().all(|letter| letter.is_ascii_alphabetic() || "_-".contains(letter));
    if !is_word || field.len() > LONGEST_KEY || !text.contains(&format!("{field}:")) {
        return None;
    }
    Some(format!("line {} has the unknown key `{field}`", location.line()))
}

impl Endpoint {
    /// The paths of the credentials are relative to `file`. The error does not quote the URL.
    pub(super) fn new(
        url: Uri,
        Credentials { token_file, ca, headers }: Credentials,
        file: &Path,
    ) -> Result<Self, String> {
        let folder = file.parent().unwrap_or(file);
        let mut config = kube::Config::new(url);
        if let Some(ca) = ca {
            let authorities = tls::certificates(&folder.join(ca)).map_err(|error| {
                format!("`ca` cannot be used: {:#}", anyhow::Error::from(error))
            })?;
            config.root_cert =
                Some(authorities.iter().map(|certificate| certificate.to_vec()).collect());
        } else if config.cluster_url.scheme_str() == Some("http") {
            // A machine without any authorities can still use plaintext.
            config.root_cert = Some(Vec::new());
        }
        config.auth_info.token_file =
            token_file.map(|file| folder.join(file).display().to_string());
        let (bearer, _) = token::credentials(&config)
            .map_err(|error| format!("`tokenFile` cannot be used: {error}"))?;
        let proxy = Proxy::of(&config.cluster_url, None)?;
        let https = connector(&config, proxy.as_ref(), HttpConnector::new(), Version::Http1)
            .map_err(|error| format!("TLS cannot be set up for `url`: {error}"))?;
        let client =
            Client::builder(TokioExecutor::new()).pool_timer(TokioTimer::new()).build(https);
        Ok(Self { client, headers: header_map(headers)?, bearer })
    }

    /// Sends a request with the credentials, in the current trace. Redirects are not followed.
    pub(super) async fn send(
        &self,
        request: Request<Bytes>,
    ) -> Result<Response<Incoming>, legacy::Error> {
        let mut request = self.with_credentials(request.map(Full::new));
        telemetry::inject_current(request.headers_mut());
        self.client.request(request).await
    }

    pub(super) fn with_credentials<B>(&self, mut request: Request<B>) -> Request<B> {
        request.headers_mut().extend(self.headers.clone());
        self.bearer.add_to(request)
    }

    /// Returns the credentials that a response might repeat.
    pub(super) fn secrets(&self) -> Secrets {
        let request = self.with_credentials(Request::new(()));
        let values = request.headers().values().filter(|value| value.is_sensitive());
        // The last word is the value without a scheme such as `Bearer`.
        let last_words = values.filter_map(|value| value.to_str().ok()?.rsplit(' ').next());
        Secrets::of_values(last_words.filter(|word| word.len() >= LEAST_SECRET))
    }
}

fn header_map(headers: BTreeMap<String, String>) -> Result<HeaderMap, String> {
    let mut map = HeaderMap::new();
    map.extend(
        HeaderValue::try_from(user_agent::program()).map(|agent| (header::USER_AGENT, agent)),
    );
    for (name, value) in headers {
        let name = HeaderName::try_from(name)
            .map_err(|_| "a key of `headers` is not the name of a header")?;
        let value = HeaderValue::try_from(value.trim()).ok().filter(|value| !value.is_empty());
        let mut value =
            value.ok_or_else(|| format!("the header {name} must have one line of text"))?;
        value.set_sensitive(true);
        map.insert(name, value);
    }
    Ok(map)
}
