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

        self.preparer.screen.begin_progress(self.tasks.len() as u64);
        // Previews start in their order, so a preview that waits for a need never keeps the need's
        // preview from starting.
        stream::iter(0..self.tasks.len())
            .for_each_concurrent(self.at_once, |position| {
                self.preview_row(position, provided, &written, method, format)
            })
            .await;
        self.preparer.screen.end_progress();

        if self.online.stop.is_cancelled() { Err(Error::Interrupted) } else { Ok(()) }
    }

    /// Previews one deployment, and fills its cell of `written`, for which the previews of its
    /// dependents may be waiting.
    async fn preview_row(
        &self,
        position: usize,
        provided: &[Provided],
        written: &[SetOnce<Written>],
        method: Method,
        format: Format,
    ) {
        let screen = &self.tasks[position].screen;
        screen.show_activity("previewing");
        let previewed = self.preview(position, provided, written, method, format).await;
        screen.end_activity();

        let results = previewed.iter().flatten().flat_map(|preview| preview.run().targets);
        let writes = results
            .filter(|result| would_write(result))
            .map(|result| (result.step_id.clone(), target_name(result).to_owned()));
        written[position].set(writes.collect()).ok();

        match previewed {
            Ok(Some(mut preview)) => {
                self.foresee_other_deployments(position, &mut preview);
                self.row(position).set_preview(preview, self.ending_of_a_change(position));
            }
            Ok(None) => {}
            Err(error) => self.row(position).fail(error),
        }
    }

    /// Compares the deployments without showing the result, only to find the left-overs whose fate
    /// depends on another deployment.
    pub(super) async fn find_prunes_to_postpone(&self) -> Result<(), Error> {
        let in_file = (0..self.tasks.len()).filter(|&position| !self.undeploys(position));
        stream::iter(in_file)
            .for_each_concurrent(self.at_once, |position| self.postpone_prune_if_needed(position))
            .await;
        if self.online.stop.is_cancelled() { Err(Error::Interrupted) } else { Ok(()) }
    }

    /// Compares one deployment. Its prune is also postponed if the comparison fails.
    async fn postpone_prune_if_needed(&self, position: usize) {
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
        method: Method,
        format: Format,
    ) -> Result<Option<RecordedRun>, Error> {
        let Some(mut plan) = self.plan_for_preview(position).await? else { return Ok(None) };

        let mut sources = by_cluster(&plan);
        let before = sources.clone();
        for need in self.deployed_before(position) {
            let of_need = &provided[need];
            let written = if of_need.defines_a_kind_of(&plan) {
                Some(written[need].wait().await)
            } else {
                None
            };
            for (cluster, source) in &mut sources {
                of_need.add_to(source, &plan, cluster, &self.tasks[need].name, |step| {
                    written.is_some_and(|steps| steps.contains(&(step.to_owned(), cluster.clone())))
                });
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

        // A rollout goes on without a cluster that is down, whereas one dry run on all clusters
        // would fail. So the plan is made again without such clusters.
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
        // Removed deployments and the dependents of this one delete their objects before this one
        // does, if need be by postponing its prune.
        let others_delete = (0..self.tasks.len()).any(|other| {
            other != position
                && (self.tasks[other].at.is_none() || self.needs[other].contains(&position))
        });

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

/// Shows a left-over as kept. An object that has moved to another deployment must not be deleted on
/// its way there, since it may be a PersistentVolumeClaim with data.
fn keep_for(left_over: &mut LeftOver, holder: &str) {
    let message =
        format!("it has moved to deployment {holder}, which takes it with --take-ownership");
    left_over.kept = Some(KeptObject { message, ..KeptObject::default() });
    left_over.set_outcome(Outcome::Unspecified);
    left_over.set_change(Change::Unspecified);
}

/// Shows a Namespace or CRD as deleted, since its contents may belong to deployments that are
/// undeployed first. The run that deletes it checks the contents again.
fn delete_once_empty(left_over: &mut LeftOver) {
    let contents = left_over.kept.take().unwrap_or_default().contents;
    let mut message = "only if it is empty once the other deployments are done".to_owned();
    // An executor of an earlier release does not list them.
    if !contents.is_empty() {
        message += &format!("; now it holds {contents}");
    }

    left_over.error = Some(Failure { message, ..Failure::default() });
    left_over.set_outcome(Outcome::Succeeded);
    left_over.set_change(Change::Removed);
}

/// Returns the source of each cluster of a plan.
fn by_cluster(plan: &Plan) -> Vec<(String, PlanSource)> {
    plan.header
        .clusters
        .iter()
        .map(|cluster| {
            let source = plan.sources.iter().find(|source| source.clusters.contains(cluster));
            (
                cluster.clone(),
                PlanSource { clusters: Vec::new(), ..source.cloned().unwrap_or_default() },
            )
        })
        .collect()
}

/// Merges the clusters that have equal sources.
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
