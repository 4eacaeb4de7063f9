//! The runs of this executor: admits new ones, lists those in progress, and keeps the events of
//! finished ones for WatchRun.

mod cancelled;
mod page;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::{Duration, Instant, SystemTime},
};

use parking_lot::{Mutex, MutexGuard};
use prost::Message;
use prost_types::Timestamp;
use switchyard_proto::{Kept, v1};
use switchyard_service::{budget::Budget, in_use::InUse, status::capped};
use tokio::sync::{OwnedSemaphorePermit, mpsc};

use self::cancelled::CancelledRequests;
pub(crate) use self::page::RunPageRequest;
use super::{
    error::Error,
    permissions::{Origin, request_key},
};
use crate::{
    kubernetes::locks::LockConflict,
    plan::Plan,
    policy::{deployment::describe, request::RequestDigest},
    run::{driver::Control, journal::Journal, report::Finished},
};

/// Maximum number of finished runs that are kept.
const KEPT_RUNS: usize = 100;
/// How long they are kept.
const KEPT_FOR: Duration = Duration::from_secs(60 * 60);
/// Maximum size of the events of all finished runs that are kept, in bytes.
const KEPT_BYTES: usize = 64 * 1024 * 1024;
/// Longest reason that a caller can give, such as for a cancel, in bytes. Every step that is not
/// attempted repeats it.
pub(crate) const MAX_REASON: usize = 256;
/// Memory of a run besides its names, labels and header, in bytes.
const OVERHEAD: usize = size_of::<Run>() + 512;

/// All runs of this process.
pub(crate) struct Runs {
    /// Maximum number of concurrent runs.
    pub(crate) most: usize,
    budget: Budget,
    runs: Mutex<BTreeMap<u64, Arc<Run>>>,
    /// Locks by request id, held while its run is looked up or started.
    request_locks: InUse<String, tokio::sync::Mutex<()>>,
    /// Empty if the executor has a store.
    pub(super) cancelled: CancelledRequests,
}

/// Parameters of a new run.
pub(crate) struct RunParameters<'a> {
    pub(crate) id: String,
    pub(crate) plan: &'a Plan,
    /// API servers of its clusters, in the plan's order.
    pub(crate) servers: Vec<RunApiServer>,
    pub(crate) trace_id: String,
    /// Request id and labels from the caller.
    pub(crate) start: v1::Start,
    pub(crate) request_digest: RequestDigest,
    pub(crate) origin: Origin,
    /// One of the caller's slots, if they are limited.
    pub(crate) slot: Option<OwnedSemaphorePermit>,
    pub(crate) header: &'a v1::PlanHeader,
    /// What the store has of the run; `None` if it is not stored.
    pub(crate) stored: Option<StoredRunLog>,
}

/// The API server of one of a run's clusters.
pub(crate) struct RunApiServer {
    pub(crate) url: String,
    /// Whether the run holds the design's Lease there.
    pub(crate) is_leased: bool,
}

impl RunApiServer {
    /// A gateway serves several clusters at one URL. Two runs of a design that both hold its Lease
    /// are on different ones.
    fn may_be(&self, other: &Self) -> bool {
        self.url == other.url && !(self.is_leased && other.is_leased)
    }
}

/// What the store has of a run when this executor gets it.
pub(crate) struct StoredRunLog {
    pub(crate) events: Vec<Kept<v1::ExecuteResponse>>,
    pub(crate) checkpoints: u64,
}

/// One run.
pub(crate) struct Run {
    number: u64,
    pub(crate) id: String,
    /// Its description as of its start; [`info`](Self::info) adds how far it has got.
    pub(super) at_start: v1::RunInfo,
    design_key: String,
    /// Empty if the caller sent none.
    pub(super) request_id: String,
    /// The request id among those of all callers.
    pub(super) request_key: String,
    pub(super) request_digest: RequestDigest,
    pub(super) origin: Origin,
    /// Held until the run ends.
    slot: Mutex<Option<OwnedSemaphorePermit>>,
    header: Kept<v1::PlanHeader>,
    continues_without_client: bool,
    /// Number of its [`RunFollower`]s.
    followers: AtomicUsize,
    /// API servers that the run changes; empty in a dry run.
    servers: Vec<RunApiServer>,
    pub(crate) journal: Arc<Journal>,
    control: mpsc::Sender<Control>,
    is_cancelled_by_a_caller: AtomicBool,
    ended: Mutex<Option<RunCompletion>>,
}

/// When and how a run has ended.
#[derive(Clone, Copy)]
struct RunCompletion {
    time: SystemTime,
    /// The same time by a clock that cannot be set, for the retention.
    instant: Instant,
    verdict: v1::Verdict,
    state: v1::DeploymentState,
}

impl RunCompletion {
    fn now(verdict: v1::Verdict, state: v1::DeploymentState) -> Self {
        Self { time: SystemTime::now(), instant: Instant::now(), verdict, state }
    }
}

impl Runs {
    /// Creates an empty set for at most `most` concurrent runs, whose events take their memory from
    /// `budget`.
    pub(crate) fn new(most: usize, budget: Budget) -> Self {
        Self {
            most,
            budget,
            runs: Mutex::default(),
            request_locks: InUse::default(),
            cancelled: CancelledRequests::default(),
        }
    }

    /// Locks the key of a request id, so that only one call at a time looks up or starts its run.
    pub(crate) async fn lock_request(&self, key: &str) -> tokio::sync::OwnedMutexGuard<()> {
        self.request_locks.get(key.to_owned(), Default::default).lock_owned().await
    }

    /// Returns the run of a request id's key, if it is in progress or still kept.
    pub(crate) fn requested(&self, key: &str) -> Option<Arc<Run>> {
        self.kept().values().find(|run| run.request_key == key).cloned()
    }

    /// Adds a run, unless another run of the same design works on one of its clusters.
    pub(crate) fn begin(
        &self,
        entry: RunParameters<'_>,
    ) -> Result<(Arc<Run>, mpsc::Receiver<Control>), Error> {
        let RunParameters {
            id,
            plan,
            servers,
            trace_id,
            start,
            request_digest,
            origin,
            slot,
            header,
            stored,
        } = entry;
        let mut runs = self.kept();
        // A cancel notes its id before it looks for the run, so either of them sees the other.
        if self.cancelled.contains(&origin.caller, &start.request_id) {
            return Err(Error::RequestCancelled);
        }
        let going = runs.values().filter(|run| run.is_going());
        if going.clone().count() >= self.most {
            return Err(Error::TooManyRuns(self.most));
        }
        let design = plan.design_key();
        let others: Vec<_> =
            going.filter(|run| !plan.dry_run && run.design_key == design).collect();
        let conflicts = plan.clusters.iter().zip(&servers).filter_map(|(cluster, server)| {
            let other =
                others.iter().find(|run| run.servers.iter().any(|other| other.may_be(server)))?;
            let cluster = cluster.clone();
            let run_id = other.id.clone();
            let named = describe(&plan.design.name, &plan.instance, design);
            Some(LockConflict { design: design.into(), named, cluster, run_id, free_in: None })
        });
        let conflicts: Vec<_> = conflicts.collect();
        if !conflicts.is_empty() {
            return Err(Error::Conflict(conflicts));
        }
        // Bounded: only cancels and the order to abandon the run are sent here.
        let (control, controls) = mpsc::channel(1024);
        let number = runs.last_key_value().map_or(1, |(number, _)| number + 1);
        let header = Kept::from(header);
        let names = plan
            .clusters
            .iter()
            .chain(servers.iter().map(|server| &server.url))
            .chain(&origin.contexts)
            .chain([&origin.caller]);
        let names: usize = names.map(|name| name.len() + size_of::<String>()).sum();
        let mut share = self.budget.share(0);
        // Kept as long as the run's events, so it is counted with them.
        share.take_anyway(OVERHEAD + start.encoded_len() + header.encoded_len() + names);
        let at_start = v1::RunInfo {
            run_id: id.clone(),
            plan_id: plan.id.clone(),
            design: Some(plan.design.clone()),
            clusters: plan.clusters.raw.clone(),
            operation: plan.operation.into(),
            dry_run: plan.dry_run,
            comparison: plan.compares,
            started: Some(SystemTime::now().into()),
            trace_id,
            labels: start.labels,
            caller: origin.caller.clone(),
            instance: plan.instance.clone(),
            revertible: plan.options.revertible,
            ..Default::default()
        };
        let run = Arc::new(Run {
            number,
            id,
            at_start,
            design_key: design.to_owned(),
            request_key: request_key(&origin.caller, &start.request_id),
            request_id: start.request_id,
            request_digest,
            origin,
            slot: Mutex::new(slot),
            header,
            continues_without_client: plan.continues_without_client(),
            followers: AtomicUsize::new(0),
            servers: if plan.dry_run { Vec::new() } else { servers },
            journal: match stored {
                Some(StoredRunLog { events, checkpoints }) => {
                    Journal::stored(share, events, checkpoints)
                }
                None => Journal::new(share),
            },
            control,
            is_cancelled_by_a_caller: AtomicBool::new(false),
            ended: Mutex::default(),
        });
        runs.insert(number, run.clone());
        Ok((run, controls))
    }

    /// Drops a run from memory. Later calls about it go to the store.
    pub(crate) fn forget(&self, run: &Run) {
        self.runs.lock().remove(&run.number);
    }

    /// Returns how many more runs may begin.
    pub(crate) fn room(&self) -> usize {
        self.most.saturating_sub(self.runs.lock().values().filter(|run| run.is_going()).count())
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.room() == self.most
    }

    /// Returns the run with this id, if it is in progress or still kept.
    pub(crate) fn find(&self, id: &str) -> Option<Arc<Run>> {
        self.kept().values().find(|run| run.id == id).cloned()
    }

    /// Returns all runs, newest first.
    pub(crate) fn list(&self) -> Vec<Arc<Run>> {
        self.kept().values().rev().cloned().collect()
    }

    /// Locks the runs, and evicts those that are no longer kept.
    fn kept(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<Run>>> {
        let mut runs = self.runs.lock();
        evict(&mut runs);
        runs
    }
}

/// Drops finished runs that exceed the limits, oldest first.
fn evict(runs: &mut BTreeMap<u64, Arc<Run>>) {
    let mut kept = 0;
    let mut bytes = 0;
    let mut gone = Vec::new();
    for run in runs.values().rev() {
        let Some(ended) = *run.ended.lock() else { continue };
        if run.journal.is_stored() {
            continue;
        }
        kept += 1;
        bytes += run.journal.bytes();
        if kept > KEPT_RUNS || bytes > KEPT_BYTES || ended.instant.elapsed() > KEPT_FOR {
            gone.push(run.number);
        }
    }
    for number in gone {
        runs.remove(&number);
    }
}

/// A caller who has started or joined a run. Dropping it means that the caller is gone: if it was
/// the last one, the run is cancelled unless it may continue without a client.
pub(crate) struct RunFollower {
    run_id: String,
    /// `None` if only the store has the run.
    pub(crate) run: Option<Arc<Run>>,
    has_left: bool,
}

impl RunFollower {
    pub(super) fn of(run: Arc<Run>) -> Self {
        run.followers.fetch_add(1, Ordering::SeqCst);
        Self { run_id: run.id.clone(), run: Some(run), has_left: false }
    }

    /// Returns a follower of a run that has ended or is in another executor.
    pub(super) fn elsewhere(run_id: String) -> Self {
        Self { run_id, run: None, has_left: false }
    }

    pub(crate) fn run_id(&self) -> &str {
        &self.run_id
    }

    /// Reports whether the run continues without this caller.
    pub(crate) fn run_continues(&self) -> bool {
        self.run.as_ref().is_none_or(|run| {
            run.continues_without_client || run.followers.load(Ordering::SeqCst) > 1
        })
    }

    /// Leaves without affecting the run.
    pub(crate) fn detach(mut self) {
        self.has_left = true;
    }
}

impl Drop for RunFollower {
    fn drop(&mut self) {
        let Some(run) = self.run.take() else { return };
        let others = run.followers.fetch_sub(1, Ordering::SeqCst) - 1;
        if self.has_left || run.continues_without_client || others > 0 {
            return;
        }
        tokio::spawn(async move {
            run.cancel(v1::CancelledBy::Disconnect, "the client went away").await
        });
    }
}

impl Run {
    /// Returns the header of its plan.
    pub(crate) fn header(&self) -> Option<v1::PlanHeader> {
        self.header.message().ok()
    }

    /// Asks the run to start no further units. Has no effect once it has ended.
    pub(crate) async fn cancel(&self, by: v1::CancelledBy, reason: &str) {
        let reason = capped(reason, MAX_REASON);
        self.is_cancelled_by_a_caller.fetch_or(by == v1::CancelledBy::Caller, Ordering::Relaxed);
        self.control.send(Control::Cancel { by, reason }).await.ok();
    }

    pub(crate) fn is_cancelled_by_a_caller(&self) -> bool {
        self.is_cancelled_by_a_caller.load(Ordering::Relaxed)
    }

    /// Asks the run to write its summary now, without waiting for work in flight.
    pub(crate) async fn abandon(&self) {
        self.control.send(Control::Abandon).await.ok();
    }

    /// Marks the run as ended. `finished` is `None` if it panicked; it then has no verdict.
    pub(crate) fn end(&self, finished: Option<Finished>) {
        let (verdict, state) =
            finished.map(|finished| (finished.verdict, finished.state)).unwrap_or_default();
        *self.ended.lock() = Some(RunCompletion::now(verdict, state));
        *self.slot.lock() = None;
        self.journal.close();
    }

    /// Returns the run as a message, with all of its clusters. Of a stored run, the store has the
    /// true one.
    pub(crate) fn info(&self) -> v1::RunInfo {
        let ended = *self.ended.lock();
        // A client can have the summary a moment before the run is marked as ended.
        let ended = ended.or_else(|| {
            self.journal
                .summary()
                .map(|summary| RunCompletion::now(summary.verdict(), summary.state()))
        });
        v1::RunInfo {
            finished: ended.map(|ended| Timestamp::from(ended.time)),
            verdict: ended.map_or(v1::Verdict::Unspecified, |ended| ended.verdict).into(),
            state: ended.map_or(v1::DeploymentState::Unspecified, |ended| ended.state).into(),
            last_sequence: self.journal.last_sequence(),
            ..self.at_start.clone()
        }
    }

    fn is_going(&self) -> bool {
        self.ended.lock().is_none()
    }
}

/// Returns the first event of a run, as far as it is known without contacting its clusters.
pub(super) fn started(info: &v1::RunInfo, plan: Option<&Plan>) -> v1::RunStarted {
    let cluster = |name: &String| v1::ClusterInfo { name: name.clone(), ..Default::default() };
    v1::RunStarted {
        run_id: info.run_id.clone(),
        plan_id: info.plan_id.clone(),
        trace_id: info.trace_id.clone(),
        step_count: plan.map_or(0, |plan| plan.steps.len() as u32),
        target_count: plan.map_or(0, |plan| plan.result_count() as u32),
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
