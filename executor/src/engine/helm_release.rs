//! Keeps a chart from being deployed or undeployed under the name of a Helm release. Deploying over
//! the release would replace its values with the defaults and leave two tools in charge, and an
//! undeploy would run its delete hooks.

use futures::{FutureExt as _, future::join_all};
use switchyard_proto::v1::{self, Operation};
use switchyard_service::{
    message,
    message::{
        UserMessage,
        options::{FROM_HELM, KEEP_OBJECTS},
    },
};

use super::{error::Error, preflight::check_deadline, state::Engine};
use crate::{
    actions::ClusterHandle,
    kubernetes::objects::{Cluster, helm_record::HelmRecord, listing::ListError},
    plan::{ClusterIx, Clusters, Plan},
};

/// Fails if a release is in the way on any cluster.
pub(super) async fn refuse(
    engine: &Engine,
    plan: &Plan,
    sites: &Clusters<ClusterHandle>,
) -> Result<(), Error> {
    if plan.tests() || plan.options.keep_objects || !plan.instance.is_empty() {
        return Ok(());
    }

    let checks =
        sites.iter_enumerated().map(|(at, site)| obstacle(engine, plan, at, &site.cluster).boxed());
    let obstacles = sites.iter().zip(join_all(checks).await);
    let obstacles = obstacles.filter_map(|(site, why)| Some((site.cluster.name.clone(), why?)));
    Error::refuse_unusable(obstacles.collect())
}

/// Returns why the plan must not run on a cluster.
async fn obstacle(
    engine: &Engine,
    plan: &Plan,
    at: ClusterIx,
    cluster: &Cluster,
) -> Option<UserMessage> {
    let is_of_a_chart = plan.sources.on(at).is_some_and(is_new_rendering)
        || (plan.undeploys()
            && plan.steps.is_empty()
            && records_a_chart(engine, plan, cluster).await);
    if !is_of_a_chart {
        return None;
    }

    in_the_way(cluster, (&plan.options.default_namespace, &plan.design.name), plan.operation).await
}

/// Returns why a chart must not be deployed or undeployed under this name.
pub(super) async fn in_the_way(
    cluster: &Cluster,
    (namespace, name): (&str, &str),
    operation: Operation,
) -> Option<UserMessage> {
    let advice = if operation == Operation::Undeploy {
        message!(
            "`helm uninstall` removes it, and an undeploy with {} leaves it to Helm alone",
            KEEP_OBJECTS
        )
    } else {
        message!("add {} to take it over", FROM_HELM)
    };

    match HelmRecord::find(cluster, (namespace, name), check_deadline()).await {
        // Credentials that may not list Secrets could not use helm either.
        Ok(None) | Err(ListError::Forbidden(_)) => None,
        Ok(Some(_)) => {
            Some(message!("{name} is a Helm release in namespace {namespace}; {}", advice))
        }
        Err(why) => {
            Some(format!("cannot check whether {name} is a Helm release: {why}; try again").into())
        }
    }
}

/// Reports whether the caller has rendered a chart for this run, and does not take the release
/// over. A stored plan does not say whether it installs.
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
