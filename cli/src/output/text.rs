//! Plans, runs, rollouts and errors as text.
//!
//! The text has ANSI styles, which [`Screen`](super::Screen) removes where they do not belong.
//! Whatever comes from a design, a cluster or a server passes through `style::escape`.

pub(super) mod changes;
pub(super) mod deployments;
pub(super) mod excerpts;
pub(super) mod findings;
pub(super) mod models;
pub(crate) mod project;
pub(crate) mod project_status;
pub(super) mod results;
pub(crate) mod rollout;
pub(super) mod summary;
mod tables;

pub use self::{changes::changes, findings::refusal, summary::summary, tables::plan};
pub(crate) use self::{
    changes::{RolloutDryRuns, changes_of, question},
    deployments::{deployments, history, status},
    excerpts::Excerpts,
    findings::{error, quotation, remark, valid, valid_on_clusters, warning},
    models::models,
    tables::{plan_with_variants, runs},
};
pub(crate) use super::style::caution;
