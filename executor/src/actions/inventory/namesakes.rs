//! Tells the objects of another team's deployment from the left-overs of the run's own.
//!
//! Two teams can use one name and one default namespace, as when neither sends any. Their objects
//! then have the same marks, and only the records beside the objects tell them apart.

use std::collections::BTreeSet;

use futures::future::try_join_all;

use super::{Labelled, SearchedNamespaces};
use crate::{
    actions::context::Context,
    plan::ClusterIx,
    policy::{deployment::objects::CompressedObjectList, ownership::tracking::Tracking},
};

/// Removes the objects of namesakes, and returns their number. Fails if a record cannot be read.
pub(super) async fn remove(
    cx: &Context,
    at: ClusterIx,
    objects: &mut Vec<Labelled>,
) -> Result<usize, String> {
    let design = &cx.plan.design.id;
    let has_our_default = |object: &Labelled| {
        Tracking::of(design, &object.metadata, &object.live().address()).is_some_and(|tracking| {
            tracking.default_namespaces.contains(&cx.plan.options.default_namespace)
        })
    };
    let own = SearchedNamespaces::of(cx, at).required;
    let is_outside = |namespace: &String| !namespace.is_empty() && !own.contains(namespace);

    let doubtful = objects
        .iter()
        .filter(|object| is_outside(&object.metadata.namespace) && has_our_default(object));
    let homes: BTreeSet<_> = doubtful.map(|object| &object.metadata.namespace).collect();
    let reads: Vec<_> = homes.iter().map(|home| cx.cluster(at).recorded_in(design, home)).collect();

    let mut namespaces = BTreeSet::new();
    let mut cluster_scoped = BTreeSet::new();
    for namesake in try_join_all(reads).await?.into_iter().flatten() {
        namespaces.extend(namesake.namespaces.into_iter().filter(is_outside));

        let recorded = namesake.objects.as_ref().and_then(CompressedObjectList::unpack);
        let recorded = recorded.into_iter().flatten().filter(|object| object.namespace.is_empty());
        cluster_scoped.extend(recorded.map(|object| (object.kind, object.name)));
    }

    let found = objects.len();
    objects.retain(|Labelled { kind, metadata, .. }| {
        if metadata.namespace.is_empty() {
            !cluster_scoped.contains(&(kind.kind.clone(), metadata.name.clone()))
        } else {
            !namespaces.contains(&metadata.namespace)
        }
    });
    Ok(found - objects.len())
}
