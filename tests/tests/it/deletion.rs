//! When objects are deleted, from designs as users write them, on a cluster with controllers.

mod cases;
mod hanging;
mod histories;
mod losses;
mod model;
mod site;
mod throttled;

use std::{collections::BTreeMap, time::Duration};

use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use switchyard_proto::v1::{
    self, Change, Operation, PlanRequest, Prune, RunOptions, Verdict, execute_response::Event,
};
use switchyard_tests::{
    client::{self, Outcome},
    sandbox::Cluster,
};

use crate::world::{LIMIT, World};

/// Step timeout in seconds for the runs of seeded histories in which a step may hang. Many of them
/// wait for all of it.
pub(crate) const HISTORY_TIMEOUT: i64 = 20;

/// A client for what other actors do to a cluster.
#[derive(Clone)]
pub(crate) struct Api(kube::Client);

impl Api {
    pub(crate) async fn of(cluster: &Cluster) -> Self {
        Self(cluster.client().await.unwrap())
    }

    /// Returns the response, or its status code.
    pub(crate) async fn send(&self, method: &str, path: &str, body: &Value) -> Result<Value, u16> {
        let content = match method {
            "PATCH" if body.is_array() => "application/json-patch+json",
            "PATCH" => "application/merge-patch+json",
            _ => "application/json",
        };
        let body = if body.is_null() { Vec::new() } else { body.to_string().into_bytes() };
        let mut response = Err(429);
        // The storage of a new CRD answers 429 until it is ready.
        until(async || {
            let request =
                http::Request::builder().method(method).uri(path).header("content-type", content);
            response = match self.0.request(request.body(body.clone()).unwrap()).await {
                Ok(answer) => Ok(answer),
                Err(kube::Error::Api(status)) => Err(status.code),
                // A pooled connection can close just as it is used. A read can be repeated.
                Err(kube::Error::Service(error)) if method == "GET" => {
                    eprintln!("GET {path} is repeated: {error}");
                    return false;
                }
                Err(error) => panic!("{method} {path}: {error}"),
            };
            response != Err(429)
        })
        .await;
        response
    }

    pub(crate) async fn get(&self, object: &Value) -> Option<Value> {
        self.send("GET", &path(object), &Value::Null)
            .await
            .inspect_err(|code| assert_eq!(*code, 404))
            .ok()
    }

    /// Reports whether the object exists and is not terminating.
    pub(crate) async fn has(&self, object: &Value) -> bool {
        self.get(object).await.is_some_and(|live| live["metadata"]["deletionTimestamp"].is_null())
    }

    /// Creates an object as a backup tool does, with its managed fields if it has any.
    pub(crate) async fn restore(&self, object: &Value) -> Result<Value, u16> {
        let mut object = object.clone();
        let metadata = object["metadata"].as_object_mut().unwrap();
        metadata.retain(|key, _| !["uid", "resourceVersion", "finalizers"].contains(&key.as_str()));
        let managed = metadata.remove("managedFields");
        let created = self.send("POST", path(&object).rsplit_once('/').unwrap().0, &object).await?;
        if let Some(managed) = managed {
            self.edit(&object, json!({"managedFields": managed})).await;
        }
        Ok(created)
    }

    pub(crate) async fn edit(&self, object: &Value, metadata: Value) {
        self.patch(object, &json!({"metadata": metadata})).await.unwrap();
    }

    /// Sends a merge patch or, if it is a list, a JSON patch.
    pub(crate) async fn patch(&self, object: &Value, patch: &Value) -> Result<Value, u16> {
        self.send("PATCH", &path(object), patch).await
    }

    /// Gives a PVC without a StorageClass a volume, and waits until the controller has bound both.
    pub(crate) async fn bind(&self, claim: &Value) {
        let live = self.get(claim).await.unwrap();
        let Value::Object(metadata) = &live["metadata"] else { unreachable!() };
        let reference = json!({"namespace": metadata["namespace"], "name": metadata["name"], "uid": metadata["uid"]});
        let spec = json!({
            "accessModes": live["spec"]["accessModes"],
            "capacity": live["spec"]["resources"]["requests"],
            "csi": {"driver": "none.example.com", "volumeHandle": metadata["uid"]},
            "claimRef": reference,
        });

        let volume = with(&object("PersistentVolume", text(&metadata["uid"]), ""), "spec", spec);
        let created = self.restore(&volume).await;
        assert!(matches!(created, Ok(_) | Err(409)), "{created:?}");
        until(async || self.get(claim).await.unwrap()["status"]["phase"] == "Bound").await;
    }

    pub(crate) async fn delete(&self, object: &Value) {
        let deleted = self.send("DELETE", &path(object), &Value::Null).await;
        assert!(matches!(deleted, Ok(_) | Err(404 | 409)), "{deleted:?}");
    }
}

pub(crate) async fn until(mut holds: impl AsyncFnMut() -> bool) {
    let deadline = tokio::time::Instant::now() + LIMIT;
    while !holds().await {
        assert!(tokio::time::Instant::now() < deadline, "it did not come true");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(crate) fn path(object: &Value) -> String {
    let version = text(&object["apiVersion"]);
    let metadata = &object["metadata"];
    let root = if version.contains('/') { "apis" } else { "api" };
    let namespace = metadata["namespace"]
        .as_str()
        .map(|namespace| format!("/namespaces/{namespace}"))
        .unwrap_or_default();
    let kind = text(&object["kind"]).to_lowercase();
    let plural = if kind.ends_with('s') { "es" } else { "s" };
    format!("/{root}/{version}{namespace}/{kind}{plural}/{}", text(&metadata["name"]))
}

/// Returns a valid object without a namespace. Widgets are in `group`, and the CRD defines them.
pub(crate) fn object(kind: &str, name: &str, group: &str) -> Value {
    let schema = json!({"openAPIV3Schema": {"type": "object"}});
    let pod = json!({
        "metadata": {"labels": {"app": name}},
        "spec": {"containers": [{"name": "c", "image": "i"}]},
    });
    let mut object = match kind {
        "PersistentVolumeClaim" => {
            json!({
                "spec": {
                    "accessModes": ["ReadWriteOnce"],
                    "resources": {"requests": {"storage": "1Gi"}},
                },
            })
        }
        "Deployment" => {
            json!({
                "apiVersion": "apps/v1",
                "spec": {
                    "replicas": 0,
                    "selector": {"matchLabels": {"app": name}},
                    "template": pod,
                },
            })
        }
        "ClusterRole" => json!({"apiVersion": "rbac.authorization.k8s.io/v1"}),
        "Widget" => json!({"apiVersion": format!("{group}.example/v1")}),
        "CustomResourceDefinition" => json!({
            "apiVersion": "apiextensions.k8s.io/v1",
            "spec": {
                "group": format!("{group}.example"),
                "scope": "Namespaced",
                "names": {"plural": "widgets", "kind": "Widget"},
                "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
            },
        }),
        _ => json!({}),
    };
    object.as_object_mut().unwrap().entry("apiVersion").or_insert("v1".into());
    let name =
        if kind == "CustomResourceDefinition" { &format!("widgets.{group}.example") } else { name };
    object["kind"] = kind.into();
    object["metadata"] = json!({"name": name});
    object
}

pub(crate) fn lease(design: &str) -> Value {
    let name = format!("switchyard-{}", &hex::encode(Sha256::digest(design))[..16]);
    json!({
        "apiVersion": "coordination.k8s.io/v1",
        "kind": "Lease",
        "metadata": {"namespace": "kube-system", "name": name},
    })
}

/// Returns a copy with a value set at a path of keys, separated by spaces.
pub(crate) fn with(object: &Value, keys: &str, value: impl Into<Value>) -> Value {
    let mut object = object.clone();
    *keys.split(' ').fold(&mut object, |parent, key| &mut parent[key]) = value.into();
    object
}

/// Returns a design. Beside its own fields, an object may have the `id` and `dependsOn` of its
/// component.
pub(crate) fn design(id: &str, objects: &[&Value]) -> Value {
    let components = objects.iter().map(|object| {
        let mut rest = object.as_object().unwrap().clone();
        let name = &object["metadata"]["name"];
        json!({
            "id": rest.remove("id").unwrap_or(name.clone()),
            "displayName": name,
            "model": {"name": "kubernetes"},
            "component": {"kind": rest.remove("kind"), "version": rest.remove("apiVersion")},
            "metadata": {"dependsOn": rest.remove("dependsOn").unwrap_or(json!([]))},
            "configuration": rest,
        })
    });
    json!({
        "id": id,
        "schemaVersion": "designs.meshery.io/v1beta3",
        "components": components.collect::<Value>(),
    })
}

/// A request under construction.
#[derive(Clone)]
pub(crate) struct Request(pub(crate) PlanRequest);

impl Request {
    pub(crate) fn of(design: &Value) -> Self {
        Self(client::deploy(design.to_string(), &["main"])).options(|options| {
            options.create_namespaces = true;
            options.step_timeout = LIMIT.try_into().ok();
        })
    }

    pub(crate) fn options(mut self, change: impl FnOnce(&mut RunOptions)) -> Self {
        change(self.0.options.get_or_insert_default());
        self
    }

    pub(crate) fn prune(self) -> Self {
        self.options(|options| options.set_prune(Prune::Delete))
    }

    pub(crate) fn undeploy(self) -> Self {
        Self(PlanRequest { operation: Operation::Undeploy.into(), ..self.0 })
    }

    pub(crate) fn dry(&self) -> PlanRequest {
        PlanRequest { dry_run: true, ..self.0.clone() }
    }

    pub(crate) fn default_namespace(self, namespace: &str) -> Self {
        self.options(|options| options.default_namespace = namespace.into())
    }

    pub(crate) fn timeout(self, seconds: i64) -> Self {
        self.options(|options| {
            options.step_timeout = Some(prost_types::Duration { seconds, nanos: 0 })
        })
    }

    pub(crate) async fn run(&self, verdict: Verdict) -> Outcome {
        let outcome = World::shared().await.run(self.0.clone()).await;
        assert_eq!(
            outcome.verdict(),
            verdict,
            "{:#?}\n{:#?}",
            outcome.summary.rows,
            left_overs(&outcome).collect::<Vec<_>>()
        );
        outcome
    }

    /// Checks that the dry run, the comparison and the run all report these [`fates`].
    pub(crate) async fn expect(&self, verdict: Verdict, wanted: &[(&Value, &str)]) -> Outcome {
        let world = World::shared().await;
        let wanted: BTreeMap<_, _> = wanted
            .iter()
            .map(|(object, fate)| {
                (text(&object["metadata"]["name"]).to_owned(), (*fate).to_owned())
            })
            .collect();
        let dry = world.run(self.dry()).await;
        assert_eq!(fates(&dry), wanted, "dry run: {:#?}", dry.summary);
        if self.0.operation() != Operation::Undeploy {
            let client = world.client().await;
            let compared = client
                .compare(client.plan(self.0.clone()).await.unwrap(), world.access())
                .await
                .unwrap();
            assert_eq!(fates(&compared), wanted, "comparison");
        }
        let outcome = self.run(verdict).await;
        assert_eq!(fates(&outcome), wanted, "run");
        outcome
    }
}

pub(crate) fn left_overs(outcome: &Outcome) -> impl Iterator<Item = &v1::LeftOver> {
    outcome.events.iter().filter_map(|event| {
        if let Some(Event::LeftOver(left_over)) = &event.event { Some(left_over) } else { None }
    })
}

/// Returns `REMOVED`, or why the object is kept or was not removed, or else `LEFT`.
fn fate(change: Change, kept: Option<&v1::KeptObject>, error: Option<&v1::Failure>) -> String {
    let reason =
        kept.map(|kept| kept.reason.clone()).or(error.map(|failure| failure.reason.clone()));
    reason.unwrap_or(if change == Change::Removed { "REMOVED" } else { "LEFT" }.into())
}

/// Returns the [`fate`] of each left-over, and of each component that was removed or kept, by name.
fn fates(outcome: &Outcome) -> BTreeMap<String, String> {
    let targets = outcome.results.iter().flat_map(|result| {
        result.targets.iter().map(|target| (&result.component.as_ref().unwrap().name, target))
    });
    let targets =
        targets.filter(|(_, target)| target.change() == Change::Removed || target.kept.is_some());
    let targets = targets
        .map(|(name, target)| (name.clone(), fate(target.change(), target.kept.as_ref(), None)));
    let left = left_overs(outcome).map(|left_over| {
        (
            left_over.object.clone().unwrap().name,
            fate(left_over.change(), left_over.kept.as_ref(), left_over.error.as_ref()),
        )
    });
    targets.chain(left).collect()
}
