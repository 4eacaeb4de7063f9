//! Locks that keep two runs of one design off one cluster, across executors (D24): a Lease in each cluster, acquired
//! before the first write, renewed during the run, and released before the summary. The Lease also records the design's
//! past on the cluster. That record is read when the Lease is acquired, and what the run adds to it is written before
//! the run begins (L2).
//!
//! A run that cannot prove that it holds a Lease starts nothing more. The proof is an answered renewal. It is valid for
//! less than the Lease's term, counted from when the renewal was sent. After that the cluster's [`Fence`] is shut, so
//! that nothing is written there even before the run has been stopped.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicBool, Ordering},
    },
};

use futures::{StreamExt, future::join_all, stream::FuturesUnordered};
use sha2::{Digest, Sha256};
use switchyard_service::status::capped;
use tokio::{
    sync::Mutex,
    time::{Duration, Instant, sleep},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tracing::Instrument;

use crate::kubernetes::{
    client::{
        Deadline,
        fence::{self, Fence},
    },
    objects::{
        Cluster,
        lease::{
            self, Claim, HELD_FOR, Inventory, Kinds, LastRun, Leave, LeftBehind, RENEWAL, RENEWAL_AGAIN, Record, TERM,
            Taken,
        },
    },
};

/// How long a run relies on a renewal of its Lease, and the pause between renewals.
pub(crate) struct Times {
    /// Time after which others may take over.
    pub(crate) term: Duration,
    pub(crate) held_for: Duration,
    pub(crate) renewal: Duration,
}

/// Tests set these by variables, in seconds, so as not to wait for the real times. Only builds with debug assertions read
/// them, and they can only shorten the times, so that no setting lets a run write after its Lease has expired.
pub(crate) static TIMES: LazyLock<Times> = LazyLock::new(|| {
    if !cfg!(debug_assertions) {
        return Times { term: TERM, held_for: HELD_FOR, renewal: RENEWAL };
    }
    let at_most = |variable: &str, most: Duration| {
        let seconds = std::env::var(variable).ok().and_then(|text| text.parse().ok()).filter(|seconds| *seconds > 0);
        seconds.map_or(most, |seconds| Duration::from_secs(seconds).min(most))
    };
    let held_for = at_most("SWITCHYARD_TEST_LEASE_HELD_FOR", HELD_FOR);
    let term = if held_for < HELD_FOR { held_for + Duration::from_secs(1) } else { TERM };
    Times { term, held_for, renewal: at_most("SWITCHYARD_TEST_LEASE_RENEWAL", RENEWAL.min(held_for / 2)) }
});

/// Longest text that is quoted from a Lease, in bytes.
const MAX_QUOTED: usize = 255;

/// Another run that is working on the design on a cluster.
#[derive(Debug)]
pub(crate) struct Conflict {
    pub(crate) design: String,
    pub(crate) cluster: String,
    pub(crate) run_id: String,
    /// Time until the lock expires if the other run's executor is gone. None if that run is in this executor.
    pub(crate) free_in: Option<Duration>,
}

impl fmt::Display for Conflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { design, cluster, run_id, free_in } = self;
        write!(f, "run {run_id} is already working on design {design} on cluster {cluster}; wait for it or cancel it")?;
        match free_in {
            Some(free_in) => write!(f, " (if its executor is gone, its lock expires in {free_in:.0?})"),
            None => Ok(()),
        }
    }
}

/// Reason why the clusters could not be locked.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{}", .0.first().map_or_else(String::new, Conflict::to_string))]
    Conflict(Vec<Conflict>),
    #[error("a cluster cannot be locked")]
    Unusable(Vec<(String, String)>),
}

/// Settings for the Leases.
#[derive(Clone, Debug)]
pub(crate) struct Locking {
    pub(crate) namespace: String,
    /// Tasks that release Leases in the background.
    pub(crate) tasks: TaskTracker,
    pub(crate) left_behind: LeftBehind,
}

/// The run that takes the locks.
pub(crate) struct ForRun<'a> {
    /// Id of the design.
    pub(crate) design: &'a str,
    pub(crate) run: LastRun,
    /// Number of the run's owner; 0 if the run is not stored.
    pub(crate) epoch: u32,
    /// Ends the wait for the Lease of an earlier owner.
    pub(crate) stop: CancellationToken,
    /// Whether the run only removes objects.
    pub(crate) removes: bool,
    /// Whether clusters that cannot be locked are given up, as long as one is left.
    pub(crate) may_give_up: bool,
    /// Kinds that the run may create, for each cluster.
    pub(crate) kinds: Vec<Kinds>,
    /// Where the run records its hooks, if it does.
    pub(crate) hooks: Option<String>,
}

/// Past of a design on a cluster, as far as it is known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Past {
    /// It has no Lease there: it was never there, or the Lease was lost, or format version 1 deployed it.
    Nothing,
    /// It had objects of these kinds there. The kinds of the current run are included.
    Kinds(Inventory),
    /// There is no record that could be read.
    Unknown,
}

/// The Leases of one run.
pub(crate) struct Locks {
    held: Arc<Vec<Held>>,
    /// Past of the design, by cluster.
    pub(crate) past: Vec<Past>,
    /// Clusters without a lock, with what can be done about it, and previous runs that never recorded their end.
    pub(crate) warnings: Vec<String>,
    tasks: TaskTracker,
    /// Whether the run has begun: until then it has done nothing.
    has_begun: AtomicBool,
}

struct Held {
    cluster: Arc<Cluster>,
    claim: Claim,
    fence: Arc<Fence>,
    lease: Mutex<State>,
}

/// Result of acquiring a Lease.
struct Acquired {
    cluster: Arc<Cluster>,
    claim: Claim,
    /// Until when the run may rely on the Lease, by the clock of the fence.
    until: Duration,
    taken: Result<Taken, lease::Error>,
    /// An error if the Lease was taken, but the run cannot begin with it.
    usable: Result<(), lease::Error>,
}

/// State of a run's Lease, as far as it is known.
enum State {
    /// The run holds it. This is its last known state.
    Ours(Taken),
    /// It is unknown whether the run holds it.
    Unknown,
    /// It was lost to another run, or released.
    Over,
}

/// Reason why a renewal proved nothing.
enum Unproven {
    /// The Lease is lost, so no later renewal will prove anything either.
    Lost(String),
    /// The next renewal may succeed.
    NotNow(String),
}

impl Locking {
    /// Locks all clusters for the run, or none. Where the credentials have no rights to Leases nothing is locked: the
    /// log and the run's warnings report it, and the runs of this executor are still kept apart. A removal also goes on
    /// without a Lease if a webhook that does not answer keeps the Lease from being written: the webhook may be part of
    /// the design (case 286).
    pub(crate) async fn lock(&self, what: ForRun<'_>, clusters: &[Arc<Cluster>]) -> Result<Locks, Error> {
        let ForRun { design, run, epoch, stop, removes, may_give_up, kinds, hooks } = what;
        let name = name_of(design);
        let claim = |kinds| Claim {
            namespace: self.namespace.clone(),
            name: name.clone(),
            purpose: format!("one run of design {design} at a time"),
            holder: holder(&run.run, epoch),
            term: TIMES.term,
            record: Some(Record { run: run.clone(), kinds, hooks: hooks.clone() }),
            left_behind: self.left_behind.clone(),
        };
        let claims: Vec<_> = clusters.iter().cloned().zip(kinds.into_iter().map(claim)).collect();
        let taking = async move {
            let acquired = acquire_all(claims, removes, &stop).await;
            let (mut held, mut warnings, mut errors) = (Vec::new(), Vec::new(), Vec::new());
            let mut past = Vec::new();
            for Acquired { cluster, claim, until, taken, usable } in acquired {
                let hold = |state| {
                    let fence = Arc::new(Fence::open_until(until));
                    let (cluster, claim) = (cluster.clone(), claim.clone());
                    Held { cluster, claim, fence, lease: Mutex::new(state) }
                };
                past.push(match &taken {
                    Ok(taken) => past_of(taken, claim.record.as_ref()),
                    Err(_) => Past::Unknown,
                });
                match taken {
                    Ok(taken) => {
                        let other = taken.before.as_ref().filter(|before| before.run != run_of(&claim.holder));
                        warnings.extend(other.and_then(|before| without_end(&cluster.name, before)));
                        cluster.ahead.locked_after(taken.before.as_deref());
                        let held_now = hold(State::Ours(taken));
                        cluster.guard_with(held_now.fence.clone());
                        held.push(held_now);
                        errors.extend(usable.err().map(|error| (cluster.name.clone(), error)));
                    }
                    Err(lease::Error::Forbidden) => {
                        let warning = without_rights(&cluster.name, &claim.namespace);
                        tracing::warn!(cluster = cluster.name, namespace = claim.namespace, "{warning}");
                        warnings.push(warning);
                    }
                    Err(lease::Error::Barred(webhook)) if removes => {
                        let warning = barred(&cluster.name, &webhook);
                        tracing::warn!(cluster = cluster.name, webhook, "{warning}");
                        warnings.push(warning);
                    }
                    Err(error) => {
                        errors.push((cluster.name.clone(), error.clone()));
                        if matches!(error, lease::Error::Failed(_)) && cluster.given_up().is_none() {
                            // It may have been acquired although the answer was lost. Then it is released with the
                            // others.
                            held.push(hold(State::Unknown));
                        }
                    }
                }
            }
            (held, past, warnings, errors)
        };
        // A task of its own, so that the Leases are released even if the caller stops waiting.
        let tasks = self.tasks.clone();
        let taking = self.tasks.spawn(
            async move {
                let (held, past, warnings, errors) = taking.await;
                (Locks { held: Arc::new(held), past, warnings, tasks, has_begun: AtomicBool::new(false) }, errors)
            }
            .in_current_span(),
        );
        let (locks, errors) =
            taking.await.map_err(|error| Error::Unusable(vec![(String::new(), error.to_string())]))?;
        if errors.is_empty() {
            return Ok(locks);
        }
        if may_give_up && errors.len() < clusters.len() {
            for (name, error) in errors {
                let why = match self.refusal(design, vec![(name.clone(), error)]) {
                    Error::Unusable(whys) => {
                        whys.iter().map(|(name, why)| format!("cluster {name} cannot be locked: {why}")).collect()
                    }
                    conflict @ Error::Conflict(_) => conflict.to_string(),
                };
                clusters.iter().filter(|it| it.name == name).for_each(|cluster| locks.give_up(cluster, why.clone()));
            }
            return Ok(locks);
        }
        locks.release(Duration::MAX, Leave::NotBegun).await;
        Err(self.refusal(design, errors))
    }

    /// Returns the design's past on each cluster without locking anything, for runs that write nothing. `kinds` are those of the plan.
    pub(crate) async fn past(&self, design: &str, clusters: &[Arc<Cluster>], kinds: Vec<Kinds>) -> Vec<Past> {
        let claim = self.to_read(design, "");
        let read = clusters.iter().zip(kinds).map(async |(cluster, of_plan)| {
            match claim.kinds(cluster, &mut lease::deadline()).await {
                Ok(None) => Past::Nothing,
                Ok(Some(kinds)) => Past::Kinds(kinds.and(&of_plan)),
                Err(_) => Past::Unknown,
            }
        });
        join_all(read).await
    }

    /// Returns the design's last run before the one with the id `run`, if no other is going on.
    pub(crate) async fn last_run(&self, design: &str, run: &str, cluster: &Cluster) -> Option<LastRun> {
        self.to_read(design, run).last_run(cluster, &mut lease::deadline()).await
    }

    fn to_read(&self, design: &str, holder: &str) -> Claim {
        Claim {
            namespace: self.namespace.clone(),
            name: name_of(design),
            purpose: String::new(),
            holder: holder.to_owned(),
            term: TIMES.term,
            record: None,
            left_behind: self.left_behind.clone(),
        }
    }

    fn refusal(&self, design: &str, errors: Vec<(String, lease::Error)>) -> Error {
        let (mut unusable, mut conflicts) = (Vec::new(), Vec::new());
        for (cluster, error) in errors {
            let why = match error {
                lease::Error::Held { holder, free_in } => {
                    let run_id = run_of(&holder).to_owned();
                    conflicts.push(Conflict { design: design.to_owned(), cluster, run_id, free_in: Some(free_in) });
                    continue;
                }
                lease::Error::NoNamespace => format!(
                    "namespace {} for its Lease does not exist; create it, or choose another with --lock-namespace",
                    self.namespace
                ),
                lease::Error::Failed(why) => format!("cannot acquire its Lease: {why}"),
                lease::Error::Barred(webhook) => format!(
                    "its Lease cannot be written, because the API server cannot call webhook {webhook}; repair its backend, or \
                     delete its configuration (undeploying its design needs no Lease)"
                ),
                lease::Error::Forbidden | lease::Error::Gone => continue,
            };
            unusable.push((cluster, why));
        }
        if conflicts.is_empty() { Error::Unusable(unusable) } else { Error::Conflict(conflicts) }
    }
}

impl Locks {
    /// No Leases: for a run that writes nothing, or that other executors need not be kept off. `past` is the design's past on each
    /// cluster, if it was read.
    pub(crate) fn none(tasks: TaskTracker, past: Vec<Past>) -> Self {
        let (held, warnings) = (Arc::default(), Vec::new());
        Self { held, past, warnings, tasks, has_begun: AtomicBool::new(false) }
    }

    /// Reports whether it is known of every cluster that the design had no Lease there.
    pub(crate) fn is_first_run(&self) -> bool {
        !self.past.is_empty() && self.past.iter().all(|past| *past == Past::Nothing)
    }

    /// Returns the clusters on which another run of the design may have worked since an earlier owner of `run_id` did, each with
    /// what shows that.
    pub(crate) async fn superseded(&self, run_id: &str, removes: bool) -> Vec<(&Cluster, String)> {
        let mut found = Vec::new();
        for Held { cluster, lease, .. } in self.held.iter().filter(|held| held.cluster.given_up().is_none()) {
            let State::Ours(taken) = &*lease.lock().await else { continue };
            let why = match &taken.before {
                Some(before) if before.run != run_id => {
                    format!("run {} has worked on cluster {} since", capped(&before.run, MAX_QUOTED), cluster.name)
                }
                // An undeploy deletes the Lease.
                None if !removes => format!("the design's Lease on cluster {} was deleted since", cluster.name),
                Some(_) | None => continue,
            };
            found.push((&**cluster, why));
        }
        found
    }

    /// Goes on without a cluster, and leaves its Lease as it was found. Nobody waits for that, since the cluster may not respond.
    pub(crate) fn give_up(&self, cluster: &Cluster, why: String) {
        cluster.give_up(why);
        let Some(position) = self.held.iter().position(|held| held.cluster.name == cluster.name) else { return };
        let held = self.held.clone();
        held[position].fence.shut();
        self.tasks
            .spawn(async move { held[position].release(Leave::NotBegun, lease::deadline()).await }.in_current_span());
    }

    /// Marks the run as begun: from now on it may have done something.
    pub(crate) fn begun(&self) {
        self.has_begun.store(true, Ordering::Relaxed);
    }

    /// Renews the Leases until one of them can no longer be proven to be ours, and returns the reason. The next call
    /// goes on renewing the others.
    pub(crate) async fn lost(&self) -> String {
        let mut kept: FuturesUnordered<_> =
            self.held.iter().filter(|held| !held.is_over()).map(|held| held.keep()).collect();
        match kept.next().await {
            Some(why) => why,
            None => std::future::pending().await,
        }
    }

    /// Records what a search of all kinds has found, by the names of the clusters. Where that fails, the next prune searches again.
    pub(crate) async fn note(&self, inventories: &BTreeMap<String, Inventory>, within: Duration) {
        let notes = self.held.iter().filter_map(|Held { cluster, claim, .. }| {
            let inventory = inventories.get(&cluster.name)?;
            Some(async move { claim.note_inventory(cluster, inventory, &mut lease::deadline().at_most(within)).await })
        });
        for error in join_all(notes).await.into_iter().filter_map(Result::err) {
            tracing::warn!(?error, "cannot record the design's kinds in its Lease");
        }
    }

    /// Releases the Leases within a time limit. A Lease that cannot be reached expires by itself.
    pub(crate) async fn release(&self, within: Duration, end: Leave) {
        release(&self.held, within, end).await;
    }
}

impl Drop for Locks {
    fn drop(&mut self) {
        if !self.held.is_empty() {
            let held = self.held.clone();
            let end = if self.has_begun.load(Ordering::Relaxed) { Leave::Unknown } else { Leave::NotBegun };
            self.tasks.spawn(async move { release(&held, Duration::MAX, end).await }.in_current_span());
        }
    }
}

/// Acquires the Leases of all clusters at the same time.
async fn acquire_all(claims: Vec<(Arc<Cluster>, Claim)>, removes: bool, stop: &CancellationToken) -> Vec<Acquired> {
    let began = Instant::now();
    let all = claims.into_iter().map(|(cluster, claim)| Acquired::after_earlier_owner(cluster, claim, removes, stop));
    let all = join_all(all).await;
    // While one cluster kept the run waiting, the Leases of all may have come close to their end.
    if began.elapsed() < TIMES.renewal { all } else { join_all(all.into_iter().map(Acquired::renewed)).await }
}

/// Returns the holder of a run's Leases. Each owner of a stored run is another one, so that two never hold a Lease together.
fn holder(run_id: &str, epoch: u32) -> String {
    if epoch == 0 { run_id.to_owned() } else { format!("{run_id}.{epoch}") }
}

fn run_of(holder: &str) -> &str {
    holder.rsplit_once('.').filter(|(_, epoch)| epoch.parse::<u32>().is_ok()).map_or(holder, |(run_id, _)| run_id)
}

impl Acquired {
    /// Takes the Lease. If an earlier owner of the same run has it, waits until it expires.
    async fn after_earlier_owner(cluster: Arc<Cluster>, claim: Claim, removes: bool, stop: &CancellationToken) -> Self {
        let end = Instant::now() + 2 * TERM;
        loop {
            let acquired = Self::take(cluster.clone(), claim.clone(), removes).await;
            let Err(lease::Error::Held { holder, .. }) = &acquired.taken else { return acquired };
            let waits = run_of(holder) == run_of(&claim.holder) && Instant::now() < end;
            if !waits || stop.run_until_cancelled(sleep(Duration::from_millis(500))).await.is_none() {
                return acquired;
            }
        }
    }

    async fn take(cluster: Arc<Cluster>, claim: Claim, removes: bool) -> Self {
        let mut deadline = lease::deadline();
        // Read before the request is sent, so that the server's clock starts no earlier.
        let until = fence::now() + TIMES.held_for;
        let taken = match cluster.given_up() {
            Some(why) => Err(lease::Error::Failed(why)),
            None => claim.take(&cluster, &mut deadline).await,
        };
        // Recorded before the first object of a new kind is written.
        let usable = match &taken {
            Ok(taken) if !removes => claim.note_kinds(&cluster, taken, &mut deadline).await.map_err(not_noted),
            Ok(_) | Err(_) => Ok(()),
        };
        Self { cluster, claim, until, taken, usable }
    }

    /// Renews the Lease before the run begins. That succeeds only if no other run has had it in between.
    async fn renewed(self) -> Self {
        let (Ok(taken), Ok(())) = (&self.taken, &self.usable) else { return self };
        let until = fence::now() + TIMES.held_for;
        let renewed = self.claim.renew(&self.cluster, taken, &mut Deadline::fixed(Instant::now() + RENEWAL)).await;
        let error = match renewed {
            Ok(renewed) => return Self { until, taken: Ok(renewed), ..self },
            Err(error @ lease::Error::Failed(_)) => error,
            Err(_) => lease::Error::Failed("it was lost while an API server was throttling; try again".into()),
        };
        Self { usable: Err(error), ..self }
    }
}

async fn release(held: &[Held], within: Duration, end: Leave) {
    let deadline = lease::deadline().at_most(within);
    let kept = held.iter().filter(|held| held.cluster.given_up().is_none());
    join_all(kept.map(|held| held.release(end, deadline))).await;
}

/// Returns the name of a design's Lease.
fn name_of(design: &str) -> String {
    format!("switchyard-{}", &hex::encode(Sha256::digest(design))[..16])
}

fn past_of(taken: &Taken, record: Option<&Record>) -> Past {
    match (&taken.before, record) {
        (Some(_), Some(Record { kinds, .. })) => Past::Kinds(taken.inventory.and(kinds)),
        _ => Past::Nothing,
    }
}

/// Returns a warning if the previous run never recorded its end (L2).
fn without_end(cluster: &str, before: &LastRun) -> Option<String> {
    if before.has_ended() {
        return None;
    }
    let LastRun { run, operation, design_version, start, executor, .. } = before;
    let (operation, cluster) = (operation.to_lowercase(), capped(cluster, MAX_QUOTED));
    let [run, design_version, start, executor] =
        [run, design_version, start, executor].map(|text| capped(text, MAX_QUOTED));
    Some(format!(
        "on cluster {cluster} the last run of this design, {run} ({operation} of version {design_version}, started {start} by \
         {executor}), never recorded its end; what it did there may be incomplete"
    ))
}

/// Turns missing rights into a failure: a run must not create kinds that are not recorded, because their objects would
/// never be found again.
fn not_noted(error: lease::Error) -> lease::Error {
    match error {
        lease::Error::Forbidden => {
            lease::Error::Failed("the credentials do not permit recording the design's kinds in it".into())
        }
        error => error,
    }
}

/// Returns the warning for a cluster where a webhook keeps the Lease from being written (case 286).
fn barred(cluster: &str, webhook: &str) -> String {
    format!(
        "on cluster {cluster} the run has no Lease, because the API server cannot call webhook {webhook}; other executors can \
         run this design there at the same time"
    )
}

/// Returns the warning for a cluster where the credentials have no rights to Leases (case 262).
fn without_rights(cluster: &str, namespace: &str) -> String {
    format!(
        "the credentials for cluster {cluster} have no rights to Leases in namespace {namespace}, so other executors can run this \
         design there at the same time; grant get, create, patch and delete on leases.coordination.k8s.io in that namespace"
    )
}

impl Held {
    /// Reports whether the Lease may be another run's by now.
    fn is_over(&self) -> bool {
        self.fence.left(fence::now()).is_none()
    }

    /// Renews the Lease for as long as it is proven to be ours. Returns the reason why it no longer is.
    async fn keep(&self) -> String {
        let mut trouble = String::new();
        let mut pause = None;
        loop {
            let Some(left) = self.fence.left(fence::now()) else { return self.stale(&trouble) };
            // Counted from the last proven renewal, however late this future is polled again.
            sleep(pause.take().unwrap_or(left.saturating_sub(TIMES.held_for - TIMES.renewal)).min(left)).await;
            let Some(left) = self.fence.left(fence::now()) else { return self.stale(&trouble) };
            // A busy API server takes its time. What remains is enough for another attempt, if the answer was lost.
            match self.renew(left * 2 / 3).await {
                Ok(()) => trouble.clear(),
                Err(Unproven::NotNow(why)) => {
                    tracing::warn!(cluster = self.cluster.name, why, "cannot renew the run's Lease");
                    trouble = why;
                    pause = Some(RENEWAL_AGAIN);
                }
                Err(Unproven::Lost(why)) => {
                    self.fence.shut();
                    return why;
                }
            }
        }
    }

    fn stale(&self, trouble: &str) -> String {
        let (cluster, seconds) = (&self.cluster.name, TIMES.held_for.as_secs());
        let why = if trouble.is_empty() { String::new() } else { format!(" ({trouble})") };
        format!(
            "its Lease on cluster {cluster} was not renewed for {seconds} s{why}, so another run may have taken over there"
        )
    }

    async fn renew(&self, within: Duration) -> Result<(), Unproven> {
        let Self { cluster, claim, fence, lease: state } = self;
        let mut state = state.lock().await;
        // Otherwise it is being released.
        let State::Ours(known) = &*state else { return std::future::pending().await };
        let sent = fence::now();
        match claim.renew(cluster, known, &mut Deadline::fixed(Instant::now() + within)).await {
            Ok(renewed) => {
                *state = State::Ours(renewed);
                // If the fence has been shut meanwhile, the next check notices.
                fence.extend(sent + TIMES.held_for, fence::now());
                Ok(())
            }
            Err(lease::Error::Held { holder, .. }) => {
                *state = State::Over;
                Err(Unproven::Lost(format!("run {} has taken over cluster {}", run_of(&holder), cluster.name)))
            }
            Err(lease::Error::Gone) => {
                *state = State::Unknown;
                let name = &cluster.name;
                Err(Unproven::Lost(format!(
                    "its Lease on cluster {name} is gone, so another run may have been there since"
                )))
            }
            Err(lease::Error::Failed(why)) => Err(Unproven::NotNow(why)),
            Err(lease::Error::Forbidden) => Err(Unproven::NotNow("the credentials no longer permit writing it".into())),
            Err(lease::Error::NoNamespace) => Err(Unproven::NotNow("its namespace is gone".into())),
            Err(lease::Error::Barred(webhook)) => {
                Err(Unproven::NotNow(format!("the API server cannot call webhook {webhook}")))
            }
        }
    }

    async fn release(&self, end: Leave, mut deadline: Deadline) {
        let Self { cluster, claim, fence, lease: state } = self;
        fence.shut();
        // Waits for a renewal in flight.
        let released = match tokio::time::timeout_at(deadline.at(), state.lock()).await {
            Ok(mut state) => match std::mem::replace(&mut *state, State::Over) {
                State::Ours(taken) => claim.release(cluster, Some(taken), end, &mut deadline).await,
                State::Unknown => claim.release(cluster, None, end, &mut deadline).await,
                State::Over => Ok(()),
            },
            Err(_) => Err(lease::Error::Failed("there was no time left".into())),
        };
        let Err(error) = released else { return };
        let why = format!("{error:?}");
        claim.left_behind.add(&claim.holder);
        tracing::warn!(cluster = cluster.name, why, "cannot release the run's Lease; it expires by itself");
    }
}
