//! The rows of a project's summary, as they are before anything is previewed or deployed.

use super::{
    prepare::{Preparation, Prepared},
    scope,
    task::DeploymentTask,
};
use crate::{
    error::Exit,
    output,
    project::decide::ownership::Removed,
    view::{
        names::some_of,
        project::{DeploymentRow, Ending},
    },
};

/// Returns the row of a task, and its plan. A task without a plan has its ending already.
pub(super) fn of_task<'a>(
    task: &DeploymentTask,
    preparation: Preparation<'a>,
) -> (DeploymentRow, Option<Prepared<'a>>) {
    let shared = task.departures.iter().map(|(cluster, _)| cluster.clone());
    let clusters = if task.clusters.is_empty() { shared.collect() } else { task.clusters.clone() };
    let mut row = DeploymentRow {
        needs: task.needs.clone(),
        has_left_the_file: task.at.is_none(),
        notes: Vec::from_iter(scope::note_on_sharing(task)),
        ..DeploymentRow::new(&task.name, &task.namespace, &clusters)
    };

    match preparation {
        Preparation::Ready(prepared) => return (row, Some(*prepared)),
        Preparation::Refused(error) => row.fail(error),
        Preparation::Idle => row.ending = Ending::Shared,
        Preparation::Deferred(error) => {
            row.error = Some(output::masked(error, &task.screen).into());
            row.ending = Ending::Unknown;
            row.exit = Exit::Indeterminate;
            row.notes.push(
                "its chart is rendered again once its needs are deployed, whose objects it may \
                 look up"
                    .into(),
            );
        }
    }
    (row, None)
}

pub(super) fn of_left_over(removed: Removed) -> DeploymentRow {
    let Removed { name, namespace, clusters, may_be_anothers, .. } = removed;
    let note = if may_be_anothers {
        format!(
            "an earlier release has deployed it, perhaps with other variables, so --prune leaves \
             it; `switchyard undeploy {name} -n {namespace} --context {}` removes it",
            clusters.join(",")
        )
    } else {
        format!("the file no longer has it on {}; --prune undeploys it", some_of(&clusters, 4))
    };
    DeploymentRow {
        has_left_the_file: true,
        ending: Ending::LeftOver,
        notes: vec![note],
        ..DeploymentRow::new(&name, &namespace, &clusters)
    }
}
