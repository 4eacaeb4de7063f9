//! One rollout in this executor: a copy of its log, which all its tasks and readers here share, and
//! the commits that add to it.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use prost::Message;
use switchyard_proto::v1::{self, RolloutState};
use switchyard_service::in_use::InUse;
use tokio::{
    sync::{Mutex, MutexGuard, Notify, OnceCell},
    time::Instant,
};

use super::{
    setup::{self, Setup},
    trace::RolloutTrace,
};
use crate::{
    engine::{
        callers::StoredCaller,
        history::{History, ProgramKind},
        intake::rollout::Template,
        tail::{LogLength, LogReadResult},
    },
    rollout::{
        Machine, Purpose, RolloutCommand, RolloutLogEntry,
        notice::may_have_notice,
        state::{ClusterTask, RolloutClusterEntry, RolloutPart},
        timeline::{Period, Timeline},
    },
    store::{
        self, Subscriber,
        rollouts::{RolloutCommit, RolloutKey, SETUP},
        tasks::{NewTask, TaskKind},
    },
    telemetry::attributes,
};

/// Number of events that a reader gets at a time.
const BATCH: usize = 256;
/// Time in which any executor that is there has claimed a new task.
const CLAIMED_WITHIN: Duration = Duration::from_secs(3);

pub(crate) struct Rollout {
    pub(super) key: RolloutKey,
    history: Arc<History>,
    wake: Arc<Notify>,
    log: Mutex<RolloutLog>,
    /// Has the number of rows of the log in the store.
    tail: Arc<LogLength>,
    setup: OnceCell<Setup>,
    caller: OnceCell<Option<StoredCaller>>,
    /// The plans that tasks use at the moment, by variant.
    pub(super) templates: InUse<u32, OnceCell<Template>>,
}

/// What is committed of a log.
#[derive(Default)]
pub(super) struct RolloutLog {
    pub(super) machine: Machine,
    /// A copy of `machine` on which the next decision is made, kept because copying takes long for
    /// a large fleet. It is taken out until the decision is committed, so that a failed commit
    /// leaves nothing behind.
    draft: Option<Machine>,
    events: Vec<v1::WatchRolloutResponse>,
    timeline: Timeline,
    rows: i64,
    /// When the last request was sent that has read the log to its end.
    read_at: Option<Instant>,
}

/// A row of the log. This is a stored format.
#[derive(Message)]
struct RolloutLogRow {
    #[prost(message, repeated, tag = "1")]
    entries: Vec<RolloutLogEntry>,
}

impl RolloutLog {
    /// Returns the periods that end with this row.
    fn add(&mut self, entries: &[RolloutLogEntry]) -> Vec<Period> {
        self.rows += 1;
        for entry in entries {
            self.machine.apply(entry);
            if let Some(draft) = &mut self.draft {
                draft.apply(entry);
            }
            self.events.push(entry.event(self.events.len() as u64 + 1));
        }
        self.timeline.take(entries, &self.machine)
    }

    /// Returns the time of the last event.
    fn changed_at(&self) -> Option<SystemTime> {
        self.events.last()?.time?.try_into().ok()
    }
}

/// Returns what the store has to do for the entries that lead from one state to the next.
pub(super) fn change(
    history: &History,
    before: &Machine,
    after: &Machine,
    entries: &[RolloutLogEntry],
    is_of_command: bool,
) -> RolloutCommit {
    let of_clusters =
        entries.iter().filter(|entry| matches!(entry.part, Some(RolloutPart::Cluster(_))));
    let changed: BTreeSet<_> = of_clusters.map(|entry| entry.position).collect();
    let mut ended = Vec::new();
    let mut begun = Vec::new();
    for cluster in changed {
        let former = before.clusters.get(cluster as usize).and_then(RolloutClusterEntry::task);
        let current = after.clusters[cluster as usize].task();
        if former == current {
            continue;
        }
        if former.is_some() {
            ended.push(cluster);
        }
        if let Some(task) = current {
            begun.push(queued(cluster, task));
        }
    }
    RolloutCommit {
        entries: RolloutLogRow { entries: entries.to_vec() }.encode_to_vec(),
        info: after.head.info.clone(),
        is_of_command,
        ended,
        begun,
        subscribers: subscribers(history, before, entries, is_of_command),
    }
}

/// A rollout gets the webhooks of this executor with its first row, and with any later one that
/// they might be told of, since they may be newer than the rollout. A command does not take over
/// the rollout of a server that it pauses, nor the other way round.
fn subscribers(
    history: &History,
    before: &Machine,
    entries: &[RolloutLogEntry],
    is_of_command: bool,
) -> Vec<Subscriber> {
    let is_own = is_of_command == (history.role == ProgramKind::Command);
    let is_first = before.stages.is_empty();
    if is_own && (is_first || entries.iter().any(may_have_notice)) {
        history.subscribers()
    } else {
        Vec::new()
    }
}

fn queued(cluster: u32, ClusterTask { number, purpose }: ClusterTask) -> NewTask {
    let kind = match purpose {
        Purpose::Soak => TaskKind::Soak,
        Purpose::Recheck => TaskKind::Recheck,
        Purpose::DryRun | Purpose::Deploy | Purpose::Test | Purpose::Prune | Purpose::RollBack => {
            TaskKind::Run
        }
    };
    NewTask { cluster, number, kind, is_urgent: purpose == Purpose::RollBack }
}

/// Logs and counts the states that committed entries have entered.
pub(super) fn announce(history: &History, id: &str, before: &Machine, entries: &[RolloutLogEntry]) {
    // One commit can have several entries for a cluster, and each is compared with the one before.
    let mut latest = HashMap::new();
    for RolloutLogEntry { position, part, .. } in entries {
        match part {
            Some(RolloutPart::Cluster(cluster)) => {
                let former =
                    latest.insert(position, cluster).or(before.clusters.get(*position as usize));
                announce_cluster(history, id, former.map(|former| &former.shown), &cluster.shown);
            }
            Some(RolloutPart::Head(head)) if head.info.state != before.head.info.state => {
                let info = &head.info;
                history.metrics.rollout_entered(info.state());
                tracing::info!(
                    { attributes::ROLLOUT_ID } = id,
                    state = info.state().as_str_name(),
                    stage = info.stage,
                    why = info.message,
                    "the rollout has a new state"
                );
            }
            Some(
                RolloutPart::Head(_) | RolloutPart::Stage(_) | RolloutPart::StageWithChecks(_),
            )
            | None => {}
        }
    }
}

fn announce_cluster(
    history: &History,
    id: &str,
    former: Option<&v1::RolloutCluster>,
    cluster: &v1::RolloutCluster,
) {
    if former.is_none_or(|former| former.state != cluster.state) {
        history.metrics.cluster_entered(cluster.state());
    }
    let is_known = former.is_some_and(|former| former.failed && former.cause == cluster.cause);
    if cluster.failed && !is_known {
        tracing::warn!(
            { attributes::ROLLOUT_ID } = id,
            cluster = cluster.name,
            why = cluster.cause,
            "a cluster of the rollout has failed"
        );
    }
}

impl Rollout {
    pub(super) fn new(
        key: RolloutKey,
        history: Arc<History>,
        wake: Arc<Notify>,
        tail: Arc<LogLength>,
    ) -> Self {
        Self {
            key,
            history,
            wake,
            log: Mutex::default(),
            tail,
            setup: OnceCell::new(),
            caller: OnceCell::new(),
            templates: InUse::default(),
        }
    }

    /// Returns the log with all that was committed before this call.
    pub(super) async fn current(&self) -> Result<MutexGuard<'_, RolloutLog>, store::Error> {
        let called = Some(Instant::now());
        self.read_if(|log| log.read_at < called).await
    }

    /// Returns the log as far as the last poll has seen it.
    pub(super) async fn recent(&self) -> Result<MutexGuard<'_, RolloutLog>, store::Error> {
        // A store that was restored from a backup has fewer rows than this executor, so any
        // difference needs a read.
        let differs = |log: &RolloutLog| self.tail.length() != Some(log.rows.unsigned_abs());
        self.read_if(|log| log.rows == 0 || differs(log) || self.tail.has_failed()).await
    }

    async fn read_if(
        &self,
        is_behind: impl FnOnce(&RolloutLog) -> bool,
    ) -> Result<MutexGuard<'_, RolloutLog>, store::Error> {
        let mut log = self.log.lock().await;
        if is_behind(&log) {
            let sent = Instant::now();
            let rows =
                self.history.counted(self.history.store.rollout_log(&self.key, log.rows).await);
            let result = rows.and_then(|rows| self.add_rows(&mut log, rows));
            self.settle(&mut log, sent, result)?;
        }
        Ok(log)
    }

    fn add_rows(&self, log: &mut RolloutLog, rows: Vec<Bytes>) -> Result<(), store::Error> {
        for row in rows {
            log.add(&self.entries_of(row)?);
        }
        Ok(())
    }

    fn entries_of(&self, row: Bytes) -> Result<Vec<RolloutLogEntry>, store::Error> {
        match RolloutLogRow::decode(row) {
            Ok(RolloutLogRow { entries }) if entries.iter().all(|entry| entry.part.is_some()) => {
                Ok(entries)
            }
            _ => Err(self.history.store.lost_of_rollout(&self.key, "log")),
        }
    }

    /// Reads the rows after the first `known` from the store. Unlike the copy in memory, they show
    /// what was committed together.
    pub(super) async fn rows_after(
        &self,
        known: i64,
    ) -> Result<Vec<Vec<RolloutLogEntry>>, store::Error> {
        let rows = self.history.counted(self.history.store.rollout_log(&self.key, known).await)?;
        rows.into_iter().map(|row| self.entries_of(row)).collect()
    }

    /// Takes the result of a request that has read the log to its end, and was `sent` at this time.
    fn settle(
        &self,
        log: &mut RolloutLog,
        sent: Instant,
        result: Result<(), store::Error>,
    ) -> Result<(), store::Error> {
        if result == Err(store::Error::Fenced) {
            *log = RolloutLog::default();
            return Err(store::Error::Unavailable(format!(
                "the store has lost events of rollout {}; try again",
                self.key.id
            )));
        }
        result?;
        log.read_at = Some(sent);
        self.tail.set_length(log.rows.unsigned_abs());
        Ok(())
    }

    /// Commits what `decide` makes of the rollout's latest state, and returns the rollout after
    /// that.
    pub(super) async fn commit(
        &self,
        decide: impl FnOnce(&mut Machine, SystemTime) -> Vec<RolloutLogEntry> + Send,
    ) -> Result<v1::RolloutInfo, store::Error> {
        let setup = self.setup().await?;
        let is_of_command = setup.is_of_command;
        let mut log = self.log.lock().await;
        let sent = Instant::now();
        let mut decided = None;
        let committing = self.history.store.change_rollout(&self.key, log.rows, |rows| {
            self.add_rows(&mut log, rows)?;
            let mut draft = log.draft.take().unwrap_or_else(|| log.machine.clone());
            let entries = decide(&mut draft, SystemTime::now());
            let change = (!entries.is_empty())
                .then(|| change(&self.history, &log.machine, &draft, &entries, is_of_command));
            decided = Some((draft, entries));
            Ok(change)
        });
        let result = self.history.counted(committing.await);
        if result.is_ok()
            && let Some((draft, entries)) = decided
        {
            if !entries.is_empty() {
                announce(&self.history, &self.key.id, &log.machine, &entries);
                let ended = log.add(&entries);
                RolloutTrace::of(&log.machine.head.info, setup).export(&ended, &log.machine, setup);
                self.wake.notify_one();
            }
            log.draft = Some(draft);
        }
        self.settle(&mut log, sent, result)?;
        Ok(log.machine.head.info.clone())
    }

    /// Waits for the events after a sequence number. Returns none once the rollout has ended.
    pub(crate) async fn events(
        &self,
        after: u64,
    ) -> Result<Vec<v1::WatchRolloutResponse>, store::Error> {
        let attempt = || async move {
            let log = self.recent().await?;
            let events: Vec<_> =
                log.events.iter().skip(after as usize).take(BATCH).cloned().collect();
            Ok(if events.is_empty() && !log.machine.has_ended() {
                LogReadResult::UpToDate
            } else {
                LogReadResult::Found(events)
            })
        };
        self.tail.follow(attempt).await
    }

    pub(crate) async fn last_sequence(&self) -> Result<u64, store::Error> {
        Ok(self.current().await?.events.len() as u64)
    }

    /// Returns the state of the rollout, with all its clusters.
    pub(crate) async fn state(&self) -> Result<v1::GetRolloutResponse, store::Error> {
        let has_no_claim = self
            .history
            .counted(self.history.store.is_unattended(self.key.number, CLAIMED_WITHIN).await)?;
        let failed_deliveries =
            self.history.counted(self.history.store.failed_deliveries(&self.key).await)?;
        let log = self.current().await?;
        let quiet_for = log.changed_at().and_then(|time| time.elapsed().ok());
        Ok(v1::GetRolloutResponse {
            rollout: Some(log.machine.head.info.clone()),
            stages: log.machine.stages.clone(),
            clusters: log.machine.clusters.iter().map(|cluster| cluster.shown.clone()).collect(),
            clusters_left_out: 0,
            last_sequence: log.events.len() as u64,
            unattended: has_no_claim && quiet_for > Some(CLAIMED_WITHIN),
            failed_deliveries,
        })
    }

    /// Pauses a rollout that comes from a backup: it may have been stopped since, for a good
    /// reason.
    pub(super) async fn pause_if_restored(&self) -> Result<(), store::Error> {
        let is_restored = |log: &RolloutLog| {
            let info = &log.machine.head.info;
            let waits_for_person = info.state() == RolloutState::Paused && !info.interrupted;
            log.changed_at() < self.history.restored_at && !waits_for_person
        };
        if self.history.restored_at.is_some() && is_restored(&*self.current().await?) {
            let reason = "the store was restored from a backup (--restored-at), so it may have \
                          got further than it shows";
            let pause = RolloutCommand::Pause { reason: reason.into() };
            self.commit(|machine, now| machine.order(&pause, "", now).unwrap_or_default()).await?;
        }
        Ok(())
    }

    pub(super) async fn setup(&self) -> Result<&Setup, store::Error> {
        self.setup.get_or_try_init(|| self.part(SETUP)).await
    }

    /// Returns the caller whose permissions the runs of the rollout need.
    pub(super) async fn caller(&self) -> Result<Option<&StoredCaller>, store::Error> {
        let read = || async {
            let stored = self
                .history
                .counted(self.history.store.rollout_part(&self.key, setup::CALLER).await)?;
            StoredCaller::split(&stored)
                .map(|(caller, _)| caller)
                .map_err(|_| self.history.store.lost_of_rollout(&self.key, setup::CALLER))
        };
        self.caller.get_or_try_init(read).await.map(Option::as_ref)
    }

    pub(super) async fn part<M: Message + Default>(&self, kind: &str) -> Result<M, store::Error> {
        let bytes = self.history.counted(self.history.store.rollout_part(&self.key, kind).await)?;
        M::decode(bytes).map_err(|_| self.history.store.lost_of_rollout(&self.key, kind))
    }
}
