//! One check of a cluster during a soak: the health of a deployment's objects, and the restarts of their pods.

use std::{
    collections::{BTreeSet, HashSet},
    ops::ControlFlow,
};

use switchyard_service::status::capped;

use super::status::{ObjectStatus, Status};
use crate::{
    kubernetes::objects::{lease::list::Recorded, listing::Unlisted, owners::Owners},
    policy::deletion::Live,
    rollout::{
        outcome::MAX_CAUSE,
        soak::{Object, Pod, Seen},
    },
};

impl Status<'_> {
    /// The error says why the pods cannot be read now.
    pub(crate) async fn for_soak(&self, recorded: &Recorded) -> Result<Seen, String> {
        let mut objects = self.of(recorded).await.objects;
        objects.retain(|it| it.counts);
        // Only an object with a spec can lead to pods.
        let parents: Vec<_> =
            objects.iter().filter(|it| it.generation > 0 || it.object.kind == "Pod").map(|it| &it.object).collect();
        let uids: HashSet<_> = parents.iter().map(|it| &it.uid).collect();
        let judge = |it: Live<'_>| {
            if uids.contains(&it.metadata.uid) { ControlFlow::Break(Some(())) } else { ControlFlow::Continue(()) }
        };
        let mut seen = Seen::default();
        let mut owners = Owners::new(self.cluster, self.deadline);
        let namespaces: BTreeSet<_> = parents.iter().map(|it| &it.namespace).filter(|it| !it.is_empty()).collect();
        for namespace in namespaces {
            let pods = match self.cluster.pods(namespace, self.deadline).await {
                Err(Unlisted::Forbidden(_)) => {
                    seen.warning = format!(
                        "restarts were not watched, because the credentials may not list pods in namespace {namespace}"
                    );
                    continue;
                }
                pods => pods?,
            };
            for pod in pods.iter() {
                let metadata = &pod.metadata;
                let restarts = pod.restarts;
                if restarts == 0 || metadata.deletion_timestamp.is_some() {
                    continue;
                }
                // For credentials that may not read a ReplicaSet: its name is that of its Deployment and a hash.
                let is_named = |owner: &str| {
                    let name = owner.rsplit_once('-').unwrap_or_default().0;
                    parents.iter().any(|it| it.kind == "Deployment" && it.namespace == *namespace && it.name == name)
                };
                let is_named =
                    metadata.owner_references.iter().any(|owner| owner.kind == "ReplicaSet" && is_named(&owner.name));
                let found = if uids.contains(&metadata.uid) || is_named {
                    Ok(Some(()))
                } else {
                    owners.find(metadata, &judge).await
                };
                if found != Ok(None) {
                    let name = format!("{namespace}/{}", metadata.name);
                    seen.pods.push(Pod { name, uid: metadata.uid.clone(), restarts, owner_error: found.err() });
                }
            }
        }
        Ok(Seen { objects: objects.into_iter().map(object).collect(), ..seen })
    }
}

fn object(
    ObjectStatus { object, generation, health, readiness, mut cause, log, changed_by, .. }: ObjectStatus,
) -> Object {
    // The cause of a cluster's failure is short, and the last words of a container tell most.
    if let Some(last_line) =
        log.as_ref().filter(|log| log.reason == "ContainerLog").and_then(|log| log.message.lines().last())
    {
        cause =
            format!("{}; its log ends with: {}", capped(&cause, MAX_CAUSE / 2 - 32), capped(last_line, MAX_CAUSE / 4));
    }
    let foreign_fields =
        changed_by.iter().flat_map(|(_, paths)| paths).filter(|it| it.starts_with("spec.template.spec.")).count()
            as u64;
    Object {
        label: format!("{} {}", object.kind, object.name),
        uid: object.uid,
        generation,
        health,
        readiness,
        cause,
        foreign_fields,
    }
}
