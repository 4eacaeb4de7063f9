//! Keeps a chart from being deployed or undeployed under the name of a Helm release. Deploying over
//! the release would replace its values with the defaults and leave two tools in charge, and an
//! undeploy would run its delete hooks.

use futures::{FutureExt as _, future::join_all};
use switchyard_proto::v1;

use super::{
    error::Error,
    preflight::{check_deadline, refuse_obstacles},
    state::Engine,
};
use crate::{
    actions::ClusterHandle,
    kubernetes::objects::{Cluster, helm_record},
    plan::{ClusterIx, Clusters, Plan},
};

/// Fails if a release is in the way on any cluster.
pub(super) async fn refuse(
    engine: &Engine,
    plan: &Plan,
    sites: &Clusters<ClusterHandle>,
) -> Result<(), Error> {
    // A command that reaches the clusters itself has looked already, before it rendered the chart.
    let is_checked = engine.access.is_of_a_user();
    if is_checked || plan.tests() || plan.options.keep_objects || !plan.instance.is_empty() {
        return Ok(());
    }

    let checks =
        sites.iter_enumerated().map(|(at, site)| obstacle(engine, plan, at, &site.cluster).boxed());
    refuse_obstacles(sites, join_all(checks).await)
}

/// Returns why the plan must not run on a cluster.
async fn obstacle(
    engine: &Engine,
    plan: &Plan,
    at: ClusterIx,
    cluster: &Cluster,
) -> Option<String> {
    let is_of_a_chart = plan.sources.on(at).is_some_and(is_new_rendering)
        || (plan.undeploys()
            && plan.steps.is_empty()
            && records_a_chart(engine, plan, cluster).await);
    if !is_of_a_chart {
        return None;
    }

    let name = &plan.design.name;
    let namespace = &plan.options.default_namespace;
    let advice = if plan.undeploys() {
        "`helm uninstall` removes it, and `switchyard undeploy --keep-objects` leaves it to Helm \
         alone"
    } else {
        "`switchyard deploy --from-helm` takes it over"
    };
    match helm_record::has_release(cluster, namespace, name, check_deadline()).await {
        Ok(false) => None,
        Ok(true) => Some(format!("{name} is a Helm release in namespace {namespace}; {advice}")),
        Err(why) => {
            Some(format!("cannot check whether {name} is a Helm release: {why}; try again"))
        }
    }
}

/// Reports whether the caller has rendered a chart for this run, and does not take the release
/// over. A stored plan and the adoption before a takeover do not say whether they install.
fn is_new_rendering(source: &v1::PlanSource) -> bool {
    source.chart.is_some() && source.is_install.is_some() && source.replaces.is_none()
}

/// A takeover that has failed leaves objects that both the release and the deployment have. If the
/// records cannot be read, the run says why.
async fn records_a_chart(engine: &Engine, plan: &Plan, cluster: &Cluster) -> bool {
    let namespace = &plan.options.default_namespace;
    let filter = v1::DeploymentFilter { namespace: namespace.clone(), ..Default::default() };
    let listed = engine.list_records(cluster, Some(&plan.design.id), namespace).await;

    let deployments = listed.iter().flat_map(|records| &records.all);
    deployments
        .filter(|recorded| recorded.deployment.matches(&filter))
        .flat_map(|recorded| &recorded.deployment.revisions)
        .any(|revision| revision.source.as_ref().is_some_and(|source| !source.chart.is_empty()))
}
