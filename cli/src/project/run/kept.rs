//! Says in the row of a task why it has not started, or why its objects stay.

use super::active::ActiveTask;
use crate::{
    error::{Error, Exit},
    project::decide::{
        removal::{KeepCause, SpareCause},
        schedule::Skipped,
    },
    view::project::Ending,
};

/// Returns why an object stays, to follow "it stays, because".
pub(super) fn why_spared(cause: &SpareCause) -> String {
    match cause {
        SpareCause::Declared(declarer) => {
            format!("{declarer} has it in the file; deploy that with --take-ownership")
        }
        SpareCause::MayBeDeclared(declarer) => format!(
            "{declarer} has the same namespace and cannot be planned, so the object may have \
             moved there; `switchyard validate` shows the cause"
        ),
        SpareCause::Unsettled => "not all deployments have succeeded on that cluster".into(),
    }
}

/// Returns why nothing of a deployment is deleted, unless another deployment reports the cause.
pub(super) fn why_kept(active: &ActiveTask<'_>, cause: &KeepCause) -> Option<String> {
    let task = active.task;
    Some(match cause {
        KeepCause::NotAllSucceeded | KeepCause::Skipped(_) | KeepCause::NotSearched => {
            return None;
        }
        KeepCause::Unplanned(declarer) => format!(
            "nothing is deleted, because {declarer} cannot be planned, and an object may have \
             moved there; `switchyard validate` shows the cause"
        ),
        KeepCause::Holds(object, cause) => format!(
            "it is not undeployed, since it holds {object}, which stays because {}. \
             `switchyard undeploy {} -n {} --context {}` removes it all the same",
            why_spared(cause),
            task.name,
            task.namespace,
            object.cluster
        ),
        KeepCause::TooMany(number) => format!(
            "nothing is deleted, because the command would delete {number} objects, and \
             --prune-at-most is {}",
            active.command.subcommand.flags.prune_at_most.unwrap_or_default()
        ),
    })
}

pub(super) fn record_kept(tasks: &[ActiveTask<'_>], active: &ActiveTask<'_>, cause: &KeepCause) {
    if let Some(why) = why_kept(active, cause) {
        return fail_removal(active, Error::Cluster(why));
    }

    match cause {
        KeepCause::NotSearched => {}
        KeepCause::Skipped(why) if active.undeploys() => {
            record_skipped(tasks, active, *why);
        }
        _ if active.task.at.is_none() => {
            let why = "it is undeployed only once all other deployments have succeeded";
            active.skip(Ending::LeftOver, why.into());
        }
        _ if active.undeploys() => active.skip(Ending::NotStarted, String::new()),
        _ => note_left_overs(active),
    }
}

pub(super) fn record_skipped(tasks: &[ActiveTask<'_>], active: &ActiveTask<'_>, why: Skipped) {
    match why {
        Skipped::Withheld { because } => {
            let why = format!("because of {}", tasks[because].task.name);
            active.skip(Ending::Withheld, why);
        }
        Skipped::Stopped => active.skip(Ending::NotStarted, String::new()),
    }
}

fn note_left_overs(active: &ActiveTask<'_>) {
    let mut row = active.row();
    let has_left_overs = row.runs.iter().any(|recorded| !recorded.run().left_overs.is_empty())
        || row.rollout.is_some();
    if has_left_overs && row.has_succeeded() && active.plans.borrow().prunes_later {
        let note = "its left-overs are deleted only once all deployments have succeeded";
        row.notes.push(note.into());
    }
}

pub(super) fn fail_removal(active: &ActiveTask<'_>, error: Error) {
    let mut row = active.row();
    row.fail(error);
    if active.undeploys() {
        return;
    }

    row.exit = row.exit.max(Exit::Failed);
    row.ending = Ending::of(row.exit, Ending::Failed);
    row.notes.push("it is deployed, but its left-overs are not deleted".into());
}
