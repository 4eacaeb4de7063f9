//! Clients for the Prometheus servers that checks name by their URL, with the credentials of
//! `--prometheus-config`.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use http::{Request, StatusCode};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use parking_lot::Mutex;
use serde::Deserialize;
use switchyard_service::checks::{Address, AddressError};
use tokio::{sync::Semaphore, time::timeout};
use tower::BoxError;

use super::{
    endpoint::{self, Credentials, Endpoint},
    handshake, server_list,
};
use crate::mask::Secrets;

/// Number of queries that one executor has in flight at one URL. By default, Prometheus works on 20
/// at once.
const AT_ONCE: usize = 16;

/// Why a query has no response that can be read.
pub(crate) enum PrometheusError {
    /// That may change by itself.
    Unavailable(String),
    /// A setting or a certificate is wrong.
    Unusable(String),
    TooLarge,
}

/// Reason why there is no client for a URL.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ServerError {
    #[error(transparent)]
    Address(#[from] AddressError),
    #[error(transparent)]
    Endpoint(#[from] endpoint::Error),
    #[error("an earlier item has the same `url`; remove one")]
    RepeatedUrl,
    #[error(
        "the executor may not send queries to {0}; its operator can add that URL to \
         --prometheus-config, or the fleet can name a `service` instead"
    )]
    Unlisted(String),
}

/// What becomes of a URL that the file does not list.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum UnlistedUrlPolicy {
    /// Callers could otherwise make a server send requests to any address.
    Refused,
    /// The user of the command can reach it anyway. It gets no credentials.
    Allowed,
}

pub(crate) struct Servers {
    listed: BTreeMap<String, Arc<PrometheusServer>>,
    unlisted: UnlistedUrlPolicy,
    /// The unlisted servers that have been used.
    others: Mutex<BTreeMap<String, Arc<PrometheusServer>>>,
}

/// An item of the file. Its paths are relative to the file.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct PrometheusSettings {
    url: String,
    token_file: Option<PathBuf>,
    ca: Option<PathBuf>,
    #[serde(default)]
    headers: BTreeMap<String, String>,
}

pub(crate) struct PrometheusServer {
    url: String,
    endpoint: Endpoint,
    places: Semaphore,
}

impl Servers {
    pub(crate) fn read(
        file: Option<&Path>,
        unlisted: UnlistedUrlPolicy,
    ) -> Result<Self, server_list::Error<ServerError>> {
        const KEYS: &str = "`url`, and may have `tokenFile`, `ca` and `headers`";

        let mut servers = Self { listed: BTreeMap::new(), unlisted, others: Mutex::default() };
        let Some(file) = file else { return Ok(servers) };
        server_list::read(file, KEYS, |settings| {
            let server = PrometheusServer::new(settings, file)?;
            match servers.listed.insert(server.url.clone(), Arc::new(server)) {
                Some(_) => Err(ServerError::RepeatedUrl),
                None => Ok(()),
            }
        })?;
        Ok(servers)
    }

    pub(crate) fn lists(&self, url: &str) -> bool {
        self.listed.contains_key(url)
    }

    pub(crate) fn get(&self, url: &str) -> Result<Arc<PrometheusServer>, ServerError> {
        if let Some(server) = self.listed.get(url) {
            return Ok(server.clone());
        }
        if self.unlisted == UnlistedUrlPolicy::Refused {
            return Err(ServerError::Unlisted(url.to_owned()));
        }
        let mut others = self.others.lock();
        if !others.contains_key(url) {
            let server = PrometheusServer::new(
                PrometheusSettings { url: url.to_owned(), ..PrometheusSettings::default() },
                Path::new(""),
            )?;
            others.insert(url.to_owned(), Arc::new(server));
        }
        Ok(others[url].clone())
    }
}

impl PrometheusServer {
    fn new(
        PrometheusSettings { url, token_file, ca, headers }: PrometheusSettings,
        file: &Path,
    ) -> Result<Self, ServerError> {
        let url = Address::base_url(&url)?;
        let parsed = url.parse().expect("the URL has been checked");
        let endpoint = Endpoint::new(&parsed, Credentials { token_file, ca, headers }, file)?;
        Ok(Self { url, endpoint, places: Semaphore::new(AT_ONCE) })
    }

    /// Sends a GET request for a path below the URL, and returns the status and the body of its
    /// response. Redirects are not followed.
    pub(crate) async fn get(
        &self,
        path: &str,
        queue_limit: Duration,
        query_limit: Duration,
        most_bytes: usize,
    ) -> Result<(StatusCode, Bytes), PrometheusError> {
        let url = &self.url;
        let Ok(_place) = timeout(queue_limit, self.places.acquire()).await else {
            return Err(PrometheusError::Unavailable(format!(
                "{url} is too slow for the queries of so many clusters; a lower `atOnce` sends \
                 fewer"
            )));
        };
        let exchange = async {
            let request = Request::get(format!("{url}{path}")).body(Bytes::new())?;
            let (head, body) = self.endpoint.send(request).await?.into_parts();
            Ok::<_, BoxError>((
                head.status,
                Limited::new(body, most_bytes).collect().await?.to_bytes(),
            ))
        };
        match timeout(query_limit, exchange).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(error)) => Err(self.explain(&error)),
            Err(_) => Err(PrometheusError::Unavailable(format!(
                "no response from {url} within {query_limit:?}"
            ))),
        }
    }

    fn explain(&self, error: &BoxError) -> PrometheusError {
        let url = &self.url;
        if error.is::<LengthLimitError>() {
            return PrometheusError::TooLarge;
        }
        if let Some(why) = handshake::explain(&**error, "--prometheus-config") {
            return PrometheusError::Unusable(format!("{url} cannot be used: {why}"));
        }

        let cause = self.endpoint.cause(&**error, &self.secrets());
        PrometheusError::Unavailable(format!("no response from {url}: {cause}"))
    }

    /// Returns the credentials that a response might repeat.
    pub(crate) fn secrets(&self) -> Secrets {
        self.endpoint.secrets()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str, unlisted: UnlistedUrlPolicy) -> Result<Servers, String> {
        switchyard_service::program::install_crypto();
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("token"), "planted-token\n").unwrap();
        std::fs::write(folder.path().join("servers.yaml"), text).unwrap();
        Servers::read(Some(&folder.path().join("servers.yaml")), unlisted)
            .map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn credentials_go_only_to_their_own_url() {
        let file = "[{url: 'http://m.test/a/', tokenFile: token, headers: {X-Scope-OrgID: 7, \
                    X-Key: planted-key}}]";
        let of_command = read(file, UnlistedUrlPolicy::Allowed).unwrap();
        let sent = |url| {
            of_command
                .get(url)
                .unwrap()
                .endpoint
                .with_credentials(Request::new(()))
                .headers()
                .clone()
        };
        assert_eq!(sent("http://m.test/a")["authorization"], "Bearer planted-token");
        assert_eq!(sent("http://m.test/a")["x-scope-orgid"], "7");
        assert_eq!(Vec::from_iter(sent("http://m.test/a/b").keys()), ["user-agent"]);
        let secrets = of_command.get("http://m.test/a").unwrap().secrets();
        assert_eq!(
            secrets.mask("planted-token or planted-key of 7"),
            "[redacted] or [redacted] of 7"
        );
        assert!(read(file, UnlistedUrlPolicy::Refused).unwrap().get("http://m.test/a/b").is_err());
    }

    #[tokio::test]
    async fn mistake_in_the_file_is_named_without_its_values() {
        for (file, wanted) in [
            ("[{url: 'http://m.test', token: planted}]", "line 1 has the unknown key `token`"),
            ("[{url: 'http://m.test', tokenFile: a,planted}]", "does not parse at line 1"),
            ("url: planted", "must be a list"),
            ("[{url: 'http://u:planted@m.test'}]", "item 1: `url` must have no credentials"),
            ("[{url: 'http://m.test'}, {url: 'http://m.test/'}]", "item 2: an earlier item"),
            ("[{url: 'http://m.test', tokenFile: none}]", "`tokenFile` cannot be used"),
            ("[{url: 'https://m.test', ca: token}]", "token contains no certificate"),
            ("[{url: 'http://m.test', headers: {X-Key: \"planted\\nx\"}}]", "the header x-key"),
        ] {
            let error = read(file, UnlistedUrlPolicy::Refused).err().unwrap();
            assert!(error.contains(wanted) && !error.contains("planted"), "{error}");
        }
    }
}
