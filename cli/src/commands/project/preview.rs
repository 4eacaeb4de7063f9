//! Previews all deployments of a project, each as its needs will have left its clusters.

use std::collections::{HashMap, HashSet};

use futures::{StreamExt as _, stream};
use prost::Message as _;
use switchyard_proto::v1::{
    Change, Failure, KeptObject, LeftOver, Outcome, PlanSource, Standing, TargetResult,
    execute_response::Event,
};
use tokio::sync::SetOnce;

use super::{
    prepare::{self, Assumed},
    work::{ProjectContext, Prune},
};
use crate::{
    args::Format,
    error::Error,
    model::{
        names::target_name,
        project::{Ending, RecordedRun},
    },
    plan::Plan,
    project::objects::Provided,
    run::Method,
};

/// The steps that a deployment would write, each with its cluster.
type Written = HashSet<(String, String)>;

impl ProjectContext<'_> {
    /// Gives each row its preview. With the `format` of JSON, the events are printed.
    pub(super) async fn preview_all(
        &self,
        provided: &[Provided],
        method: Method,
        format: Format,
    ) -> Result<(), Error> {
        let written: Vec<_> = self.tasks.iter().map(|_| SetOnce::<Written>::new()).collect();
        let one = async |position: usize| {
            let screen = &self.tasks[position].screen;
            screen.show_activity("previewing");
            let previewed = self.preview(position, provided, &written, (method, format)).await;
            screen.end_activity();
            let results = previewed.iter().flatten().flat_map(|preview| preview.run().targets);
            let writes = results.filter(|result| would_write(result));
            written[position]
                .set(
                    writes
                        .map(|result| (result.step_id.clone(), target_name(result).to_owned()))
                        .collect(),
                )
                .ok();
            match previewed {
                Ok(Some(mut preview)) => {
                    self.foresee_other_deployments(position, &mut preview);
                    self.row(position).set_preview(preview, self.ending_of_a_change(position));
                }
                Ok(None) => {}
                Err(error) => self.row(position).fail(error),
            }
        };
        self.preparer.screen.begin_progress(self.tasks.len() as u64);
        // They start in their order, so a preview that waits for that of a need never keeps it from
        // starting.
        stream::iter(0..self.tasks.len()).for_each_concurrent(self.at_once, one).await;
        self.preparer.screen.end_progress();
        if self.online.stop.is_cancelled() { Err(Error::Interrupted) } else { Ok(()) }
    }

    /// Compares the deployments without showing that, only to find the left-overs whose fate
    /// depends on another deployment.
    pub(super) async fn find_prunes_to_postpone(&self) -> Result<(), Error> {
        let one = async |position: usize| {
            let task = &self.tasks[position];
            if task
                .clusters
                .iter()
                .all(|cluster| self.online.records.find(task.place(), cluster).is_none())
            {
                return;
            }
            let comparing = async {
                let plan = self.plan_for_preview(position).await.ok()??;
                let events = self
                    .session(position, self.online.stop)
                    .preview(&plan, Method::Compare, Format::Text)
                    .await
                    .ok()?;
                Some(RecordedRun { steps: Vec::new(), events })
            };
            match comparing.await {
                Some(mut compared) => self.foresee_other_deployments(position, &mut compared),
                None => self.prunes.borrow_mut()[position] = Prune::Postponed,
            }
        };
        let in_file = (0..self.tasks.len()).filter(|&position| !self.undeploys(position));
        stream::iter(in_file).for_each_concurrent(self.at_once, one).await;
        if self.online.stop.is_cancelled() { Err(Error::Interrupted) } else { Ok(()) }
    }

    fn ending_of_a_change(&self, position: usize) -> Ending {
        if self.undeploys(position) {
            Ending::WouldBeUndeployed
        } else if self.is_new(position) {
            Ending::WouldBeInstalled
        } else {
            Ending::Differs
        }
    }

    fn first_plan(&self, position: usize) -> Option<Plan> {
        self.preparations.borrow()[position].as_ref().map(|prepared| prepared.plan.clone())
    }

    /// Returns `None` for a deployment without a plan.
    async fn preview(
        &self,
        position: usize,
        provided: &[Provided],
        written: &[SetOnce<Written>],
        (method, format): (Method, Format),
    ) -> Result<Option<RecordedRun>, Error> {
        let Some(mut plan) = self.plan_for_preview(position).await? else { return Ok(None) };
        let mut sources = by_cluster(&plan);
        let before = sources.clone();
        for need in self.deployed_before(position) {
            let own = &provided[need];
            let written =
                if own.defines_a_kind_of(&plan) { Some(written[need].wait().await) } else { None };
            for (cluster, source) in &mut sources {
                let changes = |step: &str| {
                    written.is_some_and(|all| all.contains(&(step.to_owned(), cluster.clone())))
                };
                own.add_to(source, (&plan, cluster), &self.tasks[need].name, changes);
            }
        }
        if sources != before && self.online.executor.knows("provided").await {
            plan.sources = grouped(sources);
        } else if sources != before {
            let why = "the server of --executor is too old to preview a deployment with the CRDs \
                       and Namespaces of its needs";
            self.preparer.screen.say_once(why);
        }
        let events =
            self.session(position, self.online.stop).preview(&plan, method, format).await?;
        Ok(Some(RecordedRun { steps: plan.steps, events }))
    }

    async fn plan_for_preview(&self, position: usize) -> Result<Option<Plan>, Error> {
        let Some(plan) = self.first_plan(position) else { return Ok(None) };
        // A rollout goes on without a cluster that is down, and one dry run on all clusters would
        // not.
        let mut assumed = Assumed::default();
        assumed.unplanned = prepare::unread(self.online.records);
        if assumed.unplanned.iter().any(|down| plan.header.clusters.contains(&down.name)) {
            return self
                .preparer
                .one(&self.tasks[position], assumed)
                .await
                .map(|prepared| Some(prepared.plan));
        }
        Ok(Some(plan))
    }

    /// Corrects what a preview says of left-overs whose fate depends on another deployment, and
    /// postpones their prune.
    pub(super) fn foresee_other_deployments(&self, position: usize, preview: &mut RecordedRun) {
        // These go before it, or before a prune that is postponed.
        let goes_first =
            |other: usize| self.tasks[other].at.is_none() || self.needs[other].contains(&position);
        let others_delete =
            (0..self.tasks.len()).any(|other| other != position && goes_first(other));
        for response in &mut preview.events {
            let Some(Event::LeftOver(left_over)) = &mut response.event else { continue };
            let holder = left_over
                .object
                .as_ref()
                .and_then(|object| self.owners.of(&left_over.cluster, object));
            // A preview in which another object would fail deletes nothing, but the run may get
            // further.
            if let Some(holder) = holder.filter(|&holder| holder != position) {
                keep_for(left_over, &self.tasks[holder].name);
            } else if others_delete
                && left_over.kept.as_ref().is_some_and(|kept| kept.reason == "FOREIGN_CONTENTS")
            {
                delete_once_empty(left_over);
            } else {
                continue;
            }
            self.prunes.borrow_mut()[position] = Prune::Postponed;
        }
    }
}

fn would_write(result: &TargetResult) -> bool {
    matches!(result.change(), Change::Created | Change::Configured)
        || matches!(result.standing(), Standing::Absent | Standing::Differs)
}

/// An object that has moved to another deployment must not be deleted on its way there: it may be a
/// claim with data.
fn keep_for(left_over: &mut LeftOver, holder: &str) {
    let message =
        format!("it has moved to deployment {holder}, which takes it with --take-ownership");
    left_over.kept = Some(KeptObject { message, ..KeptObject::default() });
    left_over.set_outcome(Outcome::Unspecified);
    left_over.set_change(Change::Unspecified);
}

/// The contents of a Namespace or a CRD may be those of deployments that are undeployed first. Its
/// own run checks them again.
fn delete_once_empty(left_over: &mut LeftOver) {
    let holds = left_over.kept.take().unwrap_or_default().message;
    let holds = holds.split("; ").next().unwrap_or_default();
    let message = format!("only if it is empty once the other deployments are done; now {holds}");
    left_over.error = Some(Failure { message, ..Failure::default() });
    left_over.set_outcome(Outcome::Succeeded);
    left_over.set_change(Change::Removed);
}

/// Returns the source of each cluster of a plan.
fn by_cluster(plan: &Plan) -> Vec<(String, PlanSource)> {
    let of = |cluster: &String| {
        let source = plan.sources.iter().find(|source| source.clusters.contains(cluster));
        (
            cluster.clone(),
            PlanSource { clusters: Vec::new(), ..source.cloned().unwrap_or_default() },
        )
    };
    plan.header.clusters.iter().map(of).collect()
}

/// Returns equal sources once.
fn grouped(by_cluster: Vec<(String, PlanSource)>) -> Vec<PlanSource> {
    let mut sources = Vec::<PlanSource>::new();
    let mut positions = HashMap::new();
    for (cluster, source) in by_cluster {
        let position = *positions.entry(source.encode_to_vec()).or_insert(sources.len());
        if position == sources.len() {
            sources.push(source);
        }
        sources[position].clusters.push(cluster);
    }
    sources
}
