//! Finds out whether objects show that a deployment is installed, if its record does not tell.

use std::collections::BTreeSet;

use futures::{FutureExt as _, StreamExt as _, future::join_all, stream};
use switchyard_service::budget::Budget;
use tokio::time::Instant;

use super::inventory::list::Query;
use crate::{
    kubernetes::objects::{
        Cluster,
        lease::Kinds,
        listing::{self, Kind, ListError},
    },
    policy::{
        hooks,
        ownership::{Instance, tracking::Tracking},
        proof::DESIGN_LABEL,
    },
};

/// Number of concurrent lists.
const AT_ONCE: usize = 16;
/// The kinds that nearly every chart has, with their plurals.
const COMMON: [(&str, &str); 4] = [
    ("ConfigMap", "configmaps"),
    ("Secret", "secrets"),
    ("ServiceAccount", "serviceaccounts"),
    ("Service", "services"),
];

/// A search for the objects of one deployment.
pub(crate) struct PresenceSearch<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) instance: &'a Instance,
    /// The kinds that the design's Leases name; `None` if the Leases may not be read.
    pub(crate) recorded: Option<&'a Kinds>,
    /// Whether the deployment's namespace was deleted, which cluster-scoped objects outlive.
    pub(crate) has_lost_namespace: bool,
    pub(crate) budget: &'a Budget,
    pub(crate) deadline: Instant,
}

impl PresenceSearch<'_> {
    /// Reports whether the deployment has an object that an undeploy, a failed hook or the deletion
    /// of its namespace would not have left behind.
    pub(crate) async fn finds_objects(&self) -> bool {
        let recorded = self.recorded.into_iter().flat_map(Kinds::iter);
        let recorded = recorded.map(|(version, kind)| (version.to_owned(), kind.to_owned()));
        if self.finds_among(recorded.collect()).await {
            return true;
        }

        // The Lease may have been lost. Searching all kinds takes longer than most installs, so it
        // needs a sign that there is something to find.
        if self.recorded.is_some() && !self.may_have_common_kind().await {
            return false;
        }
        let (all, _) = listing::all_kinds(self.cluster, self.deadline).await;
        self.finds_among(all.into_iter().map(|kind| (kind.api_version, kind.kind)).collect()).await
    }

    async fn may_have_common_kind(&self) -> bool {
        let Instance { id, default_namespace, .. } = self.instance;
        let mut lists = Vec::new();
        for (kind, plural) in COMMON {
            let list = async move {
                let kind = Kind::built_in("v1", kind, plural);
                let label = (DESIGN_LABEL, id.as_str());
                listing::labelled(self.cluster, &kind, default_namespace, label, self.deadline)
                    .await
            };
            lists.push(list.boxed());
        }

        let is_empty =
            |listed: &Result<Vec<_>, ListError>| listed.as_ref().is_ok_and(Vec::is_empty);
        !join_all(lists).await.iter().all(is_empty)
    }

    async fn finds_among(&self, kinds: Vec<(String, String)>) -> bool {
        let Self { cluster, instance, budget, deadline, .. } = *self;
        let namespaces = &BTreeSet::from([instance.default_namespace.clone()]);
        let label = (DESIGN_LABEL, instance.id.as_str());

        let mut lists = Vec::new();
        for kind in &kinds {
            let query =
                Query { cluster, label, namespaces, optional_namespace: None, budget, deadline };
            lists.push(query.labelled(kind).boxed());
        }

        let mut lists = stream::iter(lists).buffer_unordered(AT_ONCE);
        while let Some(listed) = lists.next().await {
            let mut objects = listed.iter().flat_map(|listed| &listed.kept);
            let shows_deployment = objects.any(|object| {
                let live = object.live();
                let is_own = match Tracking::on(&object.metadata) {
                    Some(tracking) => {
                        tracking.names(&instance.id, &live.address())
                            && tracking.default_namespaces.contains(&instance.default_namespace)
                    }
                    None => instance.has_applied(&object.metadata),
                };
                let has_outlived = self.has_lost_namespace && object.metadata.namespace.is_empty();
                is_own
                    && !has_outlived
                    && !live.is_hook()
                    && hooks::shows_deployment(live, instance)
            });
            if shows_deployment {
                return true;
            }
        }
        false
    }
}
