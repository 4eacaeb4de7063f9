//! A user of the command with a namespace of their own.

use serde_json::{Value, json};

use super::{
    api::Api,
    clusters::scripted_cluster,
    controllers::reconcile,
    objects::{CRD, documents, image, object, path, with},
    user::{Going, Ran, User},
    wait::eventually,
    world::World,
};
use crate::{fault::Proxy, sandbox::Cluster, scripted::ScriptedCluster};

/// A user of the command. The deployment, its namespace and its API group all have the name `id`.
pub struct Case<C = &'static Cluster, A = Api> {
    pub cluster: C,
    pub api: A,
    pub user: User,
    pub id: String,
}

impl Case {
    pub async fn new(test: &str) -> Self {
        let cluster = World::shared().await.cluster();
        let (user, id) = User::of(cluster, test).await;
        Self { cluster, api: Api::of(cluster).await, user, id }
    }

    pub async fn live(&self, object: &Value) -> Value {
        self.api.get(object).await.unwrap_or_else(|| panic!("{} is gone", object["metadata"]))
    }

    pub async fn until_image(&self, workload: &Value, wanted: &str) {
        eventually("the image of the workload", async || {
            self.api.get(workload).await.is_some_and(|live| image(&live) == wanted)
        })
        .await;
    }
}

/// The same on a scripted cluster, whose controllers are played by [`reconcile`].
pub type ScriptedCase = Case<ScriptedCluster, Proxy>;

impl ScriptedCase {
    pub async fn on_loopback() -> Self {
        let cluster = scripted_cluster("main");
        cluster.control(reconcile);

        let api = Proxy::before_scripted(&cluster).await.unwrap();
        let user = User::in_namespace(&api.kubeconfig(), "shop");
        Self { cluster, api, user, id: "shop".into() }
    }

    pub fn get(&self, object: &Value) -> Option<Value> {
        self.cluster.get(&path(object))
    }

    pub fn has(&self, object: &Value) -> bool {
        self.get(object).is_some()
    }

    /// Changes an object, and lets its controller see the change.
    pub fn edit(&self, object: &Value, change: impl FnOnce(&mut Value)) {
        self.cluster.edit(&path(object), change);
        self.cluster.edit(&path(object), reconcile);
    }

    pub async fn delete(&self, object: &Value) {
        let request = http::Request::delete(path(object)).body(Default::default()).unwrap();
        assert_eq!(self.api.bypass(request).await.code(), 200);
    }
}

impl<C, A> Case<C, A> {
    pub fn object(&self, kind: &str, name: &str) -> Value {
        with(&object(kind, name, &self.id), "metadata namespace", &*self.id)
    }

    /// Returns a ConfigMap with the key `value`.
    pub fn config_map(&self, name: &str, value: &str) -> Value {
        with(&self.object("ConfigMap", name), "data value", value)
    }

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

    pub fn line(&self, arguments: &str, objects: &[&Value]) -> String {
        self.user.write("app.yaml", &documents(objects.iter().copied()));
        let file = if objects.is_empty() { "" } else { "-f app.yaml" };
        format!("switchyard {arguments} {file} --name {} -y", self.id)
    }

    /// Runs the command with these objects as its file, if there are any.
    pub async fn run(&self, arguments: &str, objects: &[&Value]) -> Ran {
        self.user.run(&self.line(arguments, objects)).await
    }

    pub async fn start(&self, arguments: &str, objects: &[&Value]) -> Going {
        self.user.start(&self.line(arguments, objects)).await
    }
}
