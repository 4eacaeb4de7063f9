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
    prepare::{Assumed, Prepared},
    task::DeploymentTask,
    work::{ProjectContext, has_passed},
};
use crate::{
    client::{plan::Plan, rollout, run::Method},
    deployment::{rollout::start::RolledOut, session::Session},
    error::{Error, Exit},
    interrupt::interruptible,
    output::{self, Format, text},
    project::decide::machine::{Deployed, Progress},
    view::{
        changes::MergedChanges,
        project::{DeploymentRollout, Ending, RecordedRun},
    },
};

/// The Lease of a command that was killed expires within this time.
const LOCK_TIMEOUT: Duration = Duration::from_secs(40);
/// A run that takes longer without writing anything has waited for its objects.
const LONGEST_IDLE_RUN: Duration = Duration::from_secs(2);

impl<'a> ProjectContext<'a> {
    /// With `prunes`, the run itself deletes the left-overs.
    pub(super) async fn deploy(&self, position: usize, prunes: bool) -> Deployed {
        let task = &self.tasks[position];
        let began = Instant::now();
        self.carry_out(position, &task.clusters, prunes).await;

        let passed = self.passed_clusters(position);
        let row = self.row(position);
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
        position: usize,
        clusters: &[String],
        prunes: bool,
    ) -> bool {
        let screen = &self.tasks[position].screen;
        screen.show_activity("starting");

        // A deployment that was refused earlier would be refused again for the same reason.
        if self.row(position).ending != Ending::Refused {
            self.row(position).error = None;
            if !self.undeploys(position) {
                self.row(position).notes.clear();
            }
            match self.carry_out_once_unlocked(position, clusters, prunes).await {
                Ok(exit) => self.set_ending(position, exit),
                Err(error) => self.row(position).fail(output::masked(error, screen)),
            }
        }
        screen.end_activity();

        let row = self.row(position);
        if row.ending != Ending::Unchanged && !self.preparer.is_json {
            screen.note(&text::project::ended(&row));
        }
        row.has_succeeded()
    }

    /// Repeats a run that the executor refuses because of a lock. It is prepared anew each time,
    /// since the run that has the lock may change what a chart renders.
    async fn carry_out_once_unlocked(
        &self,
        position: usize,
        clusters: &[String],
        prunes: bool,
    ) -> Result<Exit, Error> {
        let began = Instant::now();
        loop {
            let ended = Box::pin(self.try_to_carry_out(position, clusters, prunes)).await;
            let Some((run_id, pause)) = ended.as_ref().err().and_then(lock_of) else {
                return ended;
            };
            if began.elapsed() >= LOCK_TIMEOUT {
                return ended;
            }

            let task = &self.tasks[position];
            task.screen.say_once(&format!(
                "{} is locked by run {run_id}; waiting up to {} seconds, within which the lock of \
                 a command that was killed expires",
                task.name,
                LOCK_TIMEOUT.as_secs()
            ));
            self.online.stop.run_until_cancelled(tokio::time::sleep(pause)).await;
        }
    }

    fn set_ending(&self, position: usize, exit: Exit) {
        let mut row = self.row(position);
        let of_success = if self.undeploys(position) {
            if row.runs.iter().any(has_results) { Ending::Undeployed } else { Ending::Absent }
        } else if !row.has_written() {
            Ending::Unchanged
        } else if self.is_new(position) {
            Ending::Installed
        } else {
            Ending::Upgraded
        };

        row.exit = exit;
        row.ending = Ending::of(exit, of_success);
    }

    async fn try_to_carry_out(
        &self,
        position: usize,
        clusters: &[String],
        prunes: bool,
    ) -> Result<Exit, Error> {
        let stop = self.online.stop;
        let session = self.session(position, stop);
        let (prepared, is_as_previewed) =
            interruptible(stop, self.current_preparation(position, clusters)).await?;
        let Prepared { mut origin, mut plan, staged, .. } = prepared;
        if origin.takes_over() {
            self.takeovers.borrow_mut().insert(position);
        }

        if !prunes && !self.undeploys(position) && origin.withhold_prune() {
            self.prunes_later.borrow_mut().insert(position);
            plan = session.plan(&mut origin, self.asks).await?;
        }
        self.plans.borrow_mut()[position] = Some(plan.clone());
        if self.is_done_by_killed_command(position, &session, &plan).await {
            return Ok(Exit::Done);
        }

        let mut preview = None;
        if self.asks {
            // The deployments before this one may have changed what it deletes.
            if is_as_previewed && !plan.deletes() {
                preview.clone_from(&self.row(position).preview);
            }
            // A rollout makes dry runs of its own, and tolerates clusters that are down.
            if preview.is_none() && (staged.is_none() || self.online.records.unread.is_empty()) {
                let now = self.dry_run(&session, &plan).await?;
                self.confirm(position, &session, &now.run()).await?;
                preview = Some(now);
            }
        }

        if let Some(staged) = staged {
            if let Some(unchanged) =
                self.proof_of_no_change(position, &session, &plan, preview).await
            {
                return self.execute(position, &session, origin, plan, Some(&unchanged)).await;
            }
            let RolledOut { view, diffs, exit, was_open } =
                staged.roll_out(&session, origin, self.asks).await?;
            self.row(position).rollout = Some(DeploymentRollout { view, diffs, was_open });
            return Ok(exit);
        }

        self.execute(position, &session, origin, plan, preview.as_ref()).await
    }

    /// Reports whether the same command has deployed a task in full before it was killed. Another
    /// run would change nothing, but the executor could then no longer revert the first one.
    async fn is_done_by_killed_command(
        &self,
        position: usize,
        session: &Session<'_>,
        plan: &Plan,
    ) -> bool {
        let is_deployed = self.tasks[position].clusters.iter().all(|cluster| {
            self.left_by_killed_command(position, cluster)
                .is_some_and(|record| record.state() == DeploymentState::Deployed)
        });
        if !self.members[position].is_resumed || !is_deployed {
            return false;
        }

        let Ok(events) = session.preview(plan, Method::Compare, Format::Text).await else {
            return false;
        };
        let compared = RecordedRun { steps: plan.steps.clone(), events };
        !MergedChanges::of(&compared.run()).needs_approval()
    }

    /// Returns a preview if it shows that all clusters have this version and have passed with it. A
    /// single run then replaces the rollout, which would fill the history and notify the webhooks
    /// for nothing. `approved` is the current dry run, if there is one.
    async fn proof_of_no_change(
        &self,
        position: usize,
        session: &Session<'_>,
        plan: &Plan,
        approved: Option<RecordedRun>,
    ) -> Option<RecordedRun> {
        let task = &self.tasks[position];
        let options = plan.header.options.as_ref()?;
        if options.write_always
            || plan.header.clusters.len() < task.clusters.len()
            || !task.clusters.iter().all(|cluster| self.has_passed(task, cluster))
        {
            return None;
        }

        let request = ListRolloutsRequest {
            name: task.name.clone(),
            open: true,
            ..ListRolloutsRequest::default()
        };
        if pin!(rollout::list(self.online.executor, request)).try_next().await.ok()?.is_some() {
            return None;
        }

        let preview = match approved {
            Some(approved) => approved,
            None => RecordedRun {
                steps: Vec::new(),
                events: session.preview(plan, Method::Compare, Format::Text).await.ok()?,
            },
        };
        let needs_approval = MergedChanges::of(&preview.run()).needs_approval();
        if needs_approval { None } else { Some(preview) }
    }

    /// Reports whether a cluster has a task's deployment in full, in a verified revision.
    fn has_passed(&self, task: &DeploymentTask, cluster: &str) -> bool {
        let deployment = self.online.records.find(task.place(), cluster);
        let current = deployment.and_then(|deployment| {
            deployment.revisions.iter().find(|revision| revision.number == deployment.revision)
        });
        self.online.records.is_deployed(task.place(), cluster)
            && current.is_some_and(|revision| !revision.unverified)
    }

    /// Returns the preparation of a task whose needs have run, and whether its preview still holds.
    async fn current_preparation(
        &self,
        position: usize,
        clusters: &[String],
    ) -> Result<(Prepared<'a>, bool), Error> {
        let mut assumed = Assumed::default();
        if clusters.len() < self.tasks[position].clusters.len() {
            assumed.clusters = Some(clusters.to_vec());
        }

        let mut has_changed_need = false;
        for need in self.deployed_before(position) {
            let task = &self.tasks[need];
            let row = self.row(need);
            // An operator that has only now become ready may have created objects too.
            let was_deployed = task
                .clusters
                .iter()
                .all(|cluster| self.online.records.is_deployed(task.place(), cluster));
            has_changed_need |= row.has_written() || !was_deployed;

            for cluster in row.rollout.iter().flat_map(|rollout| &rollout.view.clusters) {
                if !has_passed(cluster) {
                    let cause = format!("it needs {}, which has not passed there", task.name);
                    assumed.unplanned.push(UnplannedCluster { name: cluster.name.clone(), cause });
                }
            }
        }

        let first = self.preparations.borrow_mut()[position].take();
        if let Some(prepared) = first {
            let may_render_differently =
                has_changed_need && (prepared.questions.for_apis || prepared.questions.for_objects);
            if !may_render_differently && assumed.unplanned.is_empty() && assumed.clusters.is_none()
            {
                return Ok((prepared, !has_changed_need));
            }
        }
        Ok((self.preparer.one(&self.tasks[position], assumed).await?, false))
    }
}

/// Returns the run that has the lock and the time after which to try again, if an error says so.
fn lock_of(error: &Error) -> Option<(String, Duration)> {
    let Error::Refused(status) = error else { return None };
    if reason_of(status) != Some(ErrorReason::RunConflict) {
        return None;
    }

    let run_id = status.get_details_error_info()?.metadata.remove("run_id")?;
    Some((run_id, status.get_details_retry_info()?.retry_delay?))
}

fn has_results(recorded: &RecordedRun) -> bool {
    !recorded.run().left_overs.is_empty() || recorded.has_written()
}
