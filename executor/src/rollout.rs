//! What a rollout does next. Pure: a person's [`Order`] or a task's [`Report`] goes in with the time, and entries of its log come out.
//!
//! The [`state`] is the sum of these entries, so any executor can go on from the log. The commands are part of it: a cluster with a
//! task asks for the work that its state names.

mod advance;
mod orders;
pub(crate) mod outcome;
mod reports;
pub(crate) mod soak;
pub(crate) mod state;
#[cfg(test)]
mod tests;

pub(crate) use self::{
    orders::Order,
    reports::Report,
    state::{Entry, Machine},
};
