//! Prunes or undeploys a task, as far as the machine allows.

use switchyard_proto::v1::{
    self, FollowUpPrune, Outcome, SparedObject, StoredPlan, follow_up::Action,
};

use super::{
    active::ActiveTask,
    apply::Deployer,
    approval,
    kept::{fail_removal, why_spared},
    runs,
};
use crate::{
    client::{plan::Plan, run::Method},
    deployment::origin::Origin,
    error::{Error, Exit, Result},
    project::decide::{
        declarations::ClusterObject,
        ownership::Departure,
        removal::{Removal, SpareCause},
    },
    view::{
        names::some_of,
        project::{Ending, RecordedRun},
        run::Run,
    },
};

/// Reports whether the removals that wait for this one can go on.
pub(super) async fn remove<'a>(
    deployer: &Deployer<'a>,
    active: &ActiveTask<'a>,
    removal: Removal,
) -> bool {
    if active.undeploys() {
        return undeploy(deployer, active, &removal.clusters).await;
    }

    for (object, cause) in &removal.spare {
        active.row().notes.push(format!("{object} stays, because {}", why_spared(cause)));
    }
    if removal.delete.is_empty() {
        return true;
    }

    match prune(deployer, active, &removal).await {
        Ok(Exit::Done) => {
            let mut row = active.row();
            if row.ending == Ending::Unchanged && row.has_written() {
                row.ending = Ending::Upgraded;
            }
        }
        Ok(exit) => {
            let mut row = active.row();
            row.ending = Ending::of(exit, Ending::Failed);
            row.exit = exit;
        }
        Err(error) => fail_removal(active, error),
    }
    active.row().has_succeeded()
}

async fn prune<'a>(
    deployer: &Deployer<'a>,
    active: &ActiveTask<'a>,
    removal: &Removal,
) -> Result<Exit> {
    if let Some(terminal) = deployer.terminal {
        approval::confirm_deletions(active, terminal, removal).await?;
    }

    // The executor then deletes nothing if it finds more than the machine has decided on.
    let most = if active.command.subcommand.flags.prune_at_most.is_some() {
        removal.number_to_delete().max(1)
    } else {
        removal.delete.len()
    };
    let prune_at_most = Some(most.try_into().unwrap_or(u32::MAX));

    let session = active.session();
    let own_run = active.row().runs.first().map(|recorded| recorded.run().started.run_id);
    if let Some(run_id) = own_run
        && active.command.has_follow_ups
    {
        let action = Action::Prune(FollowUpPrune {
            spare: removal.spare.iter().map(|(object, _)| spared(object)).collect(),
            prune_at_most,
            allow_prune_all: Some(active.command.subcommand.flags.allow_prune_all),
        });
        return runs::follow_up(active, &session, run_id, action).await;
    }

    if removal.spare.iter().any(|(_, cause)| *cause != SpareCause::Unsettled) {
        let why = "nothing is deleted, because an object has to stay, and to prune around \
                   it after a deployment without stages takes a store; give --store";
        return Err(Error::Cluster(why.into()));
    }
    let (stored, header) =
        runs::current_revisions(active, &removal.clusters, v1::Prune::Delete).await?;
    let mut origin = Origin::Stored(StoredPlan { prune_at_most, ..stored }, header);
    let plan = session.plan(&mut origin, false).await?;
    runs::execute(active, &session, origin, plan, None).await
}

async fn undeploy<'a>(
    deployer: &Deployer<'a>,
    active: &ActiveTask<'a>,
    clusters: &[String],
) -> bool {
    let task = active.task;
    match has_been_replaced(active).await {
        Ok(false) => {}
        Ok(true) => {
            active.skip(Ending::Absent, "another deployment has its objects now".into());
            return true;
        }
        Err(error) => {
            active.row().fail(error);
            return false;
        }
    }

    let has_succeeded = clusters.is_empty() || deployer.carry_out(active, clusters, false).await;
    let unsettled: Vec<_> =
        task.clusters.iter().filter(|cluster| !clusters.contains(cluster)).collect();
    if !unsettled.is_empty() {
        active.row().notes.push(format!(
            "it stays on {}, where not all deployments have succeeded",
            some_of(&unsettled, 4)
        ));
    }

    if has_succeeded && let Err(error) = leave_to_other_environments(active).await {
        active.row().fail(error);
        return false;
    }
    has_succeeded || active.row().runs.last().is_some_and(keeps_only_namespaces)
}

/// Reports whether a deployment that has left the file no longer has a record. A deployment
/// whose `namespace` has changed may have the same objects as before, and its new run has then
/// taken the old record over.
async fn has_been_replaced(active: &ActiveTask<'_>) -> Result<bool> {
    let task = active.task;
    if task.at.is_some() || active.command.subcommand.operation() == v1::Operation::Undeploy {
        return Ok(false);
    }

    let project = active.command.project;
    let records = active.records.after_deploying().await?;
    let ownership = active.records.ownership(records);
    let removed = ownership.removed(&task.clusters, |cluster| project.places_on(cluster));
    let is_unread = task.clusters.iter().any(|cluster| records.unread.contains_key(cluster));
    let is_as_before = removed.iter().any(|other| {
        (&other.name, &other.namespace, &other.clusters)
            == (&task.name, &task.namespace, &task.clusters)
    });
    Ok(!is_unread && !is_as_before)
}

/// Takes this environment out of the records of a deployment that it shares, so that the last
/// environment can undeploy it. Only a run changes the labels of a record.
async fn leave_to_other_environments(active: &ActiveTask<'_>) -> Result<()> {
    let task = active.task;
    for (cluster, departure) in &task.departures {
        let Departure::Leave(labels) = departure else { continue };
        let clusters = std::slice::from_ref(cluster);
        let (stored, header) = runs::current_revisions(active, clusters, v1::Prune::Never).await?;

        let mut session = active.session();
        session.labels.extend(labels.clone());
        let plan = Plan::stored(StoredPlan { history_max: None, ..stored }, header);
        let events = session.preview(&plan, Method::Execute).await?;

        let run = Run::read(&[], &events);
        if run.exit(false) != Exit::Done {
            return Err(Error::Cluster(format!(
                "run {}, which was to leave it to the other environments on cluster \
                 {cluster}, has not succeeded; `switchyard watch {0}` shows the cause",
                run.started.run_id
            )));
        }
    }
    Ok(())
}

/// Reports whether an undeploy has failed only because others have left Secrets or ConfigMaps in
/// its Namespaces. Those need none of the deployment's needs.
fn keeps_only_namespaces(recorded: &RecordedRun) -> bool {
    let run = recorded.run();
    let of_steps = run.targets.iter().chain(&run.recorded_hooks);
    let results: Vec<_> = of_steps
        .map(|result| (&result.error, &result.kept))
        .chain(run.left_overs.iter().map(|left_over| (&left_over.error, &left_over.kept)))
        .filter(|(error, _)| error.is_some())
        .collect();

    let was_attempted =
        |step: &&v1::StepResult| matches!(step.outcome(), Outcome::Succeeded | Outcome::Failed);
    let is_complete = run.summary.is_some() && run.steps.iter().all(was_attempted);
    is_complete
        && !results.is_empty()
        && results
            .iter()
            .all(|(_, kept)| kept.as_ref().is_some_and(|kept| kept.holds_only_configuration))
}

fn spared(object: &ClusterObject) -> SparedObject {
    let ClusterObject { cluster, api_version, kind, namespace, name } = object.clone();
    SparedObject { cluster, api_version, kind, namespace, name }
}
