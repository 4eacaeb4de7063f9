//! The records on an object that say who applied it and who else uses it. Pure.
//!
//! Backups and operators copy labels, annotations and managed fields. So each record names the
//! object that it was written to, and counts only on that object.

use std::{collections::BTreeSet, fmt};

use itertools::Itertools as _;
use serde::{Deserialize, Serialize};

use super::Instance;
use crate::{plan::kind::group, policy::proof::TRACKING, wire::Metadata};

/// Prefix of the label and the annotation of a design that uses an object without owning it. The
/// design's id follows. The label lets the design find the object again; the annotation holds a
/// [`SharingDesign`].
pub(crate) const USERS: &str = "users.switchyard.dev/";

/// Value of the tracking annotation: `id:instance:default
/// namespaces:origin:group/Kind:namespace/name`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", from = "String")]
pub(crate) struct Tracking {
    pub(crate) id: String,
    instance: String,
    /// Default namespaces of the deployments that use the object.
    pub(crate) default_namespaces: BTreeSet<String>,
    /// Tells designs apart that have the same derived id. It is a digest of the first plan, which
    /// later versions inherit from the objects that they have in common with that plan. Empty for
    /// designs whose id is not derived.
    pub(crate) origin: String,
    /// See [`address`].
    pub(crate) object: String,
}

/// A design that uses an object without owning it, with the annotations that the object gets if it
/// passes to that design.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct SharingDesign {
    pub(crate) tracking: Tracking,
    pub(crate) component: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) depends_on: String,
}

/// Returns what identifies an object in a cluster, in every version of its kind.
pub(crate) fn address(api_version: &str, kind: &str, namespace: &str, name: &str) -> String {
    format!("{}/{kind}:{namespace}/{name}", group(api_version))
}

/// Returns the key of a user's label and annotation.
pub(crate) fn user_key(id: &str) -> String {
    format!("{USERS}{id}")
}

impl Tracking {
    /// Returns the record for a write. The default namespaces in the `present` record are kept,
    /// since other deployments use the object too.
    pub(crate) fn new(
        instance: &Instance,
        origin: &str,
        object: String,
        present: Option<&Self>,
    ) -> Self {
        let present = present.filter(|present| present.names(&instance.id, &object));
        let mut default_namespaces =
            present.map(|present| present.default_namespaces.clone()).unwrap_or_default();
        default_namespaces.insert(instance.default_namespace.clone());

        Self {
            id: instance.id.clone(),
            instance: instance.name.clone(),
            default_namespaces,
            origin: origin.into(),
            object,
        }
    }

    /// Returns the tracking annotation, whichever object it names.
    pub(crate) fn on(metadata: &Metadata) -> Option<Self> {
        metadata.annotations.get(TRACKING).map(|text| Self::parse(text))
    }

    /// Returns the record of a design, as the owner or a user of the object.
    pub(crate) fn of(id: &str, metadata: &Metadata, object: &str) -> Option<Self> {
        let users = SharingDesign::all(metadata, object).map(|user| user.tracking);
        Self::on(metadata).into_iter().chain(users).find(|tracking| tracking.names(id, object))
    }

    /// Reads a record. A damaged record names no object.
    pub(crate) fn parse(text: &str) -> Self {
        let mut parts = text.splitn(5, ':');
        let [id, instance, namespaces, origin, object] =
            [(); 5].map(|()| parts.next().unwrap_or_default().to_owned());
        Self {
            id,
            instance,
            default_namespaces: namespaces.split(',').map(String::from).collect(),
            origin,
            object,
        }
    }

    pub(crate) fn names(&self, id: &str, object: &str) -> bool {
        self.id == id && self.object == object
    }

    /// Returns the default namespaces, separated by commas.
    pub(crate) fn namespaces(&self) -> String {
        self.default_namespaces.iter().join(",")
    }
}

impl fmt::Display for Tracking {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, instance, default_namespaces: _, origin, object } = self;
        write!(f, "{id}:{instance}:{}:{origin}:{object}", self.namespaces())
    }
}

impl From<String> for Tracking {
    fn from(text: String) -> Self {
        Self::parse(&text)
    }
}

impl From<Tracking> for String {
    fn from(tracking: Tracking) -> Self {
        tracking.to_string()
    }
}

impl SharingDesign {
    /// Returns the users of the object with this address, in the order of their ids.
    pub(crate) fn all<'a>(
        metadata: &'a Metadata,
        object: &'a str,
    ) -> impl Iterator<Item = Self> + 'a {
        metadata.annotations.iter().filter_map(move |(key, value)| {
            let id = key.strip_prefix(USERS)?;
            serde_json::from_str::<Self>(value).ok().filter(|user| user.tracking.names(id, object))
        })
    }

    /// Returns the value of the annotation.
    pub(crate) fn text(&self) -> String {
        serde_json::to_string(self).expect("strings can be serialized")
    }
}
