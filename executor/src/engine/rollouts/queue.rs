//! Claims the tasks of rollouts and keeps them running.
//!
//! The store says which tasks this executor has, so a claim whose response was lost is noticed, and
//! so is a task that was taken away.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use backon::Retryable as _;
use futures::TryFutureExt as _;
use switchyard_service::status;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument as _;

use super::{Rollouts, log::Rollout, run, soak, task::RolloutWork};
use crate::{
    engine::{claims::term, error::Error, tail::POLL},
    pauses,
    rollout::{TaskReport, outcome::TaskOutcome},
    store::{
        self,
        rollouts::By,
        tasks::{Deferred, StoredTask, TaskKind},
    },
    telemetry::attributes,
};

/// Number of clusters that one executor watches in their soak.
const SOAKS: usize = 1024;
/// Number of clusters that it checks once more, before a later stage begins.
const RECHECKS: usize = 256;
/// Pause between searches for tasks while no rollout is in use, and before a task is tried again.
const PAUSE: Duration = Duration::from_secs(1);
/// Time for which a task is left in the queue once it has met an obstacle that may last.
const DEFERRAL: Duration = Duration::from_secs(2);
/// Least pause between two searches, so that tasks which end together cause one search.
const GATHER: Duration = Duration::from_millis(40);
/// Time for which a rollout stays in memory after its last task here. Reading its whole log for
/// each task would take quadratic time.
const KEPT_FOR: Duration = Duration::from_secs(5);

struct Queue {
    rollouts: Arc<Rollouts>,
    running: BTreeMap<StoredTask, AbortOnDropHandle<()>>,
    /// The rollouts that are kept in memory, by their number, each with the last time that it had a
    /// task here.
    kept: BTreeMap<i64, (Arc<Rollout>, Instant)>,
    renewed: Instant,
}

pub(super) async fn serve(rollouts: Arc<Rollouts>) {
    let Rollouts { engine, history, in_use, wake, .. } = &*rollouts;
    let mut queue = Queue {
        rollouts: rollouts.clone(),
        running: BTreeMap::new(),
        kept: BTreeMap::new(),
        renewed: Instant::now(),
    };
    let serving = async {
        loop {
            let is_idle = in_use.count(|_| true) == 0;
            timeout(if is_idle { PAUSE } else { POLL }, wake.notified()).await.ok();
            sleep(GATHER).await;
            // A failure is counted in the metrics, and the next round tries again.
            queue.claim().await.ok();
        }
    };
    engine.shutdown.token().run_until_cancelled(serving).await;
    if !queue.running.is_empty() {
        queue.running.clear();
        // With a term of zero, other executors can claim the tasks at once.
        timeout(PAUSE, history.store.renew_tasks(&history.owner, Duration::ZERO)).await.ok();
    }
}

impl Queue {
    async fn claim(&mut self) -> Result<(), store::Error> {
        let rollouts = self.rollouts.clone();
        let Rollouts { engine, history, queues, .. } = &*rollouts;
        let now = Instant::now();
        if !self.running.is_empty() && now > self.renewed + term() / 5 {
            history.counted(history.store.renew_tasks(&history.owner, term()).await)?;
            self.renewed = now;
        }
        let limit = |kind| match kind {
            // The other half of the executor's runs stays free for callers of Execute.
            TaskKind::Run => engine.runs.most.div_ceil(2),
            TaskKind::Soak => SOAKS,
            TaskKind::Recheck => RECHECKS,
        };
        let mut own = BTreeSet::new();
        let queues = queues.lock().clone();
        for queue in queues {
            own.extend(
                history.counted(
                    history.store.claim_tasks(&history.owner, queue, limit, term()).await,
                )?,
            );
        }
        self.running.retain(|task, work| own.contains(task) && !work.is_finished());
        for task in own {
            let rollout = self.rollout_of(task).await?;
            self.kept.insert(task.rollout, (rollout.clone(), now));
            let spawn =
                || AbortOnDropHandle::new(tokio::spawn(perform(rollouts.clone(), rollout, task)));
            self.running.entry(task).or_insert_with(spawn);
        }
        self.kept.retain(|_, (_, used)| now < *used + KEPT_FOR);
        history.metrics.has_tasks(self.running.len());
        Ok(())
    }

    async fn rollout_of(&self, task: StoredTask) -> Result<Arc<Rollout>, store::Error> {
        if let Some((rollout, _)) = self.kept.get(&task.rollout) {
            return Ok(rollout.clone());
        }
        let history = &self.rollouts.history;
        let key = history.counted(history.store.find_rollout(By::Number(task.rollout)).await)?;
        Ok(self.rollouts.get(key.ok_or(store::Error::Fenced)?))
    }
}

/// Does a task, and tries again as long as something fails that says nothing about its cluster.
///
/// A task whose obstacle may last goes back to the queue. It would otherwise keep its place in the
/// executor from other rollouts.
async fn perform(rollouts: Arc<Rollouts>, rollout: Arc<Rollout>, task: StoredTask) {
    let history = &rollouts.history;
    let mut logged = String::new();
    loop {
        let deferred = match Box::pin(attempt(&rollouts, &rollout, task)).await {
            Ok(Attempted::Ended) => return,
            Ok(Attempted::Waits) => Some(Deferred::Task),
            Err(Error::TooManyOfCaller(_)) => Some(Deferred::Rollout),
            Err(error) => {
                log_once(&rollout, &error, &mut logged);
                // Another executor may have the key that this one lacks.
                if matches!(error, Error::Store(store::Error::Unreadable(_))) {
                    Some(Deferred::Rollout)
                } else {
                    None
                }
            }
        };
        if let Some(whom) = deferred
            && history
                .counted(history.store.defer_task(&history.owner, task, whom, DEFERRAL).await)
                .is_ok()
        {
            return;
        }
        sleep(PAUSE).await;
    }
}

fn log_once(rollout: &Rollout, error: &Error, logged: &mut String) {
    let text = error.to_string();
    if text != *logged {
        tracing::warn!(
            { attributes::ROLLOUT_ID } = rollout.key.id,
            %error,
            "a task of the rollout has to wait",
        );
        *logged = text;
    }
}

enum Attempted {
    Ended,
    /// The task's cluster cannot be used at the moment.
    Waits,
}

async fn attempt(
    rollouts: &Rollouts,
    rollout: &Arc<Rollout>,
    task: StoredTask,
) -> Result<Attempted, Error> {
    let Some(work) = RolloutWork::load(rollouts, rollout, task).await? else {
        return Ok(Attempted::Ended);
    };
    let working = async {
        let ended = match task.kind {
            TaskKind::Run => run::carry_out(&work).await,
            TaskKind::Soak | TaskKind::Recheck => soak::watch(&work).await,
        };
        let report = match ended {
            Ok(report) => report,
            Err(error) => {
                let named_options = status::named_options(&error.refusal().into());
                TaskReport { named_options, ..work.report_of("", work.judge(error)?) }
            }
        };
        if matches!(report.outcome, TaskOutcome::Waits(_)) {
            // The texts of errors may differ at each attempt, and must not fill the log.
            if !work.cluster.has_begun_to_wait() {
                work.commit(&report).await?;
            }
            return Ok(Attempted::Waits);
        }
        // A second soak might not see the regression that the first has seen, so the outcome waits
        // for a store that is down.
        let mut logged = String::new();
        (|| work.commit(&report).map_err(Error::from))
            .retry(pauses::constant(PAUSE))
            .when(|error| !matches!(error, Error::Store(store::Error::Unreadable(_))))
            .notify(|error, _| log_once(rollout, error, &mut logged))
            .await?;
        Ok(Attempted::Ended)
    };
    working.instrument(work.span.clone()).await
}
