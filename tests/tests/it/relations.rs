//! What objects mean to each other, in a deployment, a deletion and a rollback of manifests, on
//! clusters with controllers. Timeouts and the order of requests are tested on scripted clusters.

mod adoption;
mod argo;
mod data;
mod deleting;
mod gone;
mod histories;
mod hooks;
mod last_look;
mod mistakes;
mod model;
mod owners;
mod prerequisites;
mod rollback;
mod successors;
mod third_party;
mod webhooks;
mod writing;

use serde_json::{Value, json};
use switchyard_proto::v1::{Change, PlanRequest};
use switchyard_tests::{
    client::{self, Outcome},
    fault::Proxy,
    sandbox::Cluster,
    scripted::ScriptedCluster,
};

use crate::{
    command::{Going, Ran, User},
    deletion::{Api, Request, object, path, text, until, with},
    stage::{Stage, scripted_cluster},
    world::World,
};

pub(crate) const CRD: &str = "CustomResourceDefinition";
const PVC: &str = "PersistentVolumeClaim";
const RBAC: &str = "rbac.authorization.k8s.io";
const FINALIZER: &str = "example.com/cleanup";

/// A user of the command. The deployment, its namespace and its API group all have the name `id`.
struct Case<C = &'static Cluster, A = Api> {
    cluster: C,
    api: A,
    user: User,
    id: String,
}

impl Case {
    async fn new(test: &str) -> Self {
        let cluster = World::shared().await.cluster();
        let (user, id) = User::of(cluster, test).await;
        Self { cluster, api: Api::of(cluster).await, user, id }
    }

    async fn live(&self, object: &Value) -> Value {
        self.api.get(object).await.unwrap_or_else(|| panic!("{} is gone", object["metadata"]))
    }

    async fn until_image(&self, workload: &Value, wanted: &str) {
        until(async || self.api.get(workload).await.is_some_and(|live| image(&live) == wanted))
            .await;
    }
}

/// The same on a scripted cluster, whose controllers are played by [`reconcile`].
type ScriptedCase = Case<ScriptedCluster, Proxy>;

impl ScriptedCase {
    async fn on_loopback() -> Self {
        let cluster = scripted_cluster("main");
        cluster.control(reconcile);

        let api = Proxy::before_scripted(&cluster).await.unwrap();
        let user = User::in_namespace(&api.kubeconfig(), "shop");
        Self { cluster, api, user, id: "shop".into() }
    }

    fn get(&self, object: &Value) -> Option<Value> {
        self.cluster.get(&path(object))
    }

    fn has(&self, object: &Value) -> bool {
        self.get(object).is_some()
    }

    /// Changes an object, and lets its controller see the change.
    fn edit(&self, object: &Value, change: impl FnOnce(&mut Value)) {
        self.cluster.edit(&path(object), change);
        self.cluster.edit(&path(object), reconcile);
    }

    async fn delete(&self, object: &Value) {
        let request = http::Request::delete(path(object)).body(Default::default()).unwrap();
        assert_eq!(self.api.bypass(request).await.code(), 200);
    }
}

impl<C, A> Case<C, A> {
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
}

/// Returns a stage in memory, on whose cluster east [`reconcile`] plays the controllers.
async fn controlled_stage() -> Stage {
    let stage = Stage::in_memory().await;
    stage.east.scripted().control(reconcile);
    stage
}

/// Returns an object in the namespace of a stage in memory.
fn in_shop(kind: &str, name: &str) -> Value {
    with(&object(kind, name, "shop"), "metadata namespace", "shop")
}

/// Returns a request to deploy these manifests to the cluster east of a stage in memory.
fn manifests(objects: &[&Value]) -> Request {
    let request = client::deploy(documents(objects.iter().copied()), &["east"]);
    Request(PlanRequest { name: "shop".into(), ..request }).default_namespace("shop")
}

/// Returns the number of objects with this change, hooks apart.
fn changed(outcome: &Outcome, change: Change) -> usize {
    let targets = outcome.results.iter().flat_map(|result| &result.targets);
    targets.filter(|target| target.hook.is_none() && target.change() == change).count()
}

/// Gives a Deployment or a Job the status that it ends with on a cluster with controllers. Pods
/// with the image `never` do not start.
pub(crate) fn reconcile(object: &mut Value) {
    let spec = &object["spec"];
    let starts = image(object) != "never" && spec["paused"] != true;

    object["status"] = match text(&object["kind"]) {
        "Deployment" => {
            let replicas = spec["replicas"].as_u64().unwrap_or(1);
            json!({
                "observedGeneration": object["metadata"]["generation"],
                "replicas": replicas,
                "updatedReplicas": replicas,
                "availableReplicas": if starts { replicas } else { 0 },
            })
        }
        "Job" if spec["suspend"] == true => job_status("Suspended", "JobSuspended"),
        "Job" if starts => job_status("Complete", "CompletionsReached"),
        "Job" if spec["activeDeadlineSeconds"].is_u64() => job_status("Failed", "DeadlineExceeded"),
        _ => return,
    };
}

fn job_status(condition: &str, reason: &str) -> Value {
    json!({"conditions": [{"type": condition, "status": "True", "reason": reason}]})
}

pub(crate) fn documents<'a>(objects: impl Iterator<Item = &'a Value>) -> String {
    objects.map(|object| format!("---\n{object}\n")).collect()
}

/// Returns a Deployment with one pod that mounts these objects. With the image `never`, the pod
/// finds no node.
pub(crate) fn workload(deployment: &Value, image: &str, mounted: &[&Value]) -> Value {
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
