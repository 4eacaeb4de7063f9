//! One look at a cluster during a soak: the health of a deployment's objects, whether they are as
//! applied, and their pods.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    ops::ControlFlow,
};

use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use serde_json::Value;
use switchyard_proto::v1::ObjectRef;

use super::status::{ObjectStatus, StatusReader};
use crate::{
    kubernetes::{
        client::read_error::ReadError,
        objects::{
            diagnosis,
            lease::list::RecordedDeployment,
            listing::ListError,
            object::{self},
            owners::{self, OwnerReader},
        },
    },
    policy::{
        deletion::Live,
        readiness::{
            Idle,
            pod_health::{self, PodHealth},
            pods::keeps_pods,
        },
        responses::classify::Subject,
    },
    rollout::{
        outcome::{CONTAINER_LOG, with_last_words},
        soak::{SoakObject, SoakObservation, SoakPod},
        version::{AppliedVersion, Comparison, PlanObjects},
    },
    wire::Metadata,
};

/// Number of objects that are read concurrently.
const AT_ONCE: usize = 16;

/// What the looks at one cluster search for, and what they remember.
pub(crate) struct SoakWatch {
    recorded: RecordedDeployment,
    version: PlanObjects,
    /// The last comparison of each object by its uid, with the `resourceVersion` that it was made
    /// for.
    compared: HashMap<String, (String, Comparison)>,
    /// The uids of the pods that the last look has found ready, by namespace.
    ready: HashMap<String, HashSet<String>>,
}

impl SoakWatch {
    pub(crate) fn new(recorded: RecordedDeployment, version: PlanObjects) -> Self {
        Self { recorded, version, compared: HashMap::new(), ready: HashMap::new() }
    }

    /// The error says what cannot be read now.
    pub(crate) async fn look(
        &mut self,
        status: &StatusReader<'_>,
    ) -> Result<SoakObservation, ReadError> {
        let mut objects = status.of(&self.recorded).await.objects;
        objects.retain(|object| object.counts);
        self.compare(status, &objects).await?;
        // Only an object with a spec can lead to pods.
        let with_spec =
            objects.iter().filter(|found| found.generation > 0 || found.object.kind == "Pod");
        let parents: Vec<_> = with_spec.map(|found| &found.object).collect();
        let mut namespaces: BTreeSet<_> =
            parents.iter().map(|parent| parent.namespace.as_str()).collect();
        namespaces.remove("");
        let mut seen = SoakObservation::default();
        for namespace in namespaces {
            match pods_of(status, namespace, &parents).await {
                Ok(mut pods) => {
                    self.add_evicted(status, namespace, &mut pods).await;
                    seen.pods.extend(pods);
                }
                Err(ListError::Forbidden(_)) => seen.closed_namespace = Some(namespace.to_owned()),
                Err(failed @ ListError::Failed(_)) => return Err(failed.into()),
            }
        }
        seen.objects = objects.into_iter().map(|found| self.object(found)).collect();
        Ok(seen)
    }

    fn applied(&self, object: &ObjectRef) -> Option<&AppliedVersion> {
        self.version.find(&object.api_version, &object.kind, &object.namespace, &object.name)
    }

    /// Compares the objects that have changed since the last look with what was applied.
    async fn compare(
        &mut self,
        status: &StatusReader<'_>,
        objects: &[ObjectStatus],
    ) -> Result<(), ReadError> {
        let mut reads = Vec::new();
        let mut outdated = Vec::new();
        for ObjectStatus { object, is_paused, .. } in
            objects.iter().filter(|found| !found.object.uid.is_empty())
        {
            if self
                .compared
                .get(&object.uid)
                .is_some_and(|(version, _)| *version == object.resource_version)
            {
                continue;
            }
            outdated.push(&object.uid);
            if let Some(applied) =
                self.applied(object).filter(|applied| applied.can_be_undone() || *is_paused)
            {
                let comparing = async move {
                    let comparison = applied.compare(&read(status, object).await?);
                    Ok::<_, ReadError>((
                        object.uid.clone(),
                        (object.resource_version.clone(), comparison),
                    ))
                };
                reads.push(comparing.boxed());
            }
        }
        let compared: Vec<_> = stream::iter(reads).buffer_unordered(AT_ONCE).try_collect().await?;
        for uid in outdated {
            self.compared.remove(uid);
        }
        self.compared.extend(compared);
        Ok(())
    }

    /// Adds the pods that were ready at the last look, and have been evicted for their own limits
    /// since. A StatefulSet or DaemonSet deletes such a pod at once, so only an event tells.
    async fn add_evicted(
        &mut self,
        status: &StatusReader<'_>,
        namespace: &str,
        pods: &mut Vec<SoakPod>,
    ) {
        let ready = pods
            .iter()
            .filter(|pod| pod.health == PodHealth::Ready)
            .map(|pod| pod.uid.clone())
            .collect();
        let mut lost = self.ready.remove(namespace).unwrap_or_default();
        lost.retain(|uid| !HashSet::contains(&ready, uid));
        self.ready.insert(namespace.to_owned(), ready);
        if lost.is_empty() {
            return;
        }
        for event in diagnosis::evictions(status.cluster, namespace, status.deadline).await {
            let [uid, name] = ["uid", "name"]
                .map(|field| event["involvedObject"][field].as_str().unwrap_or_default());
            if lost.contains(uid)
                && let Some(message) = pod_health::eviction_for_own_limits(&event)
            {
                let name = format!("{namespace}/{name}");
                pods.retain(|pod| pod.uid != uid);
                pods.push(SoakPod {
                    name,
                    uid: uid.to_owned(),
                    health: PodHealth::Evicted(message),
                    ..SoakPod::default()
                });
            }
        }
    }

    fn object(&self, found: ObjectStatus) -> SoakObject {
        let ObjectStatus {
            object,
            generation,
            health,
            readiness,
            cause,
            log,
            is_on_its_way,
            mut idle,
            ..
        } = found;
        if idle == Some(Idle::ScaledToZero)
            && self.applied(&object).is_none_or(|applied| applied.asks_for_no_pods)
        {
            idle = None;
        }
        let log = log.filter(|log| log.reason == CONTAINER_LOG);
        SoakObject {
            label: format!("{} {}", object.kind, object.name),
            comparison: self.compared.get(&object.uid).map(|(_, comparison)| comparison.clone()),
            keeps_pods: keeps_pods(&object.api_version, &object.kind),
            uid: object.uid,
            generation,
            health,
            readiness,
            cause: with_last_words(&cause, log.as_ref().map(|log| log.message.as_str())),
            is_on_its_way,
            idle,
        }
    }
}

async fn read(
    StatusReader { cluster, deadline, .. }: &StatusReader<'_>,
    id: &ObjectRef,
) -> Result<Value, ReadError> {
    let resource = owners::resource_of(cluster, &id.api_version, &id.kind, *deadline).await?;
    let subject = Subject::new(&cluster.name, &id.api_version, &id.kind, &id.namespace, &id.name);
    match object::read_whole(cluster, &subject, &resource, *deadline).await {
        Ok(Some(object)) => Ok(object),
        Ok(None) => Err(ReadError::JustDeleted { kind: id.kind.clone(), name: id.name.clone() }),
        Err(verdict) => Err(verdict.into()),
    }
}

/// Returns the pods of a namespace that belong to these objects. Of those that they own only
/// through others, it returns the ones in trouble, since finding such an owner takes requests.
async fn pods_of(
    status: &StatusReader<'_>,
    namespace: &str,
    parents: &[&ObjectRef],
) -> Result<Vec<SoakPod>, ListError> {
    let uids: HashSet<_> = parents.iter().map(|parent| &parent.uid).collect();
    let judge = |owner: Live<'_>| {
        let uid = &owner.metadata.uid;
        if uids.contains(uid) {
            ControlFlow::Break(Some(uid.clone()))
        } else {
            ControlFlow::Continue(())
        }
    };
    let mut owners = OwnerReader::new(status.cluster, status.deadline);
    let mut pods = Vec::new();
    for pod in status.cluster.pods(namespace, status.deadline).await?.iter() {
        let Some(health) = pod.health.clone() else { continue };
        let metadata = &pod.metadata;
        let parent = match evident_parent(metadata, parents) {
            Some(parent) => Ok(Some(parent.uid.clone())),
            None if health == PodHealth::Ready && pod.restarts == 0 => continue,
            None => owners.find(metadata, &judge).await,
        };
        if matches!(parent, Ok(None)) {
            continue;
        }
        pods.push(SoakPod {
            name: format!("{namespace}/{}", metadata.name),
            uid: metadata.uid.clone(),
            restarts: pod.restarts,
            was_restarted_by_node: pod
                .restarted
                .as_ref()
                .is_some_and(pod_health::was_restarted_by_node),
            health,
            owner_error: parent.as_ref().err().map(ReadError::to_string),
            parent: parent.ok().flatten().unwrap_or_default(),
        });
    }
    Ok(pods)
}

/// Returns the object that a pod belongs to, if the pod itself shows that.
fn evident_parent<'a>(pod: &Metadata, parents: &[&'a ObjectRef]) -> Option<&'a ObjectRef> {
    let is_parent = |parent: &&ObjectRef| {
        // The name of a ReplicaSet is that of its Deployment and a hash.
        let names_it = |replica_set: &str| {
            let name = replica_set.rsplit_once('-').unwrap_or_default().0;
            parent.kind == "Deployment" && parent.namespace == pod.namespace && parent.name == name
        };
        let mut owners = pod.owner_references.iter();
        parent.uid == pod.uid
            || owners.any(|owner| {
                owner.uid == parent.uid || (owner.kind == "ReplicaSet" && names_it(&owner.name))
            })
    };
    parents.iter().copied().find(is_parent)
}
