//! What the messages of a rollout's checks need beyond their generated code.

use std::hash::{Hash, Hasher};

use crate::v1::{Check, OnStageFailure, PlannedCheck, Strategy};

impl Strategy {
    /// Reports whether a stage has checks.
    pub fn has_checks(&self) -> bool {
        self.stages.iter().any(|stage| !stage.checks.is_empty())
    }

    /// Returns what happens if a stage fails, whichever field has that.
    pub fn on_stage_failure(&self) -> OnStageFailure {
        let choice =
            if self.has_checks() { self.on_failure_with_checks() } else { self.on_failure() };
        choice.max(OnStageFailure::Pause)
    }
}

// The stages that hold checks are `Eq` and `Hash`. A bound that is NaN would not equal itself, and
// both services refuse one.
impl Eq for Check {}
impl Eq for PlannedCheck {}

impl Hash for Check {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.name.hash(hasher);
    }
}

impl Hash for PlannedCheck {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.name.hash(hasher);
    }
}
