//! Claims the tasks of rollouts and keeps them running. The same loop tells readers of new events.
//!
//! The store says which tasks this executor has, so a claim whose response was lost is noticed, and so is a task that was taken away.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use tokio::time::{Instant, sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument as _;

use super::{Rollouts, log::Rollout, run, soak, task::Work};
use crate::{
    engine::{
        claims::term,
        error::Error,
        upkeep::{OUTAGE, POLL},
    },
    rollout::outcome::Outcome,
    store::{self, rollouts::By, tasks::Task},
    telemetry::attributes,
};

/// Number of clusters that one executor watches in their soak.
const SOAKS: usize = 1024;
/// Pause between searches for tasks while no rollout is in use, and before a task is tried again.
const PAUSE: Duration = Duration::from_secs(1);
/// Least pause between two searches, so that tasks which end together cause one.
const GATHER: Duration = Duration::from_millis(40);
/// Time for which a rollout stays in memory after its last task here. Reading its whole log for each task would take quadratic time.
const KEPT_FOR: Duration = Duration::from_secs(5);

struct Queue {
    all: Arc<Rollouts>,
    tasks: BTreeMap<Task, AbortOnDropHandle<()>>,
    rollouts: BTreeMap<i64, (Arc<Rollout>, Instant)>,
    renewed: Instant,
    polled: Instant,
}

pub(super) async fn serve(all: Arc<Rollouts>) {
    let now = Instant::now();
    let mut queue =
        Queue { all: all.clone(), tasks: BTreeMap::new(), rollouts: BTreeMap::new(), renewed: now, polled: now };
    let serving = async {
        loop {
            timeout(if all.in_use.count(|_| true) == 0 { PAUSE } else { POLL }, all.wake.notified()).await.ok();
            sleep(GATHER).await;
            // Both count their failures, and the next round tries again.
            queue.claim().await.ok();
            queue.poll().await.ok();
        }
    };
    all.engine.shutdown.token().run_until_cancelled(serving).await;
    if !std::mem::take(&mut queue.tasks).is_empty() {
        timeout(PAUSE, all.history.store.renew_tasks(&all.history.owner, Duration::ZERO)).await.ok();
    }
}

impl Queue {
    async fn claim(&mut self) -> Result<(), store::Error> {
        let Rollouts { engine, history, queues, .. } = &*self.all;
        let (store, owner, now) = (&history.store, &history.owner, Instant::now());
        if !self.tasks.is_empty() && now > self.renewed + term() / 5 {
            history.counted(store.renew_tasks(owner, term()).await)?;
            self.renewed = now;
        }
        // The other half of the places stays free for single runs.
        let (most, mut own) = ([engine.runs.most.div_ceil(2), SOAKS], BTreeSet::new());
        let queues = queues.lock().expect("nothing panics while it holds the lock").clone();
        for queue in queues {
            own.extend(history.counted(store.claim_tasks(owner, queue, most, term()).await)?);
        }
        self.tasks.retain(|task, work| own.contains(task) && !work.is_finished());
        for task in own {
            let rollout = match self.rollouts.get(&task.rollout) {
                Some((known, _)) => known.clone(),
                None => self.all.get(
                    history.counted(store.find_rollout(By::Number(task.rollout)).await)?.ok_or(store::Error::Fenced)?,
                ),
            };
            self.rollouts.insert(task.rollout, (rollout.clone(), now));
            self.tasks
                .entry(task)
                .or_insert_with(|| AbortOnDropHandle::new(tokio::spawn(perform(self.all.clone(), rollout, task))));
        }
        self.rollouts.retain(|_, (_, used)| now < *used + KEPT_FOR);
        history.metrics.has_tasks(self.tasks.len());
        Ok(())
    }

    async fn poll(&mut self) -> Result<(), store::Error> {
        let (history, in_use) = (&self.all.history, self.all.in_use.all());
        if self.polled.elapsed() < POLL {
            return Ok(());
        }
        if !in_use.is_empty() {
            let numbers: Vec<_> = in_use.iter().map(|it| it.key.number).collect();
            let versions = history.counted(history.store.rollout_versions(&numbers).await);
            if versions.is_ok() || self.polled.elapsed() > OUTAGE {
                let version = |it: &Rollout| versions.as_ref().ok()?.get(&it.key.number).copied();
                in_use.iter().for_each(|it| it.polled(version(it).unwrap_or(-1)));
            }
            versions?;
        }
        self.polled = Instant::now();
        Ok(())
    }
}

/// Does a task, and tries again as long as something fails that says nothing about its cluster.
async fn perform(all: Arc<Rollouts>, rollout: Arc<Rollout>, task: Task) {
    let (began, mut logged) = (Instant::now(), String::new());
    while let Err(error) = Box::pin(attempt(&all, &rollout, task, began)).await {
        if std::mem::replace(&mut logged, error.to_string()) != logged {
            tracing::warn!({ attributes::ROLLOUT_ID } = rollout.key.id, %error, "a task of the rollout has to wait");
        }
        sleep(PAUSE).await;
    }
}

async fn attempt(all: &Rollouts, rollout: &Rollout, task: Task, began: Instant) -> Result<(), Error> {
    let Some(work) = Work::load(all, rollout, task, began).await? else { return Ok(()) };
    let working = async {
        let ended = match task.is_soak {
            true => soak::watch(&work).await.map(|outcome| (String::new(), outcome)),
            false => run::carry_out(&work).await,
        };
        let (run_id, outcome) = ended.or_else(|error| work.judge(error).map(|outcome| (String::new(), outcome)))?;
        if let Outcome::Failed(why, _) | Outcome::Superseded(why) | Outcome::Denied(why) = &outcome {
            crate::telemetry::errors::mark(&work.span, why);
        }
        // Harm that a soak has seen may be gone when it looks again, so the outcome waits for the store.
        while work.report(&run_id, outcome.clone()).await.is_err() {
            sleep(PAUSE).await;
        }
        Ok(())
    };
    working.instrument(work.span.clone()).await
}
