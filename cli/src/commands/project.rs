//! The subcommands for a project.

mod deploy;
mod named;
mod offline;
mod report;
mod status;

use tokio_util::sync::CancellationToken;

pub(super) use self::named::place;
use crate::{
    args::{Apply, Command, Remove},
    deployment::subcommand::{DeployVerb, Subcommand},
    error::{Error, Exit, Result},
    interrupt::interruptible,
    output::Screen,
};

pub(super) async fn run(
    command: Command,
    screen: &Screen,
    stop: &CancellationToken,
) -> Result<Exit> {
    let (project, subcommand) = match command {
        Command::Validate { input, project, offline, output } => {
            return interruptible(
                stop,
                offline::validate(&input, &project, &offline, output, screen),
            )
            .await;
        }
        Command::Plan { input, project, offline, output } => {
            return interruptible(stop, offline::plan(&input, &project, &offline, output, screen))
                .await;
        }
        Command::Render(flags) => return offline::render(&flags, screen, stop).await,
        Command::Status { named, project, watch } => {
            return status::run(&named, &project, watch, screen, stop).await;
        }
        Command::Diff { run, project, apply, .. } => {
            let verb = DeployVerb::Diff;
            (project, Subcommand { verb, flags: run, apply, remove: Remove::default() })
        }
        Command::Deploy { run, project, apply, approval, webhooks } => {
            let verb = DeployVerb::Deploy(approval, webhooks);
            (project, Subcommand { verb, flags: run, apply, remove: Remove::default() })
        }
        Command::Undeploy { run, project, remove, approval } => {
            let verb = DeployVerb::Undeploy(approval);
            (project, Subcommand { verb, flags: run, apply: Apply::default(), remove })
        }
        other => unreachable!("{other:?} has no flags for a project"),
    };
    if subcommand.digest().is_some() {
        return Err(Error::Usage(
            "--digest holds one deployment to its preview, and a project has several; leave it \
             out, and answer the question or add --yes"
                .into(),
        ));
    }
    Box::pin(deploy::run(&subcommand, &project, screen, stop)).await
}
