//! The one poll of the store. It finds new events of the runs and rollouts that are read here,
//! cancels for the runs that are performed here, and runs whose owner is gone.

use std::{collections::HashMap, time::Duration};

use switchyard_proto::v1::CancelledBy;
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};

use super::{
    history::{History, ProgramKind},
    state::Engine,
    tail::{Outage, POLL},
};
use crate::store::{self, OpenRun};

/// Pause between a server's searches for abandoned runs, while it has neither runs nor readers.
const IDLE: Duration = Duration::from_secs(1);

/// What the poll of runs remembers between two rounds.
struct OfRuns {
    outage: Outage,
    /// Time of the next request if the executor is idle.
    next_search: Instant,
}

/// Polls until it is dropped. `abandoned` is notified when there is a run to take over.
pub(super) async fn poll(engine: &Engine, history: &History, abandoned: &Notify) {
    let mut runs = OfRuns { outage: Outage::default(), next_search: Instant::now() };
    let mut outage_of_rollouts = Outage::default();
    loop {
        sleep(POLL).await;
        tokio::join!(
            runs.poll(engine, history, abandoned),
            poll_rollouts(engine, history, &mut outage_of_rollouts)
        );
    }
}

impl OfRuns {
    async fn poll(&mut self, engine: &Engine, history: &History, abandoned: &Notify) {
        // Taken before the request: a run that somebody begins to read later may be missing in the
        // response, and look ended.
        let read_here = engine.stored_runs.entries();
        let asked = Instant::now();
        let is_idle = read_here.is_empty() && engine.runs.is_idle();
        if is_idle && (history.role == ProgramKind::Command || asked < self.next_search) {
            return;
        }
        self.next_search = asked + IDLE - POLL;
        let open = match history.counted(history.store.open_runs(&history.owner).await) {
            Ok(open) => open,
            Err(error) => {
                if !self.outage.may_pass(&error, asked) {
                    for (_, run) in read_here {
                        run.tail.set_failure(error.clone());
                    }
                }
                return;
            }
        };
        self.outage.end();
        let last_sequences: HashMap<_, _> =
            open.iter().map(|run| (&run.run_id, run.last_sequence)).collect();
        for (run_id, run) in &read_here {
            match last_sequences.get(run_id) {
                Some(last) => run.tail.set_length(*last),
                None => run.tail.set_ended(),
            }
        }
        // A command ends abandoned runs only when somebody looks at its history.
        let takes_over = history.role == ProgramKind::Server || !read_here.is_empty();
        if takes_over && open.iter().any(|run| run.is_abandoned) {
            abandoned.notify_one();
        }
        pass_on_cancels(engine, open).await;
    }
}

/// The store also has the cancels that this executor has received itself. A run must not get one
/// twice, since a further cancel ends the wait after its rollback.
async fn pass_on_cancels(engine: &Engine, open: Vec<OpenRun>) {
    for OpenRun { run_id, cancel, .. } in open {
        if let Some(reason) = cancel
            && let Some(run) = engine.runs.find(&run_id)
            && !run.is_cancelled_by_a_caller()
        {
            run.cancel(CancelledBy::Caller, &reason).await;
        }
    }
}

async fn poll_rollouts(engine: &Engine, history: &History, outage: &mut Outage) {
    let tails = engine.rollout_tails.entries();
    if tails.is_empty() {
        outage.end();
        return;
    }
    let numbers: Vec<_> = tails.iter().map(|(number, _)| *number).collect();
    let asked = Instant::now();
    let rows = match history.counted(history.store.rollout_versions(&numbers).await) {
        Ok(rows) => rows,
        Err(error) => {
            if !outage.may_pass(&error, asked) {
                for (_, tail) in tails {
                    tail.set_failure(error.clone());
                }
            }
            return;
        }
    };
    outage.end();
    for (number, tail) in tails {
        match rows.get(&number) {
            Some(rows) => tail.set_length(rows.unsigned_abs()),
            // The rollout has expired, or the store was restored from an older backup. Waiting
            // would not bring it back.
            None => tail.set_failure(store::Error::Fenced),
        }
    }
}
