//! What a rollout does next. Pure: a person's [`RolloutCommand`] or a task's [`TaskReport`] goes in
//! with the time, and entries of its log come out.
//!
//! The [`state`] is the sum of these entries, so any executor can go on from the log. The state
//! also says what there is to do: the state of a cluster names the [`Purpose`] of its task.

mod advance;
pub(crate) mod awaited;
pub(crate) mod checks;
pub(crate) mod notes;
pub(crate) mod notice;
mod orders;
pub(crate) mod outcome;
mod purpose;
mod reports;
pub(crate) mod soak;
pub(crate) mod state;
#[cfg(test)]
mod tests;
pub(crate) mod timeline;
mod verdict;
pub(crate) mod version;

pub(crate) use self::{
    orders::{OrderError, RolloutCommand},
    purpose::Purpose,
    reports::TaskReport,
    state::{Machine, RolloutLogEntry},
};
