//! What an executor does for its store besides its own runs: it takes over runs whose owner is gone, passes on cancels that other
//! executors received, and deletes old history.

use std::{sync::Arc, time::Duration};

use switchyard_proto::{
    Kept,
    v1::{self, execute_response::Event},
};
use switchyard_service::auth;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

use super::{
    Checks, Engine, Error,
    callers::StoredCaller,
    claims::{self, Claim},
    history::{History, Role},
    intake::{Accepted, stored},
    log,
    start::{self, Resumed},
};
use crate::{
    kubernetes::client::fence,
    plan::Plan,
    policy::resume::Earlier,
    run::{
        journal::Journal,
        report::{self, Identity},
    },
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
                let Some((claim, claimed)) = claim_one(&history).await else { break };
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

/// Ends the runs whose owner is gone.
pub(super) async fn end_abandoned(engine: &Arc<Engine>, history: &Arc<History>) {
    while let Some((claim, claimed)) = claim_one(history).await {
        engine.tasks.spawn(take_over(engine.clone(), claim, claimed)).await.ok();
    }
}

async fn claim_one(history: &Arc<History>) -> Option<(Claim, Claimed)> {
    let asked = fence::now();
    let claimed = history.counted(history.store.claim_expired(&history.owner, claims::term()).await).ok()??;
    Some((Claim::new(history.clone(), claimed.claim.clone(), asked), claimed))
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
    events: Vec<Kept<v1::ExecuteResponse>>,
    checkpoints: u64,
}

/// Continues a run or ends it. If neither is possible now, the claim expires, and the next takeover tries again.
async fn take_over(engine: Arc<Engine>, claim: Claim, Claimed { takeovers, cancel, .. }: Claimed) {
    let (history, run_id, epoch) = (claim.history.clone(), claim.stored.run_id.clone(), claim.stored.epoch);
    tracing::info!({ attributes::RUN_ID } = run_id, epoch, takeovers, "taking the run over");
    let postpone = |why: &str| tracing::warn!({ attributes::RUN_ID } = run_id, why, "cannot take the run over now");
    let info = match history.counted(history.store.find(&run_id).await) {
        Ok(Some(info)) => info,
        Ok(None) => return,
        Err(error) => return postpone(&error.to_string()),
    };
    let found = match load(&engine, &history, &run_id).await {
        Ok(found) => found,
        Err(error) if error.is_tried_again(takeovers) => return postpone(&error.to_string()),
        Err(error) => return end(&engine, claim, &info, None, &format!("the run cannot be read: {error}"), true).await,
    };
    let plan = &found.accepted.plan;
    let goes_on = plan.options.continues_without_client || found.earlier.must_roll_back(plan);
    match decide(history.role, takeovers, goes_on) {
        Decision::End => return end(&engine, claim, &info, Some(found), "the run's executor was lost", false).await,
        Decision::GiveUp => {
            let why = format!("the run has lost its executor after {MAX_TAKEOVERS} takeovers");
            return end(&engine, claim, &info, Some(found), &why, true).await;
        }
        Decision::Continue => {}
    }
    let (claim, why, gives_up) = match resume(&engine, claim, &info, found, cancel).await {
        Ok(()) => return history.metrics.taken_over(true),
        // Not the run's fault, so it does not count as a takeover.
        Err((claim, Error::ShuttingDown | Error::TooManyRuns(_) | Error::Store(store::Error::Unavailable(_)))) => {
            return claim.release().await;
        }
        Err((claim, Error::Superseded(why))) => (claim, why, false),
        Err((claim, error @ Error::Conflict(_))) => (claim, error.to_string(), false),
        Err((claim, Error::Auth(denied @ auth::Error::Denied { .. }))) => (claim, denied.refusal().message(), false),
        // Released, so that an outage of the auth cluster does not use up the run's takeovers.
        Err((claim, Error::Auth(error))) => {
            postpone(&error.to_string());
            engine.shutdown.token().run_until_cancelled(sleep(AUTH_AWAY)).await;
            return claim.release().await;
        }
        Err((claim, error)) if takeovers >= MAX_TAKEOVERS => (claim, error.refusal().message(), true),
        Err((_, error)) => return postpone(&error.refusal().message()),
    };
    let why = format!("the run's executor was lost, and the run cannot be continued: {why}");
    match load(&engine, &history, &run_id).await {
        Ok(found) => end(&engine, claim, &info, Some(found), &why, gives_up).await,
        Err(error) => postpone(&error.to_string()),
    }
}

/// Why a run was not loaded.
#[derive(Debug, thiserror::Error)]
enum NotLoaded {
    #[error(transparent)]
    Store(#[from] store::Error),
    #[error("{0}")]
    Content(String),
}

impl NotLoaded {
    /// A run that is ended unread loses its recorded results, so an outage of the store never ends one. For other errors,
    /// another executor may have the key, the memory or the version that this one lacks.
    fn is_tried_again(&self, takeovers: u32) -> bool {
        matches!(self, Self::Store(store::Error::Unavailable(_) | store::Error::Config(_))) || takeovers < MAX_TAKEOVERS
    }
}

async fn load(engine: &Engine, history: &History, run_id: &str) -> Result<Found, NotLoaded> {
    let plan = history.counted(history.store.plan(run_id).await)?;
    let plan = plan.ok_or_else(|| NotLoaded::Content("its plan is gone".into()))?;
    let Progress { secrets, events, checkpoints } = history.counted(history.store.progress(run_id).await)?;
    let (caller, secrets) = StoredCaller::split(&secrets).map_err(|why| NotLoaded::Content(why.into()))?;
    let share = engine.budget.share(usize::MAX);
    let accepted = stored::restore(share, &plan.head, &plan.steps, secrets);
    let accepted = accepted.map_err(|error| NotLoaded::Content(error.to_string()))?;
    let earlier = Arc::new(Earlier::new(&accepted.plan, &events, &checkpoints).map_err(NotLoaded::Content)?);
    Ok(Found { accepted, caller, earlier, events, checkpoints: checkpoints.len() as u64 })
}

/// Continues the run in this executor, or gives the claim back.
async fn resume(
    engine: &Arc<Engine>,
    claim: Claim,
    info: &v1::RunInfo,
    Found { mut accepted, caller, earlier, events, checkpoints }: Found,
    cancel: Option<String>,
) -> Result<(), (Claim, Error)> {
    // This executor may itself be the earlier owner, and still be stopping.
    let end = Instant::now() + claims::term();
    while engine.runs.find(&info.run_id).is_some() {
        if Instant::now() > end {
            return Err((claim, Error::Internal));
        }
        sleep(Duration::from_millis(50)).await;
    }
    (accepted.plan.compares, accepted.plan.dry_run) = (info.comparison, info.dry_run);
    accepted.start.labels = info.labels.clone();
    if let Err(error) = engine.permit_takeover(caller.as_ref(), &accepted).await {
        return Err((claim, error));
    }
    let caller = caller.map(|caller| Arc::new(caller.identity));
    let mut checks = Checks::of_run(engine.clone(), info.run_id.clone(), caller);
    if let Some(Event::RunStarted(started)) = events.first().and_then(|first| first.message().ok()?.event) {
        checks.hold_to(started.clusters);
    }
    let trace_id = info.trace_id.clone();
    let mut resumed = Some(Resumed { claim, earlier, events, checkpoints, trace_id, cancel });
    match (start::resume(engine, accepted, checks, &mut resumed).await, resumed) {
        (Err(error), Some(resumed)) => Err((resumed.claim, error)),
        _ => Ok(()),
    }
}

/// Ends a run with a summary of what is recorded, without contacting its clusters.
async fn end(engine: &Engine, claim: Claim, info: &v1::RunInfo, found: Option<Found>, why: &str, gives_up: bool) {
    let (plan, earlier, events, checkpoints) = match found {
        Some(Found { accepted, earlier, events, checkpoints, .. }) => {
            let plan = Plan { compares: info.comparison, dry_run: info.dry_run, ..accepted.plan };
            (Some(Arc::new(plan)), earlier, events, checkpoints)
        }
        // Nobody reads this journal, so only the number of its events matters.
        None => (None, Arc::default(), vec![Kept::default(); info.last_sequence as usize], 0),
    };
    let journal = Journal::stored(engine.budget.share(0), events, checkpoints);
    if journal.last_sequence() == 0 {
        journal.append(Event::RunStarted(started(info, plan.as_deref())));
    }
    let identity = Identity { run_id: info.run_id.clone(), trace_id: info.trace_id.clone() };
    let finished = report::conclude(plan, identity, journal.clone(), &earlier, why, gives_up);
    journal.close();
    claim.commit(&journal).await;
    if journal.lost().is_none() {
        claim.history.metrics.taken_over(false);
        log::concluded(info, &finished, why);
    }
}

/// Returns the first event for a run whose owner was lost before it had committed that.
fn started(info: &v1::RunInfo, plan: Option<&Plan>) -> v1::RunStarted {
    let cluster = |name: &String| v1::ClusterInfo { name: name.clone(), ..Default::default() };
    v1::RunStarted {
        run_id: info.run_id.clone(),
        plan_id: info.plan_id.clone(),
        trace_id: info.trace_id.clone(),
        step_count: plan.map_or(0, |plan| plan.steps.len() as u32),
        target_count: plan.map_or(0, |plan| plan.steps.iter().map(|step| plan.targets(step).len() as u32).sum()),
        clusters: info.clusters.iter().map(cluster).collect(),
        operation: info.operation,
        dry_run: info.dry_run,
        comparison: info.comparison,
        design: info.design.clone(),
        labels: info.labels.clone(),
        caller: info.caller.clone(),
        ..Default::default()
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
    fn an_outage_of_the_store_never_makes_a_run_unreadable() {
        let tried = |error: NotLoaded| (1..=4).map(|takeovers| error.is_tried_again(takeovers)).collect::<Vec<_>>();
        assert_eq!(tried(store::Error::Unavailable(String::new()).into()), [true; 4]);
        assert_eq!(tried(store::Error::Unreadable(String::new()).into()), [true, true, false, false]);
        assert_eq!(tried(NotLoaded::Content(String::new())), [true, true, false, false]);
    }
}
