//! Refuses objects whose `ownerReferences` name an owner that the cluster does not have, as in an
//! export from another cluster. The garbage collector would delete such an object at once.

use std::collections::BTreeMap;

use futures::{FutureExt as _, StreamExt as _, future::join_all, stream};
use memchr::memmem;
use serde::Deserialize;
use serde_json::Value;
use tokio::time::Instant;

use super::{
    error::Error,
    preflight::{check_deadline, refuse_obstacles},
};
use crate::{
    actions::ClusterHandle,
    kubernetes::objects::{
        Cluster,
        look::Unseen,
        object::{METADATA_ONLY, ReadResult},
    },
    plan::{ClusterIx, Clusters, DirectObject, Plan, Work},
    policy::responses::{capped, classify::Subject},
};

/// Number of owners that are read at once on one cluster.
const AT_ONCE: usize = 16;

#[derive(Deserialize)]
struct Manifest {
    metadata: Metadata,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metadata {
    owner_references: Vec<Owner>,
}

#[derive(Deserialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "camelCase")]
struct Owner {
    api_version: String,
    kind: String,
    name: String,
    uid: String,
}

/// Fails if an owner is missing on any cluster.
pub(super) async fn refuse_missing(
    plan: &Plan,
    sites: &Clusters<ClusterHandle>,
) -> Result<(), Error> {
    if !plan.deploys() {
        return Ok(());
    }

    let checks =
        sites.iter_enumerated().map(|(at, site)| first_missing(plan, at, &site.cluster).boxed());
    refuse_obstacles(sites, join_all(checks).await)
}

async fn first_missing(plan: &Plan, at: ClusterIx, cluster: &Cluster) -> Option<String> {
    let works = plan.steps.iter().filter_map(|step| step.work_on(at));
    let mut dependents = BTreeMap::new();
    for object in works.filter_map(Work::object_or_hook) {
        for owner in owners_of(object) {
            dependents.entry((plan.namespace_of(object), owner)).or_insert(object);
        }
    }

    let deadline = check_deadline();
    let mut checks = Vec::new();
    for ((namespace, owner), object) in &dependents {
        checks.push(check(cluster, namespace, owner, object, deadline).boxed());
    }
    stream::iter(checks).buffered(AT_ONCE).filter_map(std::future::ready).next().await
}

/// The API server refuses a malformed reference, so that counts as none here.
fn owners_of(object: &DirectObject) -> Vec<Owner> {
    if memmem::find(&object.manifest, br#""ownerReferences""#).is_none() {
        return Vec::new();
    }
    let manifest = serde_json::from_slice::<Manifest>(&object.manifest);
    manifest.map(|manifest| manifest.metadata.owner_references).unwrap_or_default()
}

/// Returns why the object must not be written with this owner.
async fn check(
    cluster: &Cluster,
    namespace: &str,
    owner: &Owner,
    object: &DirectObject,
    deadline: Instant,
) -> Option<String> {
    let Owner { api_version, kind, name, uid } = owner;
    let subject = Subject::new(&cluster.name, api_version, kind, namespace, name);

    let why = match cluster.look::<Value>(&subject, METADATA_ONLY, deadline).await {
        Ok(ReadResult::There(live)) if live["metadata"]["uid"] == uid.as_str() => return None,
        Ok(_) | Err(Unseen::NotServed) => {
            "the cluster has no such object with that `uid`, and would delete the dependent at once"
                .to_owned()
        }
        Err(Unseen::Unreadable(verdict)) => format!(
            "the cluster deletes the dependent if that owner is missing, which cannot be checked: {}",
            verdict.failure().message.text
        ),
    };
    Some(capped(&format!(
        "{} {} names {kind} {name} as its owner, but {why}. Remove `metadata.ownerReferences` from \
         the manifest",
        object.head.kind, object.head.metadata.name
    )))
}
