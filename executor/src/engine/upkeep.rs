//! What an executor does for its store besides its own runs: it polls the store, takes over runs
//! whose owner is gone, deletes old history, and checks that the store accepts writes.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::Notify,
    task::JoinSet,
    time::{Instant, sleep},
};

use super::{
    claims::HeldClaim,
    history::{History, ProgramKind},
    poll::poll,
    state::Engine,
    tail::POLL,
    takeover::take_over,
};

/// Pause between searches for runs to take over.
const SEARCH: Duration = Duration::from_secs(1);
/// Longest pause between deletions of old runs.
const EXPIRY: Duration = Duration::from_secs(600);
/// Pause between checks of a store that accepts writes.
const PROBE: Duration = Duration::from_secs(10);
/// Bytes that a store which has refused writes must take. A full disk still has room for a few in
/// its files.
const RECOVERY_BYTES: usize = 64 * 1024;

/// Works for the store until the executor has drained.
pub(super) async fn serve(engine: Arc<Engine>, history: Arc<History>) {
    let mut takeovers = JoinSet::new();
    let abandoned = Notify::new();
    let until_drained = async {
        tokio::select! {
            () = engine.shutdown.draining() => {}
            () = search(&engine, &history, &abandoned, &mut takeovers) => {}
            () = expire(&history) => {}
            () = probe(&history), if history.role == ProgramKind::Server => {}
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

async fn search(
    engine: &Arc<Engine>,
    history: &Arc<History>,
    abandoned: &Notify,
    takeovers: &mut JoinSet<()>,
) {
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
        if history.role == ProgramKind::Server {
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
