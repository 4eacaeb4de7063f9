//! Deploys or undeploys one deployment of a project.

use std::{
    pin::pin,
    time::{Duration, Instant},
};

use futures::TryStreamExt as _;
use switchyard_proto::v1::{DeploymentState, ListRolloutsRequest, UnplannedCluster};
use switchyard_service::status::{ErrorReason, reason_of};
use tonic_types::StatusExt as _;

use super::{
    active::{ActiveTask, has_passed},
    approval,
    prepare::{Assumed, Prepared, Preparer},
    runs,
};
use crate::{
    client::{plan::Plan, rollout, run::Method},
    deployment::{approval::Terminal, session::Session},
    error::{Error, Exit, Result},
    interrupt::interruptible,
    output::{self, text},
    project::decide::machine::{Deployed, Progress},
    view::{
        changes::MergedChanges,
        project::{Ending, RecordedRun},
    },
};

/// The Lease of a command that was killed expires within this time.
const LOCK_TIMEOUT: Duration = Duration::from_secs(40);
/// A run that takes longer without writing anything has waited for its objects.
const LONGEST_IDLE_RUN: Duration = Duration::from_secs(2);

pub(super) struct Deployer<'a> {
    pub(super) preparer: &'a Preparer<'a>,
    pub(super) tasks: &'a [ActiveTask<'a>],
    /// The terminal on which the user has approved the preview; `None` if nobody is asked.
    pub(super) terminal: Option<&'a Terminal>,
}

impl<'a> Deployer<'a> {
    /// With `prunes`, the run itself deletes the left-overs.
    pub(super) async fn deploy(&self, active: &ActiveTask<'a>, prunes: bool) -> Deployed {
        let task = active.task;
        let began = Instant::now();
        self.carry_out(active, &task.clusters, prunes).await;

        let passed = active.passed_clusters();
        let row = active.row();
        let has_waited =
            task.options().require_ready && (!row.runs.is_empty() || row.rollout.is_some());
        let progress = match row.exit {
            Exit::Done | Exit::WithinBudget if has_waited => Progress::Ready,
            Exit::Done | Exit::WithinBudget => Progress::Applied,
            Exit::Waiting => Progress::Waiting,
            _ => Progress::Failed,
        };

        Deployed {
            progress,
            has_written: row.has_written(),
            has_taken_time: row.has_written() || began.elapsed() > LONGEST_IDLE_RUN,
            missed: task.clusters.iter().filter(|name| !passed.contains(name)).cloned().collect(),
        }
    }

    /// Reports whether the tasks that wait for the deployment can go on.
    pub(super) async fn carry_out(
        &self,
        active: &ActiveTask<'a>,
        clusters: &[String],
        prunes: bool,
    ) -> bool {
        let screen = &active.task.screen;
        screen.show_activity("starting");

        // A deployment that was refused earlier would be refused again for the same reason.
        if active.row().ending != Ending::Refused {
            active.row().error = None;
            if !active.undeploys() {
                active.row().notes.clear();
            }
            match self.carry_out_once_unlocked(active, clusters, prunes).await {
                Ok(exit) => set_ending(active, exit),
                Err(error) => active.row().fail(output::masked(error, screen)),
            }
        }
        screen.end_activity();

        let row = active.row();
        if row.ending != Ending::Unchanged && !active.command.is_json() {
            screen.note(&text::project::ended(&row));
        }
        row.has_succeeded()
    }

    /// Repeats a run that the executor refuses because of another run. It is prepared anew each
    /// time, since the other run may change what a chart renders.
    async fn carry_out_once_unlocked(
        &self,
        active: &ActiveTask<'a>,
        clusters: &[String],
        prunes: bool,
    ) -> Result<Exit> {
        let began = Instant::now();
        loop {
            let ended = Box::pin(self.try_to_carry_out(active, clusters, prunes)).await;
            let conflict = ended.as_ref().err().and_then(Conflict::of);
            let (run_id, pause) = match conflict {
                Some(_) if began.elapsed() >= LOCK_TIMEOUT => return ended,
                Some(Conflict::Locked { run_id, pause }) => (run_id, pause),
                Some(Conflict::OutdatedRendering) => continue,
                None => return ended,
            };

            let task = active.task;
            task.screen.say_once(&format!(
                "{} is locked by run {run_id}; waiting up to {} seconds, within which the lock of \
                 a command that was killed expires",
                task.name,
                LOCK_TIMEOUT.as_secs()
            ));
            active.command.stop.run_until_cancelled(tokio::time::sleep(pause)).await;
        }
    }

    async fn try_to_carry_out(
        &self,
        active: &ActiveTask<'a>,
        clusters: &[String],
        prunes: bool,
    ) -> Result<Exit> {
        let stop = active.command.stop;
        let session = active.session();
        let (prepared, is_as_previewed) =
            interruptible(stop, self.current_preparation(active, clusters)).await?;
        let Prepared { mut origin, mut plan, staged, .. } = prepared;
        if origin.takes_over() {
            active.plans.borrow_mut().takes_over = true;
        }

        if !prunes && !active.undeploys() && origin.withhold_prune() {
            active.plans.borrow_mut().prunes_later = true;
            plan = session.plan(&mut origin, self.terminal.is_some()).await?;
        }
        active.plans.borrow_mut().latest = Some(plan.clone());
        if is_done_by_killed_command(active, &session, &plan).await {
            return Ok(Exit::Done);
        }

        let mut preview = None;
        if let Some(terminal) = self.terminal {
            // The deployments before this one may have changed what it deletes.
            if is_as_previewed && !plan.deletes() {
                preview.clone_from(&active.row().preview);
            }
            // A rollout makes dry runs of its own, and tolerates clusters that are down.
            if preview.is_none() && (staged.is_none() || active.records.before.unread.is_empty()) {
                let events = session.preview(&plan, Method::Execute).await?;
                let now = RecordedRun { steps: plan.steps.clone(), events };
                approval::confirm(active, terminal, &now.run()).await?;
                preview = Some(now);
            }
        }

        if let Some(staged) = staged {
            if let Some(unchanged) = proof_of_no_change(active, &session, &plan, preview).await {
                return runs::execute(active, &session, origin, plan, Some(&unchanged)).await;
            }
            let (rolled_out, exit) = staged.roll_out(&session, origin, self.terminal).await?;
            active.row().rollout = Some(rolled_out);
            return Ok(exit);
        }

        runs::execute(active, &session, origin, plan, preview.as_ref()).await
    }

    /// Returns the preparation of a task whose needs have run, and whether its preview still holds.
    async fn current_preparation(
        &self,
        active: &ActiveTask<'a>,
        clusters: &[String],
    ) -> Result<(Prepared<'a>, bool)> {
        let mut assumed = Assumed::default();
        if clusters.len() < active.task.clusters.len() {
            assumed.clusters = Some(clusters.to_vec());
        }

        let mut has_changed_need = false;
        for &need in &active.deployed_before {
            let task = self.tasks[need].task;
            let row = self.tasks[need].row();
            // An operator that has only now become ready may have created objects too.
            let was_deployed = task
                .clusters
                .iter()
                .all(|cluster| active.records.before.is_deployed(task.place(), cluster));
            has_changed_need |= row.has_written() || !was_deployed;

            for cluster in row.rollout.iter().flat_map(|rollout| &rollout.view.clusters) {
                if !has_passed(cluster) {
                    let cause = format!("it needs {}, which has not passed there", task.name);
                    assumed.unplanned.push(UnplannedCluster { name: cluster.name.clone(), cause });
                }
            }
        }

        let first = active.plans.borrow_mut().first.take();
        if let Some(prepared) = first {
            let may_render_differently =
                has_changed_need && (prepared.questions.for_apis || prepared.questions.for_objects);
            if !may_render_differently && assumed.unplanned.is_empty() && assumed.clusters.is_none()
            {
                return Ok((prepared, !has_changed_need));
            }
        }
        Ok((self.preparer.one(active.task, assumed).await?, false))
    }
}

fn set_ending(active: &ActiveTask<'_>, exit: Exit) {
    let mut row = active.row();
    let of_success = if active.undeploys() {
        if row.runs.iter().any(has_results) { Ending::Undeployed } else { Ending::Absent }
    } else if !row.has_written() {
        Ending::Unchanged
    } else if active.is_new() {
        Ending::Installed
    } else {
        Ending::Upgraded
    };

    row.exit = exit;
    row.ending = Ending::of(exit, of_success);
}

/// Reports whether the same command has deployed a task in full before it was killed. Another
/// run would change nothing, but the executor could then no longer revert the first one.
async fn is_done_by_killed_command(
    active: &ActiveTask<'_>,
    session: &Session<'_>,
    plan: &Plan,
) -> bool {
    let is_deployed = active.task.clusters.iter().all(|cluster| {
        active
            .left_by_killed_command(cluster)
            .is_some_and(|record| record.state() == DeploymentState::Deployed)
    });
    if !active.member.is_resumed || !is_deployed {
        return false;
    }

    let Ok(events) = session.preview(plan, Method::Compare).await else {
        return false;
    };
    let compared = RecordedRun { steps: plan.steps.clone(), events };
    !MergedChanges::of(&compared.run()).needs_approval()
}

/// Returns a preview if it shows that all clusters have this version and have passed with it. A
/// single run then replaces the rollout, which would fill the history and notify the webhooks
/// for nothing. `approved` is the current dry run, if there is one.
async fn proof_of_no_change(
    active: &ActiveTask<'_>,
    session: &Session<'_>,
    plan: &Plan,
    approved: Option<RecordedRun>,
) -> Option<RecordedRun> {
    let task = active.task;
    let options = plan.header.options.as_ref()?;
    if options.write_always
        || plan.header.clusters.len() < task.clusters.len()
        || !task.clusters.iter().all(|cluster| has_verified_revision(active, cluster))
    {
        return None;
    }

    let request = ListRolloutsRequest {
        name: task.name.clone(),
        open: true,
        ..ListRolloutsRequest::default()
    };
    if pin!(rollout::list(active.command.executor, request)).try_next().await.ok()?.is_some() {
        return None;
    }

    let preview = match approved {
        Some(approved) => approved,
        None => RecordedRun {
            steps: Vec::new(),
            events: session.preview(plan, Method::Compare).await.ok()?,
        },
    };
    let needs_approval = MergedChanges::of(&preview.run()).needs_approval();
    if needs_approval { None } else { Some(preview) }
}

/// Reports whether a cluster has a task's deployment in full, in a verified revision.
fn has_verified_revision(active: &ActiveTask<'_>, cluster: &str) -> bool {
    let Some(deployment) = active.records.before.find(active.task.place(), cluster) else {
        return false;
    };
    let current =
        deployment.revisions.iter().find(|revision| revision.number == deployment.revision);
    deployment.state() == DeploymentState::Deployed
        && current.is_some_and(|revision| !revision.unverified)
}

/// A refusal because of another run of the same deployment.
enum Conflict {
    /// The other run has the lock. The next attempt is due after `pause`.
    Locked { run_id: String, pause: Duration },
    /// The other run has ended after the chart was rendered.
    OutdatedRendering,
}

impl Conflict {
    fn of(error: &Error) -> Option<Self> {
        let Error::Refused(status) = error else { return None };
        if reason_of(status) != Some(ErrorReason::RunConflict) {
            return None;
        }

        let mut metadata = status.get_details_error_info()?.metadata;
        if metadata.contains_key("newer_run_id") {
            return Some(Self::OutdatedRendering);
        }

        let run_id = metadata.remove("run_id")?;
        let pause = status.get_details_retry_info()?.retry_delay?;
        Some(Self::Locked { run_id, pause })
    }
}

fn has_results(recorded: &RecordedRun) -> bool {
    !recorded.run().left_overs.is_empty() || recorded.has_written()
}
