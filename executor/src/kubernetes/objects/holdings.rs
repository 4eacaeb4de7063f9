//! Lists the objects of a design in a cluster: one LIST per kind, by the design's label.

use std::collections::BTreeSet;

use serde_json::value::RawValue;
use switchyard_service::budget::Budget;
use tokio::time::Instant;

use super::{
    Cluster,
    listing::{self, Ask, Kind, ListError, ListSelector, METADATA_LIST},
};
use crate::{
    kubernetes::client::{discovery::Resource, read_error::ReadError},
    wire::List,
};

/// Objects to list.
pub(crate) struct ObjectQuery<'a> {
    /// Key and value of the label that the objects have.
    pub(crate) label: (&'a str, &'a str),
    pub(crate) api_version: &'a str,
    pub(crate) kind: &'a str,
    pub(crate) resource: Resource,
    /// Namespaces to list one by one if the credentials may not list all namespaces.
    pub(crate) namespaces: &'a BTreeSet<String>,
    /// A further namespace, which is left out if the credentials may not list it.
    pub(crate) optional_namespace: Option<&'a str>,
    /// Lists only the metadata of the objects.
    pub(crate) metadata_only: bool,
}

/// The objects of a kind.
pub(crate) struct KindListing<T> {
    pub(crate) kept: Vec<T>,
    /// Whether all namespaces were listed, and not only those in [`ObjectQuery`].
    pub(crate) of_all_namespaces: bool,
}

/// Lists all objects of a kind that carry the design's label. Calls `keep` with each object as JSON
/// and returns what it keeps. While a page is in memory, its bytes count against `room`.
///
/// # Errors
///
/// Fails if the list is incomplete or a page does not fit into `room`.
pub(crate) async fn objects<T>(
    cluster: &Cluster,
    wanted: &ObjectQuery<'_>,
    room: &Budget,
    deadline: Instant,
    mut keep: impl FnMut(&str) -> Option<T>,
) -> Result<KindListing<T>, ListError> {
    let ObjectQuery {
        label,
        api_version,
        kind,
        resource,
        namespaces,
        optional_namespace,
        metadata_only,
    } = wanted;
    let kind = Kind {
        api_version: (*api_version).into(),
        kind: (*kind).into(),
        resource: resource.clone(),
    };
    let selector = ListSelector::Label(*label);
    let accept = if *metadata_only { METADATA_LIST } else { "application/json" };

    let mut list = async |namespace: &str| {
        let ask = Ask { accept, selector, whole: true };
        listing::pages(cluster, &kind, namespace, ask, deadline, |kept: &mut Vec<T>, reply| {
            let mut share = room.share(usize::MAX);
            share.take(reply.body.len()).map_err(|why| ReadError::Unusable(why.to_string()))?;
            let page: List<&RawValue> = listing::page(&kind, reply)?;
            kept.extend(page.items.iter().filter_map(|item| keep(item.get())));
            Ok(page.next())
        })
        .await
    };

    match list("").await {
        Err(ListError::Forbidden(_)) if resource.namespaced => {
            let mut kept = Vec::new();
            for namespace in *namespaces {
                kept.extend(list(namespace).await?);
            }
            if let Some(namespace) = optional_namespace {
                match list(namespace).await {
                    Err(ListError::Forbidden(_)) => {}
                    more => kept.extend(more?),
                }
            }
            Ok(KindListing { kept, of_all_namespaces: false })
        }
        listed => Ok(KindListing { kept: listed?, of_all_namespaces: true }),
    }
}
