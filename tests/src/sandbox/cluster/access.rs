//! Access to a cluster: kubeconfigs, clients and permissions.

use std::collections::BTreeMap;

use anyhow::Context as _;
use k8s_openapi::{
    api::{
        core::v1::Namespace,
        rbac::v1::{
            ClusterRole, ClusterRoleBinding, PolicyRule, Role, RoleBinding, RoleRef, Subject,
        },
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::{Api, Client, api::PostParams, config::Kubeconfig as KubeKubeconfig};

use super::Cluster;
use crate::sandbox::{
    certs::Authority,
    client_config,
    kubeconfig::{Credential, Kubeconfig},
};

impl Cluster {
    /// Returns the credential of the administrator.
    pub(crate) fn admin(&self) -> &Credential {
        &self.admin
    }

    /// Returns the kubeconfig of an administrator, a member of `system:masters`.
    pub fn kubeconfig_admin(&self) -> Kubeconfig {
        self.kubeconfig(self.admin.clone())
    }

    /// Returns the kubeconfig of a user with a client certificate and at most one group.
    pub fn kubeconfig_for(&self, user: &str, groups: &[&str]) -> anyhow::Result<Kubeconfig> {
        Ok(self.kubeconfig(Credential::Certificate(self.authority.client(user, groups)?)))
    }

    /// Returns a kubeconfig with this token, which is valid only if the control plane's builder has
    /// a user for it.
    pub fn kubeconfig_with_token(&self, token: &str) -> Kubeconfig {
        self.kubeconfig(Credential::Token(token.to_owned()))
    }

    /// Returns a kubeconfig with an invalid token.
    pub fn kubeconfig_wrong_token(&self) -> Kubeconfig {
        self.kubeconfig_with_token("this-token-is-not-known")
    }

    /// Returns an administrator's kubeconfig that trusts an authority other than the cluster's.
    pub fn kubeconfig_wrong_authority(&self) -> anyhow::Result<Kubeconfig> {
        let other = Authority::new("another-ca")?;
        let credential = self.admin.clone();
        Ok(Kubeconfig::new().context(&self.name, &self.url(), other.certificate(), credential))
    }

    /// Returns a kubeconfig with the right address and authority, and the given credential.
    pub fn kubeconfig(&self, credential: Credential) -> Kubeconfig {
        Kubeconfig::new().context(&self.name, &self.url(), self.authority.certificate(), credential)
    }

    /// Returns a client with an administrator's rights. It is tied to the runtime of the calling
    /// test, so every test needs its own.
    pub async fn client(&self) -> anyhow::Result<Client> {
        self.client_as(&self.kubeconfig_admin()).await
    }

    /// Returns a client that uses the given kubeconfig. It does not retry, so that tests see the
    /// first failure.
    pub async fn client_as(&self, kubeconfig: &Kubeconfig) -> anyhow::Result<Client> {
        let parsed = KubeKubeconfig::from_yaml(&kubeconfig.to_string())?;
        let mut config = client_config(parsed).await?;
        config.default_retry = false;
        Ok(Client::try_from(config)?)
    }

    /// Creates a namespace for one test and returns its name, which is unique and starts with the
    /// test's.
    pub async fn namespace_for(&self, test: &str) -> anyhow::Result<String> {
        let id = uuid::Uuid::new_v4().simple().to_string();
        let short: String = test.replace('_', "-").chars().take(40).collect();
        let name = format!("{}-{}", short.trim_matches('-'), &id[..8]);
        let labels =
            BTreeMap::from([("switchyard.test/name".to_owned(), test.chars().take(63).collect())]);
        let metadata =
            ObjectMeta { name: Some(name.clone()), labels: Some(labels), ..ObjectMeta::default() };
        let namespace = Namespace { metadata, ..Namespace::default() };
        Api::<Namespace>::all(self.client().await?)
            .create(&PostParams::default(), &namespace)
            .await?;
        Ok(name)
    }

    /// Grants a user some verbs on resources of an API group (`""` is the core group) in all
    /// namespaces.
    ///
    /// The default roles `view`, `edit` and `admin` cannot be used here: they are empty without a
    /// controller manager, which aggregates them.
    pub async fn grant(
        &self,
        user: &str,
        verbs: &[&str],
        group: &str,
        resources: &[&str],
    ) -> anyhow::Result<()> {
        let (metadata, rules, subjects) = permission(user, verbs, group, resources);
        let role_ref = role_ref("ClusterRole", &metadata);
        let role = ClusterRole {
            metadata: metadata.clone(),
            rules: Some(rules),
            ..ClusterRole::default()
        };
        let binding = ClusterRoleBinding { metadata, role_ref, subjects: Some(subjects) };
        let client = self.client().await?;
        let context = || format!("failed to grant permissions to {user}");
        Api::all(client.clone())
            .create(&PostParams::default(), &role)
            .await
            .with_context(context)?;
        Api::all(client).create(&PostParams::default(), &binding).await.with_context(context)?;
        self.until_allowed("", user, verbs, group, resources).await
    }

    /// Grants a user some verbs on resources of an API group in one namespace only.
    pub async fn grant_in(
        &self,
        namespace: &str,
        user: &str,
        verbs: &[&str],
        group: &str,
        resources: &[&str],
    ) -> anyhow::Result<()> {
        let (metadata, rules, subjects) = permission(user, verbs, group, resources);
        let role_ref = role_ref("Role", &metadata);
        let role = Role { metadata: metadata.clone(), rules: Some(rules) };
        let binding = RoleBinding { metadata, role_ref, subjects: Some(subjects) };
        let client = self.client().await?;
        let context = || format!("failed to grant permissions to {user} in {namespace}");
        Api::namespaced(client.clone(), namespace)
            .create(&PostParams::default(), &role)
            .await
            .with_context(context)?;
        Api::namespaced(client, namespace)
            .create(&PostParams::default(), &binding)
            .await
            .with_context(context)?;
        self.until_allowed(namespace, user, verbs, group, resources).await
    }

    /// Waits for a grant to take effect. The authorizer learns of roles and bindings by a watch.
    async fn until_allowed(
        &self,
        namespace: &str,
        user: &str,
        verbs: &[&str],
        group: &str,
        resources: &[&str],
    ) -> anyhow::Result<()> {
        let attributes = serde_json::json!({
            "namespace": namespace,
            "verb": verbs.last(),
            "group": group,
            "resource": resources.last(),
        });
        let spec = serde_json::from_value(
            serde_json::json!({"user": user, "resourceAttributes": attributes}),
        )?;
        let review =
            k8s_openapi::api::authorization::v1::SubjectAccessReview { spec, ..Default::default() };
        let api = Api::all(self.client().await?);
        let since = std::time::Instant::now();
        while !api
            .create(&PostParams::default(), &review)
            .await?
            .status
            .is_some_and(|status| status.allowed)
        {
            anyhow::ensure!(
                since.elapsed() < super::START,
                "the permissions of {user} did not take effect"
            );
            tokio::time::sleep(super::POLL).await;
        }
        Ok(())
    }
}

const RBAC: &str = "rbac.authorization.k8s.io";

/// Returns the metadata (with a unique name), rules and subjects of a role and its binding.
fn permission(
    user: &str,
    verbs: &[&str],
    group: &str,
    resources: &[&str],
) -> (ObjectMeta, Vec<PolicyRule>, Vec<Subject>) {
    let texts = |texts: &[&str]| texts.iter().map(|&text| text.to_owned()).collect::<Vec<_>>();
    let name = format!("sandbox-{}", uuid::Uuid::new_v4().simple());
    let rule = PolicyRule {
        api_groups: Some(texts(&[group])),
        resources: Some(texts(resources)),
        verbs: texts(verbs),
        ..PolicyRule::default()
    };
    let subject = Subject {
        api_group: Some(RBAC.to_owned()),
        kind: "User".to_owned(),
        name: user.to_owned(),
        namespace: None,
    };
    (ObjectMeta { name: Some(name), ..ObjectMeta::default() }, vec![rule], vec![subject])
}

fn role_ref(kind: &str, role: &ObjectMeta) -> RoleRef {
    let name = role.name.clone().unwrap_or_default();
    RoleRef { api_group: Some(RBAC.to_owned()), kind: kind.to_owned(), name }
}
