//! A list of a design's CRDs that is requested while its plan is still arriving, or being made.
//!
//! An API server takes longer for megabytes of schemas than for all other lists of a run together.
//! The list begins before the run has its lock, so the run uses it only if the Lease shows that no
//! other run came in between.

use std::sync::OnceLock;

use parking_lot::Mutex;
use switchyard_service::budget::{Budget, Share};
use tokio::time::{Instant, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use super::{Cluster, holdings, lease::LastRun, listing::Kind};
use crate::{
    kubernetes::client::discovery::Resource,
    policy::proof::{DESIGN_LABEL, schemas},
};

const API_VERSION: &str = "apiextensions.k8s.io/v1";
const KIND: &str = "CustomResourceDefinition";

/// A list of CRDs that a run may use instead of requesting one.
#[derive(Default)]
pub(crate) struct PrefetchedCrds {
    list: Mutex<Option<AbortOnDropHandle<Option<CrdList>>>>,
    /// The previous run. Set once the current run has the lock.
    locked_after: OnceLock<Option<LastRun>>,
}

/// A complete list.
pub(crate) struct CrdList {
    design_id: String,
    /// The run that had the lock last when the list was requested.
    after: LastRun,
    pub(crate) items: Vec<ListedCrd>,
    _memory: Share,
}

pub(crate) struct ListedCrd {
    pub(crate) json: Box<str>,
    /// The same with [hashes](schemas::hashed) in place of its schemas. They are computed with the
    /// list, so that the run does not wait for them.
    pub(crate) hashed: Option<String>,
}

/// Lists the CRDs of a design; `None` if the list fails. `after` is the last run that had the lock,
/// and must be read before this call.
pub(crate) async fn list(
    cluster: &Cluster,
    design_id: &str,
    after: LastRun,
    room: &Budget,
    deadline: Instant,
) -> Option<CrdList> {
    let wanted = holdings::ObjectQuery {
        optional_namespace: None,
        label: (DESIGN_LABEL, design_id),
        api_version: API_VERSION,
        kind: KIND,
        resource: Resource::cluster_scoped("customresourcedefinitions"),
        namespaces: &[].into(),
        metadata_only: false,
    };

    let mut memory = room.share(usize::MAX);
    let listed = holdings::objects(cluster, &wanted, room, deadline, |text| {
        let hashed = schemas::hashed(text);
        let taken = memory.take(text.len() + hashed.as_ref().map_or(0, String::len));
        Some(taken.ok().map(|()| ListedCrd { json: text.into(), hashed }))
    })
    .await
    .ok()?;

    let items = listed.kept.into_iter().collect::<Option<_>>()?;
    Some(CrdList { design_id: design_id.into(), after, items, _memory: memory })
}

impl PrefetchedCrds {
    pub(crate) fn set(&self, list: AbortOnDropHandle<Option<CrdList>>) {
        *self.list.lock() = Some(list);
    }

    /// Notes that the run has acquired its Lease, and which run had it before.
    pub(crate) fn locked_after(&self, before: Option<&LastRun>) {
        self.locked_after.get_or_init(|| before.cloned());
    }

    /// Waits for the prefetched list. Returns `None` if there is none for this design and kind, or
    /// if another run has had the lock since the list was requested.
    pub(crate) async fn take(
        &self,
        design_id: &str,
        kind: &Kind,
        deadline: Instant,
    ) -> Option<CrdList> {
        if (kind.api_version.as_str(), kind.kind.as_str()) != (API_VERSION, KIND) {
            return None;
        }

        let list = self.list.lock().take()?;
        let list = timeout_at(deadline, list)
            .await
            .ok()?
            .ok()?
            .filter(|crds| crds.design_id == design_id)?;

        self.locked_after
            .get()
            .is_none_or(|before| before.as_ref() == Some(&list.after))
            .then_some(list)
    }
}
