//! Finds the adapters of a plan that must not be handed the executor's credentials, before any
//! cluster is touched. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use crate::{
    clients::adapter::{self, allow::AddressPattern},
    kubernetes::client::access::AccessSource,
    plan::{Clusters, Plan, Work},
};

/// Adapter that would be handed the executor's own credentials, although the installation does not
/// allow it.
#[derive(Debug)]
pub(crate) struct NotAllowed {
    /// `host:port`.
    pub(crate) address: String,
    /// Names, in the plan, of the clusters whose credentials it would be handed.
    clusters: Vec<String>,
    /// Whether the executor acts as its callers, so that no adapter is allowed.
    impersonates: bool,
}

impl fmt::Display for NotAllowed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { address, clusters, impersonates } = self;
        let clusters = clusters.join(", ");
        write!(
            f,
            "the adapter at {address} would be handed the executor's own credentials for \
             {clusters}"
        )?;

        if *impersonates {
            write!(f, ", which an adapter gets only with --impersonate=false")?;
        } else {
            write!(f, "; allow that with --adapter-allow {address}")?;
        }
        write!(f, ". A caller of the API can send a kubeconfig with the request instead")
    }
}

/// Returns the adapters of a plan that must not be called. `sources` gives the source of the
/// credentials for each cluster. `allowed` does not count if the executor `impersonates`: an
/// adapter could use the credentials without doing so.
pub(crate) fn not_allowed(
    plan: &Plan,
    sources: &Clusters<AccessSource>,
    allowed: &[AddressPattern],
    impersonates: bool,
) -> Vec<NotAllowed> {
    let allowed = if impersonates { &[] } else { allowed };
    let mut found = BTreeMap::<String, BTreeSet<&str>>::new();
    for work in plan.works().filter_map(Work::adapter) {
        // A dry run keeps addresses that cannot be dialled, with port 0.
        if work.port == 0 || allowed.iter().any(|pattern| pattern.matches(&work.host, work.port)) {
            continue;
        }
        let own = work
            .clusters
            .iter()
            .filter(|&&cluster| !matches!(sources[cluster], AccessSource::Kubeconfig(_)));
        let own: BTreeSet<_> = own.map(|&cluster| plan.clusters[cluster].as_str()).collect();
        if !own.is_empty() {
            found.entry(adapter::address(&work.host, work.port.into())).or_default().extend(own);
        }
    }
    let of = |(address, clusters): (String, BTreeSet<&str>)| NotAllowed {
        address,
        clusters: clusters.into_iter().map(str::to_owned).collect(),
        impersonates,
    };
    found.into_iter().map(of).collect()
}
