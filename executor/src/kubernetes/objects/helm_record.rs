//! Finds Helm's record of a release, which is one Secret or ConfigMap for each revision.

use tokio::time::Instant;

use super::{
    Cluster,
    listing::{self, Kind, ListError},
};
use crate::{kubernetes::client::read_error::ReadError, wire::Metadata};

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
    match listing::labelled(cluster, &kind, namespace, ("owner", "helm"), deadline).await {
        Ok(records) => {
            let latest = records.iter().filter_map(|record| revision(record, name)).max();
            Ok(latest.is_some_and(|(_, is_there)| is_there))
        }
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
