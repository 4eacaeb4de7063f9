//! One rollout in this executor: a copy of its log, which all its tasks and readers here share, and the commits that add to it.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use prost::Message;
use switchyard_proto::v1::{self, RolloutClusterState as State, RolloutState};
use tokio::{
    sync::{Mutex, MutexGuard, Notify, OnceCell, watch},
    time::Instant,
};

use super::setup::{self, Setup};
use crate::{
    engine::{callers::StoredCaller, history::History, intake::rollout::Template},
    in_use::InUse,
    rollout::{Entry, Machine, state::Part},
    store::{
        self,
        rollouts::{Change, Key, SETUP},
        tasks::NewTask,
    },
    telemetry::attributes,
};

/// Number of events that a reader gets at a time.
const BATCH: usize = 256;
/// Time in which any executor that is there has claimed a new task.
const CLAIMED_WITHIN: Duration = Duration::from_secs(3);

pub(crate) struct Rollout {
    pub(super) key: Key,
    history: Arc<History>,
    wake: Arc<Notify>,
    log: Mutex<Log>,
    /// Number of rows that its log is known to have in the store; negative if the store has been away for long.
    pub(super) version: watch::Sender<i64>,
    setup: OnceCell<Setup>,
    caller: OnceCell<Option<StoredCaller>>,
    /// By variant, while a task uses one.
    pub(super) templates: InUse<u32, OnceCell<Template>>,
}

/// What is committed of a log.
#[derive(Default)]
pub(super) struct Log {
    pub(super) machine: Machine,
    /// Makes the decisions. It is absent from a decision until its commit, so that a failed one leaves nothing behind.
    draft: Option<Machine>,
    events: Vec<v1::WatchRolloutResponse>,
    rows: i64,
    /// When the last request was sent that has read the log to its end.
    read_at: Option<Instant>,
}

/// A row of the log. This is a stored format.
#[derive(Message)]
struct Row {
    #[prost(message, repeated, tag = "1")]
    entries: Vec<Entry>,
}

impl Log {
    fn add(&mut self, entries: &[Entry]) {
        self.rows += 1;
        for entry in entries {
            self.draft.iter_mut().chain([&mut self.machine]).for_each(|it| it.apply(entry));
            self.events.push(entry.event(self.events.len() as u64 + 1));
        }
    }

    /// Returns the time of the last event.
    pub(super) fn changed_at(&self) -> Option<SystemTime> {
        self.events.last()?.time?.try_into().ok()
    }
}

/// Returns what the store has to do for the entries that lead from one state to the next.
pub(super) fn change(before: &Machine, after: &Machine, entries: &[Entry], is_of_command: bool) -> Change {
    let (mut ended, mut begun) = (Vec::new(), Vec::new());
    let clusters = entries.iter().filter(|it| matches!(it.part, Some(Part::Cluster(_)))).map(|it| it.position);
    for cluster in BTreeSet::from_iter(clusters) {
        let now = &after.clusters[cluster as usize];
        let task = before.clusters.get(cluster as usize).and_then(|it| it.task());
        if task != now.task() {
            let (is_soak, is_urgent) = (now.state() == State::Soaking, now.state() == State::RollingBack);
            ended.extend(task.map(|_| cluster));
            begun.extend(now.task().map(|number| NewTask { cluster, number, is_soak, is_urgent }));
        }
    }
    Change {
        entries: Row { entries: entries.to_vec() }.encode_to_vec(),
        info: after.head.info.clone(),
        is_of_command,
        ended,
        begun,
    }
}

/// Logs and counts the states that committed entries have entered.
pub(super) fn announce(history: &History, id: &str, before: &Machine, entries: &[Entry]) {
    let mut latest = HashMap::new();
    for Entry { position, part, .. } in entries {
        match part {
            Some(Part::Cluster(now)) => {
                let before =
                    latest.insert(position, now).or(before.clusters.get(*position as usize)).map(|it| &it.shown);
                if before.is_none_or(|it| it.state != now.shown.state) {
                    history.metrics.cluster_entered(now.state());
                }
                if now.shown.failed && before.is_none_or(|it| !it.failed || it.cause != now.shown.cause) {
                    let (cluster, why) = (&now.shown.name, &now.shown.cause);
                    tracing::warn!(
                        { attributes::ROLLOUT_ID } = id,
                        cluster,
                        why,
                        "a cluster of the rollout has failed"
                    );
                }
            }
            Some(Part::Head(now)) if now.info.state != before.head.info.state => {
                let (state, stage, why) = (now.info.state().as_str_name(), &now.info.stage, &now.info.message);
                history.metrics.rollout_entered(now.info.state());
                tracing::info!({ attributes::ROLLOUT_ID } = id, state, stage, why, "the rollout has a new state");
            }
            _ => {}
        }
    }
}

impl Rollout {
    pub(super) fn new(key: Key, history: Arc<History>, wake: Arc<Notify>) -> Self {
        let (log, version, setup, caller, templates) = Default::default();
        Self { key, history, wake, log, version, setup, caller, templates }
    }

    /// Returns the log with all that was committed before this call.
    pub(super) async fn current(&self) -> Result<MutexGuard<'_, Log>, store::Error> {
        let called = Some(Instant::now());
        self.read_if(|log| log.read_at < called).await
    }

    /// Returns the log as far as the last poll has seen it.
    pub(super) async fn recent(&self) -> Result<MutexGuard<'_, Log>, store::Error> {
        self.read_if(|log| log.rows == 0 || log.rows != *self.version.borrow()).await
    }

    async fn read_if(&self, is_behind: impl FnOnce(&Log) -> bool) -> Result<MutexGuard<'_, Log>, store::Error> {
        let mut log = self.log.lock().await;
        if is_behind(&log) {
            let sent = Instant::now();
            let rows = self.history.counted(self.history.store.rollout_log(&self.key, log.rows).await);
            let result = rows.and_then(|rows| self.add_rows(&mut log, rows));
            self.settle(&mut log, sent, result)?;
        }
        Ok(log)
    }

    fn add_rows(&self, log: &mut Log, rows: Vec<Bytes>) -> Result<(), store::Error> {
        rows.into_iter().try_for_each(|row| {
            let row = Row::decode(row).ok().filter(|row| row.entries.iter().all(|it| it.part.is_some()));
            row.map(|it| log.add(&it.entries)).ok_or_else(|| self.history.store.lost_of_rollout(&self.key, "log"))
        })
    }

    /// Ends a request that was `sent` at this time.
    fn settle(&self, log: &mut Log, sent: Instant, result: Result<(), store::Error>) -> Result<(), store::Error> {
        if result == Err(store::Error::Fenced) {
            *log = Log::default();
            return Err(store::Error::Unavailable(format!(
                "the store has lost events of rollout {}; try again",
                self.key.id
            )));
        }
        result?;
        log.read_at = Some(sent);
        self.polled(log.rows);
        Ok(())
    }

    pub(super) fn polled(&self, version: i64) {
        self.version.send_if_modified(|known| std::mem::replace(known, version) != version);
    }

    /// Commits what `decide` makes of the rollout's latest state, and returns the rollout after that.
    pub(super) async fn commit(
        &self,
        decide: impl FnOnce(&mut Machine, SystemTime) -> Vec<Entry> + Send,
    ) -> Result<v1::RolloutInfo, store::Error> {
        let is_of_command = self.setup().await?.is_of_command;
        let (mut log, sent, mut decided) = (self.log.lock().await, Instant::now(), None);
        let committing = self.history.store.change_rollout(&self.key, log.rows, |rows| {
            self.add_rows(&mut log, rows)?;
            let mut draft = log.draft.take().unwrap_or_else(|| log.machine.clone());
            let entries = decide(&mut draft, SystemTime::now());
            let change = (!entries.is_empty()).then(|| change(&log.machine, &draft, &entries, is_of_command));
            decided = Some((draft, entries));
            Ok(change)
        });
        let result = self.history.counted(committing.await);
        if let Some((draft, entries)) = decided.filter(|_| result.is_ok()) {
            if !entries.is_empty() {
                announce(&self.history, &self.key.id, &log.machine, &entries);
                log.add(&entries);
                self.wake.notify_one();
            }
            log.draft = Some(draft);
        }
        self.settle(&mut log, sent, result).map(|()| log.machine.head.info.clone())
    }

    /// Waits for the events after a sequence number. Returns none once the rollout has ended.
    pub(crate) async fn events(&self, after: u64) -> Result<Vec<v1::WatchRolloutResponse>, store::Error> {
        let mut version = self.version.subscribe();
        loop {
            match self.recent().await {
                Ok(log) if log.events.len() as u64 > after || log.machine.has_ended() => {
                    return Ok(log.events.iter().skip(after as usize).take(BATCH).cloned().collect());
                }
                Ok(_) => {}
                Err(store::Error::Unavailable(_)) if *version.borrow() >= 0 => {
                    tokio::time::sleep(crate::engine::upkeep::POLL).await;
                    continue;
                }
                Err(error) => return Err(error),
            }
            version.changed().await.ok();
        }
    }

    pub(crate) async fn last_sequence(&self) -> Result<u64, store::Error> {
        Ok(self.current().await?.events.len() as u64)
    }

    /// Returns the state of the rollout, with all its clusters.
    pub(crate) async fn state(&self) -> Result<v1::GetRolloutResponse, store::Error> {
        let unattended = self.history.counted(self.history.store.is_unattended(self.key.number).await)?;
        let log = self.current().await?;
        Ok(v1::GetRolloutResponse {
            rollout: Some(log.machine.head.info.clone()),
            stages: log.machine.stages.clone(),
            clusters: log.machine.clusters.iter().map(|it| it.shown.clone()).collect(),
            clusters_left_out: 0,
            last_sequence: log.events.len() as u64,
            unattended: unattended && log.changed_at().and_then(|it| it.elapsed().ok()) > Some(CLAIMED_WITHIN),
        })
    }

    /// Pauses a rollout that comes from a backup: it may have been stopped since, for a good reason.
    pub(super) async fn pause_if_restored(&self) -> Result<(), store::Error> {
        let is_restored = |log: &Log| {
            log.changed_at() < self.history.restored_at && log.machine.head.info.state() != RolloutState::Paused
        };
        if self.history.restored_at.is_some() && is_restored(&*self.current().await?) {
            let reason =
                "the store was restored from a backup (--restored-at), so it may have got further than it shows".into();
            self.commit(|machine, now| {
                machine.order(&crate::rollout::Order::Pause { reason }, "", now).unwrap_or_default()
            })
            .await?;
        }
        Ok(())
    }

    pub(super) async fn setup(&self) -> Result<&Setup, store::Error> {
        self.setup.get_or_try_init(|| self.part(SETUP)).await
    }

    /// Returns whose rights its runs have.
    pub(super) async fn caller(&self) -> Result<Option<&StoredCaller>, store::Error> {
        let read = || async {
            let stored = self.history.counted(self.history.store.rollout_part(&self.key, setup::CALLER).await)?;
            StoredCaller::split(&stored)
                .map(|it| it.0)
                .map_err(|_| self.history.store.lost_of_rollout(&self.key, setup::CALLER))
        };
        self.caller.get_or_try_init(read).await.map(Option::as_ref)
    }

    pub(super) async fn part<M: Message + Default>(&self, kind: &str) -> Result<M, store::Error> {
        let bytes = self.history.counted(self.history.store.rollout_part(&self.key, kind).await)?;
        M::decode(bytes).map_err(|_| self.history.store.lost_of_rollout(&self.key, kind))
    }
}
