//! Requests of the test itself to a cluster.

use serde_json::{Value, json};

use super::{
    objects::{object, path, text, with},
    wait::eventually,
};
use crate::sandbox::Cluster;

/// A client for what other actors do to a cluster.
#[derive(Clone)]
pub struct Api(kube::Client);

impl Api {
    pub async fn of(cluster: &Cluster) -> Self {
        Self(cluster.client().await.unwrap())
    }

    /// Returns the response, or its status code.
    pub async fn send(&self, method: &str, path: &str, body: &Value) -> Result<Value, u16> {
        let content = match method {
            "PATCH" if body.is_array() => "application/json-patch+json",
            "PATCH" => "application/merge-patch+json",
            _ => "application/json",
        };
        let body = if body.is_null() { Vec::new() } else { body.to_string().into_bytes() };
        let mut response = Err(429);
        // The storage of a new CRD answers 429 until it is ready.
        eventually("a response other than 429", async || {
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

    pub async fn get(&self, object: &Value) -> Option<Value> {
        self.send("GET", &path(object), &Value::Null)
            .await
            .inspect_err(|code| assert_eq!(*code, 404))
            .ok()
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
        let created = self.send("POST", path(&object).rsplit_once('/').unwrap().0, &object).await?;
        if let Some(managed) = managed {
            self.edit(&object, json!({"managedFields": managed})).await;
        }
        Ok(created)
    }

    pub async fn edit(&self, object: &Value, metadata: Value) {
        self.patch(object, &json!({"metadata": metadata})).await.unwrap();
    }

    /// Sends a merge patch or, if it is a list, a JSON patch.
    pub async fn patch(&self, object: &Value, patch: &Value) -> Result<Value, u16> {
        self.send("PATCH", &path(object), patch).await
    }

    /// Gives a PVC without a StorageClass a volume, and waits until the controller has bound both.
    pub async fn bind(&self, claim: &Value) {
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
        eventually("the PVC to be bound", async || {
            self.get(claim).await.unwrap()["status"]["phase"] == "Bound"
        })
        .await;
    }

    pub async fn delete(&self, object: &Value) {
        let deleted = self.send("DELETE", &path(object), &Value::Null).await;
        assert!(matches!(deleted, Ok(_) | Err(404 | 409)), "{deleted:?}");
    }
}

/// Does what `kubectl set image` does.
pub async fn set_image(api: &Api, workload: &Value, image: &str) -> bool {
    let patch = json!([{
        "op": "replace",
        "path": "/spec/template/spec/containers/0/image",
        "value": image,
    }]);
    api.patch(workload, &patch).await.is_ok()
}
