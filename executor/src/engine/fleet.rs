//! Refuses a plan without a fleet where the deployment was made with one. The run would remove the
//! fleet's overrides, and skip its stages and approvals.

use super::error::Error;
use crate::{
    actions::ClusterHandle,
    plan::{Clusters, Plan},
    policy::responses::capped,
};
use switchyard_service::{
    message,
    message::options::{FLEET, LEAVE_FLEET},
};

/// Call this after the clusters' records have been read.
pub(super) fn refuse_forgotten(plan: &Plan, sites: &Clusters<ClusterHandle>) -> Result<(), Error> {
    let options = &plan.options;
    if !plan.deploys() || options.leave_fleet || !options.fleet_name.is_empty() {
        return Ok(());
    }

    let mut refusals = Vec::new();
    for (at, ClusterHandle { cluster, .. }) in sites.iter_enumerated() {
        let recorded = cluster.record.get().map_or("", |record| &record.fleet_name);
        // A plan without objects only searches the cluster, unless it prunes.
        let only_searches = plan.is_empty_for(at) && (plan.compares || !plan.prunes());
        if recorded.is_empty() || only_searches {
            continue;
        }

        let why = message!(
            "the last deployment here had the fleet {recorded}. Without it, this run would remove \
             the fleet's overrides and skip its stages. To keep them, add {}, or deploy the \
             project. To deploy without the fleet from now on, add {}",
            FLEET,
            LEAVE_FLEET
        );
        refusals.push((cluster.name.clone(), why.map(capped)));
    }
    Error::refuse_unusable(refusals)
}
