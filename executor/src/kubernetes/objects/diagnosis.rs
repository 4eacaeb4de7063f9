//! Finds out from pods and events why a workload is not ready. Without the right to list them, it
//! finds less or nothing.

mod custom;

use bytes::Bytes;
use http::{Request, StatusCode};
use kube::client::Body;
use serde_json::Value;
use tokio::time::{Duration, Instant};

use super::{Cluster, listing::encode, object, pod_secrets};
use crate::{
    kubernetes::client::{RequestTarget, discovery::Resource},
    policy::readiness::{
        cause::{self, PodProblem},
        containers::Container,
        is_custom,
        pods::{self, Culprit, PodRole, WorkloadPods},
        restarts::{self, Stability, Unstable, Waited},
    },
    wire::metadata_field,
};

/// Time limit for the reads of one diagnosis. A wait does not look at its object meanwhile.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// Number of pods, ReplicaSets or events that are read.
const MOST: usize = 250;

/// What the pods of a workload show.
#[derive(Clone, Default)]
pub(crate) struct Diagnosis {
    /// Why the workload is not ready. The values of the Secrets that the pod uses are masked; other
    /// secrets still have to be.
    pub(crate) cause: Option<String>,
    /// What speaks against a custom resource, and against the objects that it owns.
    pub(crate) findings: Vec<String>,
    /// Whether nothing has gone wrong, and more time may be all that is needed.
    pub(crate) is_on_its_way: bool,
    /// Whether the workload waits for a pod that somebody has to delete.
    pub(crate) is_stuck: bool,
    pub(crate) blamed: Option<Box<Blamed>>,
}

/// The container whose log is most likely to explain the problem.
#[derive(Clone)]
pub(crate) struct Blamed {
    pub(super) pod: Value,
    pub(super) container: String,
}

/// Returns the diagnosis of a workload, Pod or custom resource; `None` for other objects, and if
/// the pods cannot be read.
pub(crate) async fn of(cluster: &Cluster, workload: &Value) -> Option<Diagnosis> {
    let reads = Reads::new(cluster, workload);
    if workload["apiVersion"].as_str().is_some_and(is_custom) {
        let findings = Box::pin(custom::findings(&reads)).await;
        return Some(Diagnosis { findings, ..Diagnosis::default() });
    }

    let mut listed_pods = vec![];
    let mut replica_sets = vec![];
    if pods::is_pod(workload) {
        listed_pods.push(workload.clone());
    } else {
        let selector = ["labelSelector", &pods::selector(workload)?];
        listed_pods = reads.list(["v1", "Pod", "pods"], selector).await.ok()?;
        if !listed_pods.is_empty() && pods::needs_replica_sets(workload) {
            replica_sets = reads
                .list(["apps/v1", "ReplicaSet", "replicasets"], selector)
                .await
                .unwrap_or_default();
        }
    }

    let pods = WorkloadPods::new(workload, &listed_pods, &replica_sets);
    let mut diagnosis = match pods.culprit() {
        Some(culprit) => reads.diagnose(culprit, Container::to_blame(culprit.pod)).await,
        // All pods of the workload are ready. Its controller may not have seen that yet, or may
        // wait for `minReadySeconds` after a crash.
        None => match restarts::least_stable(&pods, None, cluster.now()) {
            Some(unstable) => reads.diagnose_restart(&unstable).await,
            None => Diagnosis::default(),
        },
    };

    if diagnosis.cause.is_none() && pods::needs_events(workload) {
        diagnosis.cause = pods.refusal(&reads.events(workload, ",reason=FailedCreate").await);
    }
    Some(diagnosis)
}

/// Returns the diagnosis of a workload or Pod that is ready, if a container of its present version
/// is not stable.
pub(crate) async fn of_restarts(
    cluster: &Cluster,
    workload: &Value,
    waited: Option<Waited>,
) -> Option<(Stability, Diagnosis)> {
    // The restarts of a Job are retries, and a Job is ready only once they are over.
    if workload["kind"] == "Job" || !(pods::is_pod(workload) || pods::selector(workload).is_some())
    {
        return None;
    }

    let reads = Reads::new(cluster, workload);
    let of_namespace = cluster.pods(reads.namespace, reads.deadline).await.ok()?;
    let pods = WorkloadPods::new(
        workload,
        of_namespace.iter().filter_map(|pod| pod.restarted.as_ref()),
        &[],
    );

    let unstable = restarts::least_stable(&pods, waited, cluster.now())?;
    Some((unstable.stability, reads.diagnose_restart(&unstable).await))
}

/// Returns the events of a namespace that tell of an evicted pod; none if they cannot be read.
pub(crate) async fn evictions(cluster: &Cluster, namespace: &str, deadline: Instant) -> Vec<Value> {
    let reads = Reads { cluster, workload: &Value::Null, namespace, deadline };
    reads
        .list(["v1", "Event", "events"], ["fieldSelector", "reason=Evicted"])
        .await
        .unwrap_or_default()
}

/// Why a read for a diagnosis or a log has failed.
pub(crate) enum Unread {
    Forbidden,
    Failed,
}

pub(super) async fn get(
    cluster: &Cluster,
    path: &str,
    target: &RequestTarget<'_>,
    deadline: Instant,
) -> Result<Bytes, Unread> {
    let request = Request::get(path).body(Body::empty()).map_err(|_| Unread::Failed)?;
    let reply = cluster.send(request, target, deadline).await.map_err(|_| Unread::Failed)?;
    match reply.status {
        StatusCode::OK => Ok(reply.body),
        StatusCode::FORBIDDEN => Err(Unread::Forbidden),
        _ => Err(Unread::Failed),
    }
}

/// The reads about one workload.
pub(super) struct Reads<'a> {
    cluster: &'a Cluster,
    workload: &'a Value,
    namespace: &'a str,
    deadline: Instant,
}

impl<'a> Reads<'a> {
    fn new(cluster: &'a Cluster, workload: &'a Value) -> Self {
        Self::until(cluster, workload, Instant::now() + READ_TIMEOUT)
    }

    pub(super) fn until(cluster: &'a Cluster, workload: &'a Value, deadline: Instant) -> Self {
        let namespace = metadata_field(workload, "namespace");
        Self { cluster, workload, namespace, deadline }
    }

    /// Returns the pods of the workload as they are now, the oldest first.
    pub(super) async fn own_pods(&self) -> Result<Vec<Value>, Unread> {
        let (parameter, selector) = match pods::selector(self.workload) {
            Some(labels) => ("labelSelector", labels),
            None => {
                let name = metadata_field(self.workload, "name");
                ("fieldSelector", format!("metadata.name={name}"))
            }
        };

        let mut listed_pods = self.list(["v1", "Pod", "pods"], [parameter, &selector]).await?;
        listed_pods.retain(|pod| pods::is_owned(pod, self.workload));
        listed_pods.sort_by_cached_key(|pod| pod["metadata"]["creationTimestamp"].to_string());
        Ok(listed_pods)
    }

    async fn diagnose(&self, culprit: Culprit<'_>, container: Option<Container<'_>>) -> Diagnosis {
        let Culprit { pod, role } = culprit;
        let events = self.events(pod, "").await;
        let state =
            self.text_of(&PodProblem::of(culprit, container, &events), pod, container).await;

        let name = metadata_field(pod, "name");
        let cause = match role {
            PodRole::Stuck => Some(format!(
                "pod {name} is on a revision that is no longer wanted, and a StatefulSet does not \
                 replace a pod that is not ready; delete the pod (kubectl delete pod -n {} \
                 {name}){}",
                self.namespace,
                state.map(|state| format!("; its state: {state}")).unwrap_or_default()
            )),
            PodRole::Late | PodRole::ShuttingDown if pods::is_pod(self.workload) => state,
            // The pod of a node that is down has no state, and only its node tells why.
            PodRole::Late | PodRole::ShuttingDown if self.workload["kind"] == "DaemonSet" => {
                let state = state.unwrap_or_else(|| "it is not ready; check the node".into());
                Some(match pods::node_of(pod) {
                    Some(node) => format!("pod {name} on node {node}: {state}"),
                    None => format!("pod {name}: {state}"),
                })
            }
            PodRole::Late | PodRole::ShuttingDown => {
                state.map(|state| format!("pod {name}: {state}"))
            }
        };

        let blamed = if role == PodRole::ShuttingDown { None } else { container };
        Diagnosis {
            cause,
            findings: Vec::new(),
            is_on_its_way: cause::is_on_its_way(culprit, &events, self.cluster.now()),
            is_stuck: role == PodRole::Stuck,
            blamed: blamed.map(|container| {
                Box::new(Blamed { pod: pod.clone(), container: container.name().to_owned() })
            }),
        }
    }

    async fn diagnose_restart(&self, unstable: &Unstable<'_>) -> Diagnosis {
        let diagnosis = self
            .diagnose(Culprit { pod: unstable.pod, role: PodRole::Late }, Some(unstable.container))
            .await;
        Diagnosis { is_on_its_way: unstable.is_on_its_way(), ..diagnosis }
    }

    async fn text_of(
        &self,
        cause: &PodProblem,
        pod: &Value,
        container: Option<Container<'_>>,
    ) -> Option<String> {
        if !cause.has_output() {
            return cause.text(None);
        }

        match pod_secrets::of(
            self.cluster,
            pod,
            container.and_then(Container::output_since),
            self.deadline,
        )
        .await
        {
            Ok(secrets) => cause.text(Some(&secrets)),
            Err(why) => Some(format!(
                "{}; what the container has written is not shown, since {why}",
                cause.text(None)?
            )),
        }
    }

    /// Returns the events of an object that match `more`, which continues a field selector.
    async fn events(&self, object: &Value, more: &str) -> Vec<Value> {
        let selector = format!("involvedObject.uid={}{more}", metadata_field(object, "uid"));
        self.list(["v1", "Event", "events"], ["fieldSelector", &selector]).await.unwrap_or_default()
    }

    /// Returns the first objects in the workload's namespace that match a selector.
    async fn list(
        &self,
        [api_version, kind, plural]: [&str; 3],
        [parameter, selector]: [&str; 2],
    ) -> Result<Vec<Value>, Unread> {
        let Self { cluster, namespace, deadline, .. } = *self;
        let resource = Resource::namespaced(plural);
        let collection = object::collection(api_version, &resource, namespace);
        let selector = encode(selector);
        let path = format!("{collection}?limit={MOST}&{parameter}={selector}");

        let target = RequestTarget {
            method: "GET",
            resource: plural,
            api_version,
            kind,
            namespace,
            name: "",
            attempt: 1,
        };

        let body = get(cluster, &path, &target, deadline).await?;
        let mut list: Value = serde_json::from_slice(&body).map_err(|_| Unread::Failed)?;
        list.get_mut("items")
            .and_then(Value::as_array_mut)
            .map(std::mem::take)
            .ok_or(Unread::Failed)
    }
}
