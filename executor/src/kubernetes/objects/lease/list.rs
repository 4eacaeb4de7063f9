//! Lists the Leases of all designs on a cluster, and returns the deployments that they record.

use std::collections::BTreeMap;

use tokio::time::Instant;

use super::{
    API_VERSION, HeldLease, Kinds, LAST_RUN, MANAGED_BY, OF_DESIGN, PURPOSE, left, name_of,
};
use crate::{
    kubernetes::{
        client::discovery::Resource,
        objects::{
            Cluster,
            listing::{self, Ask, Kind, ListError, ListSelector, Piece},
        },
    },
    policy::{
        deletion::hook::BESIDE_OBJECTS,
        deployment::{self, Deployment},
    },
    wire::{Lease, List},
};

/// What the Leases record of one deployment.
#[derive(Default)]
pub(crate) struct RecordedDeployment {
    pub(crate) deployment: Deployment,
    /// Of all copies of its design.
    pub(crate) kinds: Kinds,
    pub(crate) in_progress: bool,
}

/// The deployments of a cluster, by name.
pub(crate) struct RecordedDeployments {
    pub(crate) all: Vec<RecordedDeployment>,
    /// The namespaces that were searched, if the credentials may not search all.
    pub(crate) only_in: Option<Vec<String>>,
}

/// The Lease of a design.
struct DesignLease {
    design: String,
    is_beside: bool,
    is_held: bool,
    taken: HeldLease,
}

/// Lists the deployments in all namespaces or, if that is forbidden, in those of `namespaces` where
/// it is not. With `design`, only its Leases are read.
pub(crate) async fn all(
    cluster: &Cluster,
    design: Option<&str>,
    namespaces: &[&str],
    deadline: Instant,
) -> Result<RecordedDeployments, ListError> {
    let name = design.map(name_of);
    let selector = name.as_deref().map_or(ListSelector::Label(MANAGED_BY), ListSelector::Name);
    let forbidden = match list(cluster, selector, "", deadline).await {
        Err(forbidden @ ListError::Forbidden(_)) => forbidden,
        found => return Ok(RecordedDeployments { all: combine(found?), only_in: None }),
    };
    let mut found = Vec::new();
    let mut only_in = Vec::new();
    for namespace in namespaces {
        match list(cluster, selector, namespace, deadline).await {
            Err(ListError::Forbidden(_)) => continue,
            more => found.extend(more?),
        }
        only_in.push((*namespace).to_owned());
    }
    if only_in.is_empty() {
        Err(forbidden)
    } else {
        Ok(RecordedDeployments { all: combine(found), only_in: Some(only_in) })
    }
}

async fn list(
    cluster: &Cluster,
    selector: ListSelector<'_>,
    namespace: &str,
    deadline: Instant,
) -> Result<Vec<DesignLease>, ListError> {
    let resource = Resource { plural: "leases".into(), namespaced: true, has_status: false };
    let kind = Kind { api_version: API_VERSION.into(), kind: "Lease".into(), resource };
    let ask = Ask { accept: "application/json", selector, whole: true };
    let mut found = Vec::new();
    let take = |piece: Piece<'_>| {
        let Piece::Page(reply) = piece else {
            found.clear();
            return Ok(None);
        };
        let page: List<Lease> = listing::page(&kind, reply)?;
        let next = page.next();
        found.extend(page.items.into_iter().filter_map(|lease| {
            let purpose = lease.metadata.annotations.get(PURPOSE)?;
            let design = purpose.strip_prefix(OF_DESIGN[0])?.strip_suffix(OF_DESIGN[1])?.to_owned();
            let is_beside = lease.metadata.labels.contains_key(BESIDE_OBJECTS);
            let is_held = left(&lease, reply.date()).is_some();
            let is_its_lease = lease.metadata.name == name_of(&design);
            is_its_lease.then(|| DesignLease {
                design,
                is_beside,
                is_held,
                taken: HeldLease::with_run_in(LAST_RUN, lease),
            })
        }));
        Ok(next)
    };
    listing::pages(cluster, &kind, namespace, ask, deadline, take).await?;
    Ok(found)
}

fn combine(mut found: Vec<DesignLease>) -> Vec<RecordedDeployment> {
    found.sort_by_key(|lease| lease.is_beside);
    let mut designs = BTreeMap::<_, (Vec<Deployment>, Kinds, Vec<String>)>::new();
    for DesignLease { design, is_held, taken, .. } in found {
        let deployments = taken.deployments_before(&design, "");
        let (all, kinds, going) = designs.entry(design).or_default();
        deployment::merge(all, deployments);
        *kinds = kinds.and(&taken.inventory.kinds);
        going.extend(taken.before.filter(|_| is_held).map(|run| run.run));
    }
    let mut all = Vec::new();
    for (deployments, kinds, going) in designs.into_values() {
        for deployment in deployments {
            all.push(RecordedDeployment {
                in_progress: going.contains(&deployment.run),
                kinds: kinds.clone(),
                deployment,
            });
        }
    }
    let key = |deployment: &Deployment| {
        (
            deployment.name.is_empty(),
            deployment.name.clone(),
            deployment.instance.clone(),
            deployment.namespace.clone(),
        )
    };
    all.sort_by_cached_key(|recorded| key(&recorded.deployment));
    all
}
