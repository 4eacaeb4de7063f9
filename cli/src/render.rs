//! Turns plans, runs, rollouts and errors into text or Markdown.
//!
//! The text has ANSI styles, which [`Screen`] removes where they do not belong.
//! Whatever comes from a design, a cluster or a server passes through `text::escape`.

mod changes;
mod deployments;
mod drift;
mod findings;
pub(crate) mod json;
mod live;
mod live_rollout;
mod markdown;
mod models;
pub(crate) mod objects;
mod results;
pub(crate) mod rollout;
mod screen;
mod summary;
mod tables;
mod text;

pub use self::{
    changes::changes, findings::refusal, live::Live, live_rollout::LiveRollout, screen::Screen, summary::summary,
    tables::plan,
};
pub(crate) use self::{
    changes::{DryRuns, changes_of, question},
    deployments::{deployments, history, status},
    drift::DriftReport,
    findings::{caution, error, problem, quotation, remark, valid, valid_on_clusters, warning},
    live_rollout::{Attendance, UNATTENDED},
    models::models,
    tables::{plan_with_variants, runs},
};
use self::{markdown::markdown, summary::summary_of};
use crate::{args::Format, model::run::Run};

/// Prints what a run has done, or what a dry run or a comparison has found. As JSON, its events have said it all.
pub(crate) fn conclude(screen: &Screen, format: Format, run: &Run<'_>) {
    match format {
        Format::Json => {}
        Format::Markdown => screen.result(&markdown(run)),
        Format::Text if run.changes_nothing() => screen.result(&changes_of(run)),
        Format::Text => screen.result(&summary_of(run)),
    }
}
