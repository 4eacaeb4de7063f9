//! `switchyard rollout abort`: shows what going back would do, asks, and follows the rollout to its
//! end.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use switchyard_proto::v1::{self, RolloutState};

use crate::{
    args,
    client::connect::Executor,
    deployment::{
        approval::{Stdin, Terminal},
        rollout::follow::RolloutFollower,
    },
    error::{Error, Exit, Result},
    interrupt::interruptible,
    output::{self, Format, Screen, json, text},
    view::{
        reversal::{self, Reversal},
        rollout::subject,
        run::Run,
    },
};

/// Number of runs that are read at the same time.
const AT_ONCE: usize = 16;

pub(super) async fn run(flags: &args::Abort, follower: &mut RolloutFollower<'_>) -> Result<Exit> {
    if flags.dry_run {
        if follower.view.has_ended() {
            return Err(Error::Usage("the rollout has ended, so there is nothing to abort".into()));
        }
        let reversals = interruptible(follower.stop, reversals(flags, follower)).await?;
        output::conclude_abort(follower.screen, follower.format, &follower.view, &reversals);
        return Ok(Exit::Done);
    }
    if !flags.keep && !follower.view.has_ended() {
        confirm(flags, follower).await?;
    }
    follower.abort(flags.reason.clone().unwrap_or_default(), flags.keep).await?;
    let exit = follower.follow(None).await?;
    follower.conclude().await;
    let view = &follower.view;
    let is_as_asked = flags.keep || !view.has_stuck_cluster();
    Ok(if view.info.state() == RolloutState::Aborted && is_as_asked { Exit::Done } else { exit })
}

/// Shows what will be reverted and deleted, and asks for approval.
async fn confirm(flags: &args::Abort, follower: &RolloutFollower<'_>) -> Result<()> {
    let RolloutFollower { screen, stop, view, .. } = follower;
    match interruptible(stop, reversals(flags, follower)).await {
        Ok(reversals) if reversals.is_empty() => return Ok(()),
        Ok(reversals) => screen.note(&format!("{}\n\n", text::rollout::reversals(&reversals))),
        Err(Error::Interrupted) => return Err(Error::Interrupted),
        // A run that cannot be read must not keep anybody from stopping a bad version.
        Err(error) => screen.warn(&format!("what will be reverted cannot be shown: {error}")),
    }
    if !flags.yes {
        let terminal = Terminal::open(Stdin::Free)?;
        let question = text::rollout::question(&format!(
            "Abort the rollout of {} and go back?",
            subject(&view.info)
        ));
        interruptible(stop, terminal.ask(&question, screen)).await?;
    }
    Ok(())
}

/// Returns what going back does, with the clusters on which it does that.
async fn reversals(
    flags: &args::Abort,
    follower: &RolloutFollower<'_>,
) -> Result<Vec<(Reversal, Vec<String>)>> {
    let runs = if flags.keep { Vec::new() } else { reversal::runs_to_revert(&follower.view) };
    let reading = stream::iter(runs).map(async |(cluster, run_id)| {
        let events = follower.events(run_id).await?;
        Ok::<_, Error>((Reversal::of(&Run::read(&[], &events)), cluster.name.clone()))
    });
    Ok(reversal::grouped(reading.buffered(AT_ONCE).try_collect().await?))
}

/// Has the executor delete a rollout that it cannot decrypt.
pub(super) async fn unreadable(
    executor: &Executor,
    rollout_id: String,
    format: Format,
    screen: &Screen,
) -> Result<Exit> {
    let request = v1::AbortRolloutRequest { rollout_id, keep: true, ..Default::default() };
    let response =
        executor.rollouts.clone().abort_rollout(request).await.map_err(Error::Refused)?;
    let info = response.into_inner().rollout.unwrap_or_default();
    screen.result(&if format == Format::Json {
        json::line("rollout", &info)
    } else {
        text::remark(&info.message)
    });
    Ok(Exit::Done)
}
