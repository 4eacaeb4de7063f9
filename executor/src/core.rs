//! The verified plan, its targets, and the schedule that orders the work. Pure.

pub(crate) mod kind;
pub(crate) mod limit;
pub(crate) mod plan;
pub(crate) mod quantity;
pub(crate) mod schedule;
pub(crate) mod target;
