//! `switchyard rollout`.

mod deploy;
mod follow;

use futures::{StreamExt as _, TryStreamExt as _};
use switchyard_proto::v1::{self, FailedClusters, RolloutClusterState as State, RolloutState};
use tokio_util::sync::CancellationToken;

pub(super) use self::deploy::Staged;
use self::follow::Follower;
use super::{
    interruptible,
    runs::{ReportFile, page_name},
};
use crate::{
    approval::Terminal,
    args::{Format, Reading, Rollout, Steering},
    connect::Executor,
    error::{Error, Exit},
    render::{self, Screen, json},
    rollout::{self, view::View},
    store::Need,
};

pub(super) async fn run(command: Rollout, screen: &Screen, stop: &CancellationToken) -> Result<Exit, Error> {
    let (executor, name, format) = match &command {
        Rollout::List { history, .. } => {
            (interruptible(stop, Executor::history(history, screen)).await?, "", Format::Text)
        }
        Rollout::Report { history, rollout, .. } => {
            (interruptible(stop, Executor::history(history, screen)).await?, &**rollout, Format::Text)
        }
        Rollout::Status(flags) | Rollout::Watch { flags, .. } | Rollout::Pause { flags, .. } => {
            let Reading { rollout, history, output } = flags;
            (interruptible(stop, Executor::history(history, screen)).await?, &**rollout, output.format)
        }
        Rollout::Approve { flags, .. } | Rollout::Resume { flags, .. } | Rollout::Abort { flags, .. } => {
            let Steering { rollout, executor, credentials, output } = flags;
            (
                interruptible(stop, Executor::start(executor, credentials, Need::History, screen)).await?,
                &**rollout,
                output.format,
            )
        }
    };
    let ended = async {
        if let Rollout::List { name, active, max, output, .. } = &command {
            let request =
                v1::ListRolloutsRequest { name: name.clone().unwrap_or_default(), open: *active, ..Default::default() };
            return interruptible(stop, list(&executor, request, *max, output.is_json(), screen)).await;
        }
        let id = interruptible(stop, rollout::resolve(&executor, name)).await?;
        let view = interruptible(stop, rollout::get(&executor, &id, screen)).await?;
        act(&command, Follower { executor: &executor, screen, stop, format, view }).await
    };
    let ended = ended.await;
    executor.finish(ended).await
}

async fn list(
    executor: &Executor,
    request: v1::ListRolloutsRequest,
    max: usize,
    is_json: bool,
    screen: &Screen,
) -> Result<Exit, Error> {
    let all: Vec<_> = rollout::list(executor, request).take(max.saturating_add(1)).try_collect().await?;
    match (is_json, &all[..all.len().min(max)]) {
        (true, shown) => shown.iter().for_each(|it| screen.result(&json::line("rollout", it))),
        (false, []) => screen.note("no rollouts"),
        (false, shown) => screen.result(&render::rollout::list(shown)),
    }
    if all.len() > max {
        screen.note("there are older rollouts; --max shows more");
    }
    Ok(Exit::Done)
}

async fn act(command: &Rollout, mut it: Follower<'_>) -> Result<Exit, Error> {
    let exit = match command {
        Rollout::Status(_) | Rollout::List { .. } => Exit::Done,
        Rollout::Report { output, .. } => {
            let path = output.clone().unwrap_or_else(|| page_name("rollout", &it.id()).into());
            it.report(ReportFile::prepare(&path)?).await?;
            it.screen.result(&render::remark(&path.display().to_string()));
            return Ok(Exit::Done);
        }
        Rollout::Watch { until_end, .. } => {
            if it.view.is_unattended {
                it.screen.say("no executor works on the rollout at the moment; if its command was killed, resume it");
            }
            it.view = View::before_events(&it.id());
            let watched = it
                .stop
                .run_until_cancelled(it.watch(if *until_end { View::has_ended } else { View::is_at_rest }))
                .await;
            watched.transpose()?.map_or(Exit::Interrupted, |()| it.view.exit())
        }
        Rollout::Pause { reason, .. } => {
            it.pause(reason.clone().unwrap_or_default()).await?;
            it.watch(|_| true).await.map(|()| Exit::Done)?
        }
        Rollout::Approve { digest, yes, .. } => {
            let asks = digest.is_none() && !yes;
            let none =
                "there is no terminal to ask; give the --digest that `switchyard rollout status` shows, or --yes";
            if asks && it.view.awaited().is_some() {
                it.ask_for_approval(Terminal::open(false).map_err(|_| Error::Usage(none.into()))?).await?;
            }
            it.approve(digest.clone()).await?;
            it.conduct(asks.then_some(false)).await?
        }
        Rollout::Resume { retry, skip, .. } => {
            let failed = [(*retry, FailedClusters::Retry), (*skip, FailedClusters::Skip)].into_iter().find(|it| it.0);
            it.resume(failed.unwrap_or_default().1).await?;
            it.conduct(Some(false)).await?
        }
        Rollout::Abort { keep, reason, .. } => {
            it.abort(reason.clone().unwrap_or_default(), *keep).await?;
            let exit = it.conduct(None).await?;
            let is_back = it.view.clusters.iter().all(|it| it.state() != State::NotRolledBack);
            if it.view.info.state() == RolloutState::Aborted && (is_back || *keep) { Exit::Done } else { exit }
        }
    };
    it.conclude().await;
    Ok(exit)
}
