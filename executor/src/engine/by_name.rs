//! Finds the deployment that a plan without steps means. Its planner has derived the design's id
//! from the name in the request, but that may be an id itself, or the name of a design with an id
//! of its own. The namespace in the request may be a default namespace, or the namespace that
//! `list` prints.

use std::collections::BTreeSet;

use futures::{FutureExt as _, future::join_all};
use itertools::Itertools as _;
use switchyard_proto::{derived, v1};

use super::{error::Error, intake::Accepted, preflight::check_deadline, state::Engine};
use crate::{
    actions::{ClusterHandle, status::StatusReader},
    kubernetes::objects::Cluster,
    plan::{Clusters, Plan},
    policy::deployment::{self, Ambiguous, Deployment, objects::CompressedObjectList},
};

/// Points the plan at the deployment that its name means, and reports whether its id changed.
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
    let found = find_on_all(engine, sites, &filter, namespace).await;

    let in_namespace = v1::DeploymentFilter { namespace: namespace.clone(), ..filter };
    let all = found.concat();
    let meant = choose(&all, &plan.design.id, &in_namespace)?;
    if let Some(Deployment { design, name, instance, .. }) = meant.cloned() {
        point_at(accepted, v1::DesignRef { id: design, name, ..Default::default() }, instance);
    }

    locate(accepted, found)?;
    Ok(meant.is_some())
}

/// Restores the design of a run that is taken over. The store has its plan as it was sent.
pub(super) fn restore(accepted: &mut Accepted, run: &v1::RunInfo) {
    if has_only_a_name(&accepted.plan)
        && let Some(design) = &run.design
    {
        point_at(accepted, design.clone(), run.instance.clone());
    }
}

/// Finds the namespace of the deployment again, for a run that is taken over.
pub(super) async fn relocate(
    engine: &Engine,
    accepted: &mut Accepted,
    sites: &Clusters<ClusterHandle>,
) -> Result<(), Error> {
    let plan = &accepted.plan;
    if plan.steps.is_empty() && !plan.deploys() {
        let filter = v1::DeploymentFilter { name: plan.design.id.clone(), ..Default::default() };
        let found = find_on_all(engine, sites, &filter, &plan.options.default_namespace).await;
        locate(accepted, found)?;
    }
    Ok(())
}

/// Tells the plan where its deployment is. If the request names the namespace of the objects, the
/// run gets the default namespace with which they were deployed.
fn locate(accepted: &mut Accepted, mut found: Vec<Vec<Deployment>>) -> Result<(), Error> {
    let plan = accepted.plan_mut();
    for of_cluster in &mut found {
        of_cluster.retain(|found| found.design == plan.design.id && !found.namespace.is_empty());
    }

    let requested = &plan.options.default_namespace;
    let mut meant = Vec::new();
    for of_cluster in &found {
        let named = deployment::named(of_cluster, requested).map_err(|Ambiguous(namespaces)| {
            Error::AmbiguousNamespace { name: plan.design.name.clone(), namespaces }
        })?;
        meant.extend(named);
    }

    if let Ok(namespace) = meant.iter().map(|meant| &meant.namespace).all_equal_value() {
        plan.recorded_namespace = Some(namespace.clone());
        plan.options.default_namespace = default_namespace(&meant, requested).to_owned();
    }
    Ok(())
}

/// Returns the default namespace for a run on these records of one deployment.
fn default_namespace<'a>(records: &[&'a Deployment], requested: &'a str) -> &'a str {
    // Objects without a namespace may exist once for each default namespace. The run then reports
    // which ones there are.
    let is_one_copy = |record: &Deployment| {
        let objects = record.objects.as_ref().and_then(CompressedObjectList::unpack);
        record.default_namespaces.len() == 1
            || objects.is_some_and(|all| all.iter().all(|object| !object.namespace.is_empty()))
    };

    if records.iter().any(|record| record.has_default(requested)) {
        return requested;
    }
    let only_copy = records.iter().find(|record| is_one_copy(record));
    only_copy.map_or(requested, |record| record.default_namespace())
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

/// Returns the result of [`find`] for each cluster.
async fn find_on_all(
    engine: &Engine,
    sites: &Clusters<ClusterHandle>,
    filter: &v1::DeploymentFilter,
    namespace: &str,
) -> Vec<Vec<Deployment>> {
    join_all(sites.iter().map(|site| find(engine, &site.cluster, filter, namespace).boxed())).await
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
