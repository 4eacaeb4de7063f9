//! Checks a request for the facts that a chart is rendered with.

use switchyard_proto::{
    DEFAULT_NAMESPACE, MAX_LOOKUPS,
    v1::{ChartLookup, GetChartFactsRequest, Operation},
};
use tonic::Status;

use super::refuse;
use crate::engine::chart_facts::ChartDeployment;

/// Maximum length of a name, in bytes.
const LONGEST: usize = 1024;

/// Returns the deployment that a request is about.
pub(super) fn deployment_of(request: &GetChartFactsRequest) -> Result<ChartDeployment, Status> {
    let GetChartFactsRequest { cluster, name, instance, namespace, lookups, .. } = request;
    if !(1..=253).contains(&cluster.len()) {
        return Err(refuse::request("cluster", "must be a name of 1 to 253 bytes"));
    }
    if name.is_empty() {
        return Err(refuse::request("name", "name the deployment"));
    }
    for (field, text) in [("name", name), ("instance", instance), ("namespace", namespace)] {
        if text.len() > LONGEST {
            return Err(refuse::request(field, "must have at most 1 KiB"));
        }
    }
    check_lookups(lookups)?;

    let operation = match Operation::try_from(request.operation) {
        Ok(Operation::Unspecified) => Operation::Deploy,
        Ok(operation) => operation,
        Err(_) => return Err(refuse::request("operation", "unknown operation")),
    };
    Ok(ChartDeployment {
        name: name.clone(),
        instance: instance.clone(),
        namespace: if namespace.is_empty() { DEFAULT_NAMESPACE } else { namespace }.to_owned(),
        operation,
        from_helm: request.from_helm,
        with_capabilities: !request.without_capabilities,
    })
}

fn check_lookups(lookups: &[ChartLookup]) -> Result<(), Status> {
    let is_too_long = |ChartLookup { api_version, kind, namespace, name }: &ChartLookup| {
        [api_version, kind, namespace, name].iter().any(|text| text.len() > LONGEST)
    };
    if lookups.len() > MAX_LOOKUPS || lookups.iter().any(is_too_long) {
        return Err(refuse::request(
            "lookups",
            "must be at most 1,000, with fields of at most 1 KiB",
        ));
    }
    Ok(())
}
