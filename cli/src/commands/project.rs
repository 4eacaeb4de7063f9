//! The subcommands for a project. Each deployment of a project is an ordinary deployment, and these
//! subcommands only order the deployments and show them together.
//!
//! [`task`] reads the input of each deployment, and [`prepare`] renders and plans all of them
//! before anything is written. [`run`](mod@run) then leads from the preview to the summary. What
//! is written, deleted or taken back in between is decided by the project's
//! [machine](crate::sources::project::machine), and [`drive`] has the executor carry that out.

mod apply;
mod command;
mod declared;
mod delete;
mod drive;
mod flags;
mod go_back;
mod members;
mod named;
mod objects;
mod offline;
mod others;
mod prepare;
mod preview;
mod readiness;
mod report;
mod run;
mod scope;
mod status;
mod task;
mod work;

use tokio_util::sync::CancellationToken;

pub(super) use self::named::place;
use super::subcommand::{DeployVerb, Subcommand};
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
    Box::pin(run::run(&subcommand, &project, screen, stop)).await
}
