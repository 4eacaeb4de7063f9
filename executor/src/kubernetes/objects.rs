//! What is done to the objects of one cluster: apply, read, list, watch and delete, and the Lease
//! that locks a design.
//!
//! This module does not depend on plans or runs. Its requests go through a [`Connection`].

pub(crate) mod ahead;
pub(crate) mod apply;
pub(crate) mod contents;
pub(crate) mod crd;
mod deletions;
pub(crate) mod dependents;
pub(crate) mod diagnosis;
pub(crate) mod finalizing;
pub(crate) mod helm_record;
pub(crate) mod holdings;
pub(crate) mod lease;
pub(crate) mod listing;
pub(crate) mod logs;
pub(crate) mod look;
pub(crate) mod look_back;
pub(crate) mod lookup;
pub(crate) mod metadata;
mod names;
pub(crate) mod namespace;
pub(crate) mod object;
pub(crate) mod output;
pub(crate) mod owners;
mod pod_secrets;
pub(crate) mod pods;
pub(crate) mod readiness;
mod recent;
pub(crate) mod remove;
mod replace;
pub(crate) mod revisions;
pub(crate) mod rights;
mod states;
mod user;
pub(crate) mod users;
mod watch;

use std::{
    collections::BTreeSet,
    sync::{Arc, OnceLock},
};

use parking_lot::Mutex;
use tokio::sync::OnceCell;

use self::{
    ahead::PrefetchedCrds, deletions::DeletionWatches, dependents::DependentCache,
    finalizing::Finalizing, lease::Loan, names::DesignNameCache, pods::PodListCache,
    readiness::CrdHintsCache, states::Watches, users::UserCache,
};
use crate::{
    kubernetes::client::Connection,
    plan::removal::KubernetesUser,
    policy::{
        deployment::{
            acknowledged::Acknowledged, adapter_components::AdapterComponent, revisions::Revision,
        },
        readiness::HealthRules,
        responses::classify::RequestEffect,
    },
};

/// A cluster during one run: the connection to it, and what the run's waits share.
#[derive(derive_more::Deref)]
pub(crate) struct Cluster {
    #[deref]
    connection: Connection,
    watches: Watches,
    deletions: DeletionWatches,
    dependents: DependentCache,
    users: UserCache,
    pub(crate) finalizing: Finalizing,
    /// Health rules of the installation.
    rules: Arc<HealthRules>,
    crd_hints: CrdHintsCache,
    pub(crate) ahead: PrefetchedCrds,
    pods: PodListCache,
    /// The run's user on the cluster; `None` if the API server does not report one.
    user: OnceCell<Option<KubernetesUser>>,
    pub(crate) names: DesignNameCache,
    /// The namespaces that the deployment's record names. Set only if the run has no rights in the
    /// lock namespace, so that its only record is the Lease beside its objects. Such credentials
    /// can rarely search other namespaces, and do not need to.
    pub(crate) scope: OnceLock<BTreeSet<String>>,
    /// `None` unless the run impersonates its caller.
    pub(crate) loan: Mutex<Option<Loan>>,
    /// The record of the run's deployment, if the Leases have one.
    pub(crate) record: OnceLock<DeploymentRecord>,
    /// The default namespaces of the design's other copies, if the Leases record any.
    pub(crate) copies: OnceLock<BTreeSet<String>>,
}

/// The part of a deployment's record that the actions of a run need.
pub(crate) struct DeploymentRecord {
    /// All namespaces in which the deployment may have objects; empty if only an earlier release
    /// has deployed it.
    pub(crate) namespaces: BTreeSet<String>,
    pub(crate) acknowledged: Acknowledged,
    pub(crate) adapter_components: Vec<AdapterComponent>,
    pub(crate) revisions: Vec<Revision>,
    pub(crate) fleet_name: String,
    /// Whether only some components were deployed or undeployed since the last run of all
    /// components.
    pub(crate) partial: bool,
    /// Id of the last run.
    pub(crate) run: String,
}

/// Whether the API server stores the result of a request. `No` is a dry run.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Storing {
    Yes,
    No,
}

impl Storing {
    /// Returns the effect of a request that has the effect `if_stored` outside a dry run.
    fn effect(self, if_stored: RequestEffect) -> RequestEffect {
        match self {
            Self::Yes => if_stored,
            Self::No => RequestEffect::Nothing,
        }
    }
}

/// Change to an object; in a dry run, the change that would be made.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Change {
    Created,
    Configured,
    Unchanged,
    Removed,
    /// There was no object to remove.
    #[default]
    Absent,
}

impl Cluster {
    /// Returns the cluster behind `connection`. Readiness is judged by `rules`.
    pub(crate) fn new(connection: Connection, rules: Arc<HealthRules>) -> Self {
        Self {
            connection,
            watches: Watches::default(),
            deletions: DeletionWatches::default(),
            dependents: DependentCache::default(),
            users: UserCache::default(),
            finalizing: Finalizing::default(),
            rules,
            crd_hints: CrdHintsCache::default(),
            ahead: PrefetchedCrds::default(),
            pods: PodListCache::default(),
            user: OnceCell::new(),
            names: DesignNameCache::default(),
            scope: OnceLock::new(),
            loan: Mutex::default(),
            record: OnceLock::new(),
            copies: OnceLock::new(),
        }
    }
}
