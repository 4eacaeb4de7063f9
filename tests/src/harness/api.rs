//! Requests of the test itself to a cluster, which is real or scripted.

use k8s_openapi::api::core::v1::ConfigMap;
use kube::{Api, core::Status};
use serde_json::{Value, json};
use switchyard_proto::derived;

use super::{
    objects::{config_map, lease, object, path, text, with},
    wait::{eventually, wait_for},
};
use crate::{fault::Proxy, sandbox::Cluster};

/// A client with which a test reads a cluster or plays another actor.
///
/// Some methods take a path, and others an object of which only the kind, namespace and name count.
#[derive(Clone)]
pub struct ClusterApi {
    client: kube::Client,
}

impl Proxy {
    /// Returns a client of the cluster behind the proxy. No rule applies to its requests, and they
    /// are not recorded.
    pub fn api(&self) -> ClusterApi {
        self.bypass_client().into()
    }
}

impl Cluster {
    /// Returns a client of the cluster.
    pub async fn api(&self) -> ClusterApi {
        self.client().await.unwrap().into()
    }

    /// Returns kube's typed API for the ConfigMaps of a namespace.
    pub async fn config_maps(&self, namespace: &str) -> Api<ConfigMap> {
        Api::namespaced(self.client().await.unwrap(), namespace)
    }
}

impl From<kube::Client> for ClusterApi {
    fn from(client: kube::Client) -> Self {
        Self { client }
    }
}

impl ClusterApi {
    /// Returns the client for kube's typed API.
    pub fn client(&self) -> kube::Client {
        self.client.clone()
    }

    /// Returns the response, or the status code of a refusal. The body of a PATCH is a JSON patch
    /// if it is a list, and otherwise a merge patch.
    pub async fn send(&self, method: &str, path: &str, body: &Value) -> Result<Value, u16> {
        let response = self.request(method, path, content_type(method, body), body).await;
        response.map_err(|status| status.code)
    }

    /// Like [`Self::send`], for a request that must succeed.
    pub async fn write(&self, method: &str, path: &str, body: &Value) -> Value {
        let response = self.request(method, path, content_type(method, body), body).await;
        response.unwrap_or_else(|status| panic!("{method} {path}: {status:?}"))
    }

    /// Applies an object server-side. The query of `path` names the field manager.
    pub async fn apply(&self, path: &str, object: &Value) -> Value {
        let response = self.request("PATCH", path, "application/apply-patch+yaml", object).await;
        response.unwrap_or_else(|status| panic!("PATCH {path}: {status:?}"))
    }

    /// Creates an object in the collection at `path`.
    pub async fn create(&self, path: &str, object: &Value) -> Value {
        self.write("POST", path, object).await
    }

    /// Deletes the object at `path`, which must exist.
    pub async fn remove(&self, path: &str) -> Value {
        self.write("DELETE", path, &json!({})).await
    }

    /// Returns the object or list at `path`, or `None` if there is none.
    pub async fn read(&self, path: &str) -> Option<Value> {
        match self.request("GET", path, "application/json", &Value::Null).await {
            Ok(found) => Some(found),
            Err(status) if status.code == 404 => None,
            Err(status) => panic!("GET {path}: {status:?}"),
        }
    }

    /// Returns the objects of the collection at `path`, which must be served.
    pub async fn list(&self, path: &str) -> Vec<Value> {
        let mut list = self.read(path).await.unwrap_or_else(|| panic!("{path} is not served"));
        serde_json::from_value(list["items"].take()).unwrap()
    }

    async fn request(
        &self,
        method: &str,
        path: &str,
        content_type: &str,
        body: &Value,
    ) -> Result<Value, Box<Status>> {
        let body = if body.is_null() { Vec::new() } else { body.to_string().into_bytes() };
        wait_for(async || {
            let request = http::Request::builder().method(method).uri(path);
            let request = request.header("content-type", content_type).body(body.clone()).unwrap();

            match self.client.request(request).await {
                Ok(response) => Ok(Ok(response)),
                // The storage of a new CRD answers 429 until it is ready.
                Err(kube::Error::Api(status)) if status.code == 429 => Err(status.into()),
                Err(kube::Error::Api(status)) => Ok(Err(status)),
                // A pooled connection can close just as it is used. A read can be repeated.
                Err(error @ kube::Error::Service(_)) if method == "GET" => Err(error.into()),
                Err(error) => panic!("{method} {path}: {error}"),
            }
        })
        .await
    }

    /// Returns the live version of an object, or `None` if it does not exist.
    pub async fn get(&self, object: &Value) -> Option<Value> {
        self.read(&path(object)).await
    }

    /// Reports whether the object exists and is not terminating.
    pub async fn has(&self, object: &Value) -> bool {
        self.get(object).await.is_some_and(|live| live["metadata"]["deletionTimestamp"].is_null())
    }

    /// Creates an object as a backup tool does, with its managed fields if it has any.
    pub async fn restore(&self, object: &Value) -> Result<Value, u16> {
        let mut object = object.clone();
        let metadata = object["metadata"].as_object_mut().unwrap();
        metadata.retain(|key, _| !["uid", "resourceVersion", "finalizers"].contains(&key.as_str()));
        let managed = metadata.remove("managedFields");

        let created = self.send("POST", &collection(&object), &object).await?;
        if let Some(managed) = managed {
            self.edit(&object, json!({"managedFields": managed})).await;
        }
        Ok(created)
    }

    /// Creates an object as this field manager.
    pub async fn create_as(&self, manager: &str, object: &Value) {
        self.create(&format!("{}?fieldManager={manager}", collection(object)), object).await;
    }

    /// Merges `metadata` into the metadata of an object.
    pub async fn edit(&self, object: &Value, metadata: Value) {
        self.write("PATCH", &path(object), &json!({"metadata": metadata})).await;
    }

    /// Sends a merge patch or, if it is a list, a JSON patch.
    pub async fn patch(&self, object: &Value, patch: &Value) -> Result<Value, u16> {
        self.send("PATCH", &path(object), patch).await
    }

    /// Sends a patch as this field manager.
    pub async fn patch_as(&self, manager: &str, object: &Value, patch: Value) {
        self.write("PATCH", &format!("{}?fieldManager={manager}", path(object)), &patch).await;
    }

    /// Does what `kubectl set image` does, and reports whether it succeeded.
    pub async fn set_image(&self, workload: &Value, image: &str) -> bool {
        let patch = json!([{
            "op": "replace",
            "path": "/spec/template/spec/containers/0/image",
            "value": image,
        }]);
        self.patch(workload, &patch).await.is_ok()
    }

    /// Deletes an object, unless it is gone or terminating already.
    pub async fn delete(&self, object: &Value) {
        let deleted = self.send("DELETE", &path(object), &Value::Null).await;
        assert!(matches!(deleted, Ok(_) | Err(404 | 409)), "{deleted:?}");
    }

    /// Creates a namespace.
    pub async fn create_namespace(&self, name: &str) {
        self.create("/api/v1/namespaces", &object("Namespace", name, "")).await;
    }

    /// Gives a PVC without a StorageClass a volume, and waits until the controller has bound both.
    pub async fn bind(&self, claim: &Value) {
        let live = self.get(claim).await.unwrap();
        let metadata = &live["metadata"];
        let spec = json!({
            "accessModes": live["spec"]["accessModes"],
            "capacity": live["spec"]["resources"]["requests"],
            "csi": {"driver": "none.example.com", "volumeHandle": metadata["uid"]},
            "claimRef": {
                "namespace": metadata["namespace"],
                "name": metadata["name"],
                "uid": metadata["uid"],
            },
        });

        let volume = with(&object("PersistentVolume", text(&metadata["uid"]), ""), "spec", spec);
        let created = self.restore(&volume).await;
        assert!(matches!(created, Ok(_) | Err(409)), "{created:?}");

        let is_bound = async || self.get(claim).await.unwrap()["status"]["phase"] == "Bound";
        eventually("the PVC to be bound", is_bound).await;
    }

    /// Waits until the API server publishes the schema of a new CRD, which it does some time after
    /// it serves the kind. An object that is applied before then lacks the annotation
    /// `switchyard.dev/applied`, so a later run writes it although nothing changed.
    pub async fn until_schema_is_published(&self, api_version: &str) {
        eventually(&format!("the schema of {api_version}"), async || {
            let index = self.send("GET", "/openapi/v3", &Value::Null).await;
            index.is_ok_and(|index| index["paths"][format!("apis/{api_version}")].is_object())
        })
        .await;
    }

    /// Returns a ConfigMap, or `None` if it does not exist.
    pub async fn config_map(&self, namespace: &str, name: &str) -> Option<Value> {
        self.get(&config_map(namespace, name)).await
    }

    /// Returns the key `mode` of the ConfigMap `one`.
    pub async fn mode(&self, namespace: &str) -> String {
        text(&self.config_map(namespace, "one").await.unwrap()["data"]["mode"]).to_owned()
    }

    /// Returns kind and namespace of the Leases and revisions of a deployment, such as
    /// `Lease kube-system`, sorted.
    pub async fn records(&self, deployment: &str) -> Vec<String> {
        let lease = lease(&derived::id(deployment, ""));
        let prefix = text(&lease["metadata"]["name"]);

        let mut found = Vec::new();
        for (kind, path) in
            [("Lease", "/apis/coordination.k8s.io/v1/leases"), ("Secret", "/api/v1/secrets")]
        {
            let path = format!("{path}?labelSelector=app.kubernetes.io/managed-by=switchyard");
            for item in self.list(&path).await {
                if text(&item["metadata"]["name"]).starts_with(prefix) {
                    found.push(format!("{kind} {}", text(&item["metadata"]["namespace"])));
                }
            }
        }
        found.sort();
        found
    }
}

fn content_type(method: &str, body: &Value) -> &'static str {
    match method {
        "PATCH" if body.is_array() => "application/json-patch+json",
        "PATCH" => "application/merge-patch+json",
        _ => "application/json",
    }
}

/// Returns the path of the collection that contains an object.
fn collection(object: &Value) -> String {
    path(object).rsplit_once('/').unwrap().0.to_owned()
}
