//! Waits until the volume controller knows a new PersistentVolume. It learns of volumes and PVCs
//! separately, and has a provisioner create an empty volume for a PVC that it learns of first.

use serde_json::Value;
use tokio::time::{Duration, sleep, timeout};

use super::task::ObjectTask;
use crate::{
    kubernetes::objects::{Change, apply::AppliedObject},
    plan::ManifestHead,
};

/// A controller that is silent for this long binds no PVC either, so the run goes on.
const LIMIT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(100);

/// Returns at once unless the object is a new PersistentVolume, and the plan may create PVCs.
pub(super) async fn until_known(task: &ObjectTask<'_>, applied: &AppliedObject) {
    let may_create_claims =
        |head: &ManifestHead| matches!(&*head.kind, "PersistentVolumeClaim" | "StatefulSet");
    if applied.change != Change::Created
        || task.subject.kind != "PersistentVolume"
        || !task.cx.plan.objects_on(task.at).any(|object| may_create_claims(&object.head))
    {
        return;
    }

    task.order.progress.written();
    let is_pending = |volume: Value| volume["status"]["phase"] == "Pending";
    let known = async {
        while task.read().await.is_ok_and(|volume| volume.is_some_and(is_pending)) {
            sleep(PAUSE).await;
        }
    };
    task.order.stop.run_until_cancelled(timeout(LIMIT, Box::pin(known))).await;
}
