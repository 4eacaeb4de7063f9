//! Asks an API server which user the run is, as `kubectl auth whoami` does.

use serde::Deserialize as _;
use serde_json::{Value, json};
use tokio::time::{Duration, Instant};

use super::Cluster;
use crate::{kubernetes::client::RequestTarget, plan::removal::KubernetesUser};

/// The response only decides an order and names a caller, so a cluster that is down must not hold
/// up the others for long.
const TIMEOUT: Duration = Duration::from_secs(5);

impl Cluster {
    /// Returns the run's user if the API server has been asked.
    pub(crate) fn known_user(&self) -> Option<&KubernetesUser> {
        self.user.get()?.as_ref()
    }

    /// Returns the run's user; `None` if the API server does not respond, or is older than
    /// Kubernetes 1.28.
    pub(crate) async fn user(&self) -> Option<&KubernetesUser> {
        self.user.get_or_init(|| self.read_user()).await.as_ref()
    }

    async fn read_user(&self) -> Option<KubernetesUser> {
        let api_version = "authentication.k8s.io/v1";
        let kind = "SelfSubjectReview";
        let resource = "selfsubjectreviews";
        let review = json!({"apiVersion": api_version, "kind": kind});
        let path = format!("/apis/{api_version}/{resource}");

        let target = RequestTarget {
            method: "POST",
            resource,
            api_version,
            kind,
            ..RequestTarget::default()
        };
        let reply = self.review(&path, &review, target, Instant::now() + TIMEOUT).await?;
        if !reply.status.is_success() {
            return None;
        }

        let review: Value = serde_json::from_slice(&reply.body).ok()?;
        KubernetesUser::deserialize(&review["status"]["userInfo"]).ok()
    }
}
