//! Kubernetes API objects as they are read: of each shape, the fields that the engine needs.
//!
//! There is one type per shape, which takes a missing field for empty, as API servers leave out
//! empty fields. A shape has a second type only if it is read without copying ([`borrowed`]), or if
//! an empty field would be dangerous, because something is removed by it or taken for gone
//! ([`IdentityMetadata`], [`StoredCrd`](crd::StoredCrd), [`Confirmation`]).
//!
//! Manifests of a plan are no responses of an API server. The modules that need parts of them read
//! these themselves.

pub(crate) mod borrowed;
pub(crate) mod crd;
pub(crate) mod discovery;
mod status;

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer};

pub(crate) use self::status::{ApiStatus, Confirmation, Details};
use crate::mask::Unmasked;

/// Metadata of an object (`ObjectMeta`).
#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Metadata {
    pub(crate) name: String,
    pub(crate) namespace: String,
    pub(crate) uid: String,
    pub(crate) resource_version: String,
    pub(crate) creation_timestamp: String,
    pub(crate) deletion_timestamp: Option<String>,
    pub(crate) finalizers: Vec<String>,
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) annotations: BTreeMap<String, String>,
    pub(crate) owner_references: Vec<OwnerReference>,
    pub(crate) managed_fields: Vec<ManagedFields>,
    /// Whether the whole object shows that it was never bound. This only has a meaning for a PVC
    /// or PV. It is false if only the metadata was read, so that such a volume counts as data.
    #[serde(skip)]
    pub(crate) is_unbound: bool,
}

/// Owner of an object. The garbage collector removes an object once all of its owners are gone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct OwnerReference {
    pub(crate) api_version: String,
    pub(crate) kind: String,
    pub(crate) name: String,
    pub(crate) uid: String,
}

/// An entry of `managedFields`, without the fields themselves. [`crate::policy::managed_fields`]
/// says what it means.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub(crate) struct ManagedFields<S = String> {
    pub(crate) manager: S,
    /// `Apply` or `Update`.
    pub(crate) operation: S,
    /// Empty for the object itself.
    pub(crate) subresource: S,
    /// Time of the last write by the API server's clock, to the second, in RFC 3339 format; empty
    /// if it is not stated.
    pub(crate) time: S,
}

/// A condition in the status of an object.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Condition {
    #[serde(rename = "type")]
    pub(crate) kind: String,
    pub(crate) status: String,
    pub(crate) reason: Unmasked,
    pub(crate) message: Unmasked,
}

/// An object of which only the metadata is read.
#[derive(Deserialize)]
pub(crate) struct Bare {
    pub(crate) metadata: Metadata,
}

/// An object of which the metadata and the conditions are read.
#[derive(Deserialize)]
pub(crate) struct Object {
    pub(crate) metadata: Metadata,
    #[serde(default)]
    pub(crate) status: Conditions,
}

/// The status of an object, of which only the conditions are read.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Conditions {
    /// Null right after a CRD was created.
    #[serde(deserialize_with = "null_as_default")]
    pub(crate) conditions: Vec<Condition>,
}

/// A Lease.
#[derive(Deserialize)]
pub(crate) struct Lease {
    pub(crate) metadata: Metadata,
    #[serde(default)]
    pub(crate) spec: LeaseSpec,
}

/// The holder of a Lease, and its term.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct LeaseSpec {
    pub(crate) holder_identity: String,
    pub(crate) lease_duration_seconds: u64,
}

/// A list of objects, or a page of one.
#[derive(Deserialize)]
#[serde(bound(deserialize = "T: Deserialize<'de>"))]
pub(crate) struct List<T> {
    /// Ends with `List`. Anything else is no list, however it looks.
    pub(crate) kind: String,
    pub(crate) metadata: ListMetadata,
    #[serde(default = "Vec::new", deserialize_with = "null_as_default")]
    pub(crate) items: Vec<T>,
}

/// Metadata of a list (`ListMeta`).
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ListMetadata {
    pub(crate) resource_version: String,
    /// Token for the next page; empty on the last one.
    r#continue: String,
}

/// An item of a list, or of a watch, of which only the identity is read.
#[derive(Clone, Deserialize)]
pub(crate) struct IdentityItem {
    pub(crate) metadata: IdentityMetadata,
}

/// The part of [`Metadata`] that identifies an object. It is read of every item of long lists, so
/// it holds no maps and lists. The name is required: objects are removed by it, and without a name
/// the path of an object is that of all objects.
#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct IdentityMetadata {
    pub(crate) name: String,
    #[serde(default)]
    pub(crate) namespace: String,
    #[serde(default)]
    pub(crate) uid: String,
    #[serde(default)]
    pub(crate) resource_version: String,
}

impl Metadata {
    /// Returns the metadata of an object; empty if it has none that can be read.
    pub(crate) fn of(object: &serde_json::Value) -> Self {
        let spec = &object["spec"];
        let is_unbound = spec.is_object()
            && matches!(object["status"]["phase"].as_str(), None | Some("Pending" | "Available"))
            && spec["volumeName"].as_str().is_none_or(str::is_empty)
            && spec["claimRef"]["uid"].is_null();
        Self { is_unbound, ..Self::deserialize(&object["metadata"]).unwrap_or_default() }
    }

    /// Drops the long annotations of other tools, which may hold whole manifests. The annotations
    /// that decide a deletion are short.
    pub(crate) fn without_long_annotations(mut self) -> Self {
        const LONGEST: usize = 1024;

        self.annotations
            .retain(|key, value| value.len() <= LONGEST || key.contains("switchyard.dev/"));
        self
    }
}

impl Conditions {
    /// Returns the condition of this type if it has this status.
    pub(crate) fn find(&self, kind: &str, status: &str) -> Option<&Condition> {
        self.conditions
            .iter()
            .find(|condition| condition.kind == kind && condition.status == status)
    }
}

impl<T> List<T> {
    /// Returns the token for the next page; `None` if this is the last one.
    pub(crate) fn next(&self) -> Option<String> {
        Some(&self.metadata.r#continue).filter(|token| !token.is_empty()).cloned()
    }
}

/// Returns a text field of an object's metadata; empty if the field is missing.
pub(crate) fn metadata_field<'a>(object: &'a serde_json::Value, key: &str) -> &'a str {
    object["metadata"][key].as_str().unwrap_or_default()
}

/// Reads null as the default value. API servers write an empty list as null if the field is not
/// optional.
fn null_as_default<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Default + Deserialize<'de>,
{
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}
