//! Requests to the auth cluster.
//!
//! No text of a response is logged or returned, because it could repeat a token. For the same
//! reason, requests do not use `kube::Api`, which logs responses that it cannot parse.

use std::{path::Path, sync::Arc};

use http::StatusCode;
use http_body_util::{BodyExt as _, Limited};
use k8s_openapi::api::{
    authentication::v1::TokenReviewStatus, authorization::v1::SubjectAccessReviewStatus,
};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::json;

use super::{Error, Identity, Permission, client::Client, token::Token};

/// Maximum size of a response.
const RESPONSE_BYTES: usize = 1 << 20;

#[derive(Clone)]
pub(super) struct AuthCluster {
    client: Arc<Client>,
    audiences: Arc<[String]>,
}

impl AuthCluster {
    /// Creates the client, or returns why the context cannot be used.
    pub(super) async fn new(
        context: &str,
        kubeconfig: Option<&Path>,
        audiences: &[String],
    ) -> Result<Self, super::client::Error> {
        Ok(Self {
            client: Arc::new(Client::new(context, kubeconfig).await?),
            audiences: audiences.into(),
        })
    }

    /// Returns the user of a token, or `None` if the token is not valid.
    pub(super) async fn identify(&self, token: &Token) -> Result<Option<Identity>, Error> {
        let review = json!({
            "apiVersion": "authentication.k8s.io/v1",
            "kind": "TokenReview",
            "spec": {
                "token": token.expose(),
                "audiences": Some(&*self.audiences).filter(|audiences| !audiences.is_empty()),
            },
        });
        let status = self
            .create("authentication.k8s.io", "tokenreviews", review.to_string().into_bytes())
            .await?;
        Ok(user_of(status, &self.audiences))
    }

    /// Sends an [`access_review`], and reports whether the access is allowed.
    pub(super) async fn allows(&self, review: Vec<u8>) -> Result<bool, Error> {
        let status: SubjectAccessReviewStatus =
            self.create("authorization.k8s.io", "subjectaccessreviews", review).await?;
        let has_failed = status.evaluation_error.is_some_and(|error| !error.is_empty());
        // The authorizer that has failed may be the one that grants the permission.
        if has_failed && !status.allowed && status.denied != Some(true) {
            return Err(Error::Unavailable("an authorizer of the auth cluster has failed".into()));
        }
        Ok(status.allowed && status.denied != Some(true))
    }

    /// Creates a review, and returns its status.
    async fn create<S: DeserializeOwned>(
        &self,
        group: &str,
        resource: &str,
        review: Vec<u8>,
    ) -> Result<S, Error> {
        #[derive(Deserialize)]
        struct Reviewed<S> {
            status: S,
        }

        let response =
            self.client.post(&format!("/apis/{group}/v1/{resource}?timeout=10s"), review).await;
        let response = response.map_err(|why| review_failed(resource, &why.to_string()))?;
        let code = response.status();
        if !code.is_success() {
            let advice = match code {
                StatusCode::UNAUTHORIZED => "; renew the credentials of this server",
                StatusCode::FORBIDDEN => "; this server needs the permission to create them",
                _ => "",
            };
            return Err(review_failed(resource, &format!("HTTP {code}{advice}")));
        }

        let body = Limited::new(response.into_body(), RESPONSE_BYTES).collect().await;
        let body = body
            .map_err(|_| review_failed(resource, "the response is incomplete or too large"))?
            .to_bytes();
        let reviewed: Reviewed<S> = serde_json::from_slice(&body)
            .map_err(|_| review_failed(resource, "the response is no review"))?;
        Ok(reviewed.status)
    }
}

fn review_failed(resource: &str, why: &str) -> Error {
    Error::Unavailable(format!("creating {resource} in the auth cluster failed: {why}"))
}

/// Returns the SubjectAccessReview for one permission of a caller, as JSON.
pub(super) fn access_review(caller: &Identity, permission: &Permission) -> Vec<u8> {
    let Identity { name, uid, groups, extra } = caller;
    let review = json!({
        "apiVersion": "authorization.k8s.io/v1",
        "kind": "SubjectAccessReview",
        "spec": {
            "user": name,
            "uid": uid,
            "groups": groups,
            "extra": extra,
            "resourceAttributes": permission.attributes(),
        },
    });
    review.to_string().into_bytes()
}

fn user_of(status: TokenReviewStatus, audiences: &[String]) -> Option<Identity> {
    // An authenticator that does not know audiences accepts a token without confirming any.
    let for_us = audiences.is_empty()
        || status.audiences.iter().flatten().any(|audience| audiences.contains(audience));
    if !for_us || status.authenticated != Some(true) {
        return None;
    }

    let user = status.user?;
    let identity = Identity {
        name: user.username?,
        uid: user.uid.unwrap_or_default(),
        groups: user.groups.unwrap_or_default(),
        extra: user.extra.unwrap_or_default(),
    };
    (!identity.is_anonymous()).then_some(identity)
}
