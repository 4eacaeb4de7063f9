//! What the command knows of a run or a rollout. Text, Markdown and HTML are rendered from these
//! views, and exit codes follow from them. Pure.

pub(crate) mod changes;
pub(crate) mod checks;
pub(crate) mod contents;
pub(crate) mod counts;
pub(crate) mod data;
pub(crate) mod deployment;
pub(crate) mod drift;
pub(crate) mod fields;
pub(crate) mod flags;
pub(crate) mod lines;
pub(crate) mod names;
pub(crate) mod overview;
pub(crate) mod phases;
pub(crate) mod project;
pub(crate) mod project_status;
pub(crate) mod reversal;
pub(crate) mod rollout;
pub(crate) mod run;
pub(crate) mod states;
