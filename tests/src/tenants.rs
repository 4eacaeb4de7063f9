//! Callers of the services: ServiceAccounts of a cluster, with their tokens and their RBAC
//! permissions.

use std::{fs, path::Path, time::Instant};

use anyhow::{Context as _, ensure};
use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use rcgen::{KeyPair, SigningKey as _};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::{
    programs::Preparation,
    sandbox::{Cluster, POLL, START},
};

/// The audience of the tenants' tokens, which [`authenticating`] services require.
pub const AUDIENCE: &str = "switchyard";

const GROUP: &str = "switchyard.dev";
const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";

/// Makes a service check its callers with the cluster of this context in `kubeconfig`. An executor
/// acts with its own rights, unless it also gets `--impersonate`.
pub fn authenticating(service: Preparation, kubeconfig: &Path, context: &str) -> Preparation {
    service
        .env("SWITCHYARD_IMPERSONATE", "false")
        .arg("--kubeconfig")
        .arg(kubeconfig)
        .arg("--auth-cluster")
        .arg(context)
        .arg("--auth-audience")
        .arg(AUDIENCE)
}

/// A ServiceAccount.
#[derive(Debug, Clone)]
pub struct Tenant {
    /// Its user name: `system:serviceaccount:NAMESPACE:ACCOUNT`.
    pub name: String,
    /// A token for [`AUDIENCE`], as for [`Client::with_token`](crate::client::Client::with_token).
    pub token: String,
    path: String,
}

/// Permissions that can be [revoked](Tenants::revoke).
#[derive(Debug)]
pub struct Grant {
    binding: String,
    /// A SubjectAccessReview of one of the permissions.
    review: Value,
}

/// Creates tenants in a new namespace, so that tests can share a cluster. It is tied to the runtime
/// of the calling test.
pub struct Tenants<'a> {
    cluster: &'a Cluster,
    client: kube::Client,
    namespace: String,
}

impl std::fmt::Debug for Tenants<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tenants").field("namespace", &self.namespace).finish_non_exhaustive()
    }
}

impl<'a> Tenants<'a> {
    /// Creates the namespace.
    pub async fn on(cluster: &'a Cluster) -> anyhow::Result<Self> {
        Ok(Self {
            cluster,
            client: cluster.client().await?,
            namespace: cluster.namespace_for("tenants").await?,
        })
    }

    /// Returns the namespace of the ServiceAccounts.
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// Creates a ServiceAccount without permissions.
    pub async fn add(&self, account: &str) -> anyhow::Result<Tenant> {
        let accounts = format!("/api/v1/namespaces/{}/serviceaccounts", self.namespace);
        self.post(&accounts, &json!({"metadata": {"name": account}})).await?;
        let name = format!("system:serviceaccount:{}:{account}", self.namespace);
        let tenant = Tenant { name, token: String::new(), path: format!("{accounts}/{account}") };
        let token = self.token(&tenant, &[AUDIENCE]).await?;
        // The API server may look for the account in a cache that does not have it yet.
        self.until_token(&token, true).await?;
        Ok(Tenant { token, ..tenant })
    }

    /// Deletes a ServiceAccount, and waits until the API server rejects its tokens, which can take
    /// 10 s.
    pub async fn remove(&self, tenant: &Tenant) -> anyhow::Result<()> {
        self.delete(&tenant.path).await?;
        self.until_token(&tenant.token, false).await
    }

    /// Returns a new token for these audiences. Without any, it is for the API server.
    pub async fn token(&self, tenant: &Tenant, audiences: &[&str]) -> anyhow::Result<String> {
        let response = self
            .post(&format!("{}/token", tenant.path), &json!({"spec": {"audiences": audiences}}))
            .await?;
        Ok(response["status"]["token"]
            .as_str()
            .context("the API server returned no token")?
            .to_owned())
    }

    /// Returns the tenant's token as if it had been issued earlier. Tokens last an hour, and no API
    /// server issues one for less than ten minutes, so this signs it with the cluster's key.
    pub fn aged_token(&self, tenant: &Tenant, seconds: u64) -> anyhow::Result<String> {
        let mut parts = tenant.token.split('.');
        let (header, claims) = parts.next().zip(parts.next()).context("the token is no JWT")?;
        let mut claims: Value = serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(claims)?)?;
        for time in ["iat", "nbf", "exp"] {
            claims[time] = json!(
                claims[time].as_u64().with_context(|| format!("the token has no {time}"))?
                    - seconds
            );
        }
        let signed = format!("{header}.{}", BASE64_URL_SAFE_NO_PAD.encode(claims.to_string()));
        let key = KeyPair::from_pem(&fs::read_to_string(
            self.cluster.folder().path().join("service-accounts.key"),
        )?)?;
        Ok(format!(
            "{signed}.{}",
            BASE64_URL_SAFE_NO_PAD.encode(es256(&key.sign(signed.as_bytes())?))
        ))
    }

    /// Grants a user verbs on the clusters of these contexts, or on all if none is named.
    pub async fn grant(
        &self,
        user: &str,
        verbs: &[&str],
        contexts: &[&str],
    ) -> anyhow::Result<Grant> {
        self.bind("User", user, verbs, "clusters", contexts).await
    }

    /// Does the same for a group.
    pub async fn grant_group(
        &self,
        group: &str,
        verbs: &[&str],
        contexts: &[&str],
    ) -> anyhow::Result<Grant> {
        self.bind("Group", group, verbs, "clusters", contexts).await
    }

    /// Lets a user send kubeconfigs in requests.
    pub async fn grant_kubeconfigs(&self, user: &str) -> anyhow::Result<Grant> {
        self.bind("User", user, &["use"], "kubeconfigs", &[]).await
    }

    /// Revokes permissions that no other grant gives, and waits until the API server denies them.
    pub async fn revoke(&self, grant: Grant) -> anyhow::Result<()> {
        self.delete(&format!("{RBAC}/clusterrolebindings/{}", grant.binding)).await?;
        self.until_access(&grant.review, false).await
    }

    async fn bind(
        &self,
        kind: &str,
        subject: &str,
        verbs: &[&str],
        resource: &str,
        names: &[&str],
    ) -> anyhow::Result<Grant> {
        let binding = format!("tenant-{}", Uuid::new_v4().simple());
        let metadata = json!({"name": binding});
        let rule = json!({
            "apiGroups": [GROUP],
            "resources": [resource],
            "resourceNames": names,
            "verbs": verbs,
        });
        self.post(&format!("{RBAC}/clusterroles"), &json!({"metadata": metadata, "rules": [rule]}))
            .await?;
        let object = json!({
            "metadata": metadata,
            "roleRef": {"kind": "ClusterRole", "name": binding},
            "subjects": [{"kind": kind, "name": subject}],
        });
        self.post(&format!("{RBAC}/clusterrolebindings"), &object).await?;
        let mut spec =
            if kind == "Group" { json!({"groups": [subject]}) } else { json!({"user": subject}) };
        spec["resourceAttributes"] = json!({
            "group": GROUP,
            "resource": resource,
            "verb": verbs.first(),
            "name": names.first(),
        });
        let review = json!({"spec": spec});
        self.until_access(&review, true).await?;
        Ok(Grant { binding, review })
    }

    async fn until_access(&self, review: &Value, is_allowed: bool) -> anyhow::Result<()> {
        self.until(
            "/apis/authorization.k8s.io/v1/subjectaccessreviews",
            review,
            "allowed",
            is_allowed,
        )
        .await
    }

    async fn until_token(&self, token: &str, is_valid: bool) -> anyhow::Result<()> {
        let review = json!({"spec": {"token": token, "audiences": [AUDIENCE]}});
        self.until(
            "/apis/authentication.k8s.io/v1/tokenreviews",
            &review,
            "authenticated",
            is_valid,
        )
        .await
    }

    /// Repeats a review until a field of its status is as wanted. The API server learns of changes
    /// by a watch.
    async fn until(
        &self,
        path: &str,
        review: &Value,
        field: &str,
        wanted: bool,
    ) -> anyhow::Result<()> {
        let deadline = Instant::now() + START;
        while (self.post(path, review).await?["status"][field] == true) != wanted {
            ensure!(
                Instant::now() < deadline,
                "`{field}` of {path} did not become {wanted} within {START:?}"
            );
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }

    async fn post(&self, path: &str, object: &Value) -> anyhow::Result<Value> {
        let request = http::Request::post(path).header("content-type", "application/json");
        let request = request.body(object.to_string().into_bytes())?;
        self.client.request(request).await.with_context(|| format!("failed to post to {path}"))
    }

    async fn delete(&self, path: &str) -> anyhow::Result<()> {
        let request = http::Request::delete(path).body(Vec::new())?;
        self.client
            .request_text(request)
            .await
            .with_context(|| format!("failed to delete {path}"))
            .map(drop)
    }
}

/// Converts a P-256 signature from DER, a sequence of two integers, to the 64 bytes that a JWT has.
fn es256(der: &[u8]) -> Vec<u8> {
    let (first, rest) = der[4..].split_at(der[3].into());
    let padded = |integer: &[u8]| [&[0; 32], integer].concat().split_off(integer.len());
    [padded(first), padded(&rest[2..])].concat()
}
