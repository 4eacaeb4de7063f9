//! Lists the objects that have a label. This knows no plan and no run.

use std::{collections::BTreeSet, sync::Arc};

use serde_json::Value;
use switchyard_service::budget::Budget;
use tokio::time::Instant;

use crate::{
    kubernetes::{
        client::{
            discovery::{self, Absence},
            read_error::ReadError,
        },
        objects::{
            Cluster,
            holdings::{self, KindListing},
            listing::{Kind, ListError},
        },
    },
    plan::relations::Relations,
    policy::deletion::Live,
    wire::Metadata,
};

/// Where and what to list.
pub(in crate::actions) struct Query<'a> {
    pub(in crate::actions) cluster: &'a Cluster,
    /// Key and value of the label.
    pub(in crate::actions) label: (&'a str, &'a str),
    /// Namespaces to list one by one if the credentials may not list all at once.
    pub(in crate::actions) namespaces: &'a BTreeSet<String>,
    /// A further namespace, which is left out if the credentials may not list it.
    pub(in crate::actions) optional_namespace: Option<&'a str>,
    /// Budget that pages count against while they are read.
    pub(in crate::actions) budget: &'a Budget,
    pub(in crate::actions) deadline: Instant,
}

/// Kind, metadata and relations of an object that a list has shown.
#[derive(Clone)]
pub(in crate::actions) struct Labelled {
    pub(in crate::actions) kind: Arc<Kind>,
    pub(in crate::actions) metadata: Metadata,
    pub(in crate::actions) relations: Relations,
}

impl Query<'_> {
    /// Returns the kind as it is served, preferably in the given version. `None` if it has no
    /// objects, because it is not served or stores none.
    pub(in crate::actions) async fn served(
        &self,
        (api_version, kind): &(String, String),
    ) -> Result<Option<Arc<Kind>>, ListError> {
        let Self { cluster, deadline, .. } = *self;
        let (api_version, resource) =
            match cluster.find(api_version, kind, Instant::now(), deadline).await {
                Ok(resource) => (api_version.clone(), resource),
                Err(discovery::Error::Unknown { .. }) => {
                    match cluster
                        .absence(api_version, kind, deadline)
                        .await
                        .map_err(ListError::Failed)?
                    {
                        Absence::Elsewhere(version, resource) => (version, resource),
                        Absence::Proven => return Ok(None),
                    }
                }
                Err(discovery::Error::NoVersion) => {
                    return Err(ListError::Failed(ReadError::GroupNotServed));
                }
                Err(discovery::Error::Failed(why)) => return Err(ListError::Failed(why)),
            };
        if resource.stores_nothing {
            return Ok(None);
        }
        Ok(Some(Arc::new(Kind { api_version, kind: kind.clone(), resource })))
    }

    /// Calls `keep` with each object of a kind as JSON, and returns what it keeps.
    pub(in crate::actions) async fn objects<T>(
        &self,
        Kind { api_version, kind, resource }: &Kind,
        metadata_only: bool,
        keep: impl FnMut(&str) -> Option<T>,
    ) -> Result<KindListing<T>, ListError> {
        let Self { cluster, label, namespaces, optional_namespace, budget, deadline } = *self;
        let wanted = holdings::ObjectQuery {
            label,
            api_version,
            kind,
            resource: resource.clone(),
            namespaces,
            optional_namespace,
            metadata_only,
        };
        holdings::objects(cluster, &wanted, budget, deadline, keep).await
    }

    /// Lists what a deletion has to know of the objects of a kind. A failure is tried once more,
    /// since a CRD may just have been deleted.
    pub(in crate::actions) async fn labelled(
        self,
        kind: &(String, String),
    ) -> Result<KindListing<Labelled>, ListError> {
        let list = || async {
            let Some(kind) = self.served(kind).await? else { return Ok(whole(Vec::new())) };
            let metadata_only = Relations::are_in_metadata(&kind.api_version, &kind.kind);
            self.objects(&kind, metadata_only, |text: &str| {
                Some(Labelled::new(&kind, &serde_json::from_str(text).ok()?))
            })
            .await
        };
        match list().await {
            Err(ListError::Failed(_)) => list().await,
            listed => listed,
        }
    }
}

impl Labelled {
    pub(super) fn new(kind: &Arc<Kind>, object: &Value) -> Self {
        let metadata = Metadata::of(object).without_long_annotations();
        let relations = Relations::of(&kind.api_version, &kind.kind, &metadata.namespace, object);
        Self { kind: kind.clone(), metadata, relations }
    }

    pub(in crate::actions) fn live(&self) -> Live<'_> {
        let Kind { api_version, kind, resource } = &*self.kind;
        Live { api_version, kind, plural: &resource.plural, metadata: &self.metadata }
    }
}

/// Returns a list that covers all namespaces.
pub(super) fn whole<T>(kept: Vec<T>) -> KindListing<T> {
    KindListing { kept, of_all_namespaces: true }
}
