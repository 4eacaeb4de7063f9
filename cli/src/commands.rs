//! The subcommands.

mod calls;
mod chart;
mod deployments;
mod fleet;
mod from_helm;
mod registry;
mod rollback;
mod rollout;
mod runs;
mod session;

use clap::CommandFactory as _;
use switchyard_proto::v1::{self, PlanRequest};
use tokio_util::sync::CancellationToken;

use self::{
    fleet::Fleet,
    session::{Session, Task},
};
use crate::{
    args::{self, Apply, Args, Command, PlanFormat, Remove},
    chart::{Chart, Release},
    connect::{self, Executor, Planner},
    error::{Error, Exit},
    input, kustomize, picture,
    plan::{self, Plan, Refusal},
    render::{self, Screen, json},
};

/// Stands in for name and cluster where nothing is deployed.
const PLACEHOLDER: &str = "default";

pub(crate) async fn run(command: Command, screen: &Screen, stop: &CancellationToken) -> Result<Exit, Error> {
    match command {
        Command::Validate { input, output } => {
            for Plan { header, .. } in interruptible(stop, plan_only(&input, true, output.is_json(), screen)).await?.0 {
                let on = input
                    .fleet
                    .as_ref()
                    .map(|_| render::remark(&format!(" on {}", header.clusters.join(", "))))
                    .unwrap_or_default();
                screen.result(&if output.is_json() {
                    json::line("header", &header)
                } else {
                    render::valid(&header) + &on
                });
            }
            Ok(Exit::Done)
        }
        Command::Plan { input, output } => {
            let (plans, strategy) =
                interruptible(stop, plan_only(&input, false, output == PlanFormat::Json, screen)).await?;
            if plans.len() > 1 && matches!(output, PlanFormat::Mermaid | PlanFormat::Dot) {
                return Err(Error::Usage(
                    "a picture shows one plan, and the fleet has several; choose a cluster with --context".into(),
                ));
            }
            match (strategy, output) {
                (Some(strategy), PlanFormat::Text) => screen.result(&render::rollout::strategy(&strategy)),
                (Some(strategy), PlanFormat::Json) => screen.result(&json::line("strategy", &strategy)),
                _ => {}
            }
            plans.into_iter().for_each(|plan| show_plan(plan, &input, output, screen));
            Ok(Exit::Done)
        }
        Command::Diff { run, apply } => {
            Session::run(&run, (&apply, &Remove::default()), Task::Diff, screen, stop).await
        }
        Command::Deploy { run, apply, approval } => {
            Session::run(&run, (&apply, &Remove::default()), Task::Deploy(approval), screen, stop).await
        }
        Command::Undeploy { run, remove, approval } => {
            Session::run(&run, (&Apply::default(), &remove), Task::Undeploy(approval), screen, stop).await
        }
        Command::Test(flags) => {
            Session::run(&flags.into(), (&Apply::default(), &Remove::default()), Task::Test, screen, stop).await
        }
        Command::List(flags) => deployments::run(deployments::Task::List(flags), screen, stop).await,
        Command::Status { named, watch } => {
            deployments::run(deployments::Task::Status(named, watch), screen, stop).await
        }
        Command::History(named) => deployments::run(deployments::Task::History(named), screen, stop).await,
        Command::Rollback(flags) => rollback::run(&flags, screen, stop).await,
        Command::Rollout(command) => Box::pin(rollout::run(command, screen, stop)).await,
        Command::Runs { filters, history, output } => {
            let executor = interruptible(stop, Executor::history(&history, screen)).await?;
            let ended = interruptible(stop, runs::list(&executor, &filters, output, screen)).await;
            executor.finish(ended).await
        }
        Command::Report { run, output, history } => {
            let executor = interruptible(stop, Executor::history(&history, screen)).await?;
            let ended = runs::report(&executor, &run, output, screen, stop).await;
            executor.finish(ended).await
        }
        Command::Watch { run, history, report, output } => {
            let executor = interruptible(stop, Executor::history(&history, screen)).await?;
            let ended = runs::watch(&executor, &run, report.as_deref(), output, screen, stop).await;
            executor.finish(ended).await
        }
        Command::Cancel { run, reason, history, output } => {
            let executor = interruptible(stop, Executor::history(&history, screen)).await?;
            let ended = runs::cancel(&executor, &run, reason.unwrap_or_default(), output, screen).await;
            executor.finish(ended).await
        }
        Command::Registry(args::Registry::List(flags)) => interruptible(stop, registry::list(&flags, screen)).await,
        Command::Registry(args::Registry::Import(flags)) => interruptible(stop, registry::import(&flags, screen)).await,
        Command::Completion { shell } => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Args::command(), "switchyard", &mut script);
            screen.result(&String::from_utf8_lossy(&script));
            Ok(Exit::Done)
        }
    }
}

fn show_plan(Plan { header, mut steps, .. }: Plan, input: &args::Input, output: PlanFormat, screen: &Screen) {
    match output {
        PlanFormat::Text => {
            for step in steps.iter_mut().filter(|_| input.contexts.is_empty() && input.fleet.is_none()) {
                if let Some(v1::plan_step::Route::Direct(route)) = &mut step.route {
                    route.clusters = vec!["every cluster".into()];
                }
            }
            screen.result(&render::plan(&header, &steps));
        }
        PlanFormat::Mermaid => screen.result(&picture::mermaid(&steps)),
        PlanFormat::Dot => screen.result(&picture::dot(&steps)),
        PlanFormat::Json => {
            screen.result(&json::line("header", &header));
            steps.iter().for_each(|step| screen.result(&json::line("step", step)));
        }
    }
}

/// Ends work that writes nothing at the first interrupt.
async fn interruptible<T>(stop: &CancellationToken, work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    stop.run_until_cancelled(work).await.unwrap_or(Err(Error::Interrupted))
}

/// Reads the files of the input, and builds its kustomize folders.
async fn read(input: &args::Input) -> Result<Vec<v1::File>, Error> {
    if input.is_empty() {
        return Err(Error::Usage("name the input with -f FILE, -f FOLDER, -f -, -k FOLDER or --chart CHART".into()));
    }
    let (folders, paths): (Vec<_>, Vec<_>) =
        input.files.iter().cloned().partition(|it| kustomize::is_kustomization(it));
    let read = tokio::task::spawn_blocking(move || input::read(&paths));
    let mut files = read.await.map_err(|error| Error::System(error.into()))??;
    for folder in folders.iter().chain(&input.kustomize) {
        files.push(kustomize::build(folder).await?);
    }
    Ok(files)
}

fn files_of(request: &PlanRequest) -> Vec<v1::File> {
    let mut all = match request.design.as_ref().and_then(|design| design.source.as_ref()) {
        Some(v1::design::Source::Files(files)) => files.files.clone(),
        _ => Vec::new(),
    };
    if let Some(v1::fleet_input::Source::File(file)) = request.fleet.as_ref().and_then(|it| it.source.as_ref()) {
        all.push(file.clone());
    }
    all
}

fn with_files(request: &PlanRequest, files: Vec<v1::File>) -> PlanRequest {
    let design = v1::Design { source: Some(v1::design::Source::Files(v1::Files { files })) };
    PlanRequest { design: Some(design), ..request.clone() }
}

/// Plans without a kubeconfig, and without the name that manifests need for a deployment.
async fn plan_only(
    input: &args::Input,
    check_schemas: bool,
    is_json: bool,
    screen: &Screen,
) -> Result<(Vec<Plan>, Option<v1::Strategy>), Error> {
    let (chart, files) = match crate::chart::named(input)? {
        Some(reference) => (Some(Chart::fetch(reference, &input.chart, None, None).await?), Vec::new()),
        None => (None, read(input).await?),
    };
    let planner = connect::planner(input).await?;
    let fleet = Fleet::read(input, &planner, is_json, screen).await?;
    let clusters = match &fleet {
        _ if !input.contexts.is_empty() => input.contexts.clone(),
        Some(fleet) => fleet.names(),
        None => vec![PLACEHOLDER.into()],
    };
    // What a percentage comes to depends on the contexts that a pattern matches.
    let strategy =
        fleet.as_ref().filter(|_| !clusters.iter().any(|it| it.contains('*'))).and_then(|it| it.strategy(&clusters));
    let (all, mut plans) = (input.request(files, clusters, input.namespace.clone().unwrap_or_default()), Vec::new());
    for (mut request, overrides) in fleet::variants(fleet.as_ref(), PlanRequest { check_schemas, ..all })? {
        if let Some(chart) = &chart {
            let [name, namespace] =
                [&input.name, &input.namespace].map(|it| it.as_deref().unwrap_or(PLACEHOLDER).to_owned());
            request = with_files(
                &request,
                chart.render(&Release { name, namespace, overrides, ..Release::default() }, screen).await?,
            );
        }
        let mut planned = plan::plan(&planner, request.clone()).await;
        if matches!(&planned, Err(Refusal::Problems(problems)) if problems.iter().any(|it| it.code == "DESIGN_NAME_MISSING"))
        {
            request.name = PLACEHOLDER.into();
            planned = plan::plan(&planner, request.clone()).await;
        }
        plans.push(show_findings(planned, &request, is_json, screen)?);
    }
    Ok((plans, strategy))
}

async fn plan(planner: &Planner, request: &PlanRequest, is_json: bool, screen: &Screen) -> Result<Plan, Error> {
    show_findings(plan::plan(planner, request.clone()).await, request, is_json, screen)
}

/// Shows the problems or warnings of the planner, with the lines of the request's files.
fn show_findings(
    planned: Result<Plan, Refusal>,
    request: &PlanRequest,
    is_json: bool,
    screen: &Screen,
) -> Result<Plan, Error> {
    let files = &files_of(request);
    match planned {
        Ok(plan) => {
            plan.header.warnings.iter().for_each(|warning| screen.note_once(render::warning(warning, files)));
            let mut models = plan.steps.iter().filter_map(|step| step.component.as_ref()).map(|it| &it.model);
            if request.registry == Some(args::all_direct()) && models.any(|model| model != args::DIRECT) {
                screen.say("without --registry, every model is applied directly, with no adapter and no chart");
            }
            Ok(plan)
        }
        Err(Refusal::Status(status)) => Err(Error::Refused(status)),
        Err(Refusal::Problems(problems)) => Err(show_problems(&problems, files, is_json, screen)),
    }
}

fn show_problems(problems: &[v1::Problem], files: &[v1::File], is_json: bool, screen: &Screen) -> Error {
    for problem in problems {
        match is_json {
            true => screen.result(&json::line("problem", problem)),
            false => screen.note(&render::problem(problem, files)),
        }
    }
    Error::Problems(problems.len())
}
