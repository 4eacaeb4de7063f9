//! Lists what a cluster serves, as a chart sees it in Helm's `.Capabilities.APIVersions`.

use std::collections::BTreeSet;

use http::StatusCode;
use serde_json::Value;
use switchyard_proto::v1::KubeVersion;
use switchyard_service::status::capped;
use tokio::time::Instant;

use super::aggregated::{self, CORE, NAMED};
use crate::{
    kubernetes::client::{Connection, read_error::ReadError},
    wire::discovery::ApiGroupDiscovery,
};

#[derive(Default)]
pub(crate) struct ServedApis {
    /// Versions such as `apps/v1`, and kinds such as `apps/v1/Deployment`.
    pub(crate) names: BTreeSet<String>,
    /// The versions whose kinds are not known. Helm leaves them out too.
    pub(crate) stale: Vec<String>,
}

/// Asks the API server, since a cached response may lack a CRD that the caller has just deployed.
pub(crate) async fn read(cluster: &Connection, deadline: Instant) -> Result<ServedApis, ReadError> {
    let (core, named) = tokio::try_join!(
        aggregated::read(cluster, CORE, deadline),
        aggregated::read(cluster, NAMED, deadline)
    )?;
    Ok(served_by(core.into_iter().chain(named)))
}

/// Returns the version with `major` and `minor`, to which some providers append a `+`.
pub(crate) async fn version(
    cluster: &Connection,
    deadline: Instant,
) -> Result<KubeVersion, ReadError> {
    let reply = super::get(cluster, "/version", None, "", deadline).await?;
    if reply.status != StatusCode::OK {
        return Err(ReadError::Discovery(reply.status));
    }

    let document: Value = serde_json::from_slice(&reply.body).unwrap_or_default();
    let field = |name: &str| document[name].as_str().map(|text| capped(text, 256));
    Ok(KubeVersion {
        git_version: field("gitVersion")
            .ok_or(ReadError::UnexpectedDocument { expected: "a version" })?,
        major: field("major").unwrap_or_default(),
        minor: field("minor").unwrap_or_default(),
    })
}

fn served_by(groups: impl Iterator<Item = ApiGroupDiscovery>) -> ServedApis {
    let mut apis = ServedApis::default();
    for group in groups {
        for version in &group.versions {
            let api_version = group.api_version(version);
            if version.is_stale() {
                apis.stale.push(api_version);
                continue;
            }

            for resource in &version.resources {
                // Helm lists the kinds of subresources too, such as `apps/v1/Scale`.
                let of_parts = resource.subresources.iter().map(|part| &part.response_kind.kind);
                let kinds = of_parts.chain([&resource.response_kind.kind]);
                let named = kinds.filter(|kind| !kind.is_empty());
                apis.names.extend(named.map(|kind| format!("{api_version}/{kind}")));
            }
            apis.names.insert(api_version);
        }
    }
    apis
}
