//! `switchyard rollout`.

mod abort;

use futures::{StreamExt as _, TryStreamExt as _};
use switchyard_proto::v1::{self, FailedClusters};
use switchyard_service::status::{ErrorReason, reason_of};
use tokio_util::sync::CancellationToken;

use crate::{
    args::{Abort, Need, RolloutRefArgs, RolloutSubcommand, Steering, connect},
    client::{connect::Executor, rollout},
    deployment::{
        approval::{Stdin, Terminal},
        rollout::{follow::RolloutFollower, report},
    },
    error::{Error, Exit, Result},
    interrupt::interruptible,
    output::{
        self, Format, Screen,
        html::file::{ReportFile, page_name},
        json, text,
    },
    view::rollout::View,
};

pub(super) async fn run(
    command: RolloutSubcommand,
    screen: &Screen,
    stop: &CancellationToken,
) -> Result<Exit> {
    let (name, format) = match &command {
        RolloutSubcommand::List { .. } => ("", Format::Text),
        RolloutSubcommand::Report { rollout, .. } => (rollout.as_str(), Format::Text),
        RolloutSubcommand::Status(flags)
        | RolloutSubcommand::Watch { flags, .. }
        | RolloutSubcommand::Pause { flags, .. } => (flags.rollout.as_str(), flags.output.format),
        RolloutSubcommand::Approve { flags, .. }
        | RolloutSubcommand::Resume { flags, .. }
        | RolloutSubcommand::Abort(Abort { flags, .. }) => {
            (flags.rollout.as_str(), flags.output.format)
        }
    };
    let executor = interruptible(stop, executor_for(&command, screen)).await?;
    let ended = async {
        if let RolloutSubcommand::List { name, active, max, output, .. } = &command {
            let request = v1::ListRolloutsRequest {
                name: name.get().unwrap_or_default().to_owned(),
                open: *active,
                ..Default::default()
            };
            return interruptible(stop, list(&executor, request, *max, output.is_json(), screen))
                .await;
        }
        let id = interruptible(stop, rollout::resolve(&executor, name)).await?;
        let view = match interruptible(stop, rollout::get(&executor, &id, screen)).await {
            Err(Error::Refused(status))
                if reason_of(&status) == Some(ErrorReason::StoreUnreadable) =>
            {
                if matches!(
                    command,
                    RolloutSubcommand::Abort(Abort { keep: true, dry_run: false, .. })
                ) {
                    return abort::unreadable(&executor, id, format, screen).await;
                }
                screen.say(&format!(
                    "if the key is lost, `switchyard rollout abort --keep {id}` deletes the \
                     rollout"
                ));
                return Err(Error::Refused(status));
            }
            view => view?,
        };
        act(
            &command,
            RolloutFollower {
                executor: &executor,
                screen,
                stop,
                format,
                view,
                is_of_deploy: false,
            },
        )
        .await
    };
    let ended = ended.await;
    connect::finish_with_webhooks(executor, ended, screen).await
}

/// Pauses a rollout that has work, and waits until its runs in progress have ended. `stop` is
/// cancelled already.
pub(super) async fn bring_to_rest(
    executor: &Executor,
    id: &str,
    screen: &Screen,
    stop: &CancellationToken,
) -> Result<()> {
    let view = rollout::get(executor, id, screen).await?;
    if view.is_at_rest() {
        return Ok(());
    }

    let format = Format::Text;
    let mut follower =
        RolloutFollower { executor, screen, stop, format, view, is_of_deploy: false };
    follower.pause_after_interrupt().await?;
    follower.conclude().await;
    Ok(())
}

/// Only the subcommands that let the rollout go on need a kubeconfig.
async fn executor_for(command: &RolloutSubcommand, screen: &Screen) -> Result<Executor> {
    match command {
        RolloutSubcommand::List { history, .. } | RolloutSubcommand::Report { history, .. } => {
            connect::history(history, None, screen).await
        }
        RolloutSubcommand::Status(flags)
        | RolloutSubcommand::Watch { flags, .. }
        | RolloutSubcommand::Pause { flags, .. } => {
            let RolloutRefArgs { history, webhooks, .. } = flags;
            connect::history(history, webhooks.file(), screen).await
        }
        RolloutSubcommand::Approve { flags, .. }
        | RolloutSubcommand::Resume { flags, .. }
        | RolloutSubcommand::Abort(Abort { flags, .. }) => {
            let Steering { executor, credentials, webhooks, .. } = flags;
            connect::executor(executor, credentials, Need::History, webhooks.file(), screen).await
        }
    }
}

async fn list(
    executor: &Executor,
    request: v1::ListRolloutsRequest,
    max: usize,
    is_json: bool,
    screen: &Screen,
) -> Result<Exit> {
    let all: Vec<_> =
        rollout::list(executor, request).take(max.saturating_add(1)).try_collect().await?;
    let shown = &all[..all.len().min(max)];
    if is_json {
        for info in shown {
            screen.result(&json::line("rollout", info));
        }
    } else if shown.is_empty() {
        screen.note("no rollouts");
    } else {
        screen.result(&text::rollout::list(shown));
    }
    if all.len() > max {
        screen.note("there are older rollouts; --max shows more");
    }
    Ok(Exit::Done)
}

async fn act(command: &RolloutSubcommand, mut follower: RolloutFollower<'_>) -> Result<Exit> {
    let exit = match command {
        RolloutSubcommand::Status(_) | RolloutSubcommand::List { .. } => Exit::Done,
        RolloutSubcommand::Report { output, .. } => {
            let path =
                output.clone().unwrap_or_else(|| page_name("rollout", &follower.id()).into());
            report::write(
                follower.executor,
                follower.screen,
                &follower.id(),
                ReportFile::prepare(&path, follower.screen)?,
            )
            .await?;
            follower.screen.result(&text::remark(&path.display().to_string()));
            return Ok(Exit::Done);
        }
        RolloutSubcommand::Watch { until_end, .. } => {
            watch(&mut follower, if *until_end { View::has_ended } else { View::is_at_rest })
                .await?
        }
        RolloutSubcommand::Pause { reason, .. } => {
            follower.pause(reason.clone().unwrap_or_default()).await?;
            follower.refresh().await?;
            Exit::Done
        }
        RolloutSubcommand::Approve { digest: None, yes: false, .. } => {
            if follower.view.awaited().is_some() {
                let advice = "there is no terminal to ask; give the --digest that `switchyard \
                              rollout status` shows, or --yes";
                let terminal =
                    Terminal::open(Stdin::Free).map_err(|_| Error::Usage(advice.into()))?;
                follower.ask_for_approval(&terminal).await?;
            }
            follower.approve(None).await?;
            follower.follow(Terminal::open(Stdin::Free).ok().as_ref()).await?
        }
        RolloutSubcommand::Approve { digest, .. } => {
            follower.approve(digest.clone()).await?;
            follower.follow(None).await?
        }
        RolloutSubcommand::Resume { retry, skip, .. } => {
            let failed = if *retry {
                FailedClusters::Retry
            } else if *skip {
                FailedClusters::Skip
            } else {
                FailedClusters::Unspecified
            };
            follower.resume(failed).await?;
            follower.follow(Terminal::open(Stdin::Free).ok().as_ref()).await?
        }
        RolloutSubcommand::Abort(flags) => return abort::run(flags, &mut follower).await,
    };
    follower.conclude().await;
    if matches!(command, RolloutSubcommand::Approve { .. } | RolloutSubcommand::Resume { .. }) {
        follower.say_what_to_keep();
    }
    Ok(exit)
}

/// Shows the events of the rollout from the first one on. An interrupt only stops watching.
async fn watch(follower: &mut RolloutFollower<'_>, is_done: fn(&View) -> bool) -> Result<Exit> {
    if follower.view.is_unattended {
        follower.screen.say(output::UNATTENDED);
    }
    follower.view = View::before_events(&follower.id());
    let Some(watched) = follower.stop.run_until_cancelled(follower.watch(is_done)).await else {
        return Ok(Exit::Interrupted);
    };
    watched?;
    Ok(follower.view.exit())
}
