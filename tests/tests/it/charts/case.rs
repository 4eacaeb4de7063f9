//! A user with helm on the shared cluster, or on a scripted one.

use serde_json::Value;
use switchyard_tests::{
    fault::Proxy,
    harness::{
        clusters::TestCluster,
        objects::{object, path, with},
        user::{Ran, User},
        world::World,
    },
    sandbox::Tool,
};

pub(super) const WEB: &str = "apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 0
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: {{ .Values.image | default \"default\" }} }]}
";

/// A user with helm, whose deployment and namespace have the name `id`.
pub(super) struct Case {
    pub(crate) user: User,
    pub(crate) cluster: TestCluster,
    pub(crate) id: String,
}

impl Case {
    pub(super) async fn new(test: &str, helm: Tool) -> Self {
        let cluster = World::shared().await.cluster();
        let (user, id) = User::of(cluster, test).await;
        Self::assemble(user, TestCluster::real(cluster).await, id, helm).await
    }

    /// Has the scripted cluster `east`.
    pub(super) async fn scripted(test: &str, helm: Tool) -> Self {
        let cluster = TestCluster::scripted("east").await;
        cluster.proxy().scripted().add_namespace(test);

        let user = User::in_namespace(&cluster.proxy().kubeconfig(), test);
        Self::assemble(user, cluster, test.to_owned(), helm).await
    }

    async fn assemble(user: User, cluster: TestCluster, id: String, helm: Tool) -> Self {
        user.install(helm, "helm").await;
        user.install(Tool::Kubectl, "kubectl").await;
        Self { user, cluster, id }
    }

    pub(super) async fn run(&self, arguments: &str) -> Ran {
        self.user.run(&format!("switchyard {arguments} --name {}", self.id)).await
    }

    /// Runs a line of the shell that prepares the test. `$ID` is the name of the deployment.
    pub(super) async fn given(&self, line: &str) {
        self.user.run(&format!("ID={}; {line}", self.id)).await.ends(0, &[]);
    }

    pub(super) async fn get(&self, kind: &str, name: &str) -> Option<Value> {
        let object = with(&object(kind, name, &self.id), "metadata namespace", &*self.id);
        self.cluster.read(&path(&object)).await
    }

    /// Returns the key `mode` of a ConfigMap; `None` if there is no such ConfigMap.
    pub(super) async fn mode(&self, name: &str) -> Option<String> {
        Some(self.get("ConfigMap", name).await?["data"]["mode"].as_str().unwrap().to_owned())
    }

    /// Sends the user's requests through a new proxy.
    pub(super) async fn proxy(&self) -> Proxy {
        let started = match &self.cluster {
            TestCluster::Real(_) => Proxy::before(World::shared().await.cluster()).await,
            TestCluster::Scripted(proxy) => Proxy::before_scripted(proxy.scripted()).await,
        };
        let proxy = started.unwrap();

        let namespace = format!("  context:\n    namespace: {}\n", self.id);
        self.user.write(
            ".kube/config",
            &proxy.kubeconfig().to_string().replace("  context:\n", &namespace),
        );
        proxy
    }
}

/// Returns a template that renders a text only under a condition.
pub(super) fn when(condition: &str, text: &str) -> String {
    format!("{{{{ if {condition} }}}}\n{text}\n{{{{ end }}}}\n")
}

/// Returns a ConfigMap that is a hook.
pub(super) fn hook(name: &str, events: &str) -> String {
    format!(
        "---\napiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {name}, annotations: \
         {{helm.sh/hook: '{events}'}} }}\ndata: {{mode: hook}}\n"
    )
}
