//! Previews all deployments of a project, each as its needs will have left its clusters.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use futures::{StreamExt as _, stream};
use switchyard_planner::convert::group_sources;
use switchyard_proto::v1::{
    Change, Failure, KeptObject, LeftOver, Outcome, Standing, TargetResult, execute_response::Event,
};
use tokio::sync::SetOnce;

use super::{
    active::ActiveTask,
    command::ProjectCommand,
    declared::DeclarationReader,
    kept::{why_kept, why_spared},
    objects::Provided,
    prepare::{self, Assumed, Preparer},
    search::{found, found_in},
};
use crate::{
    client::{hold::Hold, plan::Plan, plan_sources::by_cluster, run::Method},
    deployment::session::Mode,
    error::{Error, Exit, Result},
    interrupt::interruptible,
    output::{Format, json},
    project::decide::{
        declarations::ClusterObject,
        member::Member,
        removal::{self, Decision, Findings, Found, KeepCause},
    },
    view::{
        names::target_name,
        project::{Ending, RecordedRun},
    },
};

/// The steps that a deployment would write, each with its cluster.
type Written = HashSet<(String, String)>;

pub(super) struct Previewer<'a> {
    pub(super) command: &'a ProjectCommand<'a>,
    pub(super) mode: &'a Mode,
    pub(super) preparer: &'a Preparer<'a>,
    pub(super) declarations: &'a DeclarationReader<'a>,
    pub(super) tasks: &'a [ActiveTask<'a>],
    pub(super) members: &'a [Member],
    /// What each task provides for the others.
    pub(super) provided: &'a [Provided],
}

impl<'a> Previewer<'a> {
    /// Gives each row its preview. If the command only shows the previews, as JSON, their events
    /// are printed.
    pub(super) async fn preview_all(&self) -> Result<()> {
        let &ProjectCommand { flags, screen, stop, .. } = self.command;
        let written: Vec<_> = self.tasks.iter().map(|_| SetOnce::<Written>::new()).collect();

        screen.begin_progress(self.tasks.len() as u64);
        // Previews start in their order, so a preview that waits for a need never keeps the need's
        // preview from starting.
        stream::iter(0..self.tasks.len())
            .for_each_concurrent(flags.concurrency(), |position| {
                self.preview_row(position, &written)
            })
            .await;
        screen.end_progress();

        if stop.is_cancelled() {
            return Err(Error::Interrupted);
        }
        interruptible(stop, self.foresee_removals()).await
    }

    fn prints_events(&self) -> bool {
        self.mode.only_shows() && self.command.is_json()
    }

    /// Previews one deployment, and fills its cell of `written`, for which the previews of its
    /// dependents may be waiting.
    async fn preview_row(&self, position: usize, written: &[SetOnce<Written>]) {
        let active = &self.tasks[position];
        let screen = &active.task.screen;
        screen.show_activity("previewing");
        let previewed = self.preview(active, written).await;
        screen.end_activity();

        let results = previewed.iter().flatten().flat_map(|preview| preview.run().targets);
        let writes = results
            .filter(|result| would_write(result))
            .map(|result| (result.step_id.clone(), target_name(result).to_owned()));
        written[position].set(writes.collect()).ok();

        match previewed {
            Ok(preview) => active.row().preview = preview,
            Err(error) => active.row().fail(error),
        }
    }

    /// Returns `None` for a deployment without a plan.
    async fn preview(
        &self,
        active: &ActiveTask<'a>,
        written: &[SetOnce<Written>],
    ) -> Result<Option<RecordedRun>> {
        let Some(mut plan) = self.plan_for_preview(active).await? else { return Ok(None) };

        let mut sources = by_cluster(&plan);
        let before = sources.clone();
        let needs = &active.deployed_before;
        for &need in needs {
            let of_need = &self.provided[need];
            let written = if of_need.defines_a_kind_of(&plan) || of_need.has_webhooks() {
                Some(written[need].wait().await)
            } else {
                None
            };
            for (cluster, source) in &mut sources {
                of_need.add_to(source, &plan, cluster, &self.tasks[need].task.name, |step| {
                    written.is_some_and(|steps| steps.contains(&(step.to_owned(), cluster.clone())))
                });
                if written.is_some_and(|steps| steps.iter().any(|(_, on)| on == cluster)) {
                    source.provided_webhooks.extend(of_need.webhooks_on(cluster));
                }
            }
        }

        if sources != before {
            plan.sources = group_sources(sources);
        }

        // Whether its left-overs are deleted is known only once all deployments have a preview.
        let prints_now = self.prints_events() && !deletes(active);
        let format = if prints_now { Format::Json } else { Format::Text };
        let method =
            if matches!(self.mode, Mode::Compare) { Method::Compare } else { Method::Execute };

        // An operator that runs already has registered its kinds, so a missing one is a mistake.
        let mut session = active.session();
        session.has_needs &= needs
            .iter()
            .any(|&need| self.tasks[need].is_new() && self.provided[need].has_workloads);

        let events = session.held_preview(&plan, method, format, Hold::Nothing).await?;
        Ok(Some(RecordedRun { steps: plan.steps, events }))
    }

    async fn plan_for_preview(&self, active: &ActiveTask<'a>) -> Result<Option<Plan>> {
        let Some(plan) = active.latest_plan() else { return Ok(None) };

        // A rollout goes on without a cluster that is down, whereas one dry run on all clusters
        // would fail. So the plan is made again without such clusters.
        let mut assumed = Assumed::default();
        assumed.unplanned = prepare::unread(&active.records.before);
        if assumed.unplanned.iter().any(|down| plan.header.clusters.contains(&down.name)) {
            return self
                .preparer
                .one(active.task, assumed)
                .await
                .map(|prepared| Some(prepared.plan));
        }
        Ok(Some(plan))
    }

    /// Corrects what the previews say of left-overs whose fate depends on other deployments, and
    /// ends each row as its preview does.
    async fn foresee_removals(&self) -> Result<()> {
        let mut previews: Vec<_> =
            self.tasks.iter().map(|active| active.row().preview.take()).collect();
        self.foresee_moves(&mut previews);

        let mut all = Vec::new();
        for (active, preview) in self.tasks.iter().zip(&previews) {
            all.push(Some(match preview {
                Some(preview) if deletes(active) && !active.task.options().keep_objects => {
                    found_in(&preview.run())
                }
                _ => Vec::new(),
            }));
        }

        let mut decisions = BTreeMap::new();
        if all.iter().flatten().flatten().any(|found| !found.is_kept) {
            decisions = removal::decide(&Findings {
                members: self.members,
                found: &all,
                unsettled: BTreeSet::new(),
                declarations: &self.declarations.all().await,
                prune_at_most: self.command.subcommand.flags.prune_at_most,
            });
        }

        for (position, preview) in previews.into_iter().enumerate() {
            let Some(preview) = preview else { continue };
            self.end_preview(position, preview, decisions.get(&position), &all);
        }
        Ok(())
    }

    /// Shows the objects as kept that another deployment of the command is to take.
    fn foresee_moves(&self, previews: &mut [Option<RecordedRun>]) {
        if previews.iter_mut().flatten().flat_map(left_overs).next().is_none() {
            return;
        }

        let declarations = self.declarations.own();
        for (position, preview) in previews.iter_mut().enumerate() {
            for left_over in preview.iter_mut().flat_map(left_overs) {
                let object = found(left_over).object;
                let mut declarers = declarations.of(&object);
                if let Some(other) = declarers.find(|declarer| declarer.member != Some(position)) {
                    keep(
                        left_over,
                        format!("it has moved to {other}, which takes it with --take-ownership"),
                    );
                }
            }
        }
    }

    /// `all` has what the previews of all deployments would delete.
    fn end_preview(
        &self,
        position: usize,
        mut preview: RecordedRun,
        decision: Option<&Decision>,
        all: &[Option<Vec<Found>>],
    ) {
        let active = &self.tasks[position];
        let refusal = match decision {
            Some(Decision::Keep(cause)) => why_kept(active, cause),
            Some(Decision::Remove(_)) | None => None,
        };
        // A deployment of the command may get its plan later, once its needs are deployed.
        let is_undecided = matches!(
            decision,
            Some(Decision::Keep(KeepCause::Unplanned(declarer))) if declarer.member.is_some()
        );
        let spare: HashMap<_, _> = match decision {
            Some(Decision::Remove(removal)) => removal.spare.iter().cloned().collect(),
            Some(Decision::Keep(_)) | None => HashMap::new(),
        };

        for left_over in left_overs(&mut preview) {
            let Found { object, is_kept } = found(left_over);
            let reason = left_over.kept.as_ref().map(|kept| kept.reason.as_str());
            let is_full = reason == Some("FOREIGN_CONTENTS");
            let is_in_use = reason == Some("IN_USE");
            let others = || left_overs_of_others(position, all);
            if is_kept {
                continue;
            } else if is_undecided {
                keep(left_over, "it is deleted only once all deployments have a plan".into());
            } else if refusal.is_some() {
                keep(left_over, "nothing of this deployment is deleted".into());
            } else if let Some(cause) = spare.get(&object) {
                keep(left_over, why_spared(cause));
            } else if is_full && others().any(|other| object.contains(other)) {
                delete_once_empty(left_over);
            } else if is_in_use && others().any(|other| may_use(other, &object)) {
                delete_once_unused(left_over);
            }
        }

        count_kept(&mut preview);
        if self.prints_events() && deletes(active) {
            for event in &preview.events {
                active.task.screen.result(&json::object(event));
            }
        }

        let of_change = ending_of_a_change(active);
        let failure = match refusal {
            Some(why) if !is_undecided => Some(why),
            _ if matches!(self.mode, Mode::DryRun) => {
                preview.run().needs_approval_to_adopt().or_else(|| refused_prune(&preview))
            }
            _ => None,
        };
        let mut row = active.row();
        row.set_preview(preview, of_change);
        if let Some(why) = failure {
            row.notes.push(why);
            row.ending = Ending::WouldFail;
            row.exit = Exit::Failed;
        }
    }
}

fn ending_of_a_change(active: &ActiveTask<'_>) -> Ending {
    if active.undeploys() {
        Ending::WouldBeUndeployed
    } else if active.is_new() {
        Ending::WouldBeInstalled
    } else {
        Ending::Differs
    }
}

/// Returns why the executor would refuse the prune, if the files seem to be of another deployment.
fn refused_prune(preview: &RecordedRun) -> Option<String> {
    let is_refused = |left_over: &&LeftOver| {
        left_over.error.is_some()
            && left_over.kept.as_ref().is_some_and(|kept| kept.reason == "IMPLAUSIBLE_PLAN")
    };
    let refused = preview.run().left_overs.into_iter().find(is_refused)?;
    Some(format!("its prune would fail: {}", refused.kept.as_ref()?.message))
}

fn deletes(active: &ActiveTask<'_>) -> bool {
    active.undeploys() || active.plans.borrow().latest.as_ref().is_some_and(Plan::deletes)
}

fn left_overs(preview: &mut RecordedRun) -> impl Iterator<Item = &mut LeftOver> {
    preview.events.iter_mut().filter_map(|response| match &mut response.event {
        Some(Event::LeftOver(left_over)) => Some(left_over),
        _ => None,
    })
}

/// Makes the summary agree with the events, some of which may have been corrected.
fn count_kept(preview: &mut RecordedRun) {
    let staying = left_overs(preview).filter(|left_over| left_over.kept.is_some());
    let staying: Vec<_> =
        staying.filter_map(|left_over| Some(left_over.object.as_ref()?.uid.clone())).collect();

    let mut kept = 0;
    for response in &mut preview.events {
        match &mut response.event {
            Some(Event::LeftOver(left_over)) => kept += u32::from(left_over.kept.is_some()),
            Some(Event::TargetResult(result)) => kept += u32::from(result.kept.is_some()),
            Some(Event::Summary(summary)) if summary.complete => {
                summary.kept = kept;
                let spared = summary.deleted_data.extract_if(.., |deleted| {
                    deleted.object.as_ref().is_some_and(|object| staying.contains(&object.uid))
                });
                summary.deleted_data_count -= spared.count() as u32;
            }
            _ => {}
        }
    }
}

/// Returns the left-overs of the other deployments.
fn left_overs_of_others(
    position: usize,
    all: &[Option<Vec<Found>>],
) -> impl Iterator<Item = &ClusterObject> {
    let others = all.iter().enumerate().filter(move |&(other, _)| other != position);
    others.flat_map(|(_, found)| found.iter().flatten()).map(|found| &found.object)
}

/// Reports whether `user` may use an object: it is on the same cluster, and in the same namespace
/// unless the object is cluster-scoped.
fn may_use(user: &ClusterObject, object: &ClusterObject) -> bool {
    user.cluster == object.cluster
        && (object.namespace.is_empty() || user.namespace == object.namespace)
}

fn would_write(result: &TargetResult) -> bool {
    matches!(result.change(), Change::Created | Change::Configured)
        || matches!(result.standing(), Standing::Absent | Standing::Differs)
}

/// Shows a left-over as kept.
fn keep(left_over: &mut LeftOver, message: String) {
    left_over.error = None;
    left_over.warnings.clear();
    left_over.kept = Some(KeptObject { message, ..KeptObject::default() });
    left_over.set_outcome(Outcome::Unspecified);
    left_over.set_change(Change::Unspecified);
}

/// Shows a Namespace or CRD as deleted, since its contents may belong to deployments that are
/// undeployed first. The run that deletes it checks the contents again.
fn delete_once_empty(left_over: &mut LeftOver) {
    let contents = left_over.kept.take().unwrap_or_default().contents;
    let mut message = "only if it is empty once the other deployments are done".to_owned();
    if !contents.is_empty() {
        message += &format!("; now it holds {contents}");
    }

    delete_on_condition(left_over, message);
}

/// Shows an object as deleted, since its users may belong to deployments that are undeployed first.
/// The run that deletes it checks the users again.
fn delete_once_unused(left_over: &mut LeftOver) {
    let why = left_over.kept.take().unwrap_or_default().message;
    let message = format!("only if it is unused once the other deployments are done; now {why}");
    delete_on_condition(left_over, message);
}

fn delete_on_condition(left_over: &mut LeftOver, message: String) {
    left_over.error = Some(Failure { message, ..Failure::default() });
    left_over.set_outcome(Outcome::Succeeded);
    left_over.set_change(Change::Removed);
}
