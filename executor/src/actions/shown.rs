//! What a preview has shown, as far as its digest depends on it.

use std::collections::HashMap;

use parking_lot::{Mutex, MutexGuard};

use super::live_state::ObjectUnit;

/// What a preview has shown of each unit.
#[derive(Default)]
pub(super) struct ShownUnits(Mutex<HashMap<ObjectUnit, ShownUnit>>);

pub(super) struct ShownUnit {
    /// Empty if the result has none.
    pub(super) token: String,
    pub(super) is_kept: bool,
    /// Whether the cluster was too slow or could not be reached, so that another read would only
    /// delay the end of the preview.
    pub(super) is_unanswered: bool,
}

impl ShownUnits {
    pub(super) fn lock(&self) -> MutexGuard<'_, HashMap<ObjectUnit, ShownUnit>> {
        self.0.lock()
    }
}
