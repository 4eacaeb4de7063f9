//! Renders and plans the deployments of a project, and checks them against each other. Nothing is
//! written.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use futures::{StreamExt as _, stream};
use switchyard_planner::{
    chart::{Api, Questions},
    document::At,
};
use switchyard_proto::{
    derived,
    v1::{Existing, Problem, UnplannedCluster},
};
use switchyard_service::helm::message::is_failure_of_a_template;
use tokio::sync::SetOnce;

use super::{
    objects::{ObjectOwners, Provided},
    task::{DeploymentTask, count_problems},
};
use crate::{
    args::Offline,
    client::{
        connect::{Executor, Planner},
        plan::Plan,
    },
    deployment::{Calls, Inputs, origin::Origin, rollout::start::Staged, session::Recording},
    error::{Error, Exit, Result},
    input::deployment_source::DeploymentSource,
    output::{Screen, problems::show_problems},
    project::{
        decide::{order::all_needs, records::Records},
        file::Project,
    },
};

/// Number of deployments that are prepared at once. Each has pipes open while it waits for helm.
pub(super) const AT_ONCE: usize = 16;

pub(crate) struct Preparer<'a> {
    pub(crate) project: &'a Project,
    pub(crate) planner: &'a Planner,
    pub(crate) target: RenderTarget<'a>,
    pub(crate) is_json: bool,
    pub(crate) screen: &'a Screen,
}

/// What charts are rendered for.
#[derive(Clone, Copy)]
pub(crate) enum RenderTarget<'a> {
    Offline(&'a Offline),
    Clusters(Online<'a>),
}

#[derive(Clone, Copy)]
pub(crate) struct Online<'a> {
    pub(crate) executor: &'a Executor,
    /// The records as they were before the command wrote anything.
    pub(crate) records: &'a Records,
    /// Whether the first plan is that of a dry run.
    pub(crate) dry_run: bool,
    pub(crate) recording: Recording,
    pub(crate) rolls_out: bool,
    pub(crate) stop: &'a tokio_util::sync::CancellationToken,
}

pub(crate) struct Prepared<'a> {
    pub(super) origin: Origin<'a>,
    pub(crate) plan: Plan,
    pub(super) staged: Option<Staged>,
    /// What its chart may ask a cluster.
    pub(super) questions: Questions,
    /// The patches and images of the environment that match nothing in this deployment.
    misses: Vec<(At, Problem)>,
}

pub(crate) enum Preparation<'a> {
    Ready(Box<Prepared<'a>>),
    /// Its chart fails, perhaps for lack of an object that one of its needs is yet to create.
    Deferred(Error),
    /// A cluster is in the way. Deployments that do not need this one can go on.
    Refused(Error),
    /// An undeploy leaves it on all of its clusters.
    Idle,
}

/// The result for all tasks of a command.
pub(crate) struct Preparations<'a> {
    pub(crate) each: Vec<Preparation<'a>>,
    pub(super) provided: Vec<Provided>,
}

/// What a chart is told beside what its clusters say.
#[derive(Default)]
pub(super) struct Assumed {
    provided_apis: HashMap<String, BTreeSet<Api>>,
    /// The clusters that a rollout has to do without.
    pub(super) unplanned: Vec<UnplannedCluster>,
    /// The clusters to plan for, if these are not all of the task's.
    pub(super) clusters: Option<Vec<String>>,
}

impl<'a> Preparation<'a> {
    fn ready(&self) -> Option<&Prepared<'a>> {
        if let Self::Ready(prepared) = self { Some(prepared) } else { None }
    }
}

impl<'a> Preparer<'a> {
    /// Fails if the input of any task is invalid. `refusal` returns why a task cannot be carried
    /// out, if that is known already. `is_whole` says whether these are all deployments on all
    /// clusters.
    pub(crate) async fn all(
        &self,
        tasks: &'a [DeploymentTask],
        refusal: impl Fn(&DeploymentTask) -> Option<Error>,
        is_whole: bool,
    ) -> Result<Preparations<'a>> {
        let needs: Vec<_> = tasks.iter().map(|task| task.needs.clone()).collect();
        let provided: Vec<_> = tasks.iter().map(|_| SetOnce::new()).collect();

        self.screen.begin_progress(tasks.len() as u64);
        // Tasks start in their order, so a task that waits for a need never keeps the need from
        // starting.
        let results: BTreeMap<_, _> = stream::iter(0..tasks.len())
            .map(async |position| {
                (position, self.prepare_task(position, tasks, &needs, &provided, &refusal).await)
            })
            .buffer_unordered(AT_ONCE)
            .collect()
            .await;
        self.screen.end_progress();

        let mut preparations = Vec::new();
        let mut problems = 0;
        for (task, result) in tasks.iter().zip(results.into_values()) {
            match result {
                Ok(preparation) => preparations.push(preparation),
                Err(Error::Interrupted) => return Err(Error::Interrupted),
                Err(error) => problems += count_problems(error, &task.screen, self.is_json),
            }
        }
        if problems > 0 {
            return Err(Error::Problems(problems));
        }

        let provided: Vec<_> =
            provided.into_iter().map(|cell| cell.into_inner().unwrap_or_default()).collect();
        let mut problems = self.clashes(tasks, &preparations, &provided);
        if is_whole {
            problems.extend(missed_by_all(tasks, &preparations));
        }

        if problems.is_empty() {
            Ok(Preparations { each: preparations, provided })
        } else {
            Err(show_problems(&problems, &[], self.is_json, self.screen))
        }
    }

    /// Prepares the task at a position, and fills its cell of `provided`, for which the tasks that
    /// need it may be waiting.
    async fn prepare_task(
        &self,
        position: usize,
        tasks: &'a [DeploymentTask],
        needs: &[Vec<usize>],
        provided: &[SetOnce<Provided>],
        refusal: impl Fn(&DeploymentTask) -> Option<Error>,
    ) -> Result<Preparation<'a>> {
        let task = &tasks[position];
        let earlier =
            all_needs(needs, &[position]).into_iter().map(|need| (&tasks[need], &provided[need]));

        task.screen.show_activity("planning");
        let preparation = match refusal(task) {
            Some(error) => Ok(Preparation::Refused(error)),
            None if task.clusters.is_empty() => Ok(Preparation::Idle),
            None => self.first(task, earlier.collect()).await,
        };
        task.screen.end_activity();

        let plan =
            preparation.as_ref().ok().and_then(Preparation::ready).map(|prepared| &prepared.plan);
        provided[position].set(plan.map(Provided::of).unwrap_or_default()).ok();
        preparation
    }

    /// Prepares a task before its `needs` have run.
    async fn first(
        &self,
        task: &'a DeploymentTask,
        needs: Vec<(&DeploymentTask, &SetOnce<Provided>)>,
    ) -> Result<Preparation<'a>> {
        let questions = questions(&task.inputs).await?;

        let mut assumed = Assumed::default();
        let mut has_new_need = false;
        for (need, provided) in needs {
            for cluster in task.clusters.iter().filter(|cluster| need.clusters.contains(cluster)) {
                if let RenderTarget::Clusters(online) = self.target
                    && online.records.is_deployed(need.place(), cluster)
                {
                    continue;
                }
                has_new_need = true;
                if questions.for_apis {
                    assumed
                        .provided_apis
                        .entry(cluster.clone())
                        .or_default()
                        .extend(provided.wait().await.apis(cluster));
                }
            }
        }

        let may_lack_an_object = has_new_need
            && questions.for_objects
            && matches!(self.target, RenderTarget::Clusters(_));
        match self.one(task, assumed).await {
            Ok(prepared) => Ok(Preparation::Ready(Box::new(prepared))),
            Err(Error::Program { what, said })
                if may_lack_an_object && is_failure_of_a_template(&said) =>
            {
                Ok(Preparation::Deferred(Error::Program { what, said }))
            }
            Err(error) if error.exit() == Exit::Refused => Ok(Preparation::Refused(error)),
            Err(error) => Err(error),
        }
    }

    pub(super) async fn one(
        &self,
        task: &'a DeploymentTask,
        assumed: Assumed,
    ) -> Result<Prepared<'a>> {
        let map = self.screen.source_map();
        let mut inputs = task.inputs.clone();
        let questions = questions(&inputs).await?;
        if let Some(clusters) = &assumed.clusters {
            inputs.narrow(clusters);
        }

        let mut staged = None;
        if let RenderTarget::Clusters(online) = self.target {
            staged = self.stages(&mut inputs, assumed.unplanned, online)?;
            find_by_name(task, &mut inputs, online.records);
        }

        if let DeploymentSource::Chart(chart) = &mut inputs.source {
            chart.provided_apis = assumed.provided_apis;
        }
        inputs.request.fleet = task.changes.clone().without_environment().fleet(map);

        let planner = self.planner;
        let mut origin = match self.target {
            RenderTarget::Offline(offline) => inputs.offline_origin(planner, offline).await?,
            RenderTarget::Clusters(Online { executor, stop, .. }) => {
                inputs
                    .origin(Calls {
                        planner,
                        executor,
                        is_json: self.is_json,
                        screen: &task.screen,
                        stop,
                    })
                    .await?
            }
        };

        let misses = self.add_environment(task, &mut origin).await;
        let plan = match self.target {
            RenderTarget::Offline(_) => origin.plan(false, self.is_json, &task.screen).await?,
            RenderTarget::Clusters(online) => {
                // A rollout decides for itself what its runs record.
                if staged.is_none() {
                    online.recording.apply(&mut origin);
                }
                origin.plan(online.dry_run, self.is_json, &task.screen).await?
            }
        };
        Ok(Prepared { origin, plan, staged, questions, misses })
    }

    /// Returns the rollout of a task, and leaves out the clusters that get no plan.
    fn stages(
        &self,
        inputs: &mut Inputs,
        mut unplanned: Vec<UnplannedCluster>,
        online: Online<'_>,
    ) -> Result<Option<Staged>> {
        if !online.rolls_out || matches!(inputs.source, DeploymentSource::Name) {
            return Ok(None);
        }

        let strategy = self.project.fleet().strategy(&inputs.request.clusters).unwrap_or_default();
        // helm needs the cluster to render a chart.
        if matches!(inputs.source, DeploymentSource::Chart(_)) {
            unplanned.extend(unread(online.records));
        }

        let mut seen = BTreeSet::new();
        unplanned.retain(|cluster| {
            let is_staged =
                strategy.stages.iter().any(|stage| stage.clusters.contains(&cluster.name));
            is_staged && seen.insert(cluster.name.clone())
        });
        Staged::of_inputs(inputs, strategy, unplanned).map(Some)
    }

    /// Adds the patches and images of the environment that hit something, and returns the problems
    /// of the others.
    async fn add_environment(
        &self,
        task: &DeploymentTask,
        origin: &mut Origin<'_>,
    ) -> Vec<(At, Problem)> {
        let map = self.screen.source_map();
        let mut misses = Vec::new();
        if task.changes.of_environment().next().is_none() {
            return misses;
        }

        origin.set_fleet(task.changes.fleet(map));
        if !origin.problems(None).await.iter().any(|problem| problem.hits_nothing) {
            return misses;
        }

        // The planner stops at the first group of clusters that has a problem. To ask it again
        // about all groups after each would take quadratic time.
        let mut changes = task.changes.without_groups();
        for mut of_group in task.changes.split() {
            while of_group.of_environment().next().is_some() {
                origin.set_fleet(of_group.fleet(map));
                let dropped =
                    of_group.drop_misses(origin.problems(Some(of_group.clusters())).await);
                if dropped.is_empty() {
                    break;
                }
                misses.extend(dropped);
            }
            changes.join(of_group);
        }
        origin.set_fleet(changes.fleet(map));

        let kept: BTreeSet<_> = changes.of_environment().collect();
        misses.retain(|(at, _)| !kept.contains(at));
        misses
    }

    /// Returns a problem for each object that two deployments hold.
    fn clashes(
        &self,
        tasks: &[DeploymentTask],
        preparations: &[Preparation<'_>],
        provided: &[Provided],
    ) -> Vec<Problem> {
        const MOST: usize = 20;
        let map = self.screen.source_map();

        let mut owners = ObjectOwners::new(provided);
        let mut problems = Vec::new();
        for (position, (task, preparation)) in tasks.iter().zip(preparations).enumerate() {
            let Some((prepared, at)) = preparation.ready().zip(task.at) else { continue };
            for clash in owners.add(position, &prepared.plan) {
                let first = &tasks[clash.first];
                if problems.len() >= MOST
                    || (shares_objects(task)
                        && (shares_objects(first) || task.needs.contains(&clash.first)))
                {
                    continue;
                }

                let why = format!(
                    "{} and {} both have {}; remove it from one, or let {1} need {0} and give it \
                     `existing: share`",
                    first.name, task.name, clash.object
                );
                let mut problem = map.problem("DUPLICATE_OBJECT", at, why);
                map.add_position(&mut problem, first.at.unwrap_or(at));
                problems.push(problem);
            }
        }
        problems
    }
}

fn shares_objects(task: &DeploymentTask) -> bool {
    task.options().existing() == Existing::Share
}

/// Returns the clusters whose records cannot be read.
pub(super) fn unread(records: &Records) -> Vec<UnplannedCluster> {
    records
        .unread
        .iter()
        .map(|(name, cause)| UnplannedCluster { name: name.clone(), cause: cause.clone() })
        .collect()
}

async fn questions(inputs: &Inputs) -> Result<Questions> {
    let DeploymentSource::Chart(chart) = &inputs.source else { return Ok(Questions::default()) };
    Ok(chart.fetch().await?.questions(inputs.groups.iter().flat_map(|group| &group.overrides)))
}

/// Points a request without files at the recorded deployment.
fn find_by_name(task: &DeploymentTask, inputs: &mut Inputs, records: &Records) {
    if !matches!(inputs.source, DeploymentSource::Name) {
        return;
    }

    let mut recorded =
        task.clusters.iter().filter_map(|cluster| records.find(task.place(), cluster));
    if let Some(design) =
        recorded.find(|deployment| deployment.design_id != derived::id(&task.name, ""))
    {
        inputs.request.name.clone_from(&design.design_id);
    }
}

/// Returns the problems of the environment's patches and images that hit nothing in any deployment.
fn missed_by_all(tasks: &[DeploymentTask], preparations: &[Preparation<'_>]) -> Vec<Problem> {
    let all =
        preparations.iter().filter_map(Preparation::ready).flat_map(|prepared| &prepared.misses);
    let mut missed: BTreeMap<_, _> = all.cloned().collect();
    for (task, preparation) in tasks.iter().zip(preparations) {
        let misses = preparation.ready().map_or(&[][..], |prepared| &prepared.misses);
        for at in
            task.changes.of_environment().filter(|at| misses.iter().all(|(missed, _)| missed != at))
        {
            missed.remove(&at);
        }
    }
    missed.into_values().collect()
}
