//! The subcommands.

mod console;
mod deploy;
mod drift;
mod get;
mod plan;
mod project;
mod records;
mod registry;
mod render;
mod repair;
mod rollback;
mod rollout;
mod runs;
pub(crate) mod serve;

use tokio_util::sync::CancellationToken;

use crate::{
    args::{self, Apply, Command, Remove, completion, connect},
    deployment::subcommand::{DeployVerb, Subcommand},
    error::{Error, Exit, Result},
    interrupt::interruptible,
    output::Screen,
};

pub(crate) async fn run(
    mut command: Command,
    screen: &Screen,
    stop: &CancellationToken,
) -> Result<Exit> {
    if command.is_for_a_project() {
        return Box::pin(project::run(command, screen, stop)).await;
    }
    interruptible(stop, Box::pin(project::place(&mut command, screen))).await?;

    let deploy = async |verb, flags, apply, remove| {
        Subcommand { verb, flags, apply, remove }.run(screen, stop).await
    };
    let open_history = async |flags: &args::History| {
        interruptible(stop, connect::history(flags, None, screen)).await
    };
    match command {
        Command::Validate { input, offline, output, .. } => {
            interruptible(stop, plan::validate(&input, &offline, output, screen)).await
        }
        Command::Plan { input, offline, output, .. } => {
            interruptible(stop, plan::plan(&input, &offline, output, screen)).await
        }
        Command::Render(flags) => Box::pin(render::run(&flags, screen, stop)).await,
        Command::Get(flags) => get::run(&flags, screen, stop).await,
        Command::Diff { run, apply, drift, .. } if drift.all || run.input.is_only_a_name() => {
            Box::pin(drift::run(&run, &apply, &drift, screen, stop)).await
        }
        Command::Deploy { run, apply, approval, .. } if run.input.is_only_a_name() => {
            Box::pin(repair::run(&run, &apply, &approval, screen, stop)).await
        }
        Command::Diff { run, apply, .. } => {
            deploy(DeployVerb::Diff, run, apply, Remove::default()).await
        }
        Command::Deploy { run, apply, approval, webhooks, .. } => {
            deploy(DeployVerb::Deploy(approval, webhooks), run, apply, Remove::default()).await
        }
        Command::Undeploy { run, remove, approval, .. } => {
            deploy(DeployVerb::Undeploy(approval), run, Apply::default(), remove).await
        }
        Command::Test(flags) => {
            deploy(DeployVerb::Test(flags.logs), flags.into(), Apply::default(), Remove::default())
                .await
        }
        Command::List(flags) => {
            records::run(records::RecordsQuery::List(flags), screen, stop).await
        }
        Command::Status { named, .. } if named.name().is_empty() => Err(Error::Usage(
            "name the deployment, as in `switchyard status NAME`, or a project with --project FILE"
                .into(),
        )),
        Command::Status { named, watch, .. } => {
            records::run(records::RecordsQuery::Status { named, watch }, screen, stop).await
        }
        Command::History { named, .. } => {
            records::run(records::RecordsQuery::History(named), screen, stop).await
        }
        Command::Console(flags) => Box::pin(console::run(&flags, screen, stop)).await,
        Command::Rollback(flags) => rollback::run(&flags, screen, stop).await,
        Command::Rollout(command) => Box::pin(rollout::run(command, screen, stop)).await,
        Command::Runs { filters, history, output } => {
            let executor = open_history(&history).await?;
            let ended = interruptible(stop, runs::list(&executor, &filters, output, screen)).await;
            executor.finish(ended).await
        }
        Command::Report { run, output, history } => {
            let executor = open_history(&history).await?;
            let ended = runs::report(&executor, &run, output, screen, stop).await;
            executor.finish(ended).await
        }
        Command::Watch { run, history, report, output } => {
            let executor = open_history(&history).await?;
            let ended = runs::watch(&executor, &run, report.as_deref(), output, screen, stop).await;
            executor.finish(ended).await
        }
        Command::Cancel { run, reason, history, output } => {
            let executor = open_history(&history).await?;
            let ended =
                runs::cancel(&executor, &run, reason.unwrap_or_default(), output, screen).await;
            executor.finish(ended).await
        }
        Command::Registry(args::Registry::List(flags)) => {
            interruptible(stop, registry::list(&flags, screen)).await
        }
        Command::Registry(args::Registry::Import(flags)) => {
            interruptible(stop, registry::import(&flags, screen)).await
        }
        Command::Serve { .. } => unreachable!("`main` has started the server instead"),
        Command::Completion { shell } => {
            screen.result(&completion::script(shell));
            Ok(Exit::Done)
        }
    }
}
