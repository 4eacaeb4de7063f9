//! Finds the deployment that a plan without steps means. Its planner has derived the design's id
//! from the name in the request, but that may be an id itself, or the name of a design with an id
//! of its own.

use std::collections::BTreeSet;

use futures::{FutureExt as _, future::join_all};
use itertools::Itertools as _;
use switchyard_proto::{derived, v1};

use super::{error::Error, intake::Accepted, preflight::check_deadline, state::Engine};
use crate::{
    actions::{ClusterHandle, status::StatusReader},
    kubernetes::objects::Cluster,
    plan::{Clusters, Plan},
    policy::deployment::{self, Deployment},
};

/// Points the plan at the deployment that its name means, and reports whether that has changed it.
/// A cluster whose Leases cannot be read is left to the run, which says so.
pub(super) async fn resolve(
    engine: &Engine,
    accepted: &mut Accepted,
    sites: &Clusters<ClusterHandle>,
) -> Result<bool, Error> {
    let plan = &accepted.plan;
    if !has_only_a_name(plan) {
        return Ok(false);
    }

    let filter = v1::DeploymentFilter {
        name: plan.design.name.clone(),
        instance: Some(plan.instance.clone()),
        ..Default::default()
    };
    let namespace = &plan.options.default_namespace;
    let searches = sites.iter().map(|site| find(engine, &site.cluster, &filter, namespace).boxed());
    let found = join_all(searches).await.concat();

    let in_namespace = v1::DeploymentFilter { namespace: namespace.clone(), ..filter };
    let Some(meant) = choose(&found, &plan.design.id, &in_namespace)? else { return Ok(false) };
    let design =
        v1::DesignRef { id: meant.design.clone(), name: meant.name.clone(), ..Default::default() };
    point_at(accepted, design, meant.instance.clone());
    Ok(true)
}

/// Does the same for a run that is taken over. Its stored plan is the one that was sent.
pub(super) fn restore(accepted: &mut Accepted, run: &v1::RunInfo) {
    if has_only_a_name(&accepted.plan)
        && let Some(design) = &run.design
    {
        point_at(accepted, design.clone(), run.instance.clone());
    }
}

fn has_only_a_name(plan: &Plan) -> bool {
    plan.steps.is_empty()
        && !plan.deploys()
        && plan.design.id
            == derived::instance_id(&derived::id(&plan.design.name, ""), &plan.instance)
}

/// The plan keeps its id, so that a repeated request finds its run when the deployment is gone.
fn point_at(accepted: &mut Accepted, design: v1::DesignRef, instance: String) {
    accepted.header.design = Some(design.clone());
    accepted.header.instance.clone_from(&instance);

    let plan = accepted.plan_mut();
    plan.design = design;
    plan.instance = instance;
}

/// Returns the deployments with this name or id, in any namespace that the credentials may search.
async fn find(
    engine: &Engine,
    cluster: &Cluster,
    filter: &v1::DeploymentFilter,
    namespace: &str,
) -> Vec<Deployment> {
    let recorded = engine.list_records(cluster, None, namespace).await;
    let mut found = recorded.map(|records| records.all).unwrap_or_default();
    found.retain(|recorded| recorded.deployment.matches(filter));

    // The first release kept no record, and a Lease can be lost. The run itself searches for the
    // objects of a name, but not for those of an id.
    if found.is_empty() && uuid::Uuid::parse_str(&filter.name).is_ok() {
        let reader = StatusReader {
            cluster,
            budget: &engine.budget,
            fallback: &BTreeSet::from([namespace.to_owned()]),
            deadline: check_deadline(),
        };
        found.extend(reader.unrecorded(&deployment::ids_of(filter)).await);
    }
    found.into_iter().map(|recorded| recorded.deployment).collect()
}

/// Returns the deployment that is meant; `None` if the id that was derived from the name is right.
fn choose<'a>(
    found: &'a [Deployment],
    derived_id: &str,
    in_namespace: &v1::DeploymentFilter,
) -> Result<Option<&'a Deployment>, Error> {
    let mut candidates: Vec<_> = found.iter().filter(|found| found.matches(in_namespace)).collect();
    // With the right id, the run can say in which namespace the deployment is.
    if candidates.is_empty() {
        candidates.extend(found.iter().find(|found| found.design == in_namespace.name));
    }
    if candidates.iter().any(|candidate| candidate.design == derived_id) {
        return Ok(None);
    }

    let ids: BTreeSet<_> = candidates.iter().map(|candidate| candidate.design.as_str()).collect();
    if ids.len() > 1 {
        let ids = ids.iter().join(", ");
        return Err(Error::AmbiguousName { name: in_namespace.name.clone(), ids });
    }
    Ok(candidates.first().copied())
}
