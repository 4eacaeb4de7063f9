//! An HTTP client for one server that a file of the operator names, with the credentials that the
//! file has for it.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, header};
use reqwest::{Body, Url};
use switchyard_service::{
    cluster::{proxy, token::Bearer},
    http_client::{self, TlsOptions},
    status::chain,
    telemetry,
};

use super::user_agent;
use crate::mask::{Secrets, sources};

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
    client: reqwest::Client,
    headers: HeaderMap,
    bearer: Bearer,
    has_proxy: bool,
}

/// Reason why no client can be built. The messages quote neither the URL nor a header's value.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("`ca` cannot be used: {}", chain(.0))]
    Authority(http_client::Error),
    #[error("`url` cannot be used: {}", chain(&**.0))]
    Client(tower::BoxError),
    #[error("`tokenFile` cannot be used: {0}")]
    TokenFile(kube::client::AuthError),
    #[error(transparent)]
    Proxy(#[from] proxy::Error),
    #[error("a key of `headers` is not the name of a header")]
    HeaderName,
    #[error("the header {0} must have one line of text")]
    HeaderValue(HeaderName),
}

impl Endpoint {
    /// The paths of the credentials are relative to `file`.
    pub(super) fn new(
        url: &Url,
        Credentials { token_file, ca, headers }: Credentials,
        file: &Path,
    ) -> Result<Self, Error> {
        let folder = file.parent().unwrap_or(file);

        let tls = TlsOptions { ca_file: ca.map(|ca| folder.join(ca)), ..TlsOptions::default() };
        let builder = http_client::builder(url, &tls).map_err(|error| match error {
            http_client::Error::Authority(_) => Error::Authority(error),
            _ => Error::Client(error.into()),
        })?;
        let has_proxy = http_client::proxy_for(url)?.is_some();
        let client = builder
            .proxy(http_client::environment_proxy())
            .build()
            .map_err(|error| Error::Client(error.into()))?;

        let bearer = match token_file {
            Some(name) => Bearer::from_file(folder.join(name)).map_err(Error::TokenFile)?,
            None => Bearer::default(),
        };
        Ok(Self { client, headers: header_map(headers)?, bearer, has_proxy })
    }

    /// Sends a request with the credentials, in the current trace. Redirects are not followed.
    pub(super) async fn send(&self, request: Request<Bytes>) -> reqwest::Result<Response<Body>> {
        let mut request = self.with_credentials(request);
        telemetry::inject_current(request.headers_mut());

        let response = self.client.execute(request.try_into()?).await;
        response.map(Response::from).map_err(reqwest::Error::without_url)
    }

    /// Returns why a request has no response, with the `secrets` masked.
    pub(super) fn cause(
        &self,
        error: &(dyn std::error::Error + 'static),
        secrets: &Secrets,
    ) -> String {
        let cause = secrets.render(&sources::innermost(error));
        if self.has_proxy && error.downcast_ref().is_some_and(reqwest::Error::is_connect) {
            format!("no connection through its proxy: {cause}")
        } else {
            cause
        }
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

fn header_map(headers: BTreeMap<String, String>) -> Result<HeaderMap, Error> {
    let mut map = HeaderMap::new();
    map.extend(
        HeaderValue::try_from(user_agent::program()).map(|agent| (header::USER_AGENT, agent)),
    );
    for (name, value) in headers {
        let name = HeaderName::try_from(name).map_err(|_| Error::HeaderName)?;
        let value = HeaderValue::try_from(value.trim()).ok().filter(|value| !value.is_empty());
        let mut value = value.ok_or_else(|| Error::HeaderValue(name.clone()))?;
        value.set_sensitive(true);
        map.insert(name, value);
    }
    Ok(map)
}
