//! Labels that the command gives its runs, and reads in several places.

/// Label of a run of `rollback`. Its value is the id of the run whose plan was deployed, or begins
/// with [`REVISION`].
pub(crate) const ROLLBACK_TO: &str = "switchyard.dev/rollback-to";
pub(crate) const REVISION: &str = "revision";

/// The environment of a project that has deployed it.
pub(crate) const ENVIRONMENT_LABEL: &str = "switchyard.dev/project-environment";
/// The length of the longest chain of needs. Once a deployment has left the file, only this label
/// says whether it has to be removed before or after another.
pub(crate) const DEPTH_LABEL: &str = "switchyard.dev/project-depth";
