//! Finds Helm's record of a release, which is one Secret or ConfigMap for each revision.

use tokio::time::Instant;

use super::{
    Cluster,
    listing::{self, Ask, Kind, ListError, ListSelector, METADATA_LIST},
};
use crate::{
    kubernetes::client::read_error::ReadError,
    wire::{Bare, List, Metadata},
};

/// Reports whether a namespace has a release with this name that was not uninstalled. Credentials
/// that may not list a kind could not use helm with it either, so that kind counts as empty.
pub(crate) async fn has_release(
    cluster: &Cluster,
    namespace: &str,
    name: &str,
    deadline: Instant,
) -> Result<bool, ReadError> {
    let secrets = Kind::built_in("v1", "Secret", "secrets");
    let config_maps = Kind::built_in("v1", "ConfigMap", "configmaps");

    let (in_secrets, in_config_maps) = tokio::try_join!(
        is_kept_in(cluster, secrets, namespace, name, deadline),
        is_kept_in(cluster, config_maps, namespace, name, deadline)
    )?;
    Ok(in_secrets || in_config_maps)
}

async fn is_kept_in(
    cluster: &Cluster,
    kind: Kind,
    namespace: &str,
    name: &str,
    deadline: Instant,
) -> Result<bool, ReadError> {
    let selector = ListSelector::Label(("owner", "helm"));
    let ask = Ask { accept: METADATA_LIST, selector, whole: true };
    let listing =
        listing::pages(cluster, &kind, namespace, ask, deadline, |all: &mut Vec<_>, reply| {
            let page: List<Bare> = listing::page(&kind, reply)?;
            all.extend(page.items.iter().filter_map(|item| revision(&item.metadata, name)));
            Ok(page.next())
        });

    match listing.await {
        Ok(revisions) => Ok(revisions.iter().max().is_some_and(|(_, is_there)| *is_there)),
        Err(ListError::Forbidden(_)) => Ok(false),
        Err(ListError::Failed(why)) => Err(why),
    }
}

/// Returns the number of a revision of the release `name`, and whether it has left the release in
/// place.
fn revision(Metadata { labels, .. }: &Metadata, name: &str) -> Option<(u32, bool)> {
    labels.get("name").filter(|release| *release == name)?;
    Some((labels.get("version")?.parse().ok()?, labels.get("status")? != "uninstalled"))
}
