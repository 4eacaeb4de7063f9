//! `validate`, `plan` and `render` of a project.

use switchyard_proto::v1::{ObjectIdentity, PlanStep};
use tokio_util::sync::CancellationToken;

use crate::{
    args::{self, Input, Offline, Output, PlanFormat, Render, connect},
    client::{connect::Executor, plan::Plan},
    commands::{
        plan::{self, PlanPurpose},
        render::print,
    },
    deployment::{given, session::Recording},
    error::{Error, Exit, Result},
    input::deployment_source::DeploymentSource,
    interrupt::interruptible,
    output::{Screen, json, picture, text},
    project::{
        file::{Extent, Project, ProjectFiles},
        run::{
            prepare::{Online, Preparation, Preparer, RenderTarget},
            task::{self, DeploymentTask, Tasks},
        },
    },
    view::project::Planned,
};

/// A project with the input of its deployments, for a command that writes nothing.
struct LoadedProject<'a> {
    input: &'a Input,
    is_json: bool,
    screen: &'a Screen,
    project: Project,
    clusters: Vec<String>,
    tasks: Vec<DeploymentTask>,
}

pub(super) async fn validate(
    input: &Input,
    flags: &args::ProjectArgs,
    offline: &Offline,
    output: Output,
    screen: &Screen,
) -> Result<Exit> {
    let is_json = output.is_json();
    let read =
        LoadedProject::read(input, flags, offline, PlanPurpose::Validate, is_json, screen).await?;
    let plans = read.plans(RenderTarget::Offline(offline)).await?;

    for (task, plan) in read.tasks.iter().zip(&plans) {
        if let Some(strategy) = read.project.fleet().strategy(&task.clusters) {
            plan::check_stages(&strategy, plan, &task.screen)
                .map_err(|error| Error::Usage(format!("{}: {error}", task.name)))?;
        }
        if is_json {
            task.screen.result(&json::line("header", &plan.header));
        }
    }

    if !is_json {
        screen.result(&text::project::valid(&planned(&read.tasks, &plans), &read.clusters));
    }
    Ok(Exit::Done)
}

pub(super) async fn plan(
    input: &Input,
    flags: &args::ProjectArgs,
    offline: &Offline,
    format: PlanFormat,
    screen: &Screen,
) -> Result<Exit> {
    let is_json = format == PlanFormat::Json;
    let read =
        LoadedProject::read(input, flags, offline, PlanPurpose::Plan, is_json, screen).await?;
    let plans = read.plans(RenderTarget::Offline(offline)).await?;

    if let Some(strategy) = read.project.fleet().strategy(&read.clusters) {
        plan::show_stages(strategy, format, screen);
    }

    let planned = planned(&read.tasks, &plans);
    match (format, &plans[..]) {
        (PlanFormat::Text, [only]) => {
            screen.result(&text::plan_with_variants(&only.header, &only.steps, &only.variants))
        }
        (PlanFormat::Text, _) => screen.result(&text::project::plan(&planned)),
        (PlanFormat::Mermaid, _) => screen.result(&picture::mermaid(&as_steps(&planned))),
        (PlanFormat::Dot, _) => screen.result(&picture::dot(&as_steps(&planned))),
        (PlanFormat::Json, _) => {
            for ((task, plan), planned) in read.tasks.iter().zip(&plans).zip(&planned) {
                screen.result(&json::project::planned(planned));
                task.screen.result(&json::line("header", &plan.header));
                plan.steps.iter().for_each(|step| task.screen.result(&json::line("step", step)));
            }
        }
    }
    Ok(Exit::Done)
}

pub(super) async fn render(
    flags: &Render,
    screen: &Screen,
    stop: &CancellationToken,
) -> Result<Exit> {
    let Render { input, project, without_cluster: offline, output, .. } = flags;
    let is_json = output.is_json();
    let kubeconfig = offline.kubeconfig.as_deref();
    let reading =
        LoadedProject::read(input, project, offline, PlanPurpose::Render, is_json, screen);
    let read = interruptible(stop, reading).await?;

    let has_chart =
        read.tasks.iter().any(|task| matches!(task.inputs.source, DeploymentSource::Chart(_)));
    let plans = if flags.offline || offline.describes_cluster() || !has_chart {
        interruptible(stop, read.plans(RenderTarget::Offline(offline))).await?
    } else {
        let executor = interruptible(
            stop,
            Executor::reading(None, kubeconfig, flags.lock_namespace.as_deref()),
        )
        .await?;
        executor.keep_connections();
        let rendering = async {
            let records = task::read_records(&read.project, &read.clusters, &executor).await?;
            if let Some((cluster, why)) = records.unread.first_key_value() {
                let advice = "--offline renders the charts without a cluster";
                return Err(Error::Cluster(format!(
                    "cluster {cluster} cannot be read: {why}; {advice}"
                )));
            }

            let recording = Recording::default();
            let online = Online {
                executor: &executor,
                records: &records,
                dry_run: false,
                recording,
                rolls_out: false,
                stop,
            };
            read.plans(RenderTarget::Clusters(online)).await
        };
        let ended = interruptible(stop, rendering).await;
        executor.finish(ended).await?
    };

    for (task, plan) in read.tasks.iter().zip(&plans) {
        if !is_json {
            screen.result(&format!("# Deployment: {}", task.name));
        }
        print(plan, *output, if is_json { &task.screen } else { screen });
    }
    Ok(Exit::Done)
}

impl<'a> LoadedProject<'a> {
    async fn read(
        input: &'a Input,
        flags: &args::ProjectArgs,
        offline: &Offline,
        purpose: PlanPurpose,
        is_json: bool,
        screen: &'a Screen,
    ) -> Result<Self> {
        let mut files = ProjectFiles::new(flags.file(), purpose.without_key(), screen);
        let project = Project::read(flags.choice(), Extent::All, &mut files).await?;
        project.report_doubts(input.strict, &mut files)?;
        let clusters = clusters(&project, &input.contexts, offline).await?;

        let reading = Tasks { input, screen, is_json };
        let tasks = reading.read(
            project.choose(&input.selection(), &clusters)?,
            &mut files,
            async |selected, files| {
                project.describe(selected.declared, &selected.clusters, false, files).await
            },
            |_, described, request| {
                request.check_schemas = purpose == PlanPurpose::Validate;
                described.options.add_to(request.options.get_or_insert_default(), false);
                if let DeploymentSource::Chart(chart) = &mut described.source {
                    chart.helm.clone_from(&offline.helm);
                }
            },
        );

        let tasks = tasks.await?;
        project.check_vars(&mut files)?;
        Ok(Self { input, is_json, screen, project, clusters, tasks })
    }

    async fn plans(&self, target: RenderTarget<'_>) -> Result<Vec<Plan>> {
        let planner = connect::planner(self.input).await?;
        let preparer = Preparer {
            project: &self.project,
            planner: &planner,
            target,
            is_json: self.is_json,
            screen: self.screen,
        };

        let is_whole = self.input.selection().is_whole() && self.input.contexts.is_empty();
        let mut plans = Vec::new();
        for preparation in preparer.all(&self.tasks, |_| None, is_whole).await?.each {
            match preparation {
                Preparation::Ready(prepared) => plans.push(prepared.plan),
                Preparation::Idle => {}
                Preparation::Deferred(error) | Preparation::Refused(error) => return Err(error),
            }
        }
        Ok(plans)
    }
}

/// Returns the clusters of the environment: those that `--context` names, or all. If the kubeconfig
/// cannot resolve the patterns, they stand in for their clusters.
async fn clusters(project: &Project, named: &[String], offline: &Offline) -> Result<Vec<String>> {
    let fleet = project.fleet();
    if !named.is_empty() {
        fleet.check_members(named)?;
        return Ok(named.to_vec());
    }

    let names = fleet.names();
    if !names.iter().any(|name| name.contains('*')) {
        return Ok(names);
    }
    let Ok(executor) = Executor::connecting(offline.kubeconfig.as_deref()).await else {
        return Ok(names);
    };
    Ok(given::contexts_of(fleet, &executor).await.unwrap_or(names))
}

fn planned<'t>(tasks: &'t [DeploymentTask], plans: &'t [Plan]) -> Vec<Planned<'t>> {
    tasks
        .iter()
        .zip(plans)
        .map(|(task, plan)| Planned {
            name: &task.name,
            namespace: &task.namespace,
            clusters: &task.clusters,
            needs: task.needs.iter().map(|&need| tasks[need].name.as_str()).collect(),
            steps: &plan.steps,
        })
        .collect()
}

/// Returns the deployments as the steps of a picture.
fn as_steps(planned: &[Planned<'_>]) -> Vec<PlanStep> {
    planned
        .iter()
        .map(|deployment| PlanStep {
            id: deployment.name.into(),
            object: Some(ObjectIdentity {
                name: deployment.name.into(),
                ..ObjectIdentity::default()
            }),
            depends_on: deployment.needs.iter().map(|&need| need.into()).collect(),
            ..PlanStep::default()
        })
        .collect()
}
