//! Finds the adapters that must not be handed a run's credentials. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use crate::{
    clients::adapter::{self, allow::AddressPattern},
    kubernetes::client::access::AccessSource,
    plan::{AdapterWork, AddressOrigin, ClusterIx, Clusters, Plan, Work},
};

/// Decides which adapters may receive the credentials of a run.
pub(crate) struct HandoverPolicy {
    /// Whether the credentials for each cluster are the executor's own.
    is_own: Clusters<bool>,
    allowed: Vec<AddressPattern>,
    impersonates: bool,
}

/// Adapter that would be handed credentials, although the installation does not allow it.
#[derive(Debug)]
pub(crate) struct NotAllowed {
    /// `host:port`.
    pub(crate) address: String,
    /// Names, in the plan, of the clusters whose credentials it would be handed.
    clusters: Vec<String>,
    credentials: Credentials,
}

/// Whose credentials an adapter would be handed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Credentials {
    Executor,
    /// The executor's credentials, with which it acts as its callers. No adapter may have them.
    Impersonator,
    /// A kubeconfig of a request that does not name the adapter. Whoever chose the address could
    /// collect the kubeconfigs of later callers.
    Caller,
}

impl fmt::Display for NotAllowed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { address, clusters, credentials } = self;
        let clusters = clusters.join(", ");
        let own = format!("would be handed the executor's own credentials for {clusters}");
        let instead = "A caller of the API can send a kubeconfig with the request instead";

        write!(f, "the adapter at {address} ")?;
        match credentials {
            Credentials::Executor => {
                write!(f, "{own}; allow that with --adapter-allow {address}. {instead}")
            }
            Credentials::Impersonator => {
                write!(f, "{own}, which an adapter gets only with --impersonate=false. {instead}")
            }
            Credentials::Caller => write!(
                f,
                "would be handed the request's kubeconfig for {clusters}, but the request does not \
                 name this address; start the executor with --adapter-allow {address}, or send the \
                 design that uses the adapter"
            ),
        }
    }
}

impl HandoverPolicy {
    /// `sources` gives the source of the credentials for each cluster. If the executor
    /// `impersonates`, no adapter gets its credentials: it could use them without doing so.
    pub(crate) fn new(
        sources: &Clusters<AccessSource>,
        allowed: &[AddressPattern],
        impersonates: bool,
    ) -> Self {
        let is_own = sources.iter().map(|source| !matches!(source, AccessSource::Kubeconfig(_)));
        Self { is_own: is_own.collect(), allowed: allowed.to_vec(), impersonates }
    }

    /// Returns the adapters of a plan's steps that must not be called.
    pub(crate) fn refusals(&self, plan: &Plan) -> Vec<NotAllowed> {
        self.among(plan, plan.works().filter_map(Work::adapter), plan.address_origin)
    }

    /// Returns why the adapter of a component without a step must not be called. Its address comes
    /// from a revision, unless a step of the plan has the same address.
    pub(super) fn refusal(&self, plan: &Plan, work: &AdapterWork) -> Option<NotAllowed> {
        let is_same = |other: &AdapterWork| other.host == work.host && other.port == work.port;
        let is_in_plan = plan.works().filter_map(Work::adapter).any(is_same);
        let origin = if is_in_plan { plan.address_origin } else { AddressOrigin::EarlierRequest };

        self.among(plan, [work].into_iter(), origin).pop()
    }

    fn among<'a>(
        &self,
        plan: &Plan,
        works: impl Iterator<Item = &'a AdapterWork>,
        origin: AddressOrigin,
    ) -> Vec<NotAllowed> {
        let mut found = BTreeMap::<(String, Credentials), BTreeSet<&str>>::new();
        // A dry run keeps addresses that cannot be dialled, with port 0.
        for work in works.filter(|work| work.port != 0) {
            for &at in &work.clusters {
                if let Some(credentials) = self.withheld(work, at, origin) {
                    let address = adapter::address(&work.host, work.port.into());
                    found.entry((address, credentials)).or_default().insert(&plan.clusters[at]);
                }
            }
        }

        let refusals = found.into_iter().map(|((address, credentials), clusters)| NotAllowed {
            address,
            clusters: clusters.into_iter().map(str::to_owned).collect(),
            credentials,
        });
        refusals.collect()
    }

    /// Returns the credentials for a cluster, if an adapter must not receive them.
    fn withheld(
        &self,
        work: &AdapterWork,
        at: ClusterIx,
        origin: AddressOrigin,
    ) -> Option<Credentials> {
        let is_listed = self.allowed.iter().any(|pattern| pattern.matches(&work.host, work.port));

        if self.is_own[at] && self.impersonates {
            Some(Credentials::Impersonator)
        } else if is_listed {
            None
        } else if self.is_own[at] {
            Some(Credentials::Executor)
        } else {
            (origin == AddressOrigin::EarlierRequest).then_some(Credentials::Caller)
        }
    }
}
