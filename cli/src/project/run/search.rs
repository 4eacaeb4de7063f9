//! Finds what the prune or the undeploy of a task would delete.

use switchyard_proto::v1;

use super::{active::ActiveTask, kept::fail_removal, runs};
use crate::{
    client::{
        plan::{self, Plan},
        run::Method,
    },
    error::{Error, Result},
    project::decide::{declarations::ClusterObject, removal::Found},
    view::{
        project::{Ending, RecordedRun},
        run::Run,
    },
};

/// The reasons to keep an object that say nothing about the object itself.
const OF_THE_RUN: [&str; 5] =
    ["IMPLAUSIBLE_PLAN", "RUN_INCOMPLETE", "PRUNE_LIMIT", "FOREIGN_CONTENTS", "IN_USE"];

/// Returns the left-over that an event is about.
pub(super) fn found(left_over: &v1::LeftOver) -> Found {
    let object = object_on(&left_over.cluster, &left_over.object.clone().unwrap_or_default());
    let is_kept = left_over.kept.as_ref().is_some_and(|kept| !OF_THE_RUN.contains(&&*kept.reason));
    Found { object, is_kept }
}

pub(super) fn found_in(run: &Run<'_>) -> Vec<Found> {
    run.left_overs.iter().map(|left_over| found(left_over)).collect()
}

pub(super) fn object_on(cluster: &str, object: &v1::ObjectRef) -> ClusterObject {
    let v1::ObjectRef { api_version, kind, namespace, name, .. } = object.clone();
    ClusterObject { cluster: cluster.to_owned(), api_version, kind, namespace, name }
}

pub(super) async fn search(active: &ActiveTask<'_>) -> Option<Vec<Found>> {
    let task = active.task;
    let deletes_nothing = task.options().keep_objects
        || task.clusters.is_empty()
        || active.row().ending == Ending::Refused;
    if deletes_nothing {
        return Some(Vec::new());
    }

    let is_before_its_run = active.plans.borrow().first.is_some();
    if is_before_its_run && !active.undeploys() {
        // The run reports whatever keeps the comparison from working.
        return search_before_the_run(active).await.ok();
    }

    let searched = if active.undeploys() {
        search_all_objects(active).await
    } else {
        search_after_the_run(active).await
    };
    searched.map_err(|error| fail_removal(active, error)).ok()
}

async fn search_before_the_run(active: &ActiveTask<'_>) -> Result<Vec<Found>> {
    let plan = active.latest_plan().unwrap_or_default();
    if active.is_new() || !plan.deletes() {
        return Ok(Vec::new());
    }
    compare(active, &plan).await
}

async fn search_all_objects(active: &ActiveTask<'_>) -> Result<Vec<Found>> {
    let request = active
        .plans
        .borrow()
        .first
        .as_ref()
        .and_then(|prepared| prepared.origin.request_for_a_search());
    let Some(mut request) = request else { return Ok(Vec::new()) };

    let planner = active.command.planner;
    let plan = plan::plan(planner, request.clone()).await?;
    let (found, gap) = search_with(active, &plan).await?;
    if gap.is_none() || active.is_new() {
        return Ok(found);
    }

    // If the record may lack some kinds, the executor searches all of them only for a prune.
    let options = request.options.get_or_insert_default();
    options.set_prune(v1::Prune::Delete);
    options.allow_prune_all = true;
    let plan = plan::plan(planner, request).await?;
    let (found, gap) = search_with(active, &plan).await?;
    let Some(why) = gap else { return Ok(found) };

    // The undeploy might find an object that was missed here, and delete it although another
    // deployment declares it.
    let task = active.task;
    Err(Error::Cluster(format!(
        "it is not undeployed, because not all its objects are known: {why}. Repeat the \
         command, or remove what can be found with `switchyard undeploy {} -n {} --context {}`",
        task.name,
        task.namespace,
        task.clusters.join(",")
    )))
}

/// Returns the left-overs of a plan, and why there may be more.
async fn search_with(active: &ActiveTask<'_>, plan: &Plan) -> Result<(Vec<Found>, Option<String>)> {
    let session = active.session();
    let events = session.preview(plan, Method::Compare).await?;

    let run = Run::read(&[], &events);
    Ok((found_in(&run), run.search_gap().map(str::to_owned)))
}

async fn search_after_the_run(active: &ActiveTask<'_>) -> Result<Vec<Found>> {
    if !active.plans.borrow().prunes_later {
        return Ok(Vec::new());
    }
    // If the record may lack some kinds, the executor searches all of them only for a prune.
    let prune = match active.row().runs.first().map(RecordedRun::run) {
        Some(run) if run.search_gap().is_none() => return Ok(found_in(&run)),
        Some(_) => v1::Prune::Delete,
        None => v1::Prune::Report,
    };

    // Unlike the plan, the revisions can leave out the clusters that a rollout has not reached.
    let clusters = active.passed_clusters();
    let plan = match runs::current_revisions(active, &clusters, prune).await {
        Ok((stored, header)) => Plan::stored(stored, header),
        Err(_) => active.latest_plan().unwrap_or_default(),
    };
    compare(active, &plan).await
}

async fn compare(active: &ActiveTask<'_>, plan: &Plan) -> Result<Vec<Found>> {
    let (found, gap) = search_with(active, plan).await?;
    let Some(why) = gap else { return Ok(found) };

    // The prune might find an object that was missed here, and delete it although another
    // deployment declares it.
    Err(Error::Cluster(format!("not all its left-overs are known: {why}. Repeat the command")))
}
