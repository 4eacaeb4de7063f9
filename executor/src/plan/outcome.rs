//! How a step can end on one target, and how long it is retried: what the schedule and the actions
//! tell each other.

use std::time::Duration;

/// Outcome of a unit, ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum UnitOutcome {
    Succeeded,
    /// Applied, but not ready in time although the plan requires that.
    NotReady,
    /// Never attempted, because the run was stopped.
    Cancelled,
    Indeterminate,
    Failed,
}

/// State of an earlier step on a target, as a later step sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PredecessorState {
    /// It succeeded, has not ended yet, or has no unit on this target.
    Sound,
    /// It failed or, in a dry run, would fail.
    Failed,
    /// It was not attempted, or its outcome is unknown.
    Missing,
}

/// Limits for retries. They apply to consecutive attempts that ended the same way, so that one kind
/// of trouble does not use up the retries of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RetryPolicy {
    /// Measured from the start of the first of these attempts.
    pub(crate) budget: Duration,
    /// Number of attempts, including the first.
    pub(crate) tries: u32,
}

impl UnitOutcome {
    /// Reports whether a unit with this outcome withholds the dependents of its step.
    pub(crate) fn holds_back(self) -> bool {
        matches!(self, Self::NotReady | Self::Indeterminate | Self::Failed)
    }
}
