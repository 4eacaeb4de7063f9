//! What an API server serves: its version, groups and kinds. The names in parentheses are those of
//! the Kubernetes API.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::null_as_default;
use crate::mask::Unmasked;

/// Value of `freshness` for a version whose own server does not answer.
pub(crate) const STALE: &str = "Stale";
/// Value of `scope` for namespaced kinds.
pub(crate) const NAMESPACED: &str = "Namespaced";

/// Response of `/version`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ServerVersion {
    pub(crate) git_version: Unmasked,
}

/// Index of the OpenAPI documents (`/openapi/v3`), by path.
#[derive(Deserialize)]
pub(crate) struct OpenApi {
    pub(crate) paths: BTreeMap<String, Document>,
}

/// Location of an OpenAPI document.
#[derive(Deserialize)]
pub(crate) struct Document {
    #[serde(rename = "serverRelativeURL")]
    pub(crate) url: String,
}

/// The kind of a response whose form is not known yet.
#[derive(Deserialize)]
pub(crate) struct Form {
    pub(crate) kind: String,
}

/// Versions of the core group (`APIVersions`).
#[derive(Deserialize)]
pub(crate) struct CoreVersions {
    pub(crate) kind: String,
    pub(crate) versions: Vec<String>,
}

/// All groups but the core group (`APIGroupList`).
#[derive(Deserialize)]
pub(crate) struct GroupList {
    pub(crate) kind: String,
    pub(crate) groups: Vec<NamedGroup>,
}

/// A group and its versions (`APIGroup`).
#[derive(Deserialize)]
pub(crate) struct NamedGroup {
    /// Empty for the core group.
    pub(crate) name: String,
    /// The versions, in the cluster's order of preference.
    pub(crate) versions: Vec<GroupVersion>,
}

/// A version of a group (`GroupVersionForDiscovery`).
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct GroupVersion {
    /// The apiVersion, such as `apps/v1`.
    pub(crate) group_version: String,
}

/// Kinds and subresources of one group version (`APIResourceList`).
#[derive(Deserialize)]
pub(crate) struct ResourceList {
    pub(crate) kind: String,
    #[serde(default, deserialize_with = "null_as_default")]
    pub(crate) resources: Vec<ResourceEntry>,
}

/// A kind, or one of its subresources (`APIResource`).
#[derive(Deserialize)]
pub(crate) struct ResourceEntry {
    /// The plural, for a subresource followed by a slash and its name.
    pub(crate) name: String,
    pub(crate) kind: String,
    pub(crate) namespaced: bool,
    #[serde(default, deserialize_with = "null_as_default")]
    pub(crate) verbs: Vec<String>,
}

/// Groups with all of their kinds (`APIGroupDiscoveryList`).
#[derive(Deserialize)]
pub(crate) struct Groups {
    pub(crate) items: Vec<ApiGroupDiscovery>,
}

/// A group with all of its kinds (`APIGroupDiscovery`).
#[derive(Deserialize)]
pub(crate) struct ApiGroupDiscovery {
    #[serde(default)]
    pub(crate) metadata: GroupMetadata,
    /// The versions, in the cluster's order of preference.
    #[serde(deserialize_with = "null_as_default")]
    pub(crate) versions: Vec<DiscoveryVersion>,
}

/// Name of a group.
#[derive(Default, Deserialize)]
pub(crate) struct GroupMetadata {
    /// Empty for the core group.
    #[serde(default)]
    pub(crate) name: String,
}

/// A version of a group with its kinds (`APIVersionDiscovery`).
#[derive(Deserialize)]
pub(crate) struct DiscoveryVersion {
    pub(crate) version: String,
    #[serde(default)]
    pub(crate) freshness: String,
    #[serde(default, deserialize_with = "null_as_default")]
    pub(crate) resources: Vec<Served>,
}

/// A kind that is served (`APIResourceDiscovery`).
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Served {
    pub(crate) resource: String,
    #[serde(deserialize_with = "null_as_default")]
    pub(crate) response_kind: ResponseKind,
    pub(crate) scope: String,
    #[serde(deserialize_with = "null_as_default")]
    pub(crate) verbs: Vec<String>,
    #[serde(deserialize_with = "null_as_default")]
    pub(crate) subresources: Vec<Subresource>,
}

/// Kind of the objects of a resource.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct ResponseKind {
    pub(crate) kind: String,
}

/// A subresource (`APISubresourceDiscovery`).
#[derive(Deserialize)]
pub(crate) struct Subresource {
    pub(crate) subresource: String,
    #[serde(default, rename = "responseKind", deserialize_with = "null_as_default")]
    pub(crate) response_kind: ResponseKind,
}

impl DiscoveryVersion {
    /// Reports whether the list of kinds may be outdated, because the group's own server does not
    /// respond.
    pub(crate) fn is_stale(&self) -> bool {
        self.freshness == STALE
    }
}

impl Served {
    pub(crate) fn allows(&self, verb: &str) -> bool {
        self.verbs.iter().any(|allowed| allowed == verb)
    }
}

impl GroupVersion {
    /// Returns the version without its group.
    pub(crate) fn version(&self) -> &str {
        self.group_version.split_once('/').map_or(&self.group_version, |(_, version)| version)
    }
}
