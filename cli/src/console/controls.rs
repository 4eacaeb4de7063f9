//! What the page of a rollout offers to do, and what a person has to see before doing it.

use std::sync::Arc;

use askama::Template;
use futures::{StreamExt as _, TryFutureExt as _, TryStreamExt as _, stream};
use switchyard_proto::v1::{
    ExecuteResponse, GetDeniedActionsRequest, GetStageDiffRequest, RolloutAction, RolloutCluster,
    RolloutStage, RolloutState,
};
use tonic::Status;

use super::{problem::Problem, run::RunSoFar, viewer::Viewer};
use crate::{
    client::connect::Executor,
    output::html::{
        address::Address,
        diff::DryRunDiff,
        page::Live,
        rollout::{RolloutReport, SharedDiff},
    },
    view::{
        names::some_of,
        reversal::{self, Reversal},
        rollout::{View, stage_name},
        run::Run,
    },
};

/// Number of objects that an approval shows, over all its diffs. Links lead to the rest.
const OBJECTS: usize = 1_000;
/// Number of clusters or objects that a sentence names.
const NAMED: usize = 20;
/// Number of runs that are read at the same time.
const AT_ONCE: usize = 16;

/// The diffs of a stage with the digest that approves them, both from one call.
#[derive(Default)]
struct StageDiffs {
    stage: String,
    digest: String,
    diffs: Vec<StageDiff>,
}

struct StageDiff {
    id: String,
    clusters: Vec<String>,
    run_id: String,
    found: DryRunDiff,
}

/// What going back does, with the clusters on which it does that.
type Reversals = Vec<(Reversal, Vec<String>)>;

#[derive(Template)]
#[template(path = "console/controls.html")]
struct Section<'a> {
    view: &'a View,
    /// The page in its first view, to which the forms are sent.
    address: Address,
    allows_actions: bool,
    /// What the user may not do; `None` if the console only reads, or that is not known yet.
    denied: Option<Vec<RolloutAction>>,
    approval: Option<Arc<StageDiffs>>,
    /// Why the diffs of the stage that waits cannot be shown.
    no_approval: Option<String>,
    /// What an abort would do, once somebody has asked to abort.
    abort: Option<Result<Arc<Reversals>, String>>,
}

/// Adds the controls to a report, with the ids of the diffs that they show.
pub(super) async fn add_to(
    report: &mut RolloutReport,
    viewer: &Viewer,
    live: Live<'_>,
    allows_actions: bool,
) -> Result<(), Problem> {
    let view = &report.view;
    let awaited = if view.has_ended() { None } else { view.awaited() };
    let diffs = match awaited {
        Some(stage) => Some(stage_diffs(viewer, view, stage).await),
        None => None,
    };

    let mut section = Section {
        view,
        address: live.address.page(),
        allows_actions,
        denied: if allows_actions { denied(viewer, view).await } else { None },
        approval: None,
        no_approval: None,
        abort: None,
    };
    match diffs {
        // Without a digest, the stage has ceased to wait since the rollout was read.
        Some(Ok(diffs)) if !diffs.digest.is_empty() => {
            report.diffs_in_controls.extend(diffs.diffs.iter().map(|diff| diff.id.clone()));
            section.approval = Some(diffs);
        }
        Some(Err(problem)) => section.no_approval = Some(problem.text()),
        Some(Ok(_)) | None => {}
    }

    if section.offers(RolloutAction::Abort) && live.address.get("confirm") == "abort" {
        section.abort = Some(reversals(viewer, view).await.map_err(|problem| problem.text()));
    }
    report.controls = section.render()?;
    Ok(())
}

impl Section<'_> {
    fn offers(&self, action: RolloutAction) -> bool {
        let view = self.view;
        let is_paused = view.info.state() == RolloutState::Paused;
        let has_an_effect = match action {
            RolloutAction::Pause => !is_paused,
            RolloutAction::Resume => is_paused || view.is_unattended,
            RolloutAction::Approve | RolloutAction::Abort => true,
            RolloutAction::Unspecified => false,
        };
        let is_permitted = self.denied.as_ref().is_some_and(|denied| !denied.contains(&action));
        is_permitted && has_an_effect && !view.has_ended()
    }
}

/// Returns `None` until the executor has answered.
async fn denied(viewer: &Viewer, view: &View) -> Option<Vec<RolloutAction>> {
    if view.has_ended() || !viewer.has_feature("callers") {
        return Some(Vec::new());
    }

    let request = GetDeniedActionsRequest { rollout_id: view.info.rollout_id.clone() };
    let read = |executor: Arc<Executor>| async move {
        Ok(executor.rollouts.clone().get_denied_actions(request).await?.into_inner())
    };
    match viewer.read_constant(&[&view.info.rollout_id, &view.info.stage], read).await {
        Ok(denied) => Some(denied.actions().collect()),
        Err(Problem::Pending) => None,
        // The executor still refuses the actions that are not permitted.
        Err(_) => Some(Vec::new()),
    }
}

async fn stage_diffs(
    viewer: &Viewer,
    view: &View,
    stage: &RolloutStage,
) -> Result<Arc<StageDiffs>, Problem> {
    let rollout_id = &view.info.rollout_id;
    let request =
        GetStageDiffRequest { rollout_id: rollout_id.clone(), stage: stage_name(stage).into() };
    let key = [rollout_id, stage_name(stage), &stage.digest];
    viewer.read_constant(&key, |executor| StageDiffs::read(executor, request)).await
}

impl StageDiffs {
    async fn read(executor: Arc<Executor>, request: GetStageDiffRequest) -> Result<Self, Status> {
        let stage = request.stage.clone();
        let responses = executor.rollouts.clone().get_stage_diff(request).await?;
        let mut responses: Vec<_> = responses.into_inner().try_collect().await?;

        let mut all = Self { stage, ..Self::default() };
        for parts in responses.chunk_by_mut(|one, next| one.diff_id == next.diff_id) {
            let events: Vec<ExecuteResponse> =
                parts.iter_mut().filter_map(|part| part.event.take()).collect();
            let dry_run = Run::read(&[], &events);

            all.digest.clone_from(&parts[0].digest);
            all.diffs.push(StageDiff {
                id: parts[0].diff_id.clone(),
                clusters: parts[0].clusters.clone(),
                run_id: dry_run.started.run_id.clone(),
                found: DryRunDiff::of(&dry_run),
            });
        }
        Ok(all)
    }

    fn shared_diffs(&self) -> Vec<SharedDiff<'_>> {
        let diffs = self.diffs.iter().map(|diff| SharedDiff {
            clusters: diff.clusters.iter().map(String::as_str).collect(),
            link: Some(Address::of_run(&diff.run_id)),
            found: Ok(&diff.found),
        });
        diffs.collect()
    }

    fn objects_per_diff(&self) -> usize {
        OBJECTS / self.diffs.len().max(1)
    }
}

async fn reversals(viewer: &Viewer, view: &View) -> Result<Arc<Reversals>, Problem> {
    let runs = reversal::runs_to_revert(view);
    let key: Vec<_> = runs.iter().map(|(_, run_id)| *run_id).collect();
    let read = |executor| {
        let owned = runs.iter().map(|&(cluster, run_id)| (cluster.clone(), run_id.to_owned()));
        read_reversals(executor, owned.collect())
    };
    viewer.read_constant(&key, read).await
}

async fn read_reversals(
    executor: Arc<Executor>,
    runs: Vec<(RolloutCluster, String)>,
) -> Result<Reversals, Status> {
    let reading = stream::iter(runs).map(move |(cluster, run_id)| {
        let reading = RunSoFar::read(executor.clone(), run_id, None);
        reading.map_ok(move |so_far| (Reversal::of(&so_far.run()), cluster.name))
    });
    Ok(reversal::grouped(reading.buffered(AT_ONCE).try_collect().await?))
}

/// Joins the first names, and counts the others.
fn named(names: &[String]) -> String {
    some_of(names, NAMED)
}
