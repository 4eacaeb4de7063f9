//! Locks that keep two runs of one design off one cluster, across executors: a Lease in each
//! cluster, acquired before the first write, renewed during the run, and released before the
//! summary. The Lease also records the design's history on the cluster. That record is read when
//! the Lease is acquired, and what the run adds to it is written before the run begins.
//!
//! A run that cannot prove that it holds a Lease starts nothing more. The proof is an answered
//! renewal. It is valid for less than the Lease's term, counted from when the renewal was sent.
//! After that the cluster's fence is shut, so that nothing is written there even before the run has
//! been stopped.

mod acquire;
mod held;
mod lending;
pub(crate) mod record;
pub(crate) mod witness;

use std::{
    collections::{BTreeMap, HashMap},
    fmt,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicBool, Ordering},
    },
};

use futures::{
    StreamExt,
    future::{BoxFuture, Shared, join_all},
    stream::FuturesUnordered,
};
use switchyard_service::{message::UserMessage, status::capped};
use tokio::time::{Duration, Instant};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tracing::Instrument;

pub(crate) use self::lending::Borrower;
use self::{
    acquire::{Acquired, LeasePair, LockRequest},
    held::{Held, LeaseState},
    record::ClusterDeploymentRecord,
    witness::Closed,
};
use crate::{
    kubernetes::objects::{
        Cluster,
        lease::{
            self, HELD_FOR, HeldLease, KindInventory, Kinds, LastRun, LeaseClaim, LeaseRecord,
            LeftBehind, RENEWAL, ReleaseReason, TERM,
        },
    },
    plan::ClusterIx,
    policy::deployment::{self, Deployment},
};

/// How long a run relies on a renewal of its Lease, and the pause between renewals.
pub(crate) struct Times {
    /// Time after which others may take over.
    pub(crate) term: Duration,
    pub(crate) held_for: Duration,
    renewal: Duration,
}

/// Tests set these by variables, in seconds, so as not to wait for the real times. Only builds with
/// debug assertions read them, and they can only shorten the times, so that no setting lets a run
/// write after its Lease has expired.
pub(crate) static TIMES: LazyLock<Times> = LazyLock::new(|| {
    if !cfg!(debug_assertions) {
        return Times { term: TERM, held_for: HELD_FOR, renewal: RENEWAL };
    }
    let at_most = |variable: &str, most: Duration| {
        let seconds = std::env::var(variable)
            .ok()
            .and_then(|text| text.parse().ok())
            .filter(|seconds| *seconds > 0);
        seconds.map_or(most, |seconds| Duration::from_secs(seconds).min(most))
    };
    let held_for = at_most("SWITCHYARD_TEST_LEASE_HELD_FOR", HELD_FOR);
    let term = if held_for < HELD_FOR { held_for + Duration::from_secs(1) } else { TERM };
    Times {
        term,
        held_for,
        renewal: at_most("SWITCHYARD_TEST_LEASE_RENEWAL", RENEWAL.min(held_for / 2)),
    }
});

/// Longest text that is quoted from a Lease, in bytes.
pub(crate) const MAX_QUOTED: usize = 255;

/// Another run that is working on the design on a cluster.
#[derive(Debug)]
pub(crate) struct LockConflict {
    pub(crate) design: String,
    /// The deployment, as messages name it.
    pub(crate) named: String,
    pub(crate) cluster: String,
    pub(crate) run_id: String,
    /// Time until the lock expires if the other run's executor is gone. None if that run is in this
    /// executor.
    pub(crate) free_in: Option<Duration>,
}

impl fmt::Display for LockConflict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { named, cluster, run_id, free_in, .. } = self;
        write!(
            f,
            "run {run_id} is already working on {named} on cluster {cluster}; wait for it or \
             cancel it"
        )?;
        match free_in {
            Some(free_in) => {
                write!(f, " (if it was killed, its lock expires in {free_in:.0?})")
            }
            None => Ok(()),
        }
    }
}

/// Reason why the clusters could not be locked.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{}", .0.first().map_or_else(String::new, LockConflict::to_string))]
    Conflict(Vec<LockConflict>),
    #[error("a cluster cannot be locked")]
    Unusable(Vec<(String, UserMessage)>),
}

/// Settings for the Leases.
#[derive(Clone)]
pub(crate) struct Locking {
    pub(crate) namespace: String,
    /// Tasks that release Leases in the background.
    pub(crate) tasks: TaskTracker,
    pub(crate) left_behind: LeftBehind,
}

/// The run that takes the locks.
pub(crate) struct ForRun {
    /// At least one.
    pub(crate) clusters: Vec<ForCluster>,
    /// Whether the plan deploys all objects of the design.
    pub(crate) is_whole: bool,
    /// Number of the run's owner; 0 if the run is not stored.
    pub(crate) epoch: u32,
    /// Ends the wait for the Lease of an earlier owner.
    pub(crate) stop: CancellationToken,
    /// Whether the run only removes objects.
    pub(crate) removes: bool,
    /// Whether all its objects are in its default namespace. That takes requests, so it is only
    /// awaited if another run has the Lease in the lock namespace.
    pub(crate) is_confined: Shared<BoxFuture<'static, bool>>,
    /// Whether clusters that cannot be locked are given up, as long as one is left.
    pub(crate) may_give_up: bool,
}

/// What the Leases of one cluster record of the run that takes them.
pub(crate) struct ForCluster {
    pub(crate) deployment: Deployment,
    pub(crate) run: LastRun,
    /// Kinds that the run may create.
    pub(crate) kinds: Kinds,
    /// Where the run records its hooks, if it does.
    pub(crate) hooks: Option<String>,
}

/// History of a design on a cluster, as far as it is known.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum DesignHistory {
    /// It has no Lease there: it was never there, or the Lease was lost, or format version 1
    /// deployed it.
    Nothing,
    /// It had objects of these kinds there. The kinds of the current run are included.
    Kinds(KindInventory),
    /// There is no record that could be read.
    Unknown,
}

/// The Leases of one run.
pub(crate) struct Locks {
    held: Vec<Arc<Held>>,
    /// History of the design, by cluster.
    pub(crate) design_history: Vec<DesignHistory>,
    /// What is recorded of its deployments, by cluster; `None` where the run cannot add to that.
    pub(crate) records: Vec<Option<ClusterDeploymentRecord>>,
    /// Clusters without a lock, with what can be done about it, and previous runs that never
    /// recorded their end.
    pub(crate) warnings: Vec<UserMessage>,
    tasks: TaskTracker,
    /// Whether the run has begun: until then it has done nothing.
    has_begun: AtomicBool,
}

/// The record of a deployment in its Lease cannot be read or changed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RecordError {
    #[error("cannot read its Lease: {0}")]
    Read(String),
    #[error("cannot write its Lease in namespace {namespace}: {why}")]
    Write { namespace: String, why: String },
}

/// The result of looking for the record of a deployment.
pub(crate) enum Lookup {
    Found(Box<Deployment>),
    Absent,
    /// None was found, and the credentials may not read the Lease that would have it.
    Forbidden,
}

impl Locking {
    /// Locks all clusters for the run, or none. Where the credentials have no rights to Leases
    /// nothing is locked: the log and the run's warnings report it, and the runs of this executor
    /// are still kept apart. A removal also goes on without a Lease if a webhook that does not
    /// respond keeps the Lease from being written: the webhook may be part of the design.
    pub(crate) async fn lock(
        &self,
        what: ForRun,
        clusters: &[Arc<Cluster>],
    ) -> Result<Locks, Error> {
        let ForRun {
            clusters: of_clusters,
            is_whole,
            epoch,
            stop,
            removes,
            is_confined,
            may_give_up,
        } = what;
        let deployment = of_clusters[0].deployment.clone();
        let mut claims = Vec::new();
        let mut deployments = Vec::new();
        for (cluster, ForCluster { deployment, mut run, kinds, hooks }) in
            clusters.iter().zip(of_clusters)
        {
            self.lend_names(cluster);
            let to_read = self.to_read(&deployment.design, &holder(&run.run, epoch));
            run.deployment = Some(Deployment { objects: None, ..deployment.clone() });
            let record =
                Some(LeaseRecord { run, kinds, hooks, is_beside: false, deployments: None });
            claims.push((
                cluster.clone(),
                LeaseClaim { purpose: lease::purpose_of(&deployment.design), record, ..to_read },
            ));
            deployments.push(deployment);
        }
        let mut locks = Locks::none(self.tasks.clone(), Vec::new());
        let taking = async move {
            let lock_request = |deployment| LockRequest {
                deployment,
                is_whole,
                removes,
                is_confined: &is_confined,
                stop: &stop,
            };
            let lock_requests: Vec<_> = deployments.iter().map(lock_request).collect();
            let mut errors = Vec::new();
            for (pair, &lock_request) in
                acquire::all(claims, &lock_requests).await.into_iter().zip(&lock_requests)
            {
                errors.extend(locks.add(pair, lock_request));
            }

            let mut reads = Vec::new();
            for own in locks.records.iter().flatten() {
                reads.push(record::mask_former_values(&own.cluster, own.former.as_ref()));
            }
            join_all(reads).await;
            (locks, errors)
        };
        // A task of its own, so that the Leases are released even if the caller stops waiting.
        let taking = self.tasks.spawn(taking.in_current_span());
        let (locks, errors) = taking
            .await
            .map_err(|error| Error::Unusable(vec![(String::new(), error.to_string().into())]))?;
        if errors.is_empty() {
            return Ok(locks);
        }
        if may_give_up && errors.len() < clusters.len() {
            for (name, error) in errors {
                let why = match self.refusal(&deployment, vec![(name.clone(), error)]) {
                    Error::Unusable(whys) => whys
                        .iter()
                        .map(|(name, why)| format!("cluster {name} cannot be locked: {}", why.text))
                        .collect(),
                    conflict @ Error::Conflict(_) => conflict.to_string(),
                };
                clusters
                    .iter()
                    .filter(|cluster| cluster.name == name)
                    .for_each(|cluster| locks.give_up(cluster, why.clone()));
            }
            return Ok(locks);
        }
        locks.release(Duration::MAX, ReleaseReason::NotBegun).await;
        Err(self.refusal(&deployment, errors))
    }

    /// Returns the design's history on each cluster without locking anything, for runs that write
    /// nothing. `kinds` are those of the plan.
    pub(crate) async fn design_history(
        &self,
        runs: &[Deployment],
        is_whole: bool,
        clusters: &[Arc<Cluster>],
        kinds: Vec<Kinds>,
    ) -> Vec<DesignHistory> {
        let read = clusters.iter().zip(runs).zip(kinds).map(async |((cluster, run), of_plan)| {
            let claim = &self.to_read(&run.design, "");
            self.lend_names(cluster);

            let beside = async |home: &str| {
                if home == claim.namespace {
                    None
                } else {
                    claim.beside(home).read(cluster).await.ok()
                }
            };
            let (first, beside) = if is_whole {
                tokio::join!(claim.read(cluster), beside(&run.namespace))
            } else {
                let first = claim.read(cluster).await;
                let beside =
                    beside(&acquire::home(first.as_ref().ok().and_then(Option::as_ref), run)).await;
                (first, beside)
            };
            let (former, _) = record::read(cluster, first.iter().chain(&beside).flatten(), run);
            Box::pin(record::mask_former_values(cluster, former.as_ref())).await;
            match (first, beside) {
                (Ok(first), beside) => {
                    design_history_of(first.as_ref(), beside.flatten().as_ref(), &of_plan)
                }
                (Err(lease::Error::Forbidden), Some(only)) => {
                    record::limit_scope(cluster, only.as_ref(), run);
                    design_history_of(only.as_ref(), None, &of_plan)
                }
                (Err(_), _) => DesignHistory::Unknown,
            }
        });
        join_all(read).await
    }

    /// Returns what a cluster records of a deployment, without locking it.
    pub(crate) async fn recorded(
        &self,
        run: &Deployment,
        cluster: &Cluster,
    ) -> Result<Lookup, RecordError> {
        self.lend_after_run(run, cluster).await;

        let mut all = Vec::new();
        // Whether the last Lease is forbidden, the one beside the objects. That of the lock
        // namespace says nothing, since many teams may never read it.
        let mut is_forbidden = false;
        for claim in self.leases_of(run, "") {
            let read = claim.read(cluster).await;
            is_forbidden = read.is_err();
            match read {
                Ok(Some(lease)) if all.is_empty() => {
                    all = lease.deployments_before(&run.design, "")
                }
                Ok(Some(lease)) => {
                    deployment::merge(&mut all, lease.deployments_before(&run.design, ""))
                }
                Err(lease::Error::Failed(why)) => {
                    return Err(RecordError::Read(why));
                }
                Ok(None) | Err(_) => {}
            }
        }
        Ok(match deployment::position(&all, run) {
            Some(ix) => Lookup::Found(Box::new(all.swap_remove(ix))),
            None if is_forbidden => Lookup::Forbidden,
            None => Lookup::Absent,
        })
    }

    /// Records that the revision which the run with this id has deployed has passed its soak and
    /// its tests.
    pub(crate) async fn verify(
        &self,
        deployment: &Deployment,
        run: &str,
        cluster: &Cluster,
    ) -> Result<(), RecordError> {
        self.lend_after_run(deployment, cluster).await;

        let verify = |all: &mut [Deployment]| all.iter_mut().any(|recorded| recorded.verify(run));
        for claim in self.leases_of(deployment, run) {
            let written = claim.amend(cluster, verify).await;
            // The other errors are of a Lease that is absent, or that the credentials may not
            // write. It has not got the revision either.
            if let Err(
                lease::Error::Failed(why) | lease::Error::Denied(why) | lease::Error::Barred(why),
            ) = written
            {
                return Err(RecordError::Write { namespace: claim.namespace, why });
            }
        }
        Ok(())
    }

    /// Returns the Leases that may record a deployment: the one in the lock namespace, and the one
    /// beside its objects.
    fn leases_of(&self, deployment: &Deployment, holder: &str) -> Vec<LeaseClaim> {
        let first = self.to_read(&deployment.design, holder);
        if deployment.namespace == first.namespace {
            return vec![first];
        }
        let beside = first.beside(&deployment.namespace);
        vec![first, beside]
    }

    /// Lets messages about a cluster name the deployments of other designs.
    fn lend_names(&self, cluster: &Cluster) {
        cluster.names.claim.get_or_init(|| self.to_read("", ""));
    }

    /// Returns the design's last run before the one with the id `run`, if no other is going on.
    pub(crate) async fn last_run(
        &self,
        design: &str,
        run: &str,
        cluster: &Cluster,
    ) -> Option<LastRun> {
        self.to_read(design, run).last_run(cluster).await
    }

    fn to_read(&self, design: &str, holder: &str) -> LeaseClaim {
        LeaseClaim {
            namespace: self.namespace.clone(),
            name: lease::name_of(design),
            purpose: String::new(),
            holder: holder.to_owned(),
            term: TIMES.term,
            record: None,
            left_behind: self.left_behind.clone(),
        }
    }

    fn refusal(
        &self,
        Deployment { design, name, instance, .. }: &Deployment,
        errors: Vec<(String, lease::Error)>,
    ) -> Error {
        let mut unusable = Vec::new();
        let mut conflicts = Vec::new();
        for (cluster, error) in errors {
            let why = match error {
                lease::Error::Held { holder, free_in } => {
                    let run_id = run_of(&holder).to_owned();
                    let named = deployment::describe(name, instance, design);
                    let design = design.clone();
                    conflicts.push(LockConflict {
                        design,
                        named,
                        cluster,
                        run_id,
                        free_in: Some(free_in),
                    });
                    continue;
                }
                lease::Error::NoNamespace => format!(
                    "namespace {} for its Lease does not exist; create it, or choose another with \
                     --lock-namespace",
                    self.namespace
                ),
                lease::Error::Failed(why) | lease::Error::Denied(why) => {
                    format!("cannot acquire its Lease: {why}")
                }
                lease::Error::Barred(webhook) => format!(
                    "its Lease cannot be written, because the API server cannot call webhook \
                     {webhook}; repair its backend, or delete its configuration (undeploying its \
                     deployment needs no Lease)"
                ),
                lease::Error::Forbidden | lease::Error::Gone => continue,
            };
            unusable.push((cluster, why.into()));
        }
        if conflicts.is_empty() { Error::Unusable(unusable) } else { Error::Conflict(conflicts) }
    }
}

impl Locks {
    /// Adds the result of one cluster. Returns the cluster's name and the error if it cannot be
    /// locked.
    fn add(
        &mut self,
        LeasePair { first, beside, passed }: LeasePair,
        lock_request: LockRequest<'_>,
    ) -> Option<(String, lease::Error)> {
        let lock_namespace = first.claim.namespace.clone();
        let (lock, second) = match beside {
            Some(only) if passed.is_some() || first.taken == Err(lease::Error::Forbidden) => {
                (only, None)
            }
            beside => (first, beside),
        };
        let Acquired { cluster, claim, taken, usable, .. } = &lock;
        let name = &cluster.name;
        let is_only = claim.is_beside();
        let of_second = second.as_ref().and_then(|acquired| acquired.taken.as_ref().ok());
        let mut error = usable.clone().err();
        let mut warning = None;
        let mut design_history = DesignHistory::Unknown;
        let kinds = claim.record.as_ref().map(|record| record.kinds.clone()).unwrap_or_default();
        let held = Held::of(&lock, false);
        match taken {
            Ok(taken) => {
                let mut runs: Vec<_> = [Some(taken), of_second]
                    .into_iter()
                    .flatten()
                    .filter_map(|lease| lease.before.as_deref())
                    .collect();
                runs.dedup_by_key(|last_run| last_run.run.clone());
                let last_run = if runs.len() == 1 && passed.is_none() {
                    taken.before.as_deref()
                } else {
                    None
                };
                cluster.ahead.locked_after(last_run);
                runs.retain(|last_run| last_run.run != run_of(&claim.holder));
                if witness::is_elsewhere(taken, lock_request.deployment) {
                    runs.retain(|last_run| Some(*last_run) != taken.before.as_deref());
                }
                self.warnings.extend(
                    runs.into_iter().filter_map(|before| without_end(name, before)).map(Into::into),
                );
                if let Some(held) = &held {
                    cluster.guard_with(held.fence.clone());
                }
                design_history = match &passed {
                    Some(passed) => design_history_of(Some(passed), Some(taken), &kinds),
                    None => design_history_of(Some(taken), of_second, &kinds),
                };
            }
            Err(lease::Error::Forbidden) => {
                warning = Some(without_rights(name, &lock_namespace, &claim.namespace))
            }
            Err(lease::Error::Barred(webhook)) if lock_request.removes || is_only => {
                warning = Some(without_lease(
                    name,
                    &format!("the API server cannot call webhook {webhook}"),
                ));
            }
            Err(lease::Error::Denied(why)) if is_only => warning = Some(without_lease(name, why)),
            Err(lease::Error::NoNamespace) if is_only => {
                let why = format!("namespace {} does not exist yet", claim.namespace);
                warning = (!lock_request.removes).then(|| without_lease(name, &why));
                design_history = DesignHistory::Nothing;
            }
            Err(other) => error = Some(other.clone()),
        }
        if is_only && passed.is_none() && design_history != DesignHistory::Unknown {
            record::limit_scope(cluster, taken.as_ref().ok(), lock_request.deployment);
        }
        // What keeps the run from a second Lease for good keeps everybody else from it too.
        let of_second = second.iter().filter_map(|acquired| {
            acquired.taken.as_ref().err().or(acquired.usable.as_ref().err())
        });
        let mut in_the_way = of_second
            .filter(|error| matches!(error, lease::Error::Held { .. } | lease::Error::Failed(_)));
        let error = error.or_else(|| in_the_way.next().cloned());

        if let Some(warning) = warning {
            tracing::warn!(cluster = name, namespace = claim.namespace, "{warning}");
            self.warnings.push(warning.into());
        }
        let second_held = second.as_ref().and_then(|acquired| Held::of(acquired, true));
        self.held.extend(held.into_iter().chain(second_held).map(Arc::new));
        self.records.push(ClusterDeploymentRecord::of(
            &lock,
            second.as_ref(),
            passed.as_ref(),
            lock_request.deployment,
        ));
        self.design_history.push(design_history);
        error.map(|error| (name.clone(), error))
    }

    /// Returns locks without Leases. A run that needs Leases adds them as it acquires them.
    /// `design_history` is the design's history on each cluster, if it was read.
    pub(crate) fn none(tasks: TaskTracker, design_history: Vec<DesignHistory>) -> Self {
        Self {
            held: Vec::new(),
            design_history,
            records: Vec::new(),
            warnings: Vec::new(),
            tasks,
            has_begun: AtomicBool::new(false),
        }
    }

    /// Reports whether it is known of every cluster that the design had no Lease there.
    pub(crate) fn is_first_run(&self) -> bool {
        !self.design_history.is_empty()
            && self
                .design_history
                .iter()
                .all(|design_history| *design_history == DesignHistory::Nothing)
    }

    /// Returns the clusters whose Leases do not show a run that has lost its owner as still open.
    /// `runs` has its deployment on each.
    pub(crate) async fn closed(
        &self,
        runs: &HashMap<&str, &Deployment>,
        creates_namespaces: bool,
    ) -> Vec<(&Cluster, Closed)> {
        let mut found = Vec::new();
        for of_cluster in self.held.chunk_by(|a, b| Arc::ptr_eq(&a.cluster, &b.cluster)) {
            let cluster = &of_cluster[0].cluster;
            let mut leases = [None, None];
            for held in of_cluster {
                if cluster.given_up().is_none()
                    && let LeaseState::Ours(taken) = &*held.lease.lock().await
                {
                    leases[usize::from(held.claim.is_beside())] = Some(taken.clone());
                }
            }
            let run = runs[cluster.name.as_str()];
            let closed =
                witness::closed(run, leases[0].as_ref(), leases[1].as_ref(), creates_namespaces);
            found.extend(closed.map(|closed| (&**cluster, closed)));
        }
        found
    }

    /// Goes on without a cluster, and leaves its Lease as it was found. Nobody waits for that,
    /// since the cluster may not respond.
    pub(crate) fn give_up(&self, cluster: &Cluster, why: String) {
        cluster.give_up(why);
        for held in self.held.iter().filter(|held| held.cluster.name == cluster.name) {
            held.fence.shut();
            let held = held.clone();
            let release =
                async move { held.release(ReleaseReason::NotBegun, lease::deadline()).await };
            self.tasks.spawn(release.in_current_span());
        }
    }

    /// Marks the run as begun: from now on it may have done something.
    pub(crate) fn begun(&self) {
        self.has_begun.store(true, Ordering::Relaxed);
    }

    /// Renews the Leases until one of them can no longer be proven to be ours, and returns the
    /// reason. The next call goes on renewing the others.
    pub(crate) async fn lost(&self) -> String {
        let mut kept: FuturesUnordered<_> =
            self.held.iter().filter(|held| !held.is_over()).map(|held| held.keep()).collect();
        match kept.next().await {
            Some(why) => why,
            None => std::future::pending().await,
        }
    }

    /// Records what a search of all kinds has found, by the names of the clusters. Where that
    /// fails, the next prune searches again.
    pub(crate) async fn note(
        &self,
        inventories: &BTreeMap<String, KindInventory>,
        within: Duration,
    ) {
        let notes = self.held.iter().filter_map(|held| {
            let Held { cluster, claim, .. } = &**held;
            let inventory = inventories.get(&cluster.name)?;
            Some(async move {
                claim
                    .note_inventory(cluster, inventory, &mut lease::deadline().at_most(within))
                    .await
            })
        });
        for error in join_all(notes).await.into_iter().filter_map(Result::err) {
            tracing::warn!(?error, "cannot record the design's kinds in its Lease");
        }
    }

    /// Writes the end of the run to the Leases of a cluster, and keeps them.
    pub(crate) async fn write_record(
        &self,
        at: ClusterIx,
        deadline: Instant,
    ) -> Result<(), lease::Error> {
        let no_lease = || lease::Error::Failed("the run has no Lease".into());
        let record =
            self.records.get(usize::from(at)).and_then(Option::as_ref).ok_or_else(no_lease)?;

        let mut written = Err(no_lease());
        for held in self.held.iter().filter(|held| Arc::ptr_eq(&held.cluster, &record.cluster)) {
            let deployments = record.for_lease(&held.claim).ok_or_else(no_lease)?;
            let within = deadline.saturating_duration_since(Instant::now());
            let deadline = &mut lease::deadline().at_most(within);
            written = written
                .or(held.claim.note_deployments(&held.cluster, &deployments, deadline).await);
        }
        written
    }

    /// Releases the Leases within a time limit. A Lease that cannot be reached expires by itself.
    pub(crate) async fn release(&self, within: Duration, end: ReleaseReason) {
        let others = self
            .records
            .iter()
            .flatten()
            .map(|record| record.finish(end, lease::deadline().at_most(within)));
        for held in &self.held {
            let record = self
                .records
                .iter()
                .flatten()
                .find(|record| Arc::ptr_eq(&record.cluster, &held.cluster));
            if let Some(deployments) = record.and_then(|record| record.for_lease(&held.claim)) {
                held.deployments.get_or_init(|| deployments);
            }
        }
        tokio::join!(release(&self.held, within, end), join_all(others));
    }
}

impl Drop for Locks {
    fn drop(&mut self) {
        if !self.held.is_empty() {
            let held = self.held.clone();
            let end = if self.has_begun.load(Ordering::Relaxed) {
                ReleaseReason::Unknown
            } else {
                ReleaseReason::NotBegun
            };
            self.tasks
                .spawn(async move { release(&held, Duration::MAX, end).await }.in_current_span());
        }
    }
}

/// Returns the holder of a run's Leases. Each owner of a stored run is another one, so that two
/// never hold a Lease together.
fn holder(run_id: &str, epoch: u32) -> String {
    if epoch == 0 { run_id.to_owned() } else { format!("{run_id}.{epoch}") }
}

fn run_of(holder: &str) -> &str {
    holder
        .rsplit_once('.')
        .filter(|(_, epoch)| epoch.parse::<u32>().is_ok())
        .map_or(holder, |(run_id, _)| run_id)
}

async fn release(held: &[Arc<Held>], within: Duration, end: ReleaseReason) {
    let deadline = lease::deadline().at_most(within);
    let kept = held.iter().filter(|held| held.cluster.given_up().is_none());
    join_all(kept.map(|held| held.release(end, deadline))).await;
}

/// Returns what the Leases of a cluster say of the design. `kinds` are those of the plan.
fn design_history_of(
    lock: Option<&HeldLease>,
    second: Option<&HeldLease>,
    kinds: &Kinds,
) -> DesignHistory {
    let [lock, second] = [lock, second].map(|lease| {
        lease.filter(|taken| taken.before.is_some()).map(|taken| taken.inventory.and(kinds))
    });
    match (lock, second) {
        (None, None) => DesignHistory::Nothing,
        (Some(lock), None) => DesignHistory::Kinds(lock),
        // A search with fewer rights may have confirmed the list of the second Lease.
        (lock, Some(second)) => {
            let KindInventory { kinds, is_complete, hooks } = lock.unwrap_or_default();
            DesignHistory::Kinds(KindInventory {
                kinds: kinds.and(&second.kinds),
                is_complete,
                hooks: hooks.or(second.hooks),
            })
        }
    }
}

/// Returns a warning if the previous run never recorded its end.
fn without_end(cluster: &str, before: &LastRun) -> Option<String> {
    if before.has_ended() {
        return None;
    }
    let LastRun { run, operation, design_version, start, .. } = before;
    let operation = operation.to_lowercase();
    let cluster = capped(cluster, MAX_QUOTED);
    let [run, version, start] = [run, design_version, start].map(|text| capped(text, MAX_QUOTED));
    let of_version =
        if version.is_empty() { String::new() } else { format!(" of version {version}") };
    Some(format!(
        "on cluster {cluster} the {operation}{of_version} that began at {start} may be incomplete: \
         it was killed or cut off, and never recorded its end (run {run})"
    ))
}

/// Returns the warning for a cluster where the Lease cannot be written.
fn without_lease(cluster: &str, why: &str) -> String {
    format!(
        "on cluster {cluster} the run has no Lease, because {why}; somebody else can run this \
         deployment there at the same time"
    )
}

/// Returns the warning for a cluster where the credentials have no rights to Leases in the lock
/// namespace, nor in that of the objects.
fn without_rights(cluster: &str, lock_namespace: &str, home: &str) -> String {
    let namespaces = if home == lock_namespace {
        home.to_owned()
    } else {
        format!("{home} or {lock_namespace}")
    };
    format!(
        "the credentials for cluster {cluster} have no rights to Leases in namespace {namespaces}, \
         so the run is not recorded there, and somebody else can run this deployment at the same \
         time; grant get, create, patch and delete on leases.coordination.k8s.io in namespace \
         {home}, or name another with --lock-namespace"
    )
}
