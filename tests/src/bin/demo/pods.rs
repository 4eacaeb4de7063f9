//! Marks pods as running, in place of a kubelet. They are never bound to a node, so the API server deletes them at once.

use std::{pin::pin, time::Duration};

use futures::TryStreamExt as _;
use k8s_openapi::api::core::v1::Pod;
use kube::{
    Api, Client, ResourceExt as _,
    api::{Patch, PatchParams, WatchEvent, WatchParams},
};
use serde_json::json;

/// Pause before a watch that has ended is opened again.
const BACKOFF: Duration = Duration::from_secs(1);

/// Marks every pending pod of a cluster as ready, until the future is dropped.
pub(crate) async fn simulate(client: Client) {
    loop {
        let ended = watch(&client).await;
        // Before the report: the watch also fails when the demo stops the cluster, which drops this future.
        tokio::time::sleep(BACKOFF).await;
        if let Err(error) = ended {
            eprintln!("demo: failed to mark pods as ready, trying again: {error}");
        }
    }
}

async fn watch(client: &Client) -> kube::Result<()> {
    let (all, pending) = (Api::<Pod>::all(client.clone()), WatchParams::default().fields("status.phase=Pending"));
    // From resource version 0, a watch begins with the pods that exist.
    let mut events = pin!(all.watch(&pending, "0").await?);
    while let Some(event) = events.try_next().await? {
        let WatchEvent::Added(pod) = event else { continue };
        let containers = pod.spec.iter().flat_map(|spec| &spec.containers);
        let containers: Vec<_> = containers
            .map(|one| json!({"name": one.name, "image": one.image, "ready": true, "state": {"running": {}}}))
            .collect();
        let status = Patch::Merge(json!({"status": {
            "phase": "Running",
            "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": pod.creation_timestamp()}],
            "containerStatuses": containers,
        }}));
        let pods = Api::<Pod>::namespaced(client.clone(), &pod.namespace().unwrap_or_default());
        match pods.patch_status(&pod.name_any(), &PatchParams::default(), &status).await {
            Err(kube::Error::Api(status)) if status.code == 404 => {}
            result => drop(result?),
        }
    }
    Ok(())
}
