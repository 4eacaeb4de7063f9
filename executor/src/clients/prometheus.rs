//! Clients for the Prometheus servers that checks name by their URL, with the credentials of `--prometheus-config`.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Request, StatusCode, header};
use http_body_util::{BodyExt as _, Empty, Limited};
use hyper_rustls::HttpsConnector;
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::{TokioExecutor, TokioTimer},
};
use serde::Deserialize;
use switchyard_service::{
    checks::Address,
    cluster::{
        Version, connector, kubeconfig,
        proxy::{Connector, Proxy},
        token::{self, Bearer},
    },
    telemetry, tls,
};
use tokio::{sync::Semaphore, time::timeout};
use tower::BoxError;

use super::user_agent;
use crate::mask::{Secrets, sources};

/// Number of queries that one executor has in flight at one URL. By default, Prometheus works on 20 at once.
const AT_ONCE: usize = 16;
/// Largest response that is read, in bytes.
const MAX_RESPONSE: usize = 4 << 20;
/// Least length of a header's value that is masked. A shorter one, such as the name of a tenant, is often in labels too.
const LEAST_SECRET: usize = 8;

/// What becomes of a URL that the file does not list.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unlisted {
    /// Callers could otherwise make a server send requests to any address.
    Refused,
    /// The user of the command can reach it anyway. It gets no credentials.
    Allowed,
}

pub(crate) struct Servers {
    listed: BTreeMap<String, Arc<Server>>,
    unlisted: Unlisted,
    /// The unlisted servers that have been used.
    others: Mutex<BTreeMap<String, Arc<Server>>>,
}

/// An item of the file. Its paths are relative to the file.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct Settings {
    url: String,
    token_file: Option<PathBuf>,
    ca: Option<PathBuf>,
    #[serde(default)]
    headers: BTreeMap<String, String>,
}

pub(crate) struct Server {
    url: String,
    client: Client<HttpsConnector<Connector>, Empty<Bytes>>,
    headers: HeaderMap,
    bearer: Bearer,
    places: Semaphore,
}

impl Servers {
    /// The error says what is wrong with the file, and quotes none of its values.
    pub(crate) fn read(file: Option<&Path>, unlisted: Unlisted) -> Result<Self, String> {
        let mut servers = Self { listed: BTreeMap::new(), unlisted, others: Mutex::default() };
        let Some(file) = file else { return Ok(servers) };
        let text = std::fs::read_to_string(file).map_err(|error| format!("it cannot be read: {error}"))?;
        let items: Vec<Settings> = serde_saphyr::from_str(&text).map_err(|error| {
            let form = "it must be a list whose items have `url`, and may have `tokenFile`, `ca` and `headers`";
            format!("{}; {form}", kubeconfig::unparsed(&error))
        })?;
        for (settings, number) in items.into_iter().zip(1..) {
            let folder = file.parent().unwrap_or(file);
            let server = Server::new(settings, folder).map_err(|why| format!("item {number}: {why}"))?;
            if servers.listed.insert(server.url.clone(), Arc::new(server)).is_some() {
                return Err(format!("item {number}: an earlier item has the same `url`; remove one"));
            }
        }
        Ok(servers)
    }

    pub(crate) fn lists(&self, url: &str) -> bool {
        self.listed.contains_key(url)
    }

    /// The error says why the URL cannot be used.
    pub(crate) fn get(&self, url: &str) -> Result<Arc<Server>, String> {
        if let Some(server) = self.listed.get(url) {
            return Ok(server.clone());
        }
        if self.unlisted == Unlisted::Refused {
            return Err(format!(
                "the executor may not send queries to {url}; its operator can add that URL to --prometheus-config, or the fleet can \
                 name a `service` instead"
            ));
        }
        let mut others = self.others();
        if !others.contains_key(url) {
            let server = Server::new(Settings { url: url.to_owned(), ..Settings::default() }, Path::new(""))?;
            others.insert(url.to_owned(), Arc::new(server));
        }
        Ok(others[url].clone())
    }

    fn others(&self) -> MutexGuard<'_, BTreeMap<String, Arc<Server>>> {
        self.others.lock().expect("nothing panics while it holds the lock")
    }
}

impl Server {
    fn new(Settings { url, token_file, ca, headers }: Settings, folder: &Path) -> Result<Self, String> {
        let url = Address::base_url(&url)?;
        let mut config = kube::Config::new(url.parse().expect("the URL has been checked"));
        if let Some(ca) = ca {
            let authorities = tls::certificates(&folder.join(ca))
                .map_err(|error| format!("`ca` cannot be used: {:#}", anyhow::Error::from(error)))?;
            config.root_cert = Some(authorities.iter().map(|certificate| certificate.to_vec()).collect());
        } else if config.cluster_url.scheme_str() == Some("http") {
            // A machine without any authorities can still use plaintext.
            config.root_cert = Some(Vec::new());
        }
        config.auth_info.token_file = token_file.map(|file| folder.join(file).display().to_string());
        let (bearer, _) =
            token::credentials(&config).map_err(|error| format!("`tokenFile` cannot be used: {error}"))?;
        let proxy = Proxy::of(&config.cluster_url, None)?;
        let https = connector(&config, proxy.as_ref(), HttpConnector::new(), Version::Http1)
            .map_err(|error| format!("TLS cannot be set up for {url}: {error}"))?;
        let client = Client::builder(TokioExecutor::new()).pool_timer(TokioTimer::new()).build(https);
        Ok(Self { url, client, headers: header_map(headers)?, bearer, places: Semaphore::new(AT_ONCE) })
    }

    /// Sends a GET request for a path below the URL, and returns the status and the body of its response. Redirects are not followed.
    pub(crate) async fn get(
        &self,
        path: &str,
        queue_limit: Duration,
        query_limit: Duration,
    ) -> Result<(StatusCode, Bytes), String> {
        let url = &self.url;
        let Ok(_place) = timeout(queue_limit, self.places.acquire()).await else {
            return Err(format!("{url} is too slow for the queries of so many clusters; a lower `atOnce` sends fewer"));
        };
        let exchange = async {
            let mut request = self.with_credentials(Request::get(format!("{url}{path}")).body(Empty::new())?);
            telemetry::inject_current(request.headers_mut());
            let (head, body) = self.client.request(request).await?.into_parts();
            Ok::<_, BoxError>((head.status, Limited::new(body, MAX_RESPONSE).collect().await?.to_bytes()))
        };
        match timeout(query_limit, exchange).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(error)) => {
                Err(format!("no response from {url}: {}", self.secrets().render(&sources::innermost(&*error))))
            }
            Err(_) => Err(format!("no response from {url} within {query_limit:?}")),
        }
    }

    fn with_credentials<B>(&self, mut request: Request<B>) -> Request<B> {
        request.headers_mut().clone_from(&self.headers);
        self.bearer.add_to(request)
    }

    /// Returns the credentials that a response might repeat.
    pub(crate) fn secrets(&self) -> Secrets {
        let request = self.with_credentials(Request::new(()));
        let values = request.headers().values().filter(|value| value.is_sensitive());
        // The last word is the value without a scheme such as `Bearer`.
        let last_words = values.filter_map(|value| value.to_str().ok()?.rsplit(' ').next());
        Secrets::of_values(last_words.filter(|word| word.len() >= LEAST_SECRET))
    }
}

fn header_map(headers: BTreeMap<String, String>) -> Result<HeaderMap, String> {
    let mut map = HeaderMap::new();
    map.extend(HeaderValue::try_from(user_agent::program()).map(|agent| (header::USER_AGENT, agent)));
    for (name, value) in headers {
        let name = HeaderName::try_from(name).map_err(|_| "a key of `headers` is not the name of a header")?;
        let value = HeaderValue::try_from(value.trim()).ok().filter(|value| !value.is_empty());
        let mut value = value.ok_or_else(|| format!("the header {name} must have one line of text"))?;
        value.set_sensitive(true);
        map.insert(name, value);
    }
    Ok(map)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str, unlisted: Unlisted) -> Result<Servers, String> {
        switchyard_service::program::install_crypto();
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("token"), "planted-token\n").unwrap();
        std::fs::write(folder.path().join("servers.yaml"), text).unwrap();
        Servers::read(Some(&folder.path().join("servers.yaml")), unlisted)
    }

    #[tokio::test]
    async fn credentials_go_only_to_their_own_url() {
        let file = "[{url: 'http://m.test/a/', tokenFile: token, headers: {X-Scope-OrgID: 7, X-Key: planted-key}}]";
        let of_command = read(file, Unlisted::Allowed).unwrap();
        let sent = |url| of_command.get(url).unwrap().with_credentials(Request::new(())).headers().clone();
        assert_eq!(sent("http://m.test/a")["authorization"], "Bearer planted-token");
        assert_eq!(sent("http://m.test/a")["x-scope-orgid"], "7");
        assert_eq!(Vec::from_iter(sent("http://m.test/a/b").keys()), ["user-agent"]);
        let secrets = of_command.get("http://m.test/a").unwrap().secrets();
        assert_eq!(secrets.mask("planted-token or planted-key of 7"), "[redacted] or [redacted] of 7");
        assert!(read(file, Unlisted::Refused).unwrap().get("http://m.test/a/b").is_err());
    }

    #[tokio::test]
    async fn mistake_in_the_file_is_named_without_its_values() {
        for (file, wanted) in [
            ("[{url: 'http://m.test', token: planted}]", "at line 1, column 25"),
            ("url: planted", "must be a list"),
            ("[{url: 'http://u:planted@m.test'}]", "item 1: `url` must have no credentials"),
            ("[{url: 'http://m.test'}, {url: 'http://m.test/'}]", "item 2: an earlier item"),
            ("[{url: 'http://m.test', tokenFile: none}]", "`tokenFile` cannot be used"),
            ("[{url: 'https://m.test', ca: token}]", "token contains no certificate"),
            ("[{url: 'http://m.test', headers: {X-Key: \"planted\\nx\"}}]", "the header x-key"),
        ] {
            let error = read(file, Unlisted::Refused).err().unwrap();
            assert!(error.contains(wanted) && !error.contains("planted"), "{error}");
        }
    }
}
