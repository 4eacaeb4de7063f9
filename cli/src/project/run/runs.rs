//! Starts the runs of a task, and adds them to its row.

use switchyard_proto::v1::{self, Hooks, Operation, StoredPlan, follow_up::Action};

use super::active::ActiveTask;
use crate::{
    client::{hold::Hold, plan::Plan, revisions},
    deployment::{
        origin::Origin,
        session::{Session, check_hold},
        subcommand::Subcommand,
    },
    error::{Error, Exit, Result},
    view::project::RecordedRun,
};

/// Carries a plan out, adds the run to the row of its deployment, and returns its exit code.
/// With a `preview`, the plan is made again, and the run may make only the previewed changes.
pub(super) async fn execute(
    active: &ActiveTask<'_>,
    session: &Session<'_>,
    mut origin: Origin<'_>,
    plan: Plan,
    preview: Option<&RecordedRun>,
) -> Result<Exit> {
    let seen = preview.map(RecordedRun::run).unwrap_or_default();
    let plan = if preview.is_some() { origin.plan_again().await? } else { plan };
    // The deployments before this one may have changed objects for which its preview has no
    // token, so only a preview that was just repeated has a digest that holds.
    let was_repeated = plan.header.operation() == Operation::Undeploy
        || (plan.deletes() && seen.deletions().next().is_some());
    let hold = match preview {
        None => Hold::Nothing,
        Some(_) if was_repeated => Hold::to(&seen),
        Some(_) => Hold::to_tokens(&seen),
    };
    if was_repeated && preview.is_some() {
        check_hold(&plan, &hold)?;
    }

    let ran = session.run(&origin, &plan, hold).await;
    let recorded = RecordedRun { steps: plan.steps.clone(), events: ran.events };
    let exit = match ran.followed {
        Ok(()) => Ok(session.end(&origin, &plan, &recorded.run()).await),
        Err(error) => Err(error),
    };

    if !recorded.events.is_empty() {
        active.row().runs.push(recorded);
    }
    exit
}

/// Has the executor prune after a run or revert it, and adds the new run to the row.
pub(super) async fn follow_up(
    active: &ActiveTask<'_>,
    session: &Session<'_>,
    run_id: String,
    action: Action,
) -> Result<Exit> {
    let steps = active.latest_plan().unwrap_or_default().steps;
    let ran = session.follow_up(v1::FollowUp { run_id, action: Some(action) }, &steps).await;
    let recorded = RecordedRun { steps, events: ran.events };
    let exit = ran.followed.map(|()| recorded.run().exit(session.stop.is_cancelled()));

    if !recorded.events.is_empty() {
        active.row().runs.push(recorded);
    }
    exit
}

/// Returns the options for a run of a revision. It may do what the run of the deployment was
/// allowed to.
pub(super) fn options_for_a_revision(
    active: &ActiveTask<'_>,
    is_repair: bool,
    prune: v1::Prune,
) -> StoredPlan {
    let Subcommand { flags, apply, .. } = active.command.subcommand;
    let options = active.task.options();
    let has_no_hooks = is_repair || options.hooks() == Hooks::Never;

    // The project's field managers are left out, because naming one also permits adopting objects.
    // Its file must not grant that to an automatic rollback, whose objects no preview has shown.
    StoredPlan {
        is_repair,
        is_rollback: Some(!is_repair),
        force_conflicts: Some(options.force_conflicts),
        recreate_immutable: Some(options.recreate_immutable),
        // A rollback never inherits the permission, but a prune that was put off does.
        delete_data: is_repair && options.delete_data,
        delete_data_of: if is_repair { options.delete_data_of } else { Vec::new() },
        hooks: if has_no_hooks { Hooks::Never } else { Hooks::OnChange }.into(),
        prune: prune.into(),
        prune_at_most: Some(0),
        on_failure: v1::OnFailure::Continue.into(),
        history_max: Some(options.history_max),
        step_timeout: options.step_timeout,
        ..flags.repair(apply)
    }
}

/// Returns the plan of the revisions that some clusters have now, as a repair.
pub(super) async fn current_revisions(
    active: &ActiveTask<'_>,
    clusters: &[String],
    prune: v1::Prune,
) -> Result<(StoredPlan, v1::PlanHeader)> {
    let task = active.task;
    let records = active.records.after_deploying().await?;

    let mut current = Vec::new();
    for cluster in clusters {
        let revision = records
            .find(task.place(), cluster)
            .ok_or_else(|| "has no record that can be read".to_owned())
            .and_then(|deployment| revisions::current(cluster, deployment))
            .map_err(|why| Error::Cluster(format!("on cluster {cluster}, {} {why}", task.name)))?;
        current.push(revision);
    }
    if current.is_empty() {
        return Err(Error::Cluster(format!("{} has passed on no cluster", task.name)));
    }

    let options = options_for_a_revision(active, true, prune);
    Ok(revisions::plan(&current, StoredPlan { wait: Some(false), ..options }))
}
