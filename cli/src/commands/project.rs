//! The subcommands for a project. Each of its deployments is an ordinary one, and these only order
//! them and show them together.
//!
//! [`task`] reads the input of each, and [`prepare`] renders and plans all before anything is
//! written. [`run`](mod@run) then leads from the preview to the summary.

mod apply;
mod drive;
mod offline;
mod prepare;
mod preview;
mod report;
mod revisions;
mod run;
mod status;
mod task;
mod work;

use tokio_util::sync::CancellationToken;

use super::deploy::{DeployVerb, Subcommand};
use crate::{
    args::{Apply, Command, Remove},
    error::{Error, Exit},
    interrupt::interruptible,
    render::Screen,
};

pub(super) async fn run(
    command: Command,
    screen: &Screen,
    stop: &CancellationToken,
) -> Result<Exit, Error> {
    let run_subcommand = async |project, verb, flags, apply, remove| {
        Box::pin(run::run(&Subcommand { verb, flags, apply, remove }, &project, screen, stop)).await
    };
    match command {
        Command::Validate { input, project, offline, output } => {
            interruptible(stop, offline::validate(&input, &project, &offline, output, screen)).await
        }
        Command::Plan { input, project, offline, output } => {
            interruptible(stop, offline::plan(&input, &project, &offline, output, screen)).await
        }
        Command::Render(flags) => offline::render(&flags, screen, stop).await,
        Command::Status { named, project, watch } => {
            status::run(&named, &project, watch, screen, stop).await
        }
        Command::Diff { run, project, apply, .. } => {
            run_subcommand(project, DeployVerb::Diff, run, apply, Remove::default()).await
        }
        Command::Deploy { run, project, apply, approval, webhooks } => {
            run_subcommand(
                project,
                DeployVerb::Deploy(approval, webhooks),
                run,
                apply,
                Remove::default(),
            )
            .await
        }
        Command::Undeploy { run, project, remove, approval } => {
            run_subcommand(project, DeployVerb::Undeploy(approval), run, Apply::default(), remove)
                .await
        }
        other => unreachable!("{other:?} has no flags for a project"),
    }
}
