//! Requests to the auth cluster.
//!
//! No text of a response is logged or returned, because it could repeat a token. For the same reason, requests do not
//! use `kube::Api`, which logs responses that it cannot parse.

use std::{path::Path, sync::Arc};

use http::{Request, StatusCode, header};
use http_body_util::{BodyExt as _, Limited};
use k8s_openapi::api::{authentication::v1::TokenReviewStatus, authorization::v1::SubjectAccessReviewStatus};
use kube::{
    Client, Config,
    client::{AuthError, Body},
    config::{KubeConfigOptions, Kubeconfig, KubeconfigError},
};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::json;

use super::{Error, Identity, Permission, token::Token};
use crate::{status::chain, tls};

/// The name for the cluster that the program runs in, unless the kubeconfig has a context of this name.
const IN_CLUSTER: &str = "in-cluster";
/// Maximum size of a response.
const RESPONSE_BYTES: usize = 1 << 20;

#[derive(Clone)]
pub(super) struct Cluster {
    client: Client,
    audiences: Arc<[String]>,
}

impl Cluster {
    /// Creates the client, or returns why the context cannot be used.
    pub(super) async fn new(context: &str, kubeconfig: Option<&Path>, audiences: &[String]) -> Result<Self, String> {
        tls::install_crypto();
        let kubeconfig = kubeconfig.map(read).transpose()?;
        let listed = kubeconfig.iter().flat_map(|it| &it.contexts).any(|named| named.name == context);
        let mut config = match kubeconfig {
            _ if context == IN_CLUSTER && !listed => {
                Config::incluster().map_err(|error| format!("the program does not run in a pod: {}", chain(&error)))?
            }
            Some(kubeconfig) => config_of(kubeconfig, context).await?,
            None => return Err(format!("give --kubeconfig with this context, or use {IN_CLUSTER}")),
        };
        // Callers retry. The retries of kube would hold a place in the queue for minutes.
        config.default_retry = false;
        Ok(Self { client: Client::try_from(config).map_err(|error| describe(&error))?, audiences: audiences.into() })
    }

    /// Returns the user of a token, or `None` if the token is not valid.
    pub(super) async fn identify(&self, token: &Token) -> Result<Option<Identity>, Error> {
        let review = json!({
            "apiVersion": "authentication.k8s.io/v1",
            "kind": "TokenReview",
            "spec": {"token": token.expose(), "audiences": Some(&*self.audiences).filter(|it| !it.is_empty())},
        });
        let status = self.create("authentication.k8s.io", "tokenreviews", review.to_string().into_bytes()).await?;
        Ok(user_of(status, &self.audiences))
    }

    /// Sends an [`access_review`], and reports whether the access is allowed.
    pub(super) async fn allows(&self, review: Vec<u8>) -> Result<bool, Error> {
        let status: SubjectAccessReviewStatus =
            self.create("authorization.k8s.io", "subjectaccessreviews", review).await?;
        Ok(status.allowed && status.denied != Some(true))
    }

    /// Creates a review, and returns its status.
    async fn create<S: DeserializeOwned>(&self, group: &str, resource: &str, review: Vec<u8>) -> Result<S, Error> {
        #[derive(Deserialize)]
        struct Reviewed<S> {
            status: S,
        }
        let failed = |why: &str| Error::Unavailable(format!("creating {resource} in the auth cluster failed: {why}"));
        let request = Request::post(format!("/apis/{group}/v1/{resource}"))
            .header(header::CONTENT_TYPE, "application/json")
            .body(Body::from(review))
            .map_err(|_| failed("the request is invalid"))?;
        let response = self.client.send(request).await.map_err(|error| failed(&describe(&error)))?;
        let code = response.status();
        if !code.is_success() {
            let advice = match code {
                StatusCode::UNAUTHORIZED => "; renew the credentials of this server",
                StatusCode::FORBIDDEN => "; this server needs the permission to create them",
                _ => "",
            };
            return Err(failed(&format!("HTTP {code}{advice}")));
        }
        let body = Limited::new(response.into_body(), RESPONSE_BYTES).collect().await;
        let body = body.map_err(|_| failed("the response is incomplete or too large"))?.to_bytes();
        let reviewed: Reviewed<S> = serde_json::from_slice(&body).map_err(|_| failed("the response is no review"))?;
        Ok(reviewed.status)
    }
}

/// Returns the SubjectAccessReview for one permission of a caller, as JSON.
pub(super) fn access_review(caller: &Identity, permission: &Permission) -> Vec<u8> {
    let Identity { name, uid, groups, extra } = caller;
    let review = json!({
        "apiVersion": "authorization.k8s.io/v1",
        "kind": "SubjectAccessReview",
        "spec": {"user": name, "uid": uid, "groups": groups, "extra": extra, "resourceAttributes": permission.attributes()},
    });
    review.to_string().into_bytes()
}

fn user_of(status: TokenReviewStatus, audiences: &[String]) -> Option<Identity> {
    // An authenticator that does not know audiences accepts a token without confirming any.
    let for_us = audiences.is_empty() || status.audiences.iter().flatten().any(|it| audiences.contains(it));
    let user = status.user.filter(|_| for_us && status.authenticated == Some(true))?;
    let identity = Identity {
        name: user.username?,
        uid: user.uid.unwrap_or_default(),
        groups: user.groups.unwrap_or_default(),
        extra: user.extra.unwrap_or_default(),
    };
    (!identity.is_anonymous()).then_some(identity)
}

/// Describes an error of the client without the output of credential plugins.
fn describe(error: &kube::Error) -> String {
    match error {
        kube::Error::Auth(error @ AuthError::ReadTokenFile(..)) => error.to_string(),
        kube::Error::Auth(_) => "the credentials of the context cannot be loaded".to_owned(),
        _ => {
            let causes = std::iter::successors(Some(error as &dyn std::error::Error), |error| error.source());
            causes.last().map(ToString::to_string).unwrap_or_default()
        }
    }
}

/// Reads a kubeconfig, or a list of them as kubectl does.
fn read(path: &Path) -> Result<Kubeconfig, String> {
    let mut files: Vec<_> = std::env::split_paths(path).filter(|file| file.exists()).collect();
    if path.exists() || files.is_empty() {
        files = vec![path.to_owned()];
    }
    files.iter().try_fold(Kubeconfig::default(), |merged, file| {
        Kubeconfig::read_from(file).and_then(|next| merged.merge(next)).map_err(|error| match error {
            KubeconfigError::ReadConfig(error, _) => format!("could not read {}: {error}", file.display()),
            // A parse error quotes lines, which may hold a token.
            _ => format!("{} is not a valid kubeconfig", file.display()),
        })
    })
}

async fn config_of(kubeconfig: Kubeconfig, context: &str) -> Result<Config, String> {
    let Some(named) = kubeconfig.contexts.iter().find(|named| named.name == context) else {
        return Err("--kubeconfig has no such context".to_owned());
    };
    let cluster = named.context.as_ref().map(|context| &context.cluster);
    let cluster = kubeconfig.clusters.iter().find(|named| Some(&named.name) == cluster);
    if cluster.and_then(|named| named.cluster.as_ref()?.proxy_url.as_ref()).is_some_and(|url| !url.is_empty()) {
        return Err("the auth cluster cannot be reached through a proxy; remove its proxy-url".to_owned());
    }
    let options = KubeConfigOptions { context: Some(context.to_owned()), ..KubeConfigOptions::default() };
    let mut config = Config::from_custom_kubeconfig(kubeconfig, &options).await.map_err(|error| error.to_string())?;
    // kube takes a proxy from the environment, but is built without support for one.
    config.proxy_url = None;
    Ok(config)
}
