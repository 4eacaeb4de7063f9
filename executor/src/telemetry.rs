//! The metrics and span attributes that only the executor has.

pub(crate) mod attributes;
pub(crate) mod errors;
pub(crate) mod metrics;
