//! Plain discovery, one group version at a time, which every API server supports.

use futures::{StreamExt, future::join_all, stream};
use http::StatusCode;
use tokio::time::Instant;

use super::{get, root};
use crate::{
    kubernetes::client::{Connection, read_error::ReadError},
    wire::discovery::{
        ApiGroupDiscovery, CoreVersions, DiscoveryVersion, GroupMetadata, GroupVersion, NAMESPACED,
        NamedGroup, ResourceEntry, ResourceList, ResponseKind, STALE, Served, Subresource,
    },
};

/// Number of groups that are read concurrently.
const AT_ONCE: usize = 8;

/// Returns the core group in the form of the other groups.
pub(super) fn core(CoreVersions { versions, .. }: CoreVersions) -> NamedGroup {
    let versions = versions.into_iter().map(|group_version| GroupVersion { group_version });
    NamedGroup { name: String::new(), versions: versions.collect() }
}

/// Reads the kinds of each version of the groups and returns them in the form of aggregated
/// discovery.
pub(super) async fn fill(
    cluster: &Connection,
    groups: Vec<NamedGroup>,
    deadline: Instant,
) -> Vec<ApiGroupDiscovery> {
    let filled = groups.into_iter().map(|group| fill_one(cluster, group, deadline));
    stream::iter(filled).buffered(AT_ONCE).collect().await
}

async fn fill_one(
    cluster: &Connection,
    NamedGroup { name, versions }: NamedGroup,
    deadline: Instant,
) -> ApiGroupDiscovery {
    let filled = versions.into_iter().map(|listed| async move {
        let version = listed.version().to_owned();
        match kinds(cluster, &listed.group_version, deadline).await {
            Ok(Some(resources)) => {
                DiscoveryVersion { version, freshness: String::new(), resources }
            }
            // The version is just being added or removed, or its own server does not respond.
            Ok(None) | Err(_) => {
                DiscoveryVersion { version, freshness: STALE.to_owned(), resources: Vec::new() }
            }
        }
    });
    let versions = join_all(filled).await;
    ApiGroupDiscovery { metadata: GroupMetadata { name }, versions }
}

/// Returns the kinds of one group version; `None` after a 404.
pub(super) async fn kinds(
    cluster: &Connection,
    api_version: &str,
    deadline: Instant,
) -> Result<Option<Vec<Served>>, ReadError> {
    let reply = get(cluster, &root(api_version), None, api_version, deadline).await?;
    match reply.status {
        StatusCode::OK => match serde_json::from_slice::<ResourceList>(&reply.body) {
            Ok(list) if list.kind == "APIResourceList" => Ok(Some(served(list.resources))),
            Ok(_) => Err(ReadError::UnexpectedDocument { expected: "an APIResourceList" }),
            Err(_) => Err(ReadError::UnexpectedDocument { expected: "a discovery document" }),
        },
        StatusCode::NOT_FOUND => Ok(None),
        status => Err(ReadError::GroupVersion(status)),
    }
}

fn served(resources: Vec<ResourceEntry>) -> Vec<Served> {
    let (kinds, parts): (Vec<_>, Vec<_>) =
        resources.into_iter().partition(|entry| !entry.name.contains('/'));
    kinds.into_iter().map(|entry| attach_subresources(entry, &parts)).collect()
}

/// Converts the entry of a kind. `parts` are the entries of all subresources of its group version,
/// such as `pods/status`.
fn attach_subresources(entry: ResourceEntry, parts: &[ResourceEntry]) -> Served {
    let ResourceEntry { name: resource, kind, namespaced, verbs } = entry;
    let subresources = parts.iter().filter_map(|part| {
        let name = part.name.strip_prefix(&resource)?.strip_prefix('/')?;
        let response_kind = ResponseKind { kind: part.kind.clone() };
        Some(Subresource { subresource: name.to_owned(), response_kind })
    });
    let subresources = subresources.collect();
    let scope = if namespaced { NAMESPACED } else { "Cluster" }.to_owned();
    Served { resource, response_kind: ResponseKind { kind }, scope, verbs, subresources }
}

#[cfg(test)]
mod tests {
    use super::{super::Resource, *};

    #[test]
    fn plain_discovery_finds_the_same_kinds_as_aggregated_discovery() {
        let list = r#"{"kind":"APIResourceList","resources":[
            {"name":"deployments","kind":"Deployment","namespaced":true,"verbs":["list","delete"]},
            {"name":"deployments/status","kind":"Deployment","namespaced":true},
            {"name":"nodes","kind":"Node","namespaced":false,"verbs":["list"]}]}"#;
        let ResourceList { resources, .. } = serde_json::from_str(list).unwrap();
        let kinds = served(resources);
        let seen: Vec<_> = kinds
            .iter()
            .map(|kind| {
                let resource = Resource::from(kind);
                (
                    kind.response_kind.kind.as_str(),
                    resource.namespaced,
                    resource.has_status,
                    kind.allows("list"),
                    kind.allows("delete"),
                )
            })
            .collect();
        assert_eq!(
            seen,
            [("Deployment", true, true, true, true), ("Node", false, false, true, false)]
        );
    }
}
