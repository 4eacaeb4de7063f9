//! What objects mean to each other, in a deployment, a deletion and a rollback of manifests, on
//! clusters with controllers.

mod argo;
mod deleting;
mod histories;
mod hooks;
mod last_look;
mod model;
mod rollback;
mod third_party;
mod writing;

use serde_json::{Value, json};
use switchyard_tests::sandbox::Cluster;

use crate::{
    command::{Going, Ran, User},
    deletion::{Api, object, until, with},
    world::World,
};

pub(crate) const CRD: &str = "CustomResourceDefinition";
const PVC: &str = "PersistentVolumeClaim";
const RBAC: &str = "rbac.authorization.k8s.io";
const FINALIZER: &str = "example.com/cleanup";

/// A user of the command. The deployment, its namespace and its API group all have the name `id`.
struct Case {
    cluster: &'static Cluster,
    api: Api,
    user: User,
    id: String,
}

impl Case {
    async fn new(test: &str) -> Self {
        let cluster = World::shared().await.cluster();
        let (user, id) = User::of(cluster, test).await;
        Self { cluster, api: Api::of(cluster).await, user, id }
    }

    fn object(&self, kind: &str, name: &str) -> Value {
        with(&object(kind, name, &self.id), "metadata namespace", &*self.id)
    }

    fn cluster_scoped(&self, kind: &str) -> Value {
        object(kind, &self.id, &self.id)
    }

    /// Returns the CRD of Widgets, with these fields in their spec.
    fn crd(&self, fields: Value) -> Value {
        let mut crd = self.cluster_scoped(CRD);
        crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"] =
            json!({"spec": {"type": "object", "properties": fields}});
        crd
    }

    fn line(&self, arguments: &str, objects: &[&Value]) -> String {
        self.user.write("app.yaml", &documents(objects.iter().copied()));
        let file = if objects.is_empty() { "" } else { "-f app.yaml" };
        format!("switchyard {arguments} {file} --name {} -y", self.id)
    }

    /// Runs the command with these objects as its file, if there are any.
    async fn run(&self, arguments: &str, objects: &[&Value]) -> Ran {
        self.user.run(&self.line(arguments, objects)).await
    }

    async fn start(&self, arguments: &str, objects: &[&Value]) -> Going {
        self.user.start(&self.line(arguments, objects)).await
    }

    async fn live(&self, object: &Value) -> Value {
        self.api.get(object).await.unwrap_or_else(|| panic!("{} is gone", object["metadata"]))
    }

    async fn until_image(&self, workload: &Value, wanted: &str) {
        until(async || self.api.get(workload).await.is_some_and(|live| image(&live) == wanted))
            .await;
    }
}

pub(crate) fn documents<'a>(objects: impl Iterator<Item = &'a Value>) -> String {
    objects.map(|object| format!("---\n{object}\n")).collect()
}

/// Returns a Deployment with one pod that mounts these objects. With the image `never`, the pod
/// finds no node.
fn workload(deployment: &Value, image: &str, mounted: &[&Value]) -> Value {
    let volume = |(ix, object): (usize, &&Value)| match (
        object["kind"].as_str(),
        &object["metadata"]["name"],
    ) {
        (Some("ConfigMap"), name) => json!({"name": format!("v{ix}"), "configMap": {"name": name}}),
        (Some("Secret"), name) => json!({"name": format!("v{ix}"), "secret": {"secretName": name}}),
        (_, name) => {
            json!({"name": format!("v{ix}"), "persistentVolumeClaim": {"claimName": name}})
        }
    };
    let volumes: Value = mounted.iter().enumerate().map(volume).collect();
    let pod = json!({"containers": [{"name": "c", "image": image}], "volumes": volumes});
    // The scheduler would wait for the claims' volumes.
    let pod = match image {
        "never" => with(&pod, "nodeSelector has", "nothing"),
        _ => with(&pod, "nodeName", "pretended"),
    };
    with(&with(deployment, "spec replicas", 1), "spec template spec", pod)
}

fn image(workload: &Value) -> &Value {
    &workload["spec"]["template"]["spec"]["containers"][0]["image"]
}

/// Does what `kubectl set image` does.
async fn set_image(api: &Api, workload: &Value, image: &str) -> bool {
    let patch = json!([{
        "op": "replace",
        "path": "/spec/template/spec/containers/0/image",
        "value": image,
    }]);
    api.patch(workload, &patch).await.is_ok()
}
