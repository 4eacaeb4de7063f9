//! A deployment in stages.

pub(crate) mod follow;
pub(crate) mod report;
pub(crate) mod start;
