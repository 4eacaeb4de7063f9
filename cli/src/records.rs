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
        Code::Unimplemented => {
            Error::Usage("this executor cannot read deployments; upgrade it, or leave out --executor".into())
        }
        _ => Error::Refused(status),
    }
}

pub(crate) async fn list(executor: &Executor, filter: DeploymentFilter) -> Result<Vec<ListDeploymentsResponse>, Error> {
    let responses =
        executor.deployments.clone().list_deployments(ListDeploymentsRequest { filter: Some(filter) }).await;
    responses.map_err(refused)?.into_inner().try_collect().await.map_err(refused)
}

/// Points a request without files at the deployment that its name means. The name may be the id of a design, or the name of a design
/// whose id does not follow from its name. If the clusters cannot be read, the request stays as it is, and its run reports why.
pub(crate) async fn resolve(executor: &Executor, request: &mut PlanRequest) -> Result<(), Error> {
    let clusters = request.clusters.clone();
    let name = request.name.clone();
    let instance = Some(request.instance.clone());
    let namespace = default_namespace(request).to_owned();
    let listed = list(executor, DeploymentFilter { clusters, name, instance, namespace, ..Default::default() }).await;
    let mut found: Vec<_> = listed.unwrap_or_default().into_iter().filter_map(|response| response.deployment).collect();
    found.sort_by(|one, other| one.design_id.cmp(&other.design_id));
    found.dedup_by(|one, other| one.design_id == other.design_id);
    let id_of = |name: &str, instance: &str| derived::instance_id(&derived::id(name, ""), instance);
    match &found[..] {
        _ if found.iter().any(|deployment| deployment.design_id == id_of(&request.name, &request.instance)) => {}
        [] => {}
        [one] if one.design_id == id_of(&one.name, &one.instance) => {
            request.name = one.name.clone();
            request.instance = one.instance.clone();
        }
        [one] => {
            let design = json!({"id": one.design_id, "name": one.name, "schemaVersion": "designs.meshery.io/v1beta1", "components": []});
            let files =
                vec![v1::File { name: "--name".into(), content: design.to_string().into(), ..Default::default() }];
            request.design = Some(v1::Design { source: Some(v1::design::Source::Files(v1::Files { files })) });
            request.name.clear();
            request.instance.clear();
        }
        several => {
            let ids: Vec<_> = several.iter().map(|deployment| deployment.design_id.as_str()).collect();
            let text = format!(
                "several designs have the name {}; give --name one of their ids: {}",
                request.name,
                ids.join(", ")
            );
            return Err(Error::Usage(text));
        }
    }
    Ok(())
}
