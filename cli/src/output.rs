//! Shows what is in the views as text, Markdown, JSON or HTML.
//!
//! The functions here choose the format of a result, and [`Screen`] writes it.

mod board;
mod drift;
mod format;
pub mod html;
pub(crate) mod json;
mod live;
mod live_rollout;
mod markdown;
mod mask;
pub(crate) mod objects;
pub(crate) mod picture;
pub(crate) mod problems;
mod screen;
mod style;
pub mod text;

pub(crate) use self::{
    board::Tag,
    drift::DriftReport,
    format::Format,
    live_rollout::{Attendance, UNATTENDED},
};
pub use self::{live::Live, live_rollout::LiveRollout, screen::Screen};
use self::{
    markdown::markdown,
    text::{changes, findings, project, rollout, summary::summary_of},
};
use crate::{
    error::{Error, Exit},
    view::{
        changes::MergedChanges, contents::ContentRoom, data::DataLoss, project::Outcome,
        reversal::Reversal, rollout::View, run::Run,
    },
};

/// Masks the values that were encrypted in an error that quotes a file or another program. The
/// executor masks its own errors.
pub(crate) fn masked(failure: Error, screen: &Screen) -> Error {
    match failure {
        Error::Program { what, said } => {
            Error::Program { what: screen.masked(&what), said: screen.masked(&said) }
        }
        Error::Usage(text) => Error::Usage(screen.masked(&text)),
        other => other,
    }
}

/// Shows an error. With JSON output, `Error::Problems` gets no JSON line, since each problem has
/// been printed already.
pub(crate) fn show_error(screen: &Screen, is_json: bool, failure: Error) {
    let failure = &masked(problems::show_pending(failure, is_json, screen), screen);
    if is_json && !matches!(failure, Error::Problems(_)) {
        screen.result(&json::error(failure));
    }
    screen.note(&findings::error(failure));
}

/// Prints how a run is held to the preview with this digest, after that preview.
pub(crate) fn conclude_with_digest(screen: &Screen, format: Format, digest: &str) {
    screen.result(&match format {
        Format::Json => serde_json::json!({ "digest": digest }).to_string(),
        Format::Markdown => markdown::digest_paragraph(digest),
        Format::Text => digest_line(digest),
    });
}

fn digest_line(digest: &str) -> String {
    format!("to do exactly this or nothing, add --digest {digest}")
}

/// Prints what a command has done to the deployments of a project, or would do.
pub(crate) fn conclude_project(screen: &Screen, format: Format, outcome: &Outcome) {
    screen.result(&match format {
        Format::Json => json::project::outcome(outcome),
        Format::Markdown => markdown::of_project(outcome),
        Format::Text => project::text(outcome),
    });
}

/// Prints the state of a rollout, after the `diffs` that somebody has to decide on.
pub(crate) fn conclude_rollout(screen: &Screen, format: Format, view: &View, diffs: &str) {
    screen.result(&match format {
        Format::Json => json::line("status", &view.message()),
        Format::Markdown => markdown::of_rollout(view, &rollout::status(view), diffs),
        Format::Text => format!("{diffs}{}", rollout::status(view)),
    });
}

/// Prints what an abort would do, for each group of clusters.
pub(crate) fn conclude_abort(
    screen: &Screen,
    format: Format,
    view: &View,
    groups: &[(Reversal, Vec<String>)],
) {
    screen.result(&match format {
        Format::Json => json::reversals(groups),
        Format::Markdown => {
            markdown::of_rollout(view, "an abort would do this", &rollout::reversals(groups))
        }
        Format::Text => rollout::reversals(groups),
    });
}

/// Prints what a run has done, or what a dry run or a comparison has found. With JSON output it
/// prints nothing, since the events have been printed already.
pub(crate) fn conclude(screen: &Screen, format: Format, run: &Run<'_>) {
    match format {
        Format::Json => {}
        Format::Markdown => screen.result(&markdown(run)),
        Format::Text if run.changes_nothing() => {
            let mut text = changes::changes_within(run, ContentRoom::TEXT);
            if let Some(digest) = run.digest()
                && MergedChanges::of(run).exit() != Exit::Failed
            {
                text += &format!("\n{}", digest_line(digest));
            }
            screen.result(&(text + &findings::data_line(&DataLoss::of(run))));
        }
        Format::Text => screen.result(&summary_of(run)),
    }
}
