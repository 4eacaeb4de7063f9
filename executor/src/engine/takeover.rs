//! What an executor does for its store besides its own runs: it takes over runs whose owner is gone, passes on cancels that other
//! executors received, and deletes old history.

use std::{sync::Arc, time::Duration};

use switchyard_proto::{
    Kept,
    v1::{self, execute_response::Event},
};
use switchyard_service::{auth, budget::Share};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

use super::{
    callers::{self, StoredCaller},
    claims::{self, HeldClaim},
    error::Error,
    history::{self, History, Role},
    intake::{self, Accepted},
    log,
    preflight::Preflight,
    runs::{self, Stored},
    start::{self, Resumed},
    state::Engine,
};
use crate::{
    policy::{self, resume::Earlier},
    run::{journal::Journal, report::RunIds, resume},
    store::{self, Claimed, Progress},
    telemetry::attributes,
};

/// Number of takeovers that a run may have. Without a limit, one plan that ends its executor would end them all in turn.
const MAX_TAKEOVERS: u32 = 3;
/// Pause between searches for expired claims.
const SEARCH: Duration = Duration::from_secs(1);
/// Pause between searches for cancels.
const CANCELS: Duration = Duration::from_millis(300);
/// Pause before a run whose caller's permissions cannot be checked is offered to all executors again.
const AUTH_AWAY: Duration = Duration::from_secs(2);
/// Longest pause between deletions of old runs.
const EXPIRY: Duration = Duration::from_secs(600);

/// What becomes of a run whose owner is gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Decision {
    Continue,
    End,
    GiveUp,
}

/// `goes_on` states whether the run continues without its client, or is due to be rolled back.
fn decide(role: Role, takeovers: u32, goes_on: bool) -> Decision {
    match role {
        Role::Server if goes_on && takeovers <= MAX_TAKEOVERS => Decision::Continue,
        Role::Server if goes_on => Decision::GiveUp,
        Role::Server | Role::Command => Decision::End,
    }
}

/// Works for the store until the executor drains.
pub(super) async fn serve(engine: Arc<Engine>, history: Arc<History>) {
    let mut takeovers = JoinSet::new();
    let searching = async {
        loop {
            while takeovers.try_join_next().is_some() {}
            while history.role == Role::Server && engine.runs.room() > takeovers.len() {
                let Some((claim, claimed)) = HeldClaim::of_abandoned_run(&history).await else { break };
                takeovers.spawn(take_over(engine.clone(), claim, claimed));
            }
            sleep(SEARCH).await;
        }
    };
    tokio::select! {
        () = engine.shutdown.draining() => {}
        () = searching => {}
        () = pass_on_cancels(&engine, &history) => {}
        () = expire(&history) => {}
    }
    while takeovers.join_next().await.is_some() {}
}

/// Returns the store for reading. A command does not look for abandoned runs all the time, so it ends them now.
pub(super) async fn history_to_read(engine: &Arc<Engine>) -> Option<&Arc<History>> {
    let history = engine.history.as_ref()?;
    while history.role == Role::Command
        && let Some((claim, claimed)) = HeldClaim::of_abandoned_run(history).await
    {
        engine.tasks.spawn(take_over(engine.clone(), claim, claimed)).await.ok();
    }
    Some(history)
}

async fn pass_on_cancels(engine: &Engine, history: &History) {
    let mut passed = Vec::new();
    loop {
        sleep(CANCELS).await;
        if engine.runs.is_idle() {
            continue;
        }
        let Ok(cancels) = history.counted(history.store.cancels(&history.owner).await) else { continue };
        passed.retain(|run_id| cancels.iter().any(|(cancelled, _)| cancelled == run_id));
        for (run_id, reason) in cancels {
            if let Some(run) = engine.runs.find(&run_id).filter(|_| !passed.contains(&run_id)) {
                run.cancel(v1::CancelledBy::Caller, reason).await;
                passed.push(run_id);
            }
        }
    }
}

async fn expire(history: &History) {
    loop {
        if let Err(error) = history.counted(history.store.expire(history.retention).await) {
            tracing::warn!(%error, "cannot delete old runs");
        }
        sleep((history.retention / 2).clamp(SEARCH, EXPIRY)).await;
    }
}

/// A run as its earlier owners have left it.
struct Found {
    accepted: Accepted,
    caller: Option<StoredCaller>,
    earlier: Arc<Earlier>,
    stored: Stored,
}

/// Continues a run or ends it. If neither is possible now, the claim expires, and the next takeover tries again.
async fn take_over(engine: Arc<Engine>, claim: Arc<HeldClaim>, Claimed { takeovers, cancel, .. }: Claimed) {
    let (history, run_id, epoch) = (&claim.history, &claim.stored.run_id, claim.stored.epoch);
    tracing::info!({ attributes::RUN_ID } = run_id, epoch, takeovers, "taking the run over");
    let postpone = |why: &str| tracing::warn!({ attributes::RUN_ID } = run_id, why, "cannot take the run over now");
    let info = match history.counted(history.store.find(run_id).await) {
        Ok(Some(info)) => info,
        Ok(None) => return,
        Err(error) => return postpone(&error.to_string()),
    };
    let found = match load(&engine, history, &info).await {
        Ok(found) => found,
        Err(error) if error.is_tried_again(takeovers) => return postpone(&error.to_string()),
        Err(error) => {
            return end(&engine, &claim, &info, None, &format!("the run cannot be read: {error}"), true).await;
        }
    };
    let plan = &found.accepted.plan;
    let rolls_back = found.earlier.must_roll_back(plan) || plan.rolls_back_after(v1::CancelledBy::ExecutorLost);
    let goes_on = plan.options.continues_without_client || rolls_back;
    match decide(history.role, takeovers, goes_on) {
        Decision::End => return end(&engine, &claim, &info, Some(found), "the run's executor was lost", false).await,
        Decision::GiveUp => {
            let why = format!("the run has lost its executor after {MAX_TAKEOVERS} takeovers");
            return end(&engine, &claim, &info, Some(found), &why, true).await;
        }
        Decision::Continue => {}
    }
    let (why, gives_up) = match carry_on(&engine, claim.clone(), &info, found, cancel).await {
        Ok(()) => return history.metrics.taken_over(true),
        // Not the run's fault, so it does not count as a takeover.
        Err(Error::ShuttingDown | Error::TooManyRuns(_) | Error::Store(store::Error::Unavailable(_))) => {
            return claim.release().await;
        }
        Err(error @ (Error::Superseded(_) | Error::Conflict(_))) => (error.to_string(), false),
        Err(Error::Auth(denied @ auth::Error::Denied { .. })) => (denied.refusal().message(), false),
        // Released, so that an outage of the auth cluster does not use up the run's takeovers.
        Err(Error::Auth(error)) => {
            postpone(&error.to_string());
            engine.shutdown.token().run_until_cancelled(sleep(AUTH_AWAY)).await;
            return claim.release().await;
        }
        Err(error) if takeovers >= MAX_TAKEOVERS => (error.refusal().message(), true),
        Err(error) => return postpone(&error.refusal().message()),
    };
    let why = format!("the run's executor was lost, and the run cannot be continued: {why}");
    match load(&engine, history, &info).await {
        Ok(found) => end(&engine, &claim, &info, Some(found), &why, gives_up).await,
        Err(error) => postpone(&error.to_string()),
    }
}

/// Why a run was not loaded.
#[derive(Debug, thiserror::Error)]
enum NotLoaded {
    #[error(transparent)]
    Store(#[from] store::Error),
    #[error("its plan is gone")]
    PlanGone,
    #[error(transparent)]
    Caller(#[from] callers::Damaged),
    #[error(transparent)]
    Plan(#[from] intake::Error),
    #[error(transparent)]
    Record(#[from] policy::resume::Error),
}

impl NotLoaded {
    /// A run that is ended unread loses its recorded results, so an outage of the store never ends one. For other errors,
    /// another executor may have the key, the memory or the version that this one lacks.
    fn is_tried_again(&self, takeovers: u32) -> bool {
        matches!(self, Self::Store(store::Error::Unavailable(_) | store::Error::Config(_))) || takeovers < MAX_TAKEOVERS
    }
}

async fn load(engine: &Engine, history: &History, info: &v1::RunInfo) -> Result<Found, NotLoaded> {
    let plan = history.counted(history.store.plan(&info.run_id).await)?.ok_or(NotLoaded::PlanGone)?;
    let progress = history.counted(history.store.progress(&info.run_id).await)?;
    read(engine.budget.share(usize::MAX), info, &plan, progress)
}

/// Decodes what the store has of a run.
fn read(share: Share, info: &v1::RunInfo, plan: &store::Plan, progress: Progress) -> Result<Found, NotLoaded> {
    let Progress { secrets, events, checkpoints } = progress;
    let (caller, secrets) = StoredCaller::split(&secrets)?;
    let mut accepted = intake::stored::restore(share, &plan.head, &plan.steps, secrets)?;
    accepted.start.labels = info.labels.clone();
    // The stored plan of a comparison is one that deploys. Its record must not be read as that of a run that writes.
    if info.comparison {
        accepted.compare_only();
    }
    let earlier = Arc::new(resume::load(&accepted.plan, &events, &checkpoints)?);
    Ok(Found { accepted, caller, earlier, stored: Stored { events, checkpoints: checkpoints.len() as u64 } })
}

/// Continues the run in this executor.
async fn carry_on(
    engine: &Arc<Engine>,
    claim: Arc<HeldClaim>,
    info: &v1::RunInfo,
    Found { accepted, caller, earlier, stored }: Found,
    cancel: Option<String>,
) -> Result<(), Error> {
    // This executor may itself be the earlier owner, and still be stopping.
    let end = Instant::now() + claims::term();
    while engine.runs.find(&info.run_id).is_some() {
        if Instant::now() > end {
            return Err(Error::Internal);
        }
        sleep(Duration::from_millis(50)).await;
    }
    engine.callers.permit_takeover(caller.as_ref(), &accepted).await?;
    let mut preflight = Preflight::new(engine.clone(), info.run_id.clone(), caller.map(|it| Arc::new(it.identity)));
    preflight.hold_to(history::clusters_in(&stored.events));
    start::resume(accepted, preflight, Resumed { claim, earlier, stored, trace_id: info.trace_id.clone(), cancel })
        .await
}

/// Ends a run with a summary of what is recorded, without contacting its clusters.
async fn end(engine: &Engine, claim: &HeldClaim, info: &v1::RunInfo, found: Option<Found>, why: &str, gives_up: bool) {
    let (found, events, checkpoints) = match found {
        Some(Found { accepted, earlier, stored, .. }) => {
            (Some((accepted.plan, earlier)), stored.events, stored.checkpoints)
        }
        // Nobody reads this journal, so only the number of its events matters.
        None => (None, vec![Kept::default(); info.last_sequence as usize], 0),
    };
    let journal = Journal::stored(engine.budget.share(0), events, checkpoints);
    // Its owner was lost before it had committed the first event.
    if journal.last_sequence() == 0 {
        journal.append(Event::RunStarted(runs::started(info, found.as_ref().map(|(plan, _)| &**plan))));
    }
    let ids = RunIds { run_id: info.run_id.clone(), trace_id: info.trace_id.clone() };
    let finished = resume::conclude(found, ids, journal.clone(), why, gives_up);
    journal.close();
    claim.commit(&journal).await;
    if journal.lost().is_none() {
        claim.history.metrics.taken_over(false);
        log::concluded(info, &finished, why);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_server_continues_a_run_and_only_three_times() {
        let decided = |role, goes_on| (0..=4).map(|takeovers| decide(role, takeovers, goes_on)).collect::<Vec<_>>();
        assert_eq!(decided(Role::Server, true), [&[Decision::Continue; 4][..], &[Decision::GiveUp]].concat());
        for (role, goes_on) in [(Role::Server, false), (Role::Command, true), (Role::Command, false)] {
            assert_eq!(decided(role, goes_on), [Decision::End; 5]);
        }
    }

    #[test]
    fn nothing_of_a_lost_comparison_may_have_been_written() {
        let mut intake = intake::tests::intake().keeping();
        let mut parts = intake::tests::plan_with(vec![intake::tests::step("a", &[])], |_| ()).into_iter();
        let accepted = parts.find_map(|part| intake.take(Some(part)).unwrap()).unwrap();
        let intake::stored::Parts { head, steps, secrets } = accepted.parts.unwrap();
        let plan = store::Plan { head, steps };
        let is_in_doubt = |comparison| {
            let info = v1::RunInfo { comparison, dry_run: comparison, ..Default::default() };
            let progress = Progress { secrets: secrets.clone(), events: Vec::new(), checkpoints: Vec::new() };
            let share = switchyard_service::budget::Budget::new(1 << 30).share(1 << 29);
            !read(share, &info, &plan, progress).unwrap().earlier.in_doubt.is_empty()
        };
        assert_eq!([false, true].map(is_in_doubt), [true, false]);
    }

    #[test]
    fn an_outage_of_the_store_never_makes_a_run_unreadable() {
        let tried = |error: NotLoaded| (1..=4).map(|takeovers| error.is_tried_again(takeovers)).collect::<Vec<_>>();
        assert_eq!(tried(store::Error::Unavailable(String::new()).into()), [true; 4]);
        assert_eq!(tried(store::Error::Unreadable(String::new()).into()), [true, true, false, false]);
        assert_eq!(tried(NotLoaded::PlanGone), [true, true, false, false]);
    }
}
