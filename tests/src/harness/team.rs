//! A user of the command, with a namespace that no other test uses.

use serde_json::{Value, json};

use super::{
    api::ClusterApi,
    clusters::{SHOP, cluster_with_controllers, scripted},
    controllers::reconcile,
    design::design,
    objects::{CRD, documents, image, object, path, with},
    request::Request,
    user::{CommandOutput, RunningCommand, User},
    wait::eventually,
};
use crate::{
    fault::Proxy,
    sandbox::{Cluster, Tool},
    scripted::ScriptedCluster,
};

/// A user and a namespace on one cluster.
pub struct Team {
    /// An administrator whose context names the namespace.
    pub user: User,
    /// The test's own access to the cluster.
    pub api: ClusterApi,
    /// The name of the namespace, of the deployment, and of the API group of its Widgets.
    pub id: String,
    cluster: TeamCluster,
}

enum TeamCluster {
    Real(&'static Cluster),
    Scripted(Box<Proxy>),
}

impl Team {
    /// Creates a team on the [`cluster_with_controllers`].
    pub async fn new(test: &str) -> Self {
        let cluster = cluster_with_controllers().await;
        let (user, id) = User::of(cluster, test).await;
        Self { user, api: cluster.api().await, id, cluster: TeamCluster::Real(cluster) }
    }

    /// Creates a team on a new scripted cluster `east`, which has no controllers.
    pub async fn scripted(id: &str) -> Self {
        let proxy = scripted("east").await;
        proxy.scripted().add_namespace(id);
        Self::behind(proxy, id)
    }

    /// Creates the team `shop` on a new scripted cluster `main`, whose controllers are played by
    /// [`reconcile`].
    pub async fn scripted_with_controllers() -> Self {
        let proxy = scripted("main").await;
        proxy.scripted().control(reconcile);
        Self::behind(proxy, SHOP)
    }

    fn behind(proxy: Proxy, id: &str) -> Self {
        let user = User::in_namespace(&proxy.kubeconfig(), id);
        let api = proxy.api();
        Self { user, api, id: id.to_owned(), cluster: TeamCluster::Scripted(Box::new(proxy)) }
    }

    /// Gives the user kubectl, and this version of helm.
    pub async fn with_helm(self, helm: Tool) -> Self {
        self.user.install(helm, "helm").await;
        self.user.install(Tool::Kubectl, "kubectl").await;
        self
    }

    /// Returns the real cluster.
    #[track_caller]
    pub fn cluster(&self) -> &'static Cluster {
        let TeamCluster::Real(cluster) = self.cluster else { panic!("the cluster is scripted") };
        cluster
    }

    /// Returns the proxy of the scripted cluster.
    #[track_caller]
    pub fn proxy(&self) -> &Proxy {
        let TeamCluster::Scripted(proxy) = &self.cluster else { panic!("the cluster is real") };
        proxy
    }

    /// Returns the scripted cluster.
    #[track_caller]
    pub fn scripted_cluster(&self) -> &ScriptedCluster {
        self.proxy().scripted()
    }

    /// Sends the user's further requests through a new proxy.
    pub async fn use_new_proxy(&self) -> Proxy {
        let proxy = match &self.cluster {
            TeamCluster::Real(cluster) => Proxy::before(cluster).await.unwrap(),
            TeamCluster::Scripted(proxy) => Proxy::before_scripted(proxy.scripted()).await.unwrap(),
        };

        self.user.write(".kube/config", &User::kubeconfig_for(&proxy.kubeconfig(), &self.id));
        proxy
    }

    /// Returns a valid object in the team's namespace.
    pub fn object(&self, kind: &str, name: &str) -> Value {
        with(&object(kind, name, &self.id), "metadata namespace", &*self.id)
    }

    /// Returns a ConfigMap with the key `value`.
    pub fn config_map(&self, name: &str, value: &str) -> Value {
        with(&self.object("ConfigMap", name), "data value", value)
    }

    /// Returns a valid cluster-scoped object that is named after the team.
    pub fn cluster_scoped(&self, kind: &str) -> Value {
        object(kind, &self.id, &self.id)
    }

    /// Returns the CRD of Widgets, with these fields in their spec.
    pub fn crd(&self, fields: Value) -> Value {
        let mut crd = self.cluster_scoped(CRD);
        crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"] =
            json!({"spec": {"type": "object", "properties": fields}});
        crd
    }

    /// Returns a request that deploys these objects as the team's design.
    pub fn request(&self, objects: &[&Value]) -> Request {
        Request::of(&design(&self.id, objects))
    }

    /// Runs a line of the shell that prepares the test. `$ID` is the name of the deployment.
    pub async fn given(&self, line: &str) {
        self.user.run(&format!("ID={}; {line}", self.id)).await.ends(0, &[]);
    }

    /// Runs the command for the team's deployment.
    pub async fn run(&self, arguments: &str) -> CommandOutput {
        self.user.run(&format!("switchyard {arguments} --name {}", self.id)).await
    }

    /// Writes the objects to a file, if there are any. Returns the line that runs the command with
    /// that file for the team's deployment, without a question.
    pub fn line(&self, arguments: &str, objects: &[&Value]) -> String {
        self.user.write("app.yaml", &documents(objects.iter().copied()));
        let file = if objects.is_empty() { "" } else { "-f app.yaml" };
        format!("switchyard {arguments} {file} --name {} -y", self.id)
    }

    /// Runs a [line](Self::line).
    pub async fn run_with(&self, arguments: &str, objects: &[&Value]) -> CommandOutput {
        self.user.run(&self.line(arguments, objects)).await
    }

    /// Starts a [line](Self::line).
    pub async fn start_with(&self, arguments: &str, objects: &[&Value]) -> RunningCommand {
        self.user.start(&self.line(arguments, objects)).await
    }

    /// Returns an object of the team's namespace, or `None` if it does not exist.
    pub async fn find(&self, kind: &str, name: &str) -> Option<Value> {
        self.api.get(&self.object(kind, name)).await
    }

    /// Returns the live version of an object, which must exist.
    pub async fn live(&self, object: &Value) -> Value {
        self.api.get(object).await.unwrap_or_else(|| panic!("{} is gone", object["metadata"]))
    }

    /// Returns the key `mode` of a ConfigMap, or `None` if there is no such ConfigMap.
    pub async fn mode(&self, name: &str) -> Option<String> {
        Some(self.find("ConfigMap", name).await?["data"]["mode"].as_str().unwrap().to_owned())
    }

    /// Waits until a workload has this image.
    pub async fn until_image(&self, workload: &Value, wanted: &str) {
        eventually(&format!("the image {wanted}"), async || {
            self.api.get(workload).await.is_some_and(|live| image(&live) == wanted)
        })
        .await;
    }

    /// Returns the version of an object that the scripted cluster stores, even if it is
    /// terminating.
    pub fn stored(&self, object: &Value) -> Option<Value> {
        self.scripted_cluster().get(&path(object))
    }

    /// Reports whether the scripted cluster stores an object.
    pub fn is_stored(&self, object: &Value) -> bool {
        self.stored(object).is_some()
    }

    /// Changes an object on the scripted cluster, and lets its controller see the change.
    pub fn edit_stored(&self, object: &Value, change: impl FnOnce(&mut Value)) {
        self.scripted_cluster().edit(&path(object), change);
        self.scripted_cluster().edit(&path(object), reconcile);
    }
}
