//! Stand-ins for a storage provisioner and for an operator.

use std::{pin::pin, time::Duration};

use futures::TryStreamExt as _;
use kube::api::{Api, ApiResource, DynamicObject, GroupVersionKind, WatchEvent, WatchParams};
use serde_json::{Value, json};
use switchyard_tests::harness::{
    api::ClusterApi,
    objects::{CRDS, PVC, owned_by, path, text},
    wait::eventually,
};

use crate::{history::objects, snapshot::uid};

const STORAGE_CLASS: &str = "standard";
const VOLUMES: &str = "/api/v1/persistentvolumes";

/// Pause before a watch that ended is opened again.
const BACKOFF: Duration = Duration::from_millis(200);

/// Creates the StorageClass, and the CRD of Widgets.
pub(super) async fn install(api: &ClusterApi) {
    let class = json!({
        "metadata": {
            "name": STORAGE_CLASS,
            "annotations": {"storageclass.kubernetes.io/is-default-class": "true"},
        },
        "provisioner": "hunt.example/volumes",
        "allowVolumeExpansion": true,
    });
    api.create("/apis/storage.k8s.io/v1/storageclasses", &class).await;

    let schema = json!({"type": "object", "x-kubernetes-preserve-unknown-fields": true});
    let mut crd = objects::crd(&widget_kind().group, "Widget", &schema);
    crd["spec"]["versions"][0]["subresources"] = json!({"status": {}});
    api.create(CRDS, &crd).await;

    let widgets = format!("/apis/{}/widgets", objects::WIDGETS);
    eventually("Widgets to be served", async || api.read(&widgets).await.is_some()).await;
}

/// Gives each PVC a volume, lets the volume grow on request, and deletes it after its PVC.
pub(super) async fn provision_volumes(api: &ClusterApi) {
    let kind = GroupVersionKind::gvk("", "v1", PVC);
    control(api, &kind, async |claim, is_deleted| {
        let volume = format!("pvc-{}", uid(&claim));
        let size = &claim["spec"]["resources"]["requests"];

        // A request fails if the PVC is gone, or if an earlier event did the same already.
        if is_deleted {
            api.send("DELETE", &format!("{VOLUMES}/{volume}"), &Value::Null).await.ok();
        } else if claim["status"]["phase"] == "Pending" {
            api.send("POST", VOLUMES, &volume_for(&claim, &volume)).await.ok();
        } else if claim["status"]["capacity"] != *size {
            let grown = json!({"status": {"capacity": size}});
            api.send("PATCH", &format!("{}/status", path(&claim)), &grown).await.ok();
        }
    })
    .await;
}

fn volume_for(claim: &Value, name: &str) -> Value {
    let metadata = &claim["metadata"];
    json!({
        "metadata": {"name": name},
        "spec": {
            "storageClassName": STORAGE_CLASS,
            "accessModes": claim["spec"]["accessModes"],
            "capacity": claim["spec"]["resources"]["requests"],
            "csi": {"driver": "none.example.com", "volumeHandle": name},
            "claimRef": {
                "namespace": metadata["namespace"],
                "name": metadata["name"],
                "uid": metadata["uid"],
            },
        },
    })
}

/// Makes each Widget the owner of its Secret and of its PVC, which are created if they are missing.
pub(super) async fn operate_widgets(api: &ClusterApi) {
    control(api, &widget_kind(), async |widget, is_deleted| {
        let generation = &widget["metadata"]["generation"];
        let is_terminating = !widget["metadata"]["deletionTimestamp"].is_null();
        if is_deleted || is_terminating || widget["status"]["observedGeneration"] == *generation {
            return;
        }

        let mut children = vec![objects::secret(text(&widget["spec"]["secret"]), "generated")];
        if widget["spec"]["volume"] == true {
            children.push(objects::volume_claim(&format!("{}-store", objects::name(&widget))));
        }
        for child in children {
            create_or_adopt(api, &widget, &child).await;
        }

        let ready = json!({"type": "Ready", "status": "True"});
        let status = json!({"status": {"observedGeneration": generation, "conditions": [ready]}});
        api.send("PATCH", &format!("{}/status", path(&widget)), &status).await.ok();
    })
    .await;
}

async fn create_or_adopt(api: &ClusterApi, widget: &Value, child: &Value) {
    let child = objects::placed(child, text(&widget["metadata"]["namespace"]));
    let child = owned_by(widget, &child);
    let owners = &child["metadata"]["ownerReferences"];

    if api.restore(&child).await == Err(409) {
        api.patch(&child, &json!({"metadata": {"ownerReferences": owners}})).await.ok();
    }
}

fn widget_kind() -> GroupVersionKind {
    let (group, version) = objects::WIDGETS.split_once('/').expect("Widgets have an API group");
    GroupVersionKind::gvk(group, version, "Widget")
}

/// Calls `reconcile` for each change to an object of a kind, and tells it if that was a deletion.
async fn control(api: &ClusterApi, kind: &GroupVersionKind, reconcile: impl AsyncFn(Value, bool)) {
    let watched: Api<DynamicObject> = Api::all_with(api.client(), &ApiResource::from_gvk(kind));
    loop {
        // From resource version 0, a watch begins with the objects that exist.
        if let Ok(events) = watched.watch(&WatchParams::default(), "0").await {
            let mut events = pin!(events);
            while let Ok(Some(event)) = events.try_next().await {
                match event {
                    WatchEvent::Added(object) | WatchEvent::Modified(object) => {
                        reconcile(json!(object), false).await;
                    }
                    WatchEvent::Deleted(object) => {
                        reconcile(json!(object), true).await;
                    }
                    WatchEvent::Bookmark(_) | WatchEvent::Error(_) => {}
                }
            }
        }
        tokio::time::sleep(BACKOFF).await;
    }
}
