//! Pages in HTML. A report is one page that needs no other file and no network, and the console
//! shows the same pages live.

pub(crate) mod address;
mod changes;
pub(crate) mod diff;
mod failures;
pub(crate) mod file;
mod graph;
mod notes;
pub(crate) mod page;
mod plot;
mod progress;
pub(crate) mod project;
pub(crate) mod revisions;
pub(crate) mod rollout;
pub(crate) mod run;
mod timeline;

use switchyard_proto::v1::{ExecuteResponse, PlanStep};

use crate::view::{
    run::Run,
    states::{StateLabel, Tone},
};

/// Returns the report of the run that has these `events`. They may end before the summary.
///
/// `steps` is the run's plan, or empty if the plan is not known. `preview` has the events of the
/// dry run that came before, if any: a real run reports no diffs. Manifests and declarations are
/// never read, since they hold secrets.
pub fn html(
    steps: &[PlanStep],
    preview: &[ExecuteResponse],
    events: &[ExecuteResponse],
) -> Result<String, askama::Error> {
    page(&Run::read(steps, events), &Run::read(&[], preview))
}

pub(crate) fn page(run: &Run, preview: &Run) -> Result<String, askama::Error> {
    run::page(run, preview, None)?.file()
}

/// What the templates need of the model.
impl Tone {
    /// Returns the CSS class.
    pub(crate) fn class(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Bad => "bad",
            Self::Warn => "warn",
            Self::Info => "info",
            Self::Idle => "idle",
        }
    }
}

impl StateLabel {
    /// Returns a sign for where there is no room for the text, so that colour is not the only hint.
    fn sign(self) -> char {
        match self.tone {
            Tone::Good => '✓',
            Tone::Bad => '✕',
            Tone::Warn => '!',
            Tone::Info if self == Self::RUNNING => '▸',
            Tone::Info => '↶',
            Tone::Idle => '–',
        }
    }
}
