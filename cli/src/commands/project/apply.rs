//! Deploys and undeploys the deployments of a project, each as soon as its turn has come.

use std::{ops::Range, pin::pin};

use futures::TryStreamExt as _;
use switchyard_proto::v1::{ListRolloutsRequest, UnplannedCluster};

use super::{
    drive::drive,
    prepare::{Assumed, Prepared},
    task::{self, DeploymentTask},
    work::{ProjectContext, Prune},
};
use crate::{
    args::Format,
    commands::rollout::RolledOut,
    commands::session::Session,
    error::{Error, Exit},
    interrupt::interruptible,
    model::{
        changes::MergedChanges,
        project::{DeploymentRollout, Ending, RecordedRun},
    },
    plan::Plan,
    project::{
        order::reversed,
        records::Records,
        schedule::{ProjectFailurePolicy, Schedule, Skipped},
    },
    render, rollout,
    run::Method,
};

impl<'a> ProjectContext<'a> {
    /// Deploys the tasks of the file in the order of their needs, and then deletes what has left
    /// the file.
    pub(super) async fn deploy_all(&self) -> Result<(), Error> {
        let in_file = self.tasks.iter().filter(|task| task.at.is_some()).count();
        let removed = in_file..self.tasks.len();
        self.in_order(0..in_file, &self.needs[..in_file], None).await;

        let exits: Vec<_> = (0..in_file).map(|position| self.row(position).exit).collect();
        let is_interrupted = self.online.stop.is_cancelled();
        if self.subcommand.apply.is_atomic() && (is_interrupted || exits.iter().any(has_failed)) {
            self.roll_back_all(in_file).await;
        }

        // Nothing is deleted after a failure, since the failed deployment may have been about to
        // take the objects over, or may still use them.
        if is_interrupted || exits.iter().any(|exit| has_failed(exit) || *exit == Exit::Waiting) {
            for position in removed {
                self.skip(
                    position,
                    Ending::LeftOver,
                    "it is undeployed only once all other deployments have succeeded".into(),
                );
            }
            self.note_postponed_prunes();
            return Ok(());
        }

        if !removed.is_empty() {
            let records = self.read_records().await?;
            let after = reversed(&self.needs_of_removed(removed.clone(), 0));
            self.in_order(removed, &after, Some(&records)).await;
        }
        self.prune_all(in_file).await
    }

    /// Undeploys each task once the tasks that need it are gone. Deployments that have left the
    /// file go first.
    pub(super) async fn undeploy_all(&self) {
        let in_file = self.tasks.iter().filter(|task| task.at.is_some()).count();
        let mut needs = self.needs[..in_file].to_vec();
        for of_removed in self.needs_of_removed(in_file..self.tasks.len(), in_file) {
            needs.push((0..in_file).chain(of_removed).collect());
        }
        self.in_order(0..self.tasks.len(), &reversed(&needs), None).await;
    }

    pub(super) async fn read_records(&self) -> Result<Records, Error> {
        let mut clusters: Vec<_> =
            self.tasks.iter().flat_map(|task| task.clusters.clone()).collect();
        clusters.sort();
        clusters.dedup();
        task::read_records(self.preparer.project, &clusters, self.online.executor).await
    }

    /// Returns for each removed deployment the other removed deployments that it may have needed,
    /// which are those with a lower depth. The positions count from `first`.
    fn needs_of_removed(&self, removed: Range<usize>, first: usize) -> Vec<Vec<usize>> {
        let tasks = &self.tasks[removed];
        tasks
            .iter()
            .map(|task| {
                let lower = (0..tasks.len()).filter(|&other| tasks[other].depth < task.depth);
                lower.map(|other| first + other).collect()
            })
            .collect()
    }

    /// Carries out a range of tasks. The positions in `after` count from the start of the range.
    /// With `records`, a deployment is left alone unless the records still show it as removed.
    async fn in_order(&self, range: Range<usize>, after: &[Vec<usize>], records: Option<&Records>) {
        let stops = self.subcommand.apply.is_atomic() || self.subcommand.flags.stops_on_failure();
        let on_failure = if stops && !self.online.rolls_out {
            ProjectFailurePolicy::Stop
        } else {
            ProjectFailurePolicy::Continue
        };

        self.preparer.screen.begin_progress(range.len() as u64);
        drive(
            Schedule::new(after, self.at_once, on_failure),
            self.online.stop,
            async |offset| self.carry_out_unless_replaced(range.start + offset, records).await,
            |offset, why| self.record_skipped(range.start, offset, why),
        )
        .await;
        self.preparer.screen.end_progress();
    }

    /// Reports whether the tasks that wait for the deployment can go on.
    async fn carry_out_unless_replaced(&self, position: usize, records: Option<&Records>) -> bool {
        if records.is_some_and(|records| !self.is_still_removed(position, records)) {
            self.skip(position, Ending::Absent, "another deployment has its objects now".into());
            return true;
        }
        self.carry_out(position).await
    }

    /// Ends a task that the schedule has skipped. The schedule counts its positions from `first`.
    fn record_skipped(&self, first: usize, offset: usize, why: Skipped) {
        match why {
            Skipped::Withheld { because } => {
                let why = format!("because of {}", self.tasks[first + because].name);
                self.skip(first + offset, Ending::Withheld, why);
            }
            Skipped::Stopped => self.skip(first + offset, Ending::NotStarted, String::new()),
        }
    }

    /// Reports whether a deployment still has to be undeployed. A deployment whose `namespace` has
    /// changed may have the same objects as before, and its new run has then taken the old record
    /// over.
    fn is_still_removed(&self, position: usize, records: &Records) -> bool {
        let task = &self.tasks[position];
        let removed = task::removed(self.preparer.project, &task.clusters, records);
        let is_unread = task.clusters.iter().any(|cluster| records.unread.contains_key(cluster));
        is_unread
            || removed.iter().any(|other| {
                other.name == task.name
                    && other.namespace == task.namespace
                    && other.clusters == task.clusters
            })
    }

    /// Reports whether the tasks that wait for the deployment can go on.
    async fn carry_out(&self, position: usize) -> bool {
        let screen = &self.tasks[position].screen;
        screen.show_activity("starting");

        // A deployment that was refused earlier would be refused again for the same reason.
        if self.row(position).ending != Ending::Refused {
            self.row(position).error = None;
            self.row(position).notes.clear();
            match Box::pin(self.try_to_carry_out(position)).await {
                Ok(exit) => self.set_ending(position, exit),
                Err(error) => self.row(position).fail(render::masked(error, screen)),
            }
        }
        screen.end_activity();

        let row = self.row(position);
        if row.ending != Ending::Unchanged && !self.preparer.is_json {
            screen.note(&render::project::ended(&row));
        }
        row.has_succeeded()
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

    async fn try_to_carry_out(&self, position: usize) -> Result<Exit, Error> {
        let stop = self.online.stop;
        let session = self.session(position, stop);
        let (prepared, is_as_previewed) =
            interruptible(stop, self.current_preparation(position)).await?;
        let Prepared { mut origin, mut plan, staged, .. } = prepared;

        let mut preview = None;
        if self.asks {
            let approved = self.row(position).preview.clone();
            // The deployments before this one may have changed what it deletes.
            let deletes = self.undeploys(position)
                || approved.iter().any(|seen| seen.run().deletions().next().is_some());
            preview = if is_as_previewed && !deletes { approved } else { None };
            // A rollout makes dry runs of its own, and tolerates clusters that are down.
            if preview.is_none() && (staged.is_none() || self.online.records.unread.is_empty()) {
                let mut now = self.dry_run(&session, &plan).await?;
                let unforeseen = now.clone();
                if !self.undeploys(position) {
                    self.foresee_other_deployments(position, &mut now);
                }
                self.confirm(position, &session, &now.run()).await?;
                preview = Some(unforeseen);
            }
        }

        let postpones =
            self.subcommand.apply.is_atomic() || self.prunes.borrow()[position] == Prune::Postponed;
        let is_postponed = postpones && !self.undeploys(position) && origin.withhold_prune();
        self.prunes.borrow_mut()[position] =
            if is_postponed { Prune::Postponed } else { Prune::AsPlanned };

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

        if is_postponed && preview.is_none() {
            plan = session.plan(&mut origin, false).await?;
        }
        self.execute(position, &session, origin, plan, preview.as_ref()).await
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
    async fn current_preparation(&self, position: usize) -> Result<(Prepared<'a>, bool), Error> {
        let mut assumed = Assumed::default();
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
                if cluster.failed || cluster.unknown || cluster.skipped {
                    let cause = format!("it needs {}, which has not passed there", task.name);
                    assumed.unplanned.push(UnplannedCluster { name: cluster.name.clone(), cause });
                }
            }
        }

        let first = self.preparations.borrow_mut()[position].take();
        if let Some(prepared) = first {
            let may_render_differently =
                has_changed_need && (prepared.questions.for_apis || prepared.questions.for_objects);
            if !may_render_differently && assumed.unplanned.is_empty() {
                return Ok((prepared, !has_changed_need));
            }
        }
        Ok((self.preparer.one(&self.tasks[position], assumed).await?, false))
    }
}

fn has_failed(exit: &Exit) -> bool {
    !matches!(exit, Exit::Done | Exit::WithinBudget | Exit::Waiting)
}

fn has_results(recorded: &RecordedRun) -> bool {
    !recorded.run().left_overs.is_empty() || recorded.has_written()
}
