//! Reads what else a wait needs: the definition of a kind, the class of a claim, the pods of a workload, the last state of a
//! deleted object. A wait goes on without them if the credentials may not read them.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use http::{Request, StatusCode};
use kube::client::Body;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use tokio::{
    sync::{OnceCell, oneshot},
    time::{Duration, Instant, timeout_at},
};

use super::Awaited;
use crate::{
    kubernetes::{
        client::{Target, discovery::Resource},
        objects::{
            Cluster,
            object::{self, Found},
            watch::{self, Event, Start, Watched},
        },
    },
    policy::{
        readiness::{Hints, pods},
        responses::classify::{Subject, Verdict},
    },
};

/// Time limit for the reads that explain a delay. The wait does not look at its object meanwhile.
const PATIENCE: Duration = Duration::from_secs(5);
/// Number of pods or events that are read.
const MOST: usize = 250;

/// The hints of the definitions of a cluster, by plural and API version.
#[derive(Default)]
pub(in crate::kubernetes::objects) struct Definitions(Mutex<BTreeMap<[String; 2], Once>>);

type Once = Arc<OnceCell<Arc<Hints>>>;

/// Returns what the definition of the object's kind tells. It is read once in a run.
pub(super) async fn hints(cluster: &Cluster, what: &Awaited<'_>, deadline: Instant) -> Arc<Hints> {
    let plural = &what.resource.plural;
    let api_version = what.subject.api_version;
    let key = [plural.clone(), api_version.to_owned()];
    let once =
        cluster.definitions.0.lock().expect("nothing panics while it holds the lock").entry(key).or_default().clone();
    let read = async || {
        let (group, version) = api_version.split_once('/').unwrap_or_default();
        let kind = ["apiextensions.k8s.io/v1", "CustomResourceDefinition", "customresourcedefinitions"];
        Arc::new(match read(cluster, what, kind, &format!("{plural}.{group}"), deadline).await {
            Ok(Found::There(definition)) => Hints::of(&definition, version),
            Ok(Found::NotThere) | Err(_) => Hints::default(),
        })
    };
    once.get_or_init(read).await.clone()
}

/// Reports whether the object is a volume claim that is bound only when a pod uses it. Waiting for it before the pod exists
/// would never end. Returns `None` if that is not known yet: the claim's class, or a default class, may still be created.
pub(super) async fn is_bound_later(
    cluster: &Cluster,
    what: &Awaited<'_>,
    object: Option<&Value>,
    deadline: Instant,
) -> Option<bool> {
    if (what.subject.api_version, what.subject.kind) != ("v1", "PersistentVolumeClaim") {
        return Some(false);
    }
    let claim = object?;
    let name = claim["spec"]["storageClassName"].as_str()?;
    // A claim that names its volume does not wait for a pod.
    let has_volume = claim["spec"]["volumeName"].as_str().is_some_and(|volume| !volume.is_empty());
    if name.is_empty() || has_volume || claim["metadata"]["deletionTimestamp"].is_string() {
        return Some(false);
    }
    let deadline = deadline.min(Instant::now() + PATIENCE);
    match read(cluster, what, ["storage.k8s.io/v1", "StorageClass", "storageclasses"], name, deadline).await {
        Ok(Found::There(class)) => Some(class["volumeBindingMode"] == "WaitForFirstConsumer"),
        Err(Verdict::Refused(_)) => Some(false),
        Ok(Found::NotThere) | Err(_) => None,
    }
}

/// Returns the state in which an object was deleted, if the API server still has the events since it was `seen`.
pub(super) async fn last_state(
    cluster: &Cluster,
    what: &Awaited<'_>,
    seen: &Value,
    deadline: Instant,
) -> Option<Value> {
    let (sender, receiver) = oneshot::channel();
    let uid = seen["metadata"]["uid"].clone();
    let mut sender = Some(sender);
    let on_event = move |event: Event<Value>| {
        if let Event::Deleted(object) = event
            && let Some(sender) = sender.take_if(|_| object["metadata"]["uid"] == uid)
        {
            sender.send(object).ok();
        }
    };
    let start = Start::After(seen.resource_version().to_owned());
    let _watch = watch::spawn(cluster, &what.subject, what.resource, start, on_event);
    timeout_at(deadline.min(Instant::now() + PATIENCE), receiver).await.ok()?.ok()
}

/// Returns why a workload is late, if its pods or events tell; `None` if its pods cannot be read.
pub(super) async fn cause(
    cluster: &Cluster,
    workload: &Value,
    selector: &str,
    deadline: Instant,
) -> Option<Option<String>> {
    let deadline = deadline.min(Instant::now() + PATIENCE);
    let [namespace, uid] = ["namespace", "uid"].map(|field| workload["metadata"][field].as_str().unwrap_or_default());
    let found = list(cluster, ["Pod", "pods"], namespace, ["labelSelector", selector], deadline).await?;
    let cause = pods::explain(workload, &found);
    if cause.is_some() || !pods::needs_events(workload) {
        return Some(cause);
    }
    let selector = format!("involvedObject.uid={uid},reason=FailedCreate");
    let events = list(cluster, ["Event", "events"], namespace, ["fieldSelector", &selector], deadline).await?;
    Some(pods::refusal(workload, &found, &events))
}

/// Reads a cluster-scoped object.
async fn read(
    cluster: &Cluster,
    what: &Awaited<'_>,
    [api_version, kind, plural]: [&str; 3],
    name: &str,
    deadline: Instant,
) -> Result<Found<Value>, Verdict> {
    let subject = Subject { api_version, kind, namespace: "", name, ..what.subject.clone() };
    let resource = Resource { plural: plural.into(), namespaced: false, has_status: false };
    object::read(cluster, &subject, &resource, "application/json", deadline).await
}

/// Returns the first objects of a core kind that match a selector.
pub(in crate::kubernetes::objects) async fn list(
    cluster: &Cluster,
    [kind, plural]: [&str; 2],
    namespace: &str,
    [parameter, selector]: [&str; 2],
    deadline: Instant,
) -> Option<Vec<Value>> {
    let resource = Resource { plural: plural.into(), namespaced: true, has_status: false };
    let collection = object::collection("v1", &resource, namespace);
    let selector = utf8_percent_encode(selector, NON_ALPHANUMERIC);
    let request = Request::get(format!("{collection}?limit={MOST}&{parameter}={selector}")).body(Body::empty()).ok()?;
    let target = Target { method: "GET", resource: plural, api_version: "v1", kind, namespace, name: "", attempt: 1 };
    let reply = cluster.send(request, &target, deadline).await.ok().filter(|reply| reply.status == StatusCode::OK)?;
    let mut list: Value = serde_json::from_slice(&reply.body).ok()?;
    list.get_mut("items")?.as_array_mut().map(std::mem::take)
}
