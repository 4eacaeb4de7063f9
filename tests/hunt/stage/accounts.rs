//! The ServiceAccounts of a play. Their names contain the play's tag, so that the audit log tells
//! the plays apart.

use std::collections::BTreeSet;

use anyhow::Context as _;
use serde_json::{Value, json};
use switchyard_tests::{
    harness::{
        api::ClusterApi,
        objects::{RBAC, text},
        wait::eventually,
    },
    sandbox::Kubeconfig,
};

use super::Stage;
use crate::{
    history::{Account, HOME, History, NEXT_DOOR},
    world::{ADMINISTRATORS, DEPLOYER_ROLE, NARROW_ROLE, READER_ROLE, USERS},
};

pub(super) struct Credentials {
    /// A token for each cluster.
    pub(super) tokens: Vec<String>,
    /// A kubeconfig for each cluster, which leads through its proxy.
    pub(super) kubeconfigs: Vec<Kubeconfig>,
}

impl Credentials {
    pub(super) fn merged_kubeconfig(&self) -> Kubeconfig {
        self.kubeconfigs.iter().cloned().fold(Kubeconfig::new(), Kubeconfig::merge)
    }
}

impl Stage<'_> {
    /// Returns the tokens of all accounts.
    pub(crate) fn tokens(&self) -> Vec<String> {
        self.credentials.values().flat_map(|credentials| credentials.tokens.clone()).collect()
    }

    pub(super) fn credentials(&self, account: Account) -> anyhow::Result<&Credentials> {
        self.credentials.get(&account).with_context(|| format!("there is no account {account}"))
    }

    /// Creates the accounts that a history uses, each with a file such as `ci.kubeconfig`.
    pub(super) async fn create_accounts(&mut self, history: &History) -> anyhow::Result<()> {
        // The server runs as the administrator.
        let accounts: BTreeSet<_> =
            history.jobs().map(|job| job.account).chain([Account::Administrator]).collect();
        let namespaces = self.namespaces_in(history);

        for account in accounts {
            let mut credentials = Credentials { tokens: Vec::new(), kubeconfigs: Vec::new() };
            for (api, proxy) in self.apis().iter().zip(&self.proxies) {
                let token = self.create_account(api, account, &namespaces).await;
                credentials.kubeconfigs.push(proxy.kubeconfig_with_token(&token));
                credentials.tokens.push(token);
            }

            let kubeconfig = credentials.merged_kubeconfig().to_string();
            self.folder.write(&format!("{account}.kubeconfig"), &kubeconfig)?;
            self.credentials.insert(account, credentials);
        }
        Ok(())
    }

    pub(super) async fn delete_accounts(&self, api: &ClusterApi) {
        for account in self.credentials.keys() {
            api.remove(&format!("{}/{}", collection(*account), self.account_name(*account))).await;
        }
    }

    /// Creates an account with its rights in the existing namespaces, and returns its token.
    async fn create_account(
        &self,
        api: &ClusterApi,
        account: Account,
        namespaces: &[String],
    ) -> String {
        let name = self.account_name(account);
        api.create(&collection(account), &json!({"metadata": {"name": name}})).await;

        for (role, namespace) in roles(account) {
            let namespace = self.tagged(namespace);
            if namespaces.contains(&namespace) {
                bind(api, &name, role, &namespace).await;
            }
        }

        let path = format!("{}/{name}/token", collection(account));
        let issued = api.create(&path, &json!({"spec": {}})).await;
        text(&issued["status"]["token"]).to_owned()
    }

    fn account_name(&self, account: Account) -> String {
        format!("{}-{account}", self.tag)
    }
}

fn collection(account: Account) -> String {
    let namespace = if account == Account::Administrator { ADMINISTRATORS } else { USERS };
    format!("/api/v1/namespaces/{namespace}/serviceaccounts")
}

/// Returns each role of an account with its namespace.
fn roles(account: Account) -> &'static [(&'static str, &'static str)] {
    match account {
        Account::Administrator => &[],
        Account::Ci => &[(DEPLOYER_ROLE, HOME)],
        Account::Narrow => &[(NARROW_ROLE, HOME)],
        Account::Wide => &[(DEPLOYER_ROLE, HOME), (DEPLOYER_ROLE, NEXT_DOOR)],
        Account::Tenant => &[(DEPLOYER_ROLE, NEXT_DOOR)],
        Account::Reader => &[(READER_ROLE, HOME)],
    }
}

/// Binds a role, and waits until the authorizer knows the binding.
async fn bind(api: &ClusterApi, name: &str, role: &str, namespace: &str) {
    let binding = json!({
        "metadata": {"name": name},
        "roleRef": {"apiGroup": RBAC, "kind": "ClusterRole", "name": role},
        "subjects": [{"kind": "ServiceAccount", "namespace": USERS, "name": name}],
    });
    api.create(&format!("/apis/{RBAC}/v1/namespaces/{namespace}/rolebindings"), &binding).await;

    let review: Value = json!({"spec": {
        "user": format!("system:serviceaccount:{USERS}:{name}"),
        "resourceAttributes": {"namespace": namespace, "verb": "get", "resource": "secrets"},
    }});
    eventually("a RoleBinding to take effect", async || {
        let path = "/apis/authorization.k8s.io/v1/subjectaccessreviews";
        api.create(path, &review).await["status"]["allowed"] == true
    })
    .await;
}
