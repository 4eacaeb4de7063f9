//! Finds deployments in the records of their clusters.

use futures::TryStreamExt as _;
use serde_json::json;
use switchyard_proto::{
    derived,
    v1::{self, DeploymentFilter, ListDeploymentsRequest, ListDeploymentsResponse, PlanRequest},
};
use tonic::{Code, Status};

use crate::{connect::Executor, error::Error, plan::default_namespace};

pub(crate) fn refused(status: Status) -> Error {
    match status.code() {
        Code::Unimplemented => Error::Usage(
            "this executor cannot read deployments; upgrade it, or leave out --executor".into(),
        ),
        _ => Error::Refused(status),
    }
}

pub(crate) async fn list(
    executor: &Executor,
    filter: DeploymentFilter,
) -> Result<Vec<ListDeploymentsResponse>, Error> {
    let responses = executor
        .deployments
        .clone()
        .list_deployments(ListDeploymentsRequest { filter: Some(filter) })
        .await;
    responses.map_err(refused)?.into_inner().try_collect().await.map_err(refused)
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

/// Returns what names a revision of a deployment on a cluster.
pub(crate) fn stored_revision(
    deployment: &v1::Deployment,
    number: u32,
    clusters: Vec<String>,
) -> v1::StoredRevision {
    v1::StoredRevision {
        design_id: deployment.design_id.clone(),
        namespace: deployment.namespace.clone(),
        number,
        clusters,
    }
}

/// Returns the deployment that a filter finds on one cluster.
pub(crate) fn only_one<'a>(
    listed: &'a [v1::ListDeploymentsResponse],
    cluster: &str,
    filter: &DeploymentFilter,
) -> Result<&'a v1::Deployment, Error> {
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
                    format!("design {} in namespace {}", deployment.design_id, deployment.namespace)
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

pub(crate) fn not_found(
    DeploymentFilter { name, clusters, namespace, .. }: &DeploymentFilter,
) -> Error {
    let clusters = if clusters.is_empty() { "any cluster".to_owned() } else { clusters.join(", ") };
    let within =
        if namespace.is_empty() { String::new() } else { format!(" in namespace {namespace}") };
    Error::NotFound(format!(
        "there is no deployment {name}{within} on {clusters}; `switchyard list` shows what there \
         is"
    ))
}

/// Points a request without files at the deployment that its name means. The name may be the id of
/// a design, or the name of a design whose id does not follow from its name. If the clusters cannot
/// be read, the request stays as it is, and its run reports why. Returns the clusters on which it
/// is a chart.
pub(crate) async fn resolve(
    executor: &Executor,
    request: &mut PlanRequest,
) -> Result<Vec<String>, Error> {
    let clusters = request.clusters.clone();
    let name = request.name.clone();
    let instance = Some(request.instance.clone());
    let namespace = default_namespace(request).to_owned();
    let listed = list(
        executor,
        DeploymentFilter { clusters, name, instance, namespace, ..Default::default() },
    )
    .await;
    let listed = listed.unwrap_or_default();
    let is_chart = |response: &&ListDeploymentsResponse| {
        response
            .deployment
            .iter()
            .flat_map(|deployment| &deployment.revisions)
            .any(|revision| !revision.chart.is_empty())
    };
    let with_chart =
        listed.iter().filter(is_chart).map(|response| response.cluster.clone()).collect();
    let mut found: Vec<_> = listed.into_iter().filter_map(|response| response.deployment).collect();
    found.sort_by(|one, other| one.design_id.cmp(&other.design_id));
    found.dedup_by(|one, other| one.design_id == other.design_id);
    let id_of = |name: &str, instance: &str| derived::instance_id(&derived::id(name, ""), instance);
    match &found[..] {
        _ if found
            .iter()
            .any(|deployment| deployment.design_id == id_of(&request.name, &request.instance)) => {}
        [] => {}
        [one] if one.design_id == id_of(&one.name, &one.instance) => {
            request.name = one.name.clone();
            request.instance = one.instance.clone();
        }
        [one] => {
            let design = json!({
                "id": one.design_id,
                "name": one.name,
                "schemaVersion": "designs.meshery.io/v1beta1",
                "components": [],
            });
            let files = vec![v1::File {
                name: "--name".into(),
                content: design.to_string().into(),
                ..Default::default()
            }];
            request.design =
                Some(v1::Design { source: Some(v1::design::Source::Files(v1::Files { files })) });
            request.name.clear();
            request.instance.clear();
        }
        several => {
            let ids: Vec<_> =
                several.iter().map(|deployment| deployment.design_id.as_str()).collect();
            let text = format!(
                "several designs have the name {}; give --name one of their ids: {}",
                request.name,
                ids.join(", ")
            );
            return Err(Error::Usage(text));
        }
    }
    Ok(with_chart)
}
