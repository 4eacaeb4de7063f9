//! What an executor does for its store besides its own runs. One poll finds new events for its readers, cancels for its runs, and
//! runs whose owner is gone. It also deletes old history, and checks that the store accepts writes.

use std::{collections::HashMap, sync::Arc, time::Duration};

use switchyard_proto::v1::CancelledBy;
use tokio::{
    sync::Notify,
    task::JoinSet,
    time::{Instant, sleep},
};

use super::{
    claims::HeldClaim,
    history::{History, Role},
    state::Engine,
    takeover::take_over,
};
use crate::store::{self, Open};

/// Pause between polls.
pub(super) const POLL: Duration = Duration::from_millis(300);
/// Time for which readers wait for a store that is away: enough for a restart or a failover.
pub(super) const OUTAGE: Duration = Duration::from_secs(30);
/// Pause between polls while there are neither runs nor readers, and between searches for runs to take over.
const SEARCH: Duration = Duration::from_secs(1);
/// Longest pause between deletions of old runs.
const EXPIRY: Duration = Duration::from_secs(600);
/// Pause between checks of a store that accepts writes.
const PROBE: Duration = Duration::from_secs(10);
/// Bytes that a store which has refused writes must take. A full disk still has room for a few in its files.
const RECOVERY_BYTES: usize = 64 * 1024;

/// Works for the store until the executor has drained.
pub(super) async fn serve(engine: Arc<Engine>, history: Arc<History>) {
    let (mut takeovers, abandoned) = (JoinSet::new(), Notify::new());
    let until_drained = async {
        tokio::select! {
            () = engine.shutdown.draining() => {}
            () = search(&engine, &history, &abandoned, &mut takeovers) => {}
            () = expire(&history) => {}
            () = probe(&history), if history.role == Role::Server => {}
        }
        while takeovers.join_next().await.is_some() {}
        // Runs that use the grace period can still be cancelled through another executor.
        while !engine.grace.is_zero() && !engine.runs.is_idle() {
            sleep(POLL / 10).await;
        }
    };
    tokio::select! {
        () = until_drained => {}
        () = poll(&engine, &history, &abandoned) => {}
    }
}

async fn poll(engine: &Engine, history: &History, abandoned: &Notify) {
    let (mut next, mut failing, mut passed) = (Instant::now(), None, Vec::new());
    loop {
        sleep(POLL).await;
        // Taken first: a run that somebody begins to read later may be newer than the response.
        let tails = engine.tails.all();
        if tails.is_empty() && engine.runs.is_idle() && (history.role == Role::Command || Instant::now() < next) {
            continue;
        }
        let asked = Instant::now();
        next = asked + SEARCH - POLL;
        let open = match history.counted(history.store.open_runs(&history.owner).await) {
            Ok(open) => open,
            Err(store::Error::Unavailable(_)) if failing.get_or_insert(asked).elapsed() < OUTAGE => continue,
            Err(error) => {
                tails.iter().for_each(|tail| tail.polled(Err(error.clone())));
                continue;
            }
        };
        failing = None;
        let last: HashMap<_, _> = open.iter().map(|run| (&run.run_id, run.last_sequence)).collect();
        tails.iter().for_each(|tail| tail.polled(Ok(last.get(&tail.run_id).copied())));
        // A command ends abandoned runs only when somebody looks at its history.
        if open.iter().any(|run| run.is_abandoned) && (history.role == Role::Server || !tails.is_empty()) {
            abandoned.notify_one();
        }
        pass_on_cancels(engine, open, &mut passed).await;
    }
}

/// `passed` are the runs that have got their cancel.
async fn pass_on_cancels(engine: &Engine, open: Vec<Open>, passed: &mut Vec<String>) {
    passed.retain(|run_id| open.iter().any(|run| run.run_id == *run_id && run.cancel.is_some()));
    for Open { run_id, cancel, .. } in open {
        if let Some(reason) = cancel.filter(|_| !passed.contains(&run_id))
            && let Some(run) = engine.runs.find(&run_id)
        {
            run.cancel(CancelledBy::Caller, reason).await;
            passed.push(run_id);
        }
    }
}

async fn search(engine: &Arc<Engine>, history: &Arc<History>, abandoned: &Notify, takeovers: &mut JoinSet<()>) {
    loop {
        abandoned.notified().await;
        while takeovers.try_join_next().is_some() {}
        while engine.runs.room() > takeovers.len() {
            let Some((claim, claimed)) = HeldClaim::of_abandoned_run(history).await else { break };
            takeovers.spawn(take_over(engine.clone(), claim, claimed));
        }
        sleep(SEARCH).await;
    }
}

async fn expire(history: &History) {
    loop {
        if let Err(error) = history.counted(history.store.expire(history.retention).await) {
            tracing::warn!(%error, "cannot delete old runs");
        }
        // Otherwise the first list that needs the index waits for this.
        if history.role == Role::Server {
            history.counted(history.store.complete_index().await).ok();
        }
        sleep((history.retention / 2).clamp(SEARCH, EXPIRY)).await;
    }
}

/// Keeps `switchyard_store_up` true while no run writes.
async fn probe(history: &History) {
    let mut last = Instant::now();
    loop {
        sleep(SEARCH).await;
        if history.refuses_writes() || last.elapsed() >= PROBE {
            let bytes = if history.refuses_writes() { RECOVERY_BYTES } else { 0 };
            history.written(history.store.probe(bytes).await).ok();
            last = Instant::now();
        }
    }
}
