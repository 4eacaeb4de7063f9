//! `validate`, `plan` and `render` of a project.

use switchyard_proto::v1::{ObjectIdentity, PlanStep};
use tokio_util::sync::CancellationToken;

use crate::{
    args::{self, Input, Offline, Output, PlanFormat, Render, connect},
    client::{connect::Executor, plan::Plan},
    commands::{plan, render::print},
    deployment::session::Recording,
    error::{Error, Exit},
    input::{deployment_source::DeploymentSource, sops::WithoutKey},
    interrupt::interruptible,
    output::{self, Screen, json, picture, text},
    project::{
        file::{Extent, Project, ProjectFiles},
        run::{
            prepare::{Online, Preparation, Preparer, RenderTarget},
            task::{self, DeploymentTask, Tasks},
        },
    },
    view::project::Planned,
};

/// A command that writes nothing.
struct OfflineCommand<'a> {
    input: &'a Input,
    flags: &'a args::ProjectArgs,
    offline: &'a Offline,
    purpose: OfflineVerb,
    is_json: bool,
    screen: &'a Screen,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum OfflineVerb {
    Validate,
    Plan,
    Render,
}

/// A project with the input of its deployments.
struct LoadedProject {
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
) -> Result<Exit, Error> {
    let is_json = output.is_json();
    let reading =
        OfflineCommand { input, flags, offline, purpose: OfflineVerb::Validate, is_json, screen };
    let read = reading.read().await?;
    let plans = reading.plans(&read, RenderTarget::Offline(offline)).await?;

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
) -> Result<Exit, Error> {
    let is_json = format == PlanFormat::Json;
    let reading =
        OfflineCommand { input, flags, offline, purpose: OfflineVerb::Plan, is_json, screen };
    let read = reading.read().await?;
    let plans = reading.plans(&read, RenderTarget::Offline(offline)).await?;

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
                screen.result(&output::json::project::planned(planned));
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
) -> Result<Exit, Error> {
    let Render { input, project, without_cluster: offline, output, .. } = flags;
    let is_json = output.is_json();
    let kubeconfig = flags.without_cluster.kubeconfig.as_deref();
    let reading = OfflineCommand {
        input,
        flags: project,
        offline,
        purpose: OfflineVerb::Render,
        is_json,
        screen,
    };
    let read = interruptible(stop, reading.read()).await?;

    let has_chart =
        read.tasks.iter().any(|task| matches!(task.inputs.source, DeploymentSource::Chart(_)));
    let plans = if flags.offline || offline.describes_cluster() || !has_chart {
        interruptible(stop, reading.plans(&read, RenderTarget::Offline(offline))).await?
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
            reading.plans(&read, RenderTarget::Clusters(online)).await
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

impl<'a> OfflineCommand<'a> {
    async fn read(&self) -> Result<LoadedProject, Error> {
        let &Self { input, flags, is_json, screen, .. } = self;
        let without_key = if self.purpose == OfflineVerb::Render {
            WithoutKey::Fail
        } else {
            WithoutKey::UsePlaceholders
        };
        let mut files = ProjectFiles::new(flags.file(), without_key, screen);
        let project = Project::read(flags.choice(), Extent::All, &mut files).await?;
        project.report_doubts(input.is_strict(), &mut files)?;
        let clusters = self.clusters(&project).await?;

        let reading = Tasks { input, screen, is_json };
        let tasks = reading.read(
            project.choose(&input.selection(), &clusters)?,
            &mut files,
            async |selected, files| {
                project.describe(selected.declared, &selected.clusters, false, files).await
            },
            |_, described, request| {
                request.check_schemas = self.purpose == OfflineVerb::Validate;
                described.options.add_to(request.options.get_or_insert_default(), false);
                if let DeploymentSource::Chart(chart) = &mut described.source {
                    chart.helm.clone_from(&self.offline.helm);
                    chart.kubeconfig.clone_from(&self.offline.kubeconfig);
                }
            },
        );

        let tasks = tasks.await?;
        project.check_vars(&mut files)?;
        Ok(LoadedProject { project, clusters, tasks })
    }

    /// Returns the clusters of the environment. If the kubeconfig cannot resolve the patterns, they
    /// stand in for their clusters.
    async fn clusters(&self, project: &Project) -> Result<Vec<String>, Error> {
        let fleet = project.fleet();
        if !self.input.contexts.is_empty() {
            fleet.check_members(&self.input.contexts)?;
            return Ok(self.input.contexts.clone());
        }

        let names = fleet.names();
        if !names.iter().any(|name| name.contains('*')) {
            return Ok(names);
        }
        let members = async {
            fleet
                .members(
                    Executor::connecting(self.offline.kubeconfig.as_deref())
                        .await
                        .ok()?
                        .all_contexts()
                        .await
                        .ok()?,
                )
                .ok()
        };
        Ok(members.await.unwrap_or(names))
    }

    async fn plans(
        &self,
        read: &LoadedProject,
        target: RenderTarget<'_>,
    ) -> Result<Vec<Plan>, Error> {
        let planner = connect::planner(self.input).await?;
        let preparer = Preparer {
            project: &read.project,
            planner: &planner,
            target,
            is_json: self.is_json,
            screen: self.screen,
        };

        let is_whole = self.input.selection().is_whole() && self.input.contexts.is_empty();
        let mut plans = Vec::new();
        for preparation in preparer.all(&read.tasks, |_| None, is_whole).await?.each {
            match preparation {
                Preparation::Ready(prepared) => plans.push(prepared.plan),
                Preparation::Idle => {}
                Preparation::Deferred(error) | Preparation::Refused(error) => return Err(error),
            }
        }
        Ok(plans)
    }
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
