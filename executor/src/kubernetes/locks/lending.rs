//! Decides which Leases of a design the executor uses on behalf of a caller that it impersonates.
//!
//! Teams need no right to write Leases, because the executor writes them under its own name. It
//! does that only for a caller who may write the objects of the record that the run would use. All
//! other requests for the design's Leases are sent as the caller, so the cluster's RBAC decides.

use std::collections::BTreeSet;

use tokio::time::{Duration, Instant};

use super::{Locking, acquire};
use crate::{
    kubernetes::objects::{
        Cluster,
        lease::{self, HeldLease, LeaseClaim, Loan},
        rights::{self, Samples},
    },
    policy::deployment::{
        self, Deployment,
        objects::{CompressedObjectList, RecordedObject},
    },
};

/// Time limit for the questions about one record.
const TIMEOUT: Duration = Duration::from_secs(15);

/// A run that needs the Leases of its design on one cluster.
#[derive(Clone, Copy)]
pub(crate) struct Borrower<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) run: &'a Deployment,
    /// The objects of the run's plan.
    pub(crate) objects: &'a BTreeSet<RecordedObject>,
    /// Whether the plan deploys all objects, and so shows their namespace.
    pub(crate) is_whole: bool,
    /// Whether the run only compares, so that the right to read the objects is enough.
    pub(crate) compares: bool,
}

/// Whether the executor may use a Lease for a caller.
#[derive(PartialEq, Eq)]
enum LeaseAccess {
    Denied,
    /// With the Lease, if it exists.
    Permitted(Option<Box<HeldLease>>),
}

impl LeaseAccess {
    fn lease(&self) -> Option<&HeldLease> {
        match self {
            Self::Permitted(lease) => lease.as_deref(),
            Self::Denied => None,
        }
    }
}

impl Locking {
    /// Decides the loan of a run that impersonates its caller.
    pub(crate) async fn lend(&self, borrower: Borrower<'_>) {
        let loan = &borrower.cluster.loan;
        // Without a loan, the executor reads the Leases under its own name.
        *loan.lock() = None;

        let shared = self.to_read(&borrower.run.design, "");
        let namespaces = Box::pin(borrower.permitted_namespaces(&shared)).await;
        *loan.lock() = Some(Loan { lease_name: shared.name, namespaces });
    }

    /// Does the same for a rollout that watches a deployment after its run, unless the loan is
    /// decided already.
    pub(super) async fn lend_after_run(&self, run: &Deployment, cluster: &Cluster) {
        let is_decided = cluster.loan.lock().as_ref().is_some_and(|loan| loan.namespaces.is_ok());
        if cluster.impersonates() && !is_decided {
            let objects = &unpacked(run);
            self.lend(Borrower { cluster, run, objects, is_whole: false, compares: false }).await;
        }
    }
}

impl Borrower<'_> {
    /// Returns the namespaces of the Leases that the executor uses for the caller.
    async fn permitted_namespaces(&self, shared: &LeaseClaim) -> Result<BTreeSet<String>, String> {
        let mut namespaces = BTreeSet::new();
        // Otherwise a caller could move their own record into the namespace of another team.
        if self.is_whole && !self.may_write(self.objects, &self.run.namespace).await? {
            return Ok(namespaces);
        }

        let shared_access = self.inspect(shared).await?;
        let recorded_home = acquire::home(shared_access.lease(), self.run);
        let home = if self.is_whole { &self.run.namespace } else { &recorded_home };

        let has_beside = *home != shared.namespace
            && self.inspect(&shared.beside(home)).await? != LeaseAccess::Denied;
        if has_beside {
            namespaces.insert(home.clone());
        }

        // Another team's run must not keep the caller from their own deployment.
        let is_blocked = match shared_access.lease() {
            Some(lease) if has_beside => self.is_held_by_another_team(lease).await?,
            _ => false,
        };
        let is_withheld = is_blocked || (has_beside && self.claims_foreign_default().await?);
        if shared_access != LeaseAccess::Denied && !is_withheld {
            namespaces.insert(shared.namespace.clone());
            // If the objects have moved, the run removes the Lease that they leave behind.
            if recorded_home != *home {
                namespaces.insert(recorded_home);
            }
        }
        Ok(namespaces)
    }

    /// Reads a Lease as the executor, and returns whether the caller may use it.
    async fn inspect(&self, claim: &LeaseClaim) -> Result<LeaseAccess, String> {
        let lease = match claim.read(self.cluster).await {
            Ok(lease) => lease,
            Err(lease::Error::Failed(why)) => return Err(why),
            Err(_) => return Ok(LeaseAccess::Denied),
        };

        let recorded = lease.as_ref().and_then(|lease| {
            let mut all = lease.deployments_before(&self.run.design, "");
            deployment::position(&all, self.run).map(|ix| (lease, all.swap_remove(ix)))
        });
        let is_permitted = match recorded {
            Some((lease, record)) => self.may_write_objects_of(&record, lease).await?,
            None if self.is_whole => true,
            None => self.may_write(self.objects, &self.run.namespace).await?,
        };
        Ok(if is_permitted {
            LeaseAccess::Permitted(lease.map(Box::new))
        } else {
            LeaseAccess::Denied
        })
    }

    /// Reports whether the caller may not write in the default namespace of the run. In the lock
    /// namespace, its record would pass for the deployment of the team that owns that namespace.
    async fn claims_foreign_default(&self) -> Result<bool, String> {
        let default = self.run.default_namespace();
        let is_a_claim = self.is_whole && default != self.run.namespace && default != "default";
        Ok(is_a_claim && !self.may_write(self.objects, default).await?)
    }

    async fn is_held_by_another_team(&self, lease: &HeldLease) -> Result<bool, String> {
        match lease.before.as_ref().and_then(|last_run| last_run.deployment.as_ref()) {
            Some(open_run) => Ok(!self.may_write_objects_of(open_run, lease).await?),
            None => Ok(false),
        }
    }

    /// Reports whether the caller may write an object of a record. If the record lists none, as
    /// after a killed run, any object of the Lease's kinds or of the plan counts.
    async fn may_write_objects_of(
        &self,
        record: &Deployment,
        lease: &HeldLease,
    ) -> Result<bool, String> {
        let mut objects = unpacked(record);
        if objects.is_empty() {
            let kinds = lease.inventory.kinds.iter();
            objects.extend(kinds.map(|(api_version, kind)| RecordedObject {
                api_version: api_version.into(),
                kind: kind.into(),
                ..RecordedObject::default()
            }));
            objects.extend(self.objects.iter().cloned());
        }

        // Formats before version 4 recorded no namespace.
        let home = if record.namespace.is_empty() { self.run } else { record };
        self.may_write(&objects, &home.namespace).await
    }

    /// Reports whether the caller may write one of these objects in a namespace. A right to a
    /// cluster-scoped kind counts only if no object has a namespace.
    async fn may_write(
        &self,
        objects: &BTreeSet<RecordedObject>,
        namespace: &str,
    ) -> Result<bool, String> {
        let deadline = Instant::now() + TIMEOUT;
        let Samples { mut namespaced, cluster_scoped } =
            Samples::of(self.cluster, objects, namespace, deadline).await;
        if namespaced.is_empty() {
            namespaced =
                [rights::config_maps(namespace)].into_iter().chain(cluster_scoped).collect();
        }

        let verbs: &[&str] = if self.compares { &["get"] } else { &["patch", "delete"] };
        let allowed = rights::allow_any(self.cluster, verbs, &namespaced, deadline).await;
        allowed.ok_or_else(|| "the API server did not say what the caller may do; try again".into())
    }
}

fn unpacked(deployment: &Deployment) -> BTreeSet<RecordedObject> {
    deployment.objects.as_ref().and_then(CompressedObjectList::unpack).unwrap_or_default()
}
