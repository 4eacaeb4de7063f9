//! The cluster behind a proxy.

use anyhow::Context as _;
use bytes::Bytes;
use http::{Request, Response, StatusCode, Uri, header};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::TokioExecutor,
};
use kube::{
    Config,
    client::ConfigExt as _,
    config::{KubeConfigOptions, Kubeconfig as KubeKubeconfig},
};

use super::{
    body::{self, ResponseBody},
    log::Seen,
    rule::Canned,
};
use crate::{
    sandbox::{Cluster, Credential, Kubeconfig},
    scripted::ScriptedCluster,
};

/// Credentials of forwarded requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Identity {
    /// An administrator's, whatever the caller's token is.
    Administrator,
    /// The caller's own token.
    Caller,
}

pub(super) enum Upstream {
    Real(Box<ApiServer>),
    Scripted(ScriptedCluster),
}

impl Upstream {
    /// Forwards a request and returns the whole response.
    pub(super) async fn send(&self, seen: &Seen) -> Canned {
        match self {
            Self::Real(server) => {
                server.send(seen).await.unwrap_or_else(|error| unavailable(&error))
            }
            Self::Scripted(cluster) => cluster.send(seen).await,
        }
    }

    /// Forwards a request and returns the response as soon as its headers have arrived.
    pub(super) async fn open(&self, seen: &Seen) -> Response<ResponseBody> {
        match self {
            Self::Real(server) => match server.open(seen).await {
                Ok(response) => response.map(body::passed_on),
                Err(error) => unavailable(&error).into_response(body::whole),
            },
            Self::Scripted(cluster) => cluster.open(seen).await,
        }
    }
}

/// The connection to a real API server.
pub(super) struct ApiServer {
    client: Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
    authority: String,
    identity: Identity,
    /// The administrator's token, if that is used instead of a certificate.
    token: Option<String>,
}

impl ApiServer {
    pub(super) async fn new(cluster: &Cluster, identity: Identity) -> anyhow::Result<Self> {
        let credential = match identity {
            Identity::Administrator => cluster.admin().clone(),
            Identity::Caller => Credential::Nothing,
        };
        let token = match &credential {
            Credential::Token(token) => Some(token.clone()),
            Credential::Certificate(_) | Credential::Nothing => None,
        };

        let tls = config(&cluster.kubeconfig(credential)).await?.rustls_client_config()?;
        let mut http = HttpConnector::new();
        http.enforce_http(false);
        http.set_nodelay(true);
        let https = HttpsConnectorBuilder::new()
            .with_tls_config(tls)
            .https_only()
            .enable_http2()
            .wrap_connector(http);
        let client = Client::builder(TokioExecutor::new()).http2_only(true).build(https);
        Ok(Self { client, authority: format!("127.0.0.1:{}", cluster.port()), identity, token })
    }

    async fn send(&self, seen: &Seen) -> anyhow::Result<Canned> {
        let (head, body) = self.open(seen).await?.into_parts();
        let body = body.collect().await.context("the API server's answer broke off")?.to_bytes();
        Ok(Canned { status: head.status, headers: head.headers, body })
    }

    async fn open(&self, seen: &Seen) -> anyhow::Result<Response<Incoming>> {
        let target = if seen.query.is_empty() {
            seen.path.clone()
        } else {
            format!("{}?{}", seen.path, seen.query)
        };
        let uri = Uri::builder()
            .scheme("https")
            .authority(self.authority.as_str())
            .path_and_query(target)
            .build()?;
        let mut request = Request::builder()
            .method(seen.method.clone())
            .uri(uri)
            .body(Full::new(seen.body.clone()))?;
        for (name, value) in &seen.headers {
            let hop_by_hop = [
                header::HOST,
                header::CONNECTION,
                header::CONTENT_LENGTH,
                header::TRANSFER_ENCODING,
            ];
            let ours = *name == header::AUTHORIZATION && self.identity == Identity::Administrator;
            if !hop_by_hop.contains(name) && !ours {
                request.headers_mut().append(name, value.clone());
            }
        }
        if let Some(token) = &self.token {
            request.headers_mut().insert(header::AUTHORIZATION, format!("Bearer {token}").parse()?);
        }

        let mut response =
            self.client.request(request).await.context("the API server did not answer")?;
        response.headers_mut().remove(header::CONNECTION);
        response.headers_mut().remove(header::TRANSFER_ENCODING);
        Ok(response)
    }
}

/// Returns the response for a request that the API server did not answer: 502.
fn unavailable(error: &anyhow::Error) -> Canned {
    Canned::status(StatusCode::BAD_GATEWAY.as_u16()).text(format!("{error:#}"))
}

async fn config(kubeconfig: &Kubeconfig) -> anyhow::Result<Config> {
    let parsed = KubeKubeconfig::from_yaml(&kubeconfig.to_string())?;
    Ok(Config::from_custom_kubeconfig(parsed, &KubeConfigOptions::default()).await?)
}
