//! Turns plans, events and errors into text. The text has ANSI styles, which [`Screen`] removes where they do not belong.
//! Whatever comes from a design, a cluster or a server passes through `text::escape`.

mod changes;
mod deployments;
mod findings;
pub(crate) mod json;
mod live;
mod markdown;
mod models;
pub(crate) mod rollout;
mod screen;
mod summary;
mod tables;
mod text;

use switchyard_proto::v1::{ExecuteResponse, PlanStep};

use self::markdown::markdown;
pub use self::{
    changes::changes, findings::refusal, live::Live, rollout::LiveRollout, screen::Screen, summary::summary,
    tables::plan,
};
pub(crate) use self::{
    changes::question,
    deployments::{deployments, history, status},
    findings::{caution, error, problem, quotation, remark, valid, warning},
    models::models,
    tables::{runs, time},
};
use crate::{args::Format, events::Events};

/// Prints what a run has done, or what a dry run or a comparison has found. As JSON, its events have said it all.
pub(crate) fn conclude(screen: &Screen, format: Format, steps: &[PlanStep], events: &[ExecuteResponse]) {
    let is_preview = Events(events).started().is_some_and(|it| it.dry_run || it.comparison);
    match format {
        Format::Json => {}
        Format::Markdown => screen.result(&markdown(steps, events)),
        Format::Text if is_preview => screen.result(&changes(steps, events)),
        Format::Text => screen.result(&summary(steps, events)),
    }
}
