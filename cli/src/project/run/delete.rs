//! Finds what the prune or the undeploy of a project's deployment would delete, and has the
//! executor delete as much of that as the machine allows.

use std::collections::BTreeSet;

use switchyard_proto::v1::{
    self, FollowUpPrune, Outcome, SparedObject, StoredPlan, follow_up::Action,
};

use super::work::ProjectContext;
use crate::{
    client::{
        plan::Plan,
        revisions::{self, ClusterRevision},
        run::Method,
    },
    deployment::{origin::Origin, session::Session},
    error::{Error, Exit},
    output::{Format, text},
    project::decide::{
        declarations::ClusterObject,
        ownership::{Departure, Ownership},
        removal::{Found, KeepCause, Removal, SpareCause},
    },
    view::{
        names::some_of,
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

fn object_on(cluster: &str, object: &v1::ObjectRef) -> ClusterObject {
    let v1::ObjectRef { api_version, kind, namespace, name, .. } = object.clone();
    ClusterObject { cluster: cluster.to_owned(), api_version, kind, namespace, name }
}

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

impl ProjectContext<'_> {
    /// Returns why nothing of a deployment is deleted, unless another deployment reports the cause.
    pub(super) fn why_kept(&self, position: usize, cause: &KeepCause) -> Option<String> {
        let task = &self.tasks[position];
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
                self.rules.prune_at_most.unwrap_or_default()
            ),
        })
    }

    pub(super) fn record_kept(&self, position: usize, cause: &KeepCause) {
        if let Some(why) = self.why_kept(position, cause) {
            return self.fail_removal(position, Error::Cluster(why));
        }

        match cause {
            KeepCause::NotSearched => {}
            KeepCause::Skipped(why) if self.undeploys(position) => {
                self.record_skipped(position, *why);
            }
            _ if self.tasks[position].at.is_none() => {
                let why = "it is undeployed only once all other deployments have succeeded";
                self.skip(position, Ending::LeftOver, why.into());
            }
            _ if self.undeploys(position) => self.skip(position, Ending::NotStarted, String::new()),
            _ => self.note_left_overs(position),
        }
    }

    fn note_left_overs(&self, position: usize) {
        let mut row = self.row(position);
        let has_left_overs = row.runs.iter().any(|recorded| !recorded.run().left_overs.is_empty())
            || row.rollout.is_some();
        if has_left_overs && row.has_succeeded() && self.prunes_later.borrow().contains(&position) {
            let note = "its left-overs are deleted only once all deployments have succeeded";
            row.notes.push(note.into());
        }
    }

    fn fail_removal(&self, position: usize, error: Error) {
        let mut row = self.row(position);
        if self.undeploys(position) {
            return row.fail(error);
        }

        row.fail(error);
        row.exit = row.exit.max(Exit::Failed);
        row.ending = Ending::of(row.exit, Ending::Failed);
        row.notes.push("it is deployed, but its left-overs are not deleted".into());
    }

    pub(super) async fn search(&self, position: usize) -> Option<Vec<Found>> {
        let task = &self.tasks[position];
        let deletes_nothing = task.options().keep_objects
            || task.clusters.is_empty()
            || self.row(position).ending == Ending::Refused;
        if deletes_nothing {
            return Some(Vec::new());
        }

        let is_before_its_run = self.preparations.borrow()[position].is_some();
        if is_before_its_run && !self.undeploys(position) {
            // The run reports whatever keeps the comparison from working.
            return self.search_before_the_run(position).await.ok();
        }

        let searched = if self.undeploys(position) {
            self.search_all_objects(position).await
        } else {
            self.search_after_the_run(position).await
        };
        searched.map_err(|error| self.fail_removal(position, error)).ok()
    }

    async fn search_before_the_run(&self, position: usize) -> Result<Vec<Found>, Error> {
        let plan = self.plans.borrow()[position].clone().unwrap_or_default();
        if self.is_new(position) || !plan.deletes() {
            return Ok(Vec::new());
        }
        self.compare(position, &plan).await
    }

    async fn search_all_objects(&self, position: usize) -> Result<Vec<Found>, Error> {
        let request = self.preparations.borrow()[position]
            .as_ref()
            .and_then(|prepared| prepared.origin.request_for_a_search());
        let Some(mut request) = request else { return Ok(Vec::new()) };

        let (found, gap) = self.search_with(position, request.clone()).await?;
        if gap.is_none() || self.is_new(position) {
            return Ok(found);
        }

        // If the record may lack some kinds, the executor searches all of them only for a prune.
        let options = request.options.get_or_insert_default();
        options.set_prune(v1::Prune::Delete);
        options.allow_prune_all = true;
        let (found, gap) = self.search_with(position, request).await?;
        let Some(why) = gap else { return Ok(found) };

        // The undeploy might find an object that was missed here, and delete it although another
        // deployment declares it.
        let task = &self.tasks[position];
        Err(Error::Cluster(format!(
            "it is not undeployed, because not all its objects are known: {why}. Repeat the \
             command, or remove what can be found with `switchyard undeploy {} -n {} --context {}`",
            task.name,
            task.namespace,
            task.clusters.join(",")
        )))
    }

    /// Returns the left-overs of a plan without objects, and why there may be more.
    async fn search_with(
        &self,
        position: usize,
        request: v1::PlanRequest,
    ) -> Result<(Vec<Found>, Option<String>), Error> {
        let plan = crate::client::plan::plan(self.preparer.planner, request).await?;
        let session = self.session(position, self.online.stop);
        let events = session.preview(&plan, Method::Compare, Format::Text).await?;

        let run = Run::read(&[], &events);
        Ok((found_in(&run), run.search_gap().map(str::to_owned)))
    }

    async fn search_after_the_run(&self, position: usize) -> Result<Vec<Found>, Error> {
        if !self.prunes_later.borrow().contains(&position) {
            return Ok(Vec::new());
        }
        // If the record may lack some kinds, the executor searches all of them only for a prune.
        let prune = match self.row(position).runs.first().map(RecordedRun::run) {
            Some(run) if run.search_gap().is_none() => return Ok(found_in(&run)),
            Some(_) => v1::Prune::Delete,
            None => v1::Prune::Report,
        };

        // Unlike the plan, the revisions can leave out the clusters that a rollout has not reached.
        let clusters = self.passed_clusters(position);
        let plan = match self.current_revisions(position, &clusters, prune).await {
            Ok((stored, header)) => Plan::stored(stored, header),
            Err(_) => self.plans.borrow()[position].clone().unwrap_or_default(),
        };
        self.compare(position, &plan).await
    }

    async fn compare(&self, position: usize, plan: &Plan) -> Result<Vec<Found>, Error> {
        let session = self.session(position, self.online.stop);
        let events = session.preview(plan, Method::Compare, Format::Text).await?;

        // The prune might find an object that was missed here, and delete it although another
        // deployment declares it.
        let run = Run::read(&[], &events);
        match run.search_gap() {
            None => Ok(found_in(&run)),
            Some(gap) => Err(Error::Cluster(format!(
                "not all its left-overs are known: {gap}. Repeat the command"
            ))),
        }
    }

    /// Reports whether the removals that wait for this one can go on.
    pub(super) async fn remove(&self, position: usize, removal: Removal) -> bool {
        if self.undeploys(position) {
            return self.undeploy(position, &removal.clusters).await;
        }

        for (object, cause) in &removal.spare {
            self.row(position).notes.push(format!("{object} stays, because {}", why_spared(cause)));
        }
        if removal.delete.is_empty() {
            return true;
        }

        match self.prune(position, &removal).await {
            Ok(Exit::Done) => {
                let mut row = self.row(position);
                if row.ending == Ending::Unchanged && row.has_written() {
                    row.ending = Ending::Upgraded;
                }
            }
            Ok(exit) => {
                let mut row = self.row(position);
                row.ending = Ending::of(exit, Ending::Failed);
                row.exit = exit;
            }
            Err(error) => self.fail_removal(position, error),
        }
        self.row(position).has_succeeded()
    }

    async fn prune(&self, position: usize, removal: &Removal) -> Result<Exit, Error> {
        let session = self.session(position, self.online.stop);
        self.confirm_deletions(position, &session, removal).await?;

        // The executor then deletes nothing if it finds more than the machine has decided on.
        let most = if self.rules.prune_at_most.is_some() {
            removal.number_to_delete().max(1)
        } else {
            removal.delete.len()
        };
        let prune_at_most = Some(most.try_into().unwrap_or(u32::MAX));

        let own_run = self.row(position).runs.first().map(|recorded| recorded.run().started.run_id);
        if let Some(run_id) = own_run
            && self.has_follow_ups
        {
            let action = Action::Prune(FollowUpPrune {
                spare: removal.spare.iter().map(|(object, _)| spared(object)).collect(),
                prune_at_most,
                allow_prune_all: Some(self.subcommand.flags.allow_prune_all),
            });
            return self.follow_up(position, &session, run_id, action).await;
        }

        if removal.spare.iter().any(|(_, cause)| *cause != SpareCause::Unsettled) {
            let why = "nothing is deleted, because an object has to stay, and to prune around \
                       it after a deployment without stages takes a store; give --store";
            return Err(Error::Cluster(why.into()));
        }
        let (stored, header) =
            self.current_revisions(position, &removal.clusters, v1::Prune::Delete).await?;
        let mut origin = Origin::Stored(StoredPlan { prune_at_most, ..stored }, header);
        let plan = session.plan(&mut origin, false).await?;
        self.execute(position, &session, origin, plan, None).await
    }

    /// Asks once more if a prune would delete an object that the user has not approved.
    async fn confirm_deletions(
        &self,
        position: usize,
        session: &Session<'_>,
        removal: &Removal,
    ) -> Result<(), Error> {
        if !self.asks {
            return Ok(());
        }

        let preview = self.row(position).preview.clone();
        let preview = preview.as_ref().map(RecordedRun::run).unwrap_or_default();
        let approved: BTreeSet<_> =
            preview.deletions().map(|(cluster, object)| object_on(cluster, object)).collect();
        let unseen: Vec<_> = removal
            .delete
            .iter()
            .filter(|found| !found.is_kept && !approved.contains(&found.object))
            .map(|found| text::remark(&format!("- DELETE {}", found.object)))
            .collect();
        if unseen.is_empty() {
            return Ok(());
        }
        self.ask_again(position, session, &unseen.join("\n")).await
    }

    /// Returns the plan of the revisions that some clusters have now, as a repair.
    async fn current_revisions(
        &self,
        position: usize,
        clusters: &[String],
        prune: v1::Prune,
    ) -> Result<(StoredPlan, v1::PlanHeader), Error> {
        let task = &self.tasks[position];
        let records = self.records_after_deploying().await?;

        let mut current = Vec::new();
        for cluster in clusters {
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
            return Err(Error::Cluster(format!("{} has passed on no cluster", task.name)));
        }

        let options = self.options_for_a_revision(position, true, prune);
        Ok(revisions::plan(&current, StoredPlan { wait: Some(false), ..options }))
    }

    async fn undeploy(&self, position: usize, clusters: &[String]) -> bool {
        let task = &self.tasks[position];
        match self.has_been_replaced(position).await {
            Ok(false) => {}
            Ok(true) => {
                self.skip(
                    position,
                    Ending::Absent,
                    "another deployment has its objects now".into(),
                );
                return true;
            }
            Err(error) => {
                self.row(position).fail(error);
                return false;
            }
        }

        let has_succeeded = clusters.is_empty() || self.carry_out(position, clusters, false).await;
        let unsettled: Vec<_> =
            task.clusters.iter().filter(|cluster| !clusters.contains(cluster)).collect();
        if !unsettled.is_empty() {
            self.row(position).notes.push(format!(
                "it stays on {}, where not all deployments have succeeded",
                some_of(&unsettled, 4)
            ));
        }

        if has_succeeded && let Err(error) = self.leave_to_other_environments(position).await {
            self.row(position).fail(error);
            return false;
        }
        has_succeeded || self.row(position).runs.last().is_some_and(keeps_only_namespaces)
    }

    /// Reports whether a deployment that has left the file no longer has a record. A deployment
    /// whose `namespace` has changed may have the same objects as before, and its new run has then
    /// taken the old record over.
    async fn has_been_replaced(&self, position: usize) -> Result<bool, Error> {
        let task = &self.tasks[position];
        if task.at.is_some() || self.subcommand.operation() == v1::Operation::Undeploy {
            return Ok(false);
        }

        let project = self.preparer.project;
        let records = self.records_after_deploying().await?;
        let ownership = Ownership { owner: project.owner(), records, likenesses: self.likenesses };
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
    async fn leave_to_other_environments(&self, position: usize) -> Result<(), Error> {
        let task = &self.tasks[position];
        for (cluster, departure) in &task.departures {
            let Departure::Leave(labels) = departure else { continue };
            let clusters = std::slice::from_ref(cluster);
            let (stored, header) =
                self.current_revisions(position, clusters, v1::Prune::Never).await?;

            let mut session = self.session(position, self.online.stop);
            session.labels.extend(labels.clone());
            let plan = Plan::stored(StoredPlan { history_max: None, ..stored }, header);
            let events = session.preview(&plan, Method::Execute, Format::Text).await?;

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
}

fn spared(object: &ClusterObject) -> SparedObject {
    let ClusterObject { cluster, api_version, kind, namespace, name } = object.clone();
    SparedObject { cluster, api_version, kind, namespace, name }
}
