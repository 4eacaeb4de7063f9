//! What a command has done to each deployment of a project, or would do.

use std::{collections::BTreeMap, rc::Rc, time::Duration};

use switchyard_proto::v1::{Change, ExecuteResponse, PlanStep};

use super::{
    changes::MergedChanges,
    counts::counted,
    data::DataLoss,
    rollout::View,
    run::Run,
    states::{StateLabel, Tone},
};
use crate::error::{Error, Exit};

#[derive(Clone)]
pub(crate) struct Outcome {
    pub(crate) project: String,
    pub(crate) environment: String,
    pub(crate) verb: ProjectVerb,
    /// Each deployment comes after the deployments that it needs. Deployments that have left the
    /// project's file come last.
    pub(crate) rows: Vec<DeploymentRow>,
    pub(crate) elapsed: Duration,
    /// The exit code for problems that concern no single deployment, such as a cluster that cannot
    /// be searched.
    pub(crate) exit_of_project: Exit,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ProjectVerb {
    Diff,
    DryRun,
    Deploy,
    Undeploy,
}

/// One deployment.
#[derive(Clone, Default)]
pub(crate) struct DeploymentRow {
    pub(crate) name: String,
    pub(crate) namespace: String,
    pub(crate) clusters: Vec<String>,
    /// The positions of the deployments that this deployment needs, all of which are earlier rows.
    pub(crate) needs: Vec<usize>,
    pub(crate) has_left_the_file: bool,
    pub(crate) ending: Ending,
    pub(crate) exit: Exit,
    /// Sentences that explain the ending.
    pub(crate) notes: Vec<String>,
    pub(crate) error: Option<Rc<Error>>,
    pub(crate) preview: Option<RecordedRun>,
    /// The deployment's run, followed by the run of a rollback or a prune, if any.
    pub(crate) runs: Vec<RecordedRun>,
    pub(crate) rollout: Option<DeploymentRollout>,
}

/// A run with its plan.
#[derive(Clone)]
pub(crate) struct RecordedRun {
    pub(crate) steps: Vec<PlanStep>,
    pub(crate) events: Vec<ExecuteResponse>,
}

#[derive(Clone)]
pub(crate) struct DeploymentRollout {
    pub(crate) view: View,
    /// The diffs that somebody has to decide on, as text.
    pub(crate) diffs: String,
    /// Whether an earlier command has started the rollout.
    pub(crate) was_open: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Ending {
    #[default]
    NotStarted,
    Unchanged,
    WouldBeInstalled,
    Differs,
    WouldBeUndeployed,
    WouldFail,
    /// The deployment cannot be previewed, or the result of its run is not known.
    Unknown,
    Installed,
    Upgraded,
    Undeployed,
    /// There was nothing to undeploy, since the deployment did not exist.
    Absent,
    /// The rollout has passed, with failures within their budgets.
    WithinBudget,
    /// The rollout waits for a person.
    Waiting,
    Refused,
    Failed,
    Interrupted,
    Withheld,
    RolledBack,
    NotRolledBack,
    /// The deployment has left the project's file, and stays on its clusters.
    LeftOver,
    /// An undeploy has left the deployment to another environment that shares it.
    Shared,
}

/// A deployment in the plan of a project.
pub(crate) struct Planned<'a> {
    pub(crate) name: &'a str,
    pub(crate) namespace: &'a str,
    pub(crate) clusters: &'a [String],
    pub(crate) needs: Vec<&'a str>,
    pub(crate) steps: &'a [PlanStep],
}

impl ProjectVerb {
    pub(crate) fn heading(self) -> &'static str {
        match self {
            Self::Diff => "Diff of",
            Self::DryRun => "Dry run of",
            Self::Deploy => "Deploy of",
            Self::Undeploy => "Undeploy of",
        }
    }

    pub(crate) fn only_shows(self) -> bool {
        matches!(self, Self::Diff | Self::DryRun)
    }
}

impl Ending {
    pub(crate) fn state(self) -> StateLabel {
        let (text, tone) = match self {
            Self::NotStarted => ("not started", Tone::Idle),
            Self::Unchanged => ("unchanged", Tone::Good),
            Self::WouldBeInstalled => ("to install", Tone::Warn),
            Self::Differs => ("to change", Tone::Warn),
            Self::WouldBeUndeployed => ("to UNDEPLOY", Tone::Bad),
            Self::WouldFail => ("would fail", Tone::Bad),
            Self::Unknown => ("unknown", Tone::Warn),
            Self::Installed => ("installed", Tone::Good),
            Self::Upgraded => ("upgraded", Tone::Good),
            Self::Undeployed => ("undeployed", Tone::Good),
            Self::Absent => ("not deployed", Tone::Idle),
            Self::WithinBudget => ("passed with failures", Tone::Warn),
            Self::Waiting => ("waiting", Tone::Warn),
            Self::Refused => ("refused", Tone::Bad),
            Self::Failed => ("failed", Tone::Bad),
            Self::Interrupted => ("interrupted", Tone::Warn),
            Self::Withheld => ("withheld", Tone::Idle),
            Self::RolledBack => ("rolled back", Tone::Info),
            Self::NotRolledBack => ("not rolled back", Tone::Bad),
            Self::LeftOver => ("left over", Tone::Warn),
            Self::Shared => ("shared", Tone::Idle),
        };
        StateLabel::new(text, tone)
    }

    fn would_write(self) -> bool {
        matches!(self, Self::WouldBeInstalled | Self::Differs | Self::WouldBeUndeployed)
    }

    /// Returns the ending for the exit code of a run or a rollout. `of_success` is the ending if
    /// nothing went wrong.
    pub(crate) fn of(exit: Exit, of_success: Self) -> Self {
        match exit {
            Exit::Done | Exit::Differs => of_success,
            Exit::Invalid | Exit::Refused => Self::Refused,
            Exit::Failed => Self::Failed,
            Exit::Indeterminate => Self::Unknown,
            Exit::Waiting => Self::Waiting,
            Exit::WithinBudget => Self::WithinBudget,
            Exit::Interrupted => Self::Interrupted,
        }
    }
}

impl RecordedRun {
    pub(crate) fn run(&self) -> Run<'_> {
        Run::read(&self.steps, &self.events)
    }

    /// Reports whether the run has changed something, or may have.
    pub(crate) fn has_written(&self) -> bool {
        let run = self.run();
        run.results().any(|result| !matches!(result.change(), Change::Unchanged | Change::Absent))
            || run.left_overs.iter().any(|left_over| left_over.change() == Change::Removed)
    }
}

impl DeploymentRow {
    pub(crate) fn new(name: &str, namespace: &str, clusters: &[String]) -> Self {
        Self {
            name: name.to_owned(),
            namespace: namespace.to_owned(),
            clusters: clusters.to_vec(),
            ..Self::default()
        }
    }

    pub(crate) fn fail(&mut self, error: Error) {
        self.exit = error.exit();
        self.ending = Ending::of(self.exit, Ending::Failed);
        self.error = Some(error.into());
    }

    /// Sets the ending from a dry run or a comparison. `of_change` is the ending if the preview
    /// shows that something would be written.
    pub(crate) fn set_preview(&mut self, preview: RecordedRun, of_change: Ending) {
        self.exit = MergedChanges::of(&preview.run()).exit();
        self.ending = match self.exit {
            Exit::Done if of_change == Ending::WouldBeUndeployed => Ending::Absent,
            Exit::Done => Ending::Unchanged,
            Exit::Differs => of_change,
            Exit::Failed => Ending::WouldFail,
            _ => Ending::Unknown,
        };
        self.preview = Some(preview);
    }

    /// Returns the run to show for the deployment: its first run, or else its preview if the ending
    /// comes from the preview.
    pub(crate) fn shown(&self) -> Option<&RecordedRun> {
        let is_previewed = self.ending.would_write()
            || self.ending == Ending::WouldFail
            || (matches!(self.ending, Ending::Unchanged | Ending::Unknown | Ending::Absent)
                && self.rollout.is_none());
        let preview = if is_previewed { self.preview.as_ref() } else { None };
        self.runs.first().or(preview)
    }

    pub(crate) fn shown_run(&self) -> Option<Run<'_>> {
        self.shown().map(RecordedRun::run)
    }

    /// Returns why the deployment has no result.
    pub(crate) fn error_text(&self) -> Option<String> {
        self.error.as_deref().map(Error::cause)
    }

    pub(crate) fn has_written(&self) -> bool {
        self.runs.iter().any(RecordedRun::has_written)
            || self.rollout.as_ref().is_some_and(|rollout| {
                rollout.view.clusters.iter().any(|cluster| !cluster.unchanged)
            })
    }

    /// Reports whether the deployments that need this deployment can go on.
    pub(crate) fn has_succeeded(&self) -> bool {
        matches!(self.exit, Exit::Done | Exit::WithinBudget)
    }
}

impl Outcome {
    /// Returns the data that the runs have deleted, or that the previews would.
    pub(crate) fn data_loss(&self) -> DataLoss {
        let mut loss = DataLoss::default();
        for row in &self.rows {
            let preview = if row.runs.is_empty() { row.shown() } else { None };
            row.runs.iter().chain(preview).for_each(|recorded| loss.add(&recorded.run()));
        }
        loss
    }

    pub(crate) fn exit(&self) -> Exit {
        let exits: Vec<_> =
            self.rows.iter().map(|row| row.exit).chain([self.exit_of_project]).collect();
        combined(&exits, self.verb, self.rows.iter().any(|row| self.has_result(row)))
    }

    fn has_result(&self, row: &DeploymentRow) -> bool {
        if self.verb.only_shows() {
            row.preview.is_some()
        } else {
            !row.runs.is_empty() || row.rollout.is_some()
        }
    }

    /// Returns the number of deployments in each state.
    pub(crate) fn counts(&self) -> BTreeMap<StateLabel, usize> {
        counted(self.rows.iter().map(|row| row.ending.state()))
    }

    pub(crate) fn verdict(&self) -> StateLabel {
        match self.exit() {
            Exit::Done | Exit::Differs if self.verb.only_shows() => {
                if self.rows.iter().any(|row| row.ending.would_write()) {
                    StateLabel::DIFFERS
                } else {
                    StateLabel::new("nothing to change", Tone::Good)
                }
            }
            Exit::Failed if self.verb.only_shows() => Ending::WouldFail.state(),
            Exit::Done | Exit::Differs => StateLabel::SUCCEEDED,
            exit => Ending::of(exit, Ending::Unknown).state(),
        }
    }
}

/// Returns the exit code of a command from the exit codes of its deployments. `has_result` says
/// whether any deployment got as far as a run.
fn combined(exits: &[Exit], verb: ProjectVerb, has_result: bool) -> Exit {
    // A rollout that waits, or has passed, must not hide the failure of another deployment.
    let worst_first = [
        Exit::Interrupted,
        Exit::Indeterminate,
        Exit::Failed,
        Exit::Refused,
        Exit::Invalid,
        Exit::Waiting,
        Exit::WithinBudget,
        Exit::Differs,
    ];
    worst_first
        .into_iter()
        .find(|wanted| exits.iter().any(|&exit| adjust_exit(exit, verb, has_result) == *wanted))
        .unwrap_or(Exit::Done)
}

/// Returns what the exit code of one deployment means for the whole command.
fn adjust_exit(exit: Exit, verb: ProjectVerb, has_result: bool) -> Exit {
    match exit {
        // `Invalid` and `Refused` promise that nothing was written or compared.
        Exit::Invalid | Exit::Refused if has_result && verb.only_shows() => Exit::Indeterminate,
        Exit::Invalid | Exit::Refused if has_result => Exit::Failed,
        Exit::Differs if verb != ProjectVerb::Diff => Exit::Done,
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_code_hides_no_failure_and_claims_no_refusal_after_a_run() {
        use Exit::*;
        for (exits, verb, has_result, wanted) in [
            (&[Done, Differs][..], ProjectVerb::Diff, true, Differs),
            (&[Done, Differs], ProjectVerb::DryRun, true, Done),
            (&[Differs, Refused], ProjectVerb::Diff, true, Indeterminate),
            (&[Refused, Refused], ProjectVerb::Deploy, false, Refused),
            (&[Done, Refused], ProjectVerb::Deploy, true, Failed),
            (&[Waiting, Failed, WithinBudget], ProjectVerb::Deploy, true, Failed),
            (&[WithinBudget, Waiting], ProjectVerb::Deploy, true, Waiting),
            (&[Failed, Interrupted], ProjectVerb::Undeploy, true, Interrupted),
        ] {
            assert_eq!(combined(exits, verb, has_result), wanted, "{exits:?}");
        }
    }
}
