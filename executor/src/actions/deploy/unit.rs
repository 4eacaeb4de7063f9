//! What the attempts of one step on one cluster have done so far, which the response to the last
//! write does not show.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;

use crate::{
    kubernetes::objects::{
        Change,
        apply::{AppliedObject, PatchOutcome},
    },
    policy::responses::classify::Verdict,
};

const RECREATED: &str = "it was deleted and created again, because an immutable field changed";
const DELETED: &str =
    "the former object was deleted in order to recreate it; deploy again to create the new one";

/// One step on one cluster.
#[derive(Default)]
pub(super) struct DeployUnit {
    is_touched: AtomicBool,
    has_adopted: AtomicBool,
    earlier: Mutex<Option<EarlierWrite>>,
}

/// A write before the last one.
enum EarlierWrite {
    Changed(Change),
    /// A DELETE was sent for the object with this uid, to recreate it.
    Deleted {
        uid: String,
        is_gone: bool,
    },
}

impl DeployUnit {
    /// Records whether the step may have changed something in the cluster.
    pub(super) fn touch(&self, is_touched: bool) {
        self.is_touched.store(is_touched, Ordering::Relaxed);
    }

    pub(super) fn is_touched(&self) -> bool {
        self.is_touched.load(Ordering::Relaxed)
    }

    /// Records that the object was not the deployment's own before the step wrote it.
    pub(super) fn adopt(&self) {
        self.has_adopted.store(true, Ordering::Relaxed);
    }

    pub(super) fn has_adopted(&self) -> bool {
        self.has_adopted.load(Ordering::Relaxed)
    }

    /// Records a change by an attempt that then failed. The first one counts.
    pub(super) fn changed(&self, change: Change) {
        self.earlier.lock().get_or_insert(EarlierWrite::Changed(change));
    }

    pub(super) fn deleted(&self, uid: String, is_gone: bool) {
        *self.earlier.lock() = Some(EarlierWrite::Deleted { uid, is_gone });
    }

    /// Returns what the step is known to have changed before its last write.
    pub(super) fn change(&self) -> Option<Change> {
        match self.earlier.lock().as_ref()? {
            EarlierWrite::Changed(change) => Some(*change),
            EarlierWrite::Deleted { is_gone, .. } => is_gone.then_some(Change::Removed),
        }
    }

    pub(super) fn has_deleted(&self) -> bool {
        matches!(*self.earlier.lock(), Some(EarlierWrite::Deleted { .. }))
    }

    /// Corrects a result by what the step has done before, and reports whether the object was
    /// recreated.
    pub(super) fn include_earlier(
        &self,
        PatchOutcome { result, warnings }: &mut PatchOutcome<AppliedObject>,
    ) -> bool {
        match (&*self.earlier.lock(), result) {
            (Some(EarlierWrite::Changed(change)), Ok(applied)) => applied.change = *change,
            (Some(EarlierWrite::Deleted { uid, .. }), Ok(applied)) if applied.uid != *uid => {
                applied.change = Change::Configured;
                warnings.push(RECREATED.into());
                return true;
            }
            (Some(EarlierWrite::Deleted { is_gone: true, .. }), Err(Verdict::Refused(_))) => {
                warnings.push(DELETED.into())
            }
            _ => {}
        }
        false
    }
}
