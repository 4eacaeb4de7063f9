//! Puts objects straight into etcd, as the restore of a snapshot does.

use anyhow::{Context as _, ensure};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use serde_json::{Value, json};

use super::Cluster;
use crate::sandbox::http;

impl Cluster {
    /// Stores an object with its UID and its managed fields. Through the API server it would get a
    /// new UID, and a rollback would take it for an object that somebody has created again.
    pub async fn restore(&self, object: &Value) -> anyhow::Result<()> {
        let mut object = object.clone();
        let folder = match object["kind"].as_str() {
            Some("Service") => "services/specs".to_owned(),
            Some(
                kind @ ("ConfigMap"
                | "Deployment"
                | "Lease"
                | "Namespace"
                | "PersistentVolumeClaim"
                | "Secret"),
            ) => kind.to_lowercase() + "s",
            other => anyhow::bail!("the key in etcd is not known for the kind {other:?}"),
        };
        let metadata = object["metadata"].as_object_mut().context("the object has no metadata")?;
        metadata.remove("resourceVersion");
        let mut key = format!("/{}/{folder}", self.name);
        for part in ["namespace", "name"].iter().filter_map(|field| metadata.get(*field)?.as_str())
        {
            key = format!("{key}/{part}");
        }
        let body = json!({
            "key": BASE64_STANDARD.encode(&key),
            "value": BASE64_STANDARD.encode(object.to_string()),
        });
        let request = ::http::Request::post(format!("{}/v3/kv/put", self.etcd))
            .body(body.to_string().into())?;
        let (status, response) = http::send(request).await?;
        ensure!(status.is_success(), "etcd refuses {key}: {}", String::from_utf8_lossy(&response));
        Ok(())
    }
}
