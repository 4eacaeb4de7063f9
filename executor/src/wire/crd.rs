//! CustomResourceDefinitions.

use serde::Deserialize;

use super::{Conditions, Metadata, null_as_default};

/// A CRD whose objects are listed before it is removed with all of them. If anything is
/// missing that names them, it cannot be read, so that they are not taken for none.
#[derive(Deserialize)]
pub(crate) struct StoredCrd {
    pub(crate) spec: Spec,
    #[serde(default)]
    pub(crate) status: Conditions,
}

/// The kind that a CRD defines.
#[derive(Deserialize)]
pub(crate) struct Spec {
    pub(crate) group: String,
    pub(crate) names: CrdNames,
    pub(crate) scope: String,
    pub(crate) versions: Vec<CrdVersionEntry>,
    #[serde(default, deserialize_with = "null_as_default")]
    pub(crate) conversion: CrdConversion,
}

/// How objects get from one version of the kind to another.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct CrdConversion {
    #[serde(deserialize_with = "null_as_default")]
    strategy: String,
}

impl CrdConversion {
    pub(crate) fn has_webhook(&self) -> bool {
        self.strategy == "Webhook"
    }
}

/// Names of the kind.
#[derive(Deserialize)]
pub(crate) struct CrdNames {
    pub(crate) plural: String,
    pub(crate) kind: String,
}

/// A version of the kind.
#[derive(Deserialize)]
pub(crate) struct CrdVersionEntry {
    pub(crate) name: String,
    #[serde(default)]
    pub(crate) served: bool,
    #[serde(default)]
    pub(crate) storage: bool,
}

/// A CRD that was just written, and may be incomplete. It is read again until its kind is
/// served.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct WrittenCrd {
    pub(crate) metadata: Metadata,
    pub(crate) spec: WrittenCrdSpec,
    pub(crate) status: Conditions,
}

/// Like [`Spec`].
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct WrittenCrdSpec {
    pub(crate) group: String,
    pub(crate) names: WrittenCrdNames,
    #[serde(deserialize_with = "null_as_default")]
    pub(crate) versions: Vec<CrdVersionEntry>,
    #[serde(deserialize_with = "null_as_default")]
    pub(crate) conversion: CrdConversion,
}

/// Like [`CrdNames`].
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct WrittenCrdNames {
    pub(crate) kind: String,
}
