//! Reads what else a wait needs: the CRD of a kind, the class of a claim, the last state of
//! a deleted object. A wait goes on without them if the credentials may not read them.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use serde_json::Value;
use tokio::{
    sync::{OnceCell, oneshot},
    time::{Duration, Instant, timeout},
};

use crate::{
    kubernetes::{
        client::discovery::Resource,
        objects::{
            Cluster, object,
            watch::{self, ObjectEvent, WatchStart, WatchedObject},
        },
    },
    policy::{
        readiness::Hints,
        responses::classify::{Subject, Verdict},
    },
};

/// Time limit for each of these reads. The wait does not look at its object meanwhile.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The hints of the CRDs of a cluster, by plural and API version.
#[derive(Default)]
pub(in crate::kubernetes::objects) struct CrdHintsCache(Mutex<BTreeMap<[String; 2], HintsCell>>);

type HintsCell = Arc<OnceCell<Arc<Hints>>>;

/// Returns the hints in the CRD of the object's kind. The CRD is read once in a run.
pub(super) async fn hints(
    cluster: &Cluster,
    subject: &Subject<'_>,
    resource: &Resource,
    deadline: Instant,
) -> Arc<Hints> {
    let plural = &resource.plural;
    let api_version = subject.api_version;
    let key = [plural.clone(), api_version.to_owned()];
    let once = cluster.crd_hints.0.lock().entry(key).or_default().clone();

    once.get_or_init(|| read_hints(cluster, api_version, plural, deadline)).await.clone()
}

async fn read_hints(
    cluster: &Cluster,
    api_version: &str,
    plural: &str,
    deadline: Instant,
) -> Arc<Hints> {
    let (group, version) = api_version.split_once('/').unwrap_or_default();
    let name = format!("{plural}.{group}");
    Arc::new(
        match object::read_built_in::<Value>(cluster, object::CRD, "", &name, deadline).await {
            Ok(Some(crd)) => Hints::of(&crd, version),
            Ok(None) | Err(_) => Hints::default(),
        },
    )
}

/// Reports whether the object is a volume claim that is bound only when a pod uses it. Waiting for
/// it before the pod exists would never end. Returns `None` if that is not known yet: the claim's
/// class, or a default class, may still be created.
pub(super) async fn is_bound_later(
    cluster: &Cluster,
    subject: &Subject<'_>,
    object: Option<&Value>,
    deadline: Instant,
) -> Option<bool> {
    if (subject.api_version, subject.kind) != ("v1", "PersistentVolumeClaim") {
        return Some(false);
    }

    let claim = object?;
    let name = claim["spec"]["storageClassName"].as_str()?;
    // A claim that names its volume does not wait for a pod.
    let has_volume = claim["spec"]["volumeName"].as_str().is_some_and(|volume| !volume.is_empty());
    if name.is_empty() || has_volume || claim["metadata"]["deletionTimestamp"].is_string() {
        return Some(false);
    }

    let deadline = deadline.min(Instant::now() + READ_TIMEOUT);
    let kind = ["storage.k8s.io/v1", "StorageClass", "storageclasses"];
    match object::read_built_in::<Value>(cluster, kind, "", name, deadline).await {
        Ok(Some(class)) => Some(class["volumeBindingMode"] == "WaitForFirstConsumer"),
        Err(Verdict::Refused(_)) => Some(false),
        Ok(None) | Err(_) => None,
    }
}

/// Returns the state in which an object was deleted, if the API server still has the events since
/// it was `seen`.
pub(super) async fn last_state(
    cluster: &Cluster,
    subject: &Subject<'_>,
    resource: &Resource,
    seen: &Value,
) -> Option<Value> {
    let (sender, receiver) = oneshot::channel();
    let uid = seen["metadata"]["uid"].clone();
    let mut sender = Some(sender);

    let start = WatchStart::After(seen.resource_version().to_owned());
    let _watch =
        watch::spawn(cluster, subject, resource, start, move |event: ObjectEvent<Value>| {
            if let ObjectEvent::Deleted(object) = event
                && object["metadata"]["uid"] == uid
                && let Some(sender) = sender.take()
            {
                sender.send(object).ok();
            }
        });
    timeout(READ_TIMEOUT, receiver).await.ok()?.ok()
}
