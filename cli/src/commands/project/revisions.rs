//! The runs of a project that need no files, because they deploy a revision: the rollback of
//! `--atomic`, and a postponed prune.

use std::collections::BTreeSet;

use switchyard_proto::v1::{self, Change, DeploymentState, Hooks, StoredPlan};
use tokio_util::sync::CancellationToken;

use super::{
    drive::drive,
    work::{ProjectContext, Prune},
};
use crate::{
    deployment::origin::Origin,
    error::{Error, Exit},
    model::{
        names::{REVISION, ROLLBACK_TO, target_name},
        project::{DeploymentRow, Ending},
    },
    project::{
        order::reversed,
        records::Records,
        schedule::{ProjectFailurePolicy, Schedule},
    },
    revisions::{self, ClusterRevision},
};

impl ProjectContext<'_> {
    /// Rolls back what the first `count` tasks have upgraded, each after the tasks that need it.
    pub(super) async fn roll_back_all(&self, count: usize) {
        if !(0..count).any(|position| has_deployed(&self.row(position))) {
            return;
        }

        let records = self.read_records().await;
        // The interrupt that has caused the rollback must not end it. A second interrupt ends the
        // process.
        let stop = CancellationToken::new();

        self.preparer.screen.begin_progress(count as u64);
        drive(
            Schedule::new(
                &reversed(&self.needs[..count]),
                self.at_once,
                ProjectFailurePolicy::Continue,
            ),
            &stop,
            async |position| {
                self.roll_back_if_deployed(position, &records, &stop).await;
                // A need is rolled back even if this has failed, since the need's new version may
                // be the very reason why this deployment is not ready.
                true
            },
            |_, _| {},
        )
        .await;
        self.preparer.screen.end_progress();
    }

    async fn roll_back_if_deployed(
        &self,
        position: usize,
        records: &Result<Records, Error>,
        stop: &CancellationToken,
    ) {
        if has_deployed(&self.row(position)) {
            let rolled_back = match records {
                Ok(records) => self.roll_back(position, records, stop).await,
                Err(error) => Err(Error::Cluster(error.to_string())),
            };
            self.set_ending_of_rollback(position, rolled_back);
        }
        self.tasks[position].screen.end_activity();
    }

    /// Returns the exit code of the rollback; `None` if there is nothing to go back to.
    async fn roll_back(
        &self,
        position: usize,
        now: &Records,
        stop: &CancellationToken,
    ) -> Result<Option<Exit>, Error> {
        let task = &self.tasks[position];
        let (upgraded, installed): (Vec<_>, Vec<_>) =
            task.clusters.iter().partition(|name| self.was_installed(position, name));
        if !installed.is_empty() {
            let clusters =
                installed.iter().map(|name| name.as_str()).collect::<Vec<_>>().join(", ");
            let advice = format!(
                "`switchyard undeploy {} -e {}` removes it",
                task.name,
                self.preparer.project.environment()
            );
            self.row(position).notes.push(format!(
                "this command has installed it on {clusters}, where it stays; {advice}"
            ));
        }

        let mut former = Vec::new();
        for cluster in upgraded {
            former.extend(self.former_revision(position, cluster, now)?);
        }
        if former.is_empty() {
            return Ok(None);
        }

        let mut session = self.subcommand.session(self.online.executor, &task.screen, stop);
        let numbers: BTreeSet<_> = former.iter().map(|chosen| chosen.revision.number).collect();
        let to = if numbers.len() == 1 {
            format!("{REVISION} {}", former[0].revision.number)
        } else {
            format!("{REVISION}s")
        };
        task.screen.say(&format!(
            "rolling back to {}",
            if numbers.len() == 1 { &to } else { "the former revisions" }
        ));
        session.labels.push((ROLLBACK_TO.into(), to));

        let options = StoredPlan {
            is_rollback: Some(true),
            wait: Some(true),
            ..self.options_for_a_revision(position, false)
        };
        let (mut stored, header) = revisions::plan(&former, options);

        // Objects that were left over before the upgrade, or that it has adopted, are not for its
        // rollback to delete.
        let mut origin = Origin::Stored(stored.clone(), header.clone());
        let preview = self.dry_run(&session, &session.plan(&mut origin, true).await?).await?;
        let preview = preview.run();
        let deletions: BTreeSet<_> = preview
            .deletions()
            .map(|(cluster, object)| [cluster, &object.uid].map(str::to_owned))
            .collect();
        if deletions.is_empty() || !deletions.is_subset(&self.created_without_data(position)) {
            stored.set_prune(v1::Prune::Report);
        }

        let mut origin = Origin::Stored(stored, header);
        let plan = session.plan(&mut origin, false).await?;
        self.execute(position, &session, origin, plan, None).await.map(Some)
    }

    /// Returns the revision that a cluster had before this command; `None` if it still has it.
    fn former_revision<'r>(
        &self,
        position: usize,
        cluster: &'r str,
        now: &'r Records,
    ) -> Result<Option<ClusterRevision<'r>>, Error> {
        let place = self.tasks[position].place();
        let row = self.row(position);
        let of_rollout = row.rollout.as_ref().and_then(|rollout| rollout.view.cluster(cluster));
        if row.rollout.is_some()
            && of_rollout.is_none_or(|progress| progress.failed || progress.skipped)
        {
            return Ok(None);
        }
        if row.rollout.as_ref().is_some_and(|rollout| rollout.was_open) {
            return cannot_roll_back(
                cluster,
                "an earlier command has begun its rollout. `switchyard rollback` goes back",
            );
        }

        let Some((before, deployment)) =
            self.online.records.find(place, cluster).zip(now.find(place, cluster))
        else {
            return cannot_roll_back(cluster, "its record cannot be read");
        };
        let of_runs = row.runs.iter().map(|recorded| recorded.run().started.run_id);
        let mut own_runs = of_runs.chain(
            of_rollout
                .into_iter()
                .flat_map(|progress| &progress.runs)
                .map(|run| run.run_id.clone()),
        );
        if !own_runs.any(|id| id == deployment.run_id) {
            return cannot_roll_back(cluster, "somebody else has deployed it since");
        }

        let former = deployment.revisions.iter().find(|revision| {
            revision.number == before.revision && revision.state() == DeploymentState::Deployed
        });
        match former {
            Some(_) if deployment.revision == before.revision => Ok(None),
            Some(revision) => Ok(Some(ClusterRevision { cluster, deployment, revision })),
            None => cannot_roll_back(
                cluster,
                "no revision has what was deployed before. `switchyard history` lists the \
                 revisions",
            ),
        }
    }

    /// Returns cluster and uid of the objects that the run of a deployment has created.
    /// PersistentVolumes and their claims are left out, since they may hold data by
    /// now.
    fn created_without_data(&self, position: usize) -> BTreeSet<[String; 2]> {
        let row = self.row(position);
        let results = row.runs.iter().flat_map(|recorded| recorded.run().targets);
        let created = results.filter(|result| result.change() == Change::Created);
        let objects =
            created.filter_map(|result| Some((target_name(result), result.object.as_ref()?)));
        let without_data =
            objects.filter(|(_, object)| !object.kind.starts_with("PersistentVolume"));
        without_data.map(|(cluster, object)| [cluster.to_owned(), object.uid.clone()]).collect()
    }

    fn set_ending_of_rollback(&self, position: usize, rolled_back: Result<Option<Exit>, Error>) {
        let mut row = self.row(position);
        match rolled_back {
            Ok(None) => {}
            Ok(Some(Exit::Done)) => row.ending = Ending::RolledBack,
            Ok(Some(exit)) => {
                row.ending = Ending::NotRolledBack;
                row.exit = exit;
            }
            Err(error) => {
                row.fail(error);
                row.ending = Ending::NotRolledBack;
            }
        }
    }

    /// Returns the options for a run of a revision that deletes its left-overs. It may do what the
    /// run of the deployment was allowed to.
    fn options_for_a_revision(&self, position: usize, is_repair: bool) -> StoredPlan {
        let options = self.tasks[position].inputs.request.options.clone().unwrap_or_default();
        let hooks = if is_repair || options.hooks() == Hooks::Never {
            Hooks::Never
        } else {
            Hooks::OnChange
        };
        StoredPlan {
            hooks: hooks.into(),
            force_conflicts: Some(options.force_conflicts),
            recreate_immutable: Some(options.recreate_immutable),
            prune: v1::Prune::Delete.into(),
            on_failure: v1::OnFailure::Continue.into(),
            history_max: Some(options.history_max),
            step_timeout: options.step_timeout,
            ..self.subcommand.flags.for_current_revision(&self.subcommand.apply, is_repair)
        }
    }

    fn has_postponed_prune(&self, position: usize) -> bool {
        let row = self.row(position);
        let has_left_overs = row.runs.iter().any(|recorded| !recorded.run().left_overs.is_empty())
            || row.rollout.is_some();
        self.prunes.borrow()[position] == Prune::Postponed && has_left_overs
    }

    pub(super) fn note_postponed_prunes(&self) {
        for position in (0..self.tasks.len()).filter(|&position| self.has_postponed_prune(position))
        {
            let mut row = self.row(position);
            if row.has_succeeded() && row.ending != Ending::RolledBack {
                row.notes.push(
                    "its left-overs are deleted only once all deployments have succeeded".into(),
                );
            }
        }
    }

    /// Deletes the left-overs that the first `count` tasks have only reported, each after the tasks
    /// that need it.
    pub(super) async fn prune_all(&self, count: usize) -> Result<(), Error> {
        if !(0..count).any(|position| self.has_postponed_prune(position)) {
            return Ok(());
        }

        let records = self.read_records().await?;
        let schedule = Schedule::new(
            &reversed(&self.needs[..count]),
            self.at_once,
            ProjectFailurePolicy::Continue,
        );
        drive(
            schedule,
            self.online.stop,
            async |position| {
                self.prune_if_postponed(position, &records).await;
                true
            },
            |_, _| {},
        )
        .await;
        Ok(())
    }

    async fn prune_if_postponed(&self, position: usize, records: &Records) {
        if !self.has_postponed_prune(position) {
            return;
        }

        let pruned = self.prune(position, records).await;
        let mut row = self.row(position);
        match pruned {
            Ok(Exit::Done) if row.ending == Ending::Unchanged && row.has_written() => {
                row.ending = Ending::Upgraded
            }
            Ok(Exit::Done) => {}
            Ok(exit) => {
                row.ending = Ending::of(exit, Ending::Failed);
                row.exit = exit;
            }
            Err(error) => {
                row.fail(error);
                row.notes.push("it is deployed, but its left-overs are not deleted".into());
            }
        }
    }

    async fn prune(&self, position: usize, records: &Records) -> Result<Exit, Error> {
        let task = &self.tasks[position];
        let mut current = Vec::new();
        for cluster in
            task.clusters.iter().filter(|cluster| self.has_deployed_on(position, cluster))
        {
            let revision = records
                .find(task.place(), cluster)
                .ok_or("has no record that can be read")
                .and_then(|deployment| ClusterRevision::current(cluster, deployment))
                .map_err(|why| {
                    Error::Cluster(format!("on cluster {cluster}, {} {why}", task.name))
                })?;
            current.push(revision);
        }
        if current.is_empty() {
            return Ok(Exit::Done);
        }

        let (stored, header) = revisions::plan(
            &current,
            StoredPlan { wait: Some(false), ..self.options_for_a_revision(position, true) },
        );
        let session = self.session(position, self.online.stop);
        let mut origin = Origin::Stored(stored, header);

        let plan = session.plan(&mut origin, true).await?;
        let preview = self.dry_run(&session, &plan).await?;
        if preview.run().left_overs.is_empty() {
            return Ok(Exit::Done);
        }

        self.confirm(position, &session, &preview.run()).await?;
        // Without a question, the run itself says why an object stays.
        if self.asks {
            return self.execute(position, &session, origin, plan, Some(&preview)).await;
        }
        let plan = session.plan(&mut origin, false).await?;
        self.execute(position, &session, origin, plan, None).await
    }

    /// Reports whether a task has deployed on a cluster. A rollout may have passed without some of
    /// its clusters.
    fn has_deployed_on(&self, position: usize, cluster: &str) -> bool {
        let row = self.row(position);
        row.rollout
            .as_ref()
            .is_none_or(|rollout| rollout.view.cluster(cluster).is_some_and(has_passed))
    }
}

fn has_deployed(row: &DeploymentRow) -> bool {
    matches!(row.ending, Ending::Installed | Ending::Upgraded | Ending::WithinBudget)
}

fn has_passed(cluster: &v1::RolloutCluster) -> bool {
    !cluster.failed && !cluster.unknown && !cluster.skipped
}

fn cannot_roll_back<T>(cluster: &str, why: &str) -> Result<T, Error> {
    Err(Error::Cluster(format!("it keeps the new version: on cluster {cluster}, {why}")))
}
