//! Projects: several deployments that one file declares, and one command deploys.
//!
//! [`file`](mod@file) reads the project, [`decide`] makes all decisions about it, and [`run`]
//! has the executor carry them out.

pub(crate) mod decide;
pub(crate) mod file;
pub(crate) mod run;
