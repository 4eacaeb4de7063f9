//! Finds deployments in the records of their clusters.

use std::collections::BTreeSet;

use futures::TryStreamExt as _;
use switchyard_proto::{
    derived,
    v1::{
        self, DeploymentFilter, GetStatusRequest, GetStatusResponse, ListDeploymentsRequest,
        ListDeploymentsResponse,
    },
};
use tonic::Status;

use super::connect::Executor;
use crate::error::{Error, Result};

pub(crate) async fn list(
    executor: &Executor,
    filter: DeploymentFilter,
) -> Result<Vec<ListDeploymentsResponse>> {
    responses(executor, filter).await.map_err(Error::Refused)
}

/// Does the same as [`list`], and leaves a refusal as it is.
pub(crate) async fn responses(
    executor: &Executor,
    filter: DeploymentFilter,
) -> Result<Vec<ListDeploymentsResponse>, Status> {
    let responses = executor
        .deployments
        .clone()
        .list_deployments(ListDeploymentsRequest { filter: Some(filter), ..Default::default() })
        .await;
    responses?.into_inner().try_collect().await
}

/// Returns the first message of a revision, and the further ones.
pub(crate) async fn revision(
    executor: &Executor,
    request: v1::GetRevisionRequest,
) -> Result<(v1::PlanSource, Vec<String>), Status> {
    let responses = executor.deployments.clone().get_revision(request).await?;
    let mut responses: Vec<_> = responses.into_inner().try_collect().await?;
    let source = responses.first_mut().and_then(|first| first.source.take()).unwrap_or_default();
    Ok((source, responses.into_iter().skip(1).map(|response| response.manifest).collect()))
}

/// Returns the deployment that a filter finds on one cluster.
pub(crate) fn only_one<'a>(
    listed: &'a [ListDeploymentsResponse],
    cluster: &str,
    filter: &DeploymentFilter,
) -> Result<&'a v1::Deployment> {
    let there = || listed.iter().filter(|response| response.cluster == cluster);
    if let Some(failed) = there().find(|response| !response.error.is_empty()) {
        return Err(Error::Cluster(format!("cluster {cluster} cannot be read: {}", failed.error)));
    }
    match &there().filter_map(|response| response.deployment.as_ref()).collect::<Vec<_>>()[..] {
        [] => Err(not_found(&DeploymentFilter {
            clusters: vec![cluster.to_owned()],
            ..filter.clone()
        })),
        [one] => Ok(one),
        several => {
            let each: Vec<_> = several
                .iter()
                .map(|deployment| {
                    format!("id {} in namespace {}", deployment.design_id, deployment.namespace)
                })
                .collect();
            Err(Error::Usage(format!(
                "cluster {cluster} has several deployments {}: {}; choose one with --namespace, \
                 or give its id in place of the name",
                filter.name,
                each.join(", ")
            )))
        }
    }
}

/// Does the same as [`not_found`], and names the namespaces that have a deployment of this name.
pub(crate) async fn not_in_namespace(executor: &Executor, filter: &DeploymentFilter) -> Error {
    let missing = not_found(filter);
    if filter.namespace.is_empty() {
        return missing;
    }

    let anywhere = DeploymentFilter { namespace: String::new(), ..filter.clone() };
    let listed = responses(executor, anywhere).await.unwrap_or_default();
    let deployments = listed.into_iter().filter_map(|response| response.deployment);
    let namespaces: BTreeSet<_> = deployments.map(|deployment| deployment.namespace).collect();
    if namespaces.is_empty() {
        return missing;
    }

    let namespaces = Vec::from_iter(namespaces);
    Error::NotFound(format!(
        "there is no deployment {} in namespace {}, only in {}; use --namespace {}",
        filter.name,
        filter.namespace,
        namespaces.join(" and "),
        namespaces.join(" or ")
    ))
}

fn not_found(DeploymentFilter { name, clusters, namespace, .. }: &DeploymentFilter) -> Error {
    let clusters = if clusters.is_empty() { "any cluster".to_owned() } else { clusters.join(", ") };
    let within =
        if namespace.is_empty() { String::new() } else { format!(" in namespace {namespace}") };
    Error::NotFound(format!(
        "there is no deployment {name}{within} on {clusters}; `switchyard list` shows what there \
         is"
    ))
}

/// Returns the id of a deployment whose input has no id of its own.
pub(crate) fn id_of(name: &str, instance: &str) -> String {
    derived::instance_id(&derived::id(name, ""), instance)
}

/// Returns the status of a deployment, which `name` names or identifies, on some clusters.
pub(crate) async fn status(
    executor: &Executor,
    name: &str,
    namespace: &str,
    clusters: Vec<String>,
) -> Result<Vec<GetStatusResponse>> {
    // A filter without clusters stands for all of them.
    if clusters.is_empty() {
        return Ok(Vec::new());
    }

    let filter = DeploymentFilter {
        clusters,
        name: name.to_owned(),
        instance: Some(String::new()),
        namespace: namespace.to_owned(),
        ..DeploymentFilter::default()
    };
    statuses(executor, filter).await
}

/// Returns the status of the deployments that match a filter.
pub(crate) async fn statuses(
    executor: &Executor,
    filter: DeploymentFilter,
) -> Result<Vec<GetStatusResponse>> {
    let request = GetStatusRequest { filter: Some(filter), ..Default::default() };
    let responses = executor.deployments.clone().get_status(request).await;
    responses.map_err(Error::Refused)?.into_inner().try_collect().await.map_err(Error::Refused)
}
