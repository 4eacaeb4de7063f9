//! Lists the Leases of all designs on a cluster, and returns the deployments that they record.

use std::collections::BTreeMap;

use tokio::time::Instant;

use super::{
    API_VERSION, HeldLease, Kinds, LAST_RUN, MANAGED_BY, OF_DESIGN, PURPOSE, left, name_of,
};
use crate::{
    kubernetes::{
        client::Reply,
        objects::{
            Cluster,
            listing::{self, Ask, Kind, ListError, ListSelector},
        },
    },
    policy::{
        deletion::hook::BESIDE_OBJECTS,
        deployment::{self, Deployment},
    },
    wire::{Lease, List},
};

/// What the Leases record of one deployment.
pub(crate) struct RecordedDeployment {
    pub(crate) deployment: Deployment,
    /// The kinds of all copies of the design.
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

/// Lists the deployments in all namespaces. If that is forbidden, lists them in each of
/// `namespaces` that the credentials may list. With `design`, only the Leases of that design are
/// read.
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
        listed => return Ok(RecordedDeployments { all: combine(listed?), only_in: None }),
    };

    let mut leases = Vec::new();
    let mut only_in = Vec::new();
    for namespace in namespaces {
        match list(cluster, selector, namespace, deadline).await {
            Err(ListError::Forbidden(_)) => continue,
            more => leases.extend(more?),
        }
        only_in.push((*namespace).to_owned());
    }

    if only_in.is_empty() {
        Err(forbidden)
    } else {
        Ok(RecordedDeployments { all: combine(leases), only_in: Some(only_in) })
    }
}

async fn list(
    cluster: &Cluster,
    selector: ListSelector<'_>,
    namespace: &str,
    deadline: Instant,
) -> Result<Vec<DesignLease>, ListError> {
    let kind = Kind::built_in(API_VERSION, "Lease", "leases");
    let ask = Ask { accept: "application/json", selector, whole: true };

    listing::pages(cluster, &kind, namespace, ask, deadline, |leases: &mut Vec<_>, reply| {
        let page: List<Lease> = listing::page(&kind, reply)?;
        let next = page.next();
        leases.extend(page.items.into_iter().filter_map(|lease| parse_lease(lease, reply)));
        Ok(next)
    })
    .await
}

/// Parses a Lease that was listed in `reply`; `None` if it is not the Lease of a design.
fn parse_lease(lease: Lease, reply: &Reply) -> Option<DesignLease> {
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
}

fn combine(mut leases: Vec<DesignLease>) -> Vec<RecordedDeployment> {
    leases.sort_by_key(|lease| lease.is_beside);

    let mut designs = BTreeMap::<_, (Vec<Deployment>, Kinds, Vec<String>)>::new();
    for DesignLease { design, is_beside, is_held, taken } in leases {
        let mut deployments = taken.deployments_before(&design, "");
        // A first run sets this flag only at its end.
        deployments.iter_mut().for_each(|deployment| deployment.is_shared |= !is_beside);

        let (all, kinds, runs_in_progress) = designs.entry(design).or_default();
        deployment::merge(all, deployments);
        *kinds = kinds.and(&taken.inventory.kinds);
        if is_held {
            runs_in_progress.extend(taken.before.map(|run| run.run));
        }
    }

    let mut all = Vec::new();
    for (deployments, kinds, runs_in_progress) in designs.into_values() {
        for deployment in deployments {
            all.push(RecordedDeployment {
                in_progress: runs_in_progress.contains(&deployment.run),
                kinds: kinds.clone(),
                deployment,
            });
        }
    }

    all.sort_by_cached_key(|RecordedDeployment { deployment, .. }| {
        (
            deployment.name.is_empty(),
            deployment.name.clone(),
            deployment.instance.clone(),
            deployment.namespace.clone(),
        )
    });
    all
}
