//! Marks pods as running, in place of a kubelet. They are never bound to a node, so the API server
//! deletes them at once.
//!
//! The tag of a pod's first image can say what goes wrong: with `fails` it never runs, and with
//! `crashes` it restarts after ten seconds.

use std::{pin::pin, time::Duration};

use futures::TryStreamExt as _;
use k8s_openapi::api::core::v1::Pod;
use kube::{
    Api, ResourceExt as _,
    api::{Patch, PatchParams, WatchEvent, WatchParams},
};
use serde_json::json;
use tokio::task::JoinSet;

/// Pause before a watch that has ended is opened again.
const BACKOFF: Duration = Duration::from_secs(1);

const CRASHES_AFTER: Duration = Duration::from_secs(10);

/// Marks every pending pod as ready, or as succeeded if it is meant to end, until the future is
/// dropped.
pub async fn simulate(pods: Api<Pod>) {
    let mut crashes = JoinSet::new();
    loop {
        let ended = watch(&pods, &mut crashes).await;
        // Before the report: the watch also fails when the demo stops the cluster, which drops this
        // future.
        tokio::time::sleep(BACKOFF).await;
        if let Err(error) = ended {
            eprintln!("failed to mark pods as ready, trying again: {error}");
        }
    }
}

async fn watch(pods: &Api<Pod>, crashes: &mut JoinSet<kube::Result<()>>) -> kube::Result<()> {
    // From resource version 0, a watch begins with the pods that exist.
    let mut events =
        pin!(pods.watch(&WatchParams::default().fields("status.phase=Pending"), "0").await?);
    while let Some(event) = events.try_next().await? {
        let WatchEvent::Added(pod) = event else { continue };
        let spec = pod.spec.clone().unwrap_or_default();
        let pods = pods.clone();
        let has_tag = |tag: &str| {
            spec.containers
                .first()
                .and_then(|container| container.image.as_ref())
                .is_some_and(|image| image.ends_with(tag))
        };
        match (spec.restart_policy.as_deref(), has_tag(":fails")) {
            (Some("Never"), fails) => {
                set_status(&pods, &pod, if fails { "Failed" } else { "Succeeded" }, 0).await?
            }
            (_, false) => set_status(&pods, &pod, "Running", 0).await?,
            (_, true) => {}
        }
        if has_tag(":crashes") {
            crashes.spawn(async move {
                tokio::time::sleep(CRASHES_AFTER).await;
                set_status(&pods, &pod, "Running", 1).await
            });
        }
    }
    Ok(())
}

async fn set_status(pods: &Api<Pod>, pod: &Pod, phase: &str, restarts: u32) -> kube::Result<()> {
    let containers = pod.spec.iter().flat_map(|spec| &spec.containers);
    let containers: Vec<_> = containers
        .map(|one| {
            json!({
                "name": one.name,
                "image": one.image,
                "ready": true,
                "restartCount": restarts,
                "state": {"running": {}},
            })
        })
        .collect();
    let conditions = json!([{
        "type": "Ready",
        "status": "True",
        "lastTransitionTime": pod.creation_timestamp(),
    }]);
    let status = match phase {
        "Running" => {
            json!({"phase": phase, "conditions": conditions, "containerStatuses": containers})
        }
        _ => json!({"phase": phase}),
    };
    let pods =
        Api::<Pod>::namespaced(pods.clone().into_client(), &pod.namespace().unwrap_or_default());
    match pods
        .patch_status(
            &pod.name_any(),
            &PatchParams::default(),
            &Patch::Merge(json!({"status": status})),
        )
        .await
    {
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
        result => result.map(drop),
    }
}
