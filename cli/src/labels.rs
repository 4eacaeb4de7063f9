//! The label with which the command marks a rollback.

/// Label of a run of `rollback`. Its value is the id of the run whose plan was deployed, or begins
/// with [`REVISION`].
pub(crate) const ROLLBACK_TO: &str = "switchyard.dev/rollback-to";
pub(crate) const REVISION: &str = "revision";
