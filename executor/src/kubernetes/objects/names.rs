//! Reads the Leases of other deployments: their names for messages, since objects have only the id
//! of their design, and the records of namesakes.

use std::{
    collections::HashMap,
    sync::{Arc, OnceLock},
};

use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::{
    Cluster,
    lease::{self, LeaseClaim},
};
use crate::policy::{
    deployment::{Deployment, describe},
    responses::capped,
};

/// The names that a run has read.
#[derive(Default)]
pub(crate) struct DesignNameCache {
    /// A claim in the lock namespace; unset if the executor keeps no Leases.
    pub(crate) claim: OnceLock<LeaseClaim>,
    by_design: Mutex<HashMap<String, Arc<OnceCell<String>>>>,
}

impl Cluster {
    /// Names the deployment of a design that has an object in `namespace`, or only the design if no
    /// Lease records a name.
    pub(crate) async fn describe(&self, design: &str, namespace: &str) -> String {
        let once = self.names.by_design.lock().entry(design.into()).or_default().clone();

        let named = once.get_or_init(|| {
            Box::pin(async {
                self.read_name(design, namespace).await.unwrap_or_else(|| describe("", "", design))
            })
        });
        named.await.clone()
    }

    /// Returns the deployment of a design whose Lease is in this namespace. A Lease that the
    /// credentials may not read counts as absent.
    pub(crate) async fn recorded_in(
        &self,
        design: &str,
        namespace: &str,
    ) -> Result<Option<Deployment>, String> {
        let Some(claim) = self.names.claim.get() else { return Ok(None) };
        let claim = LeaseClaim { name: lease::name_of(design), ..claim.beside(namespace) };

        let all = match claim.read(self).await {
            Ok(Some(lease)) => lease.deployments_before(design, ""),
            Err(lease::Error::Failed(why)) => return Err(why),
            Ok(None) | Err(_) => Vec::new(),
        };
        Ok(all.into_iter().find(|found| found.namespace == namespace && !found.is_removed))
    }

    /// Reads the name of a deployment from its Lease in the lock namespace, or else in `namespace`.
    async fn read_name(&self, design: &str, namespace: &str) -> Option<String> {
        let claim = LeaseClaim { name: lease::name_of(design), ..self.names.claim.get()?.clone() };
        for claim in [claim.clone(), claim.beside(namespace)]
            .iter()
            .filter(|claim| !claim.namespace.is_empty())
        {
            let Ok(Some(lease)) = claim.read(self).await else {
                continue;
            };
            if let Some(deployment) = lease
                .deployments_before(design, "")
                .pop()
                .filter(|deployment| !deployment.name.is_empty())
            {
                return Some(capped(&describe(&deployment.name, &deployment.instance, design)));
            }
        }
        None
    }
}
