//! Acquires the two Leases that a design has on a cluster.
//!
//! One is in the lock namespace, and is the same for all copies of the design. The other is in the
//! namespace of the objects, where those have rights who have none in the lock namespace. A run
//! takes each one that it may, so any two runs on the same objects meet in at least one of them.
//!
//! Teams may choose the same name. A run that stays in one namespace therefore makes do with the
//! Lease there while a run in other namespaces has the first one.

use std::sync::Arc;

use futures::future::{BoxFuture, OptionFuture, Shared, join_all};
use tokio::time::{Duration, Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::{TIMES, run_of, witness};
use crate::{
    kubernetes::{
        client::{Deadline, fence},
        objects::{
            Cluster,
            lease::{self, Error, HeldLease, LeaseClaim, RENEWAL, TERM},
        },
    },
    policy::deployment::{self, Deployment},
};

/// Of two runs that start together, each may get one Lease. The one that has got the first waits
/// this long for the other to give up.
const FOR_THE_LOSER: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(100);

/// What a run says of itself.
#[derive(Clone, Copy)]
pub(super) struct LockRequest<'a> {
    pub(super) deployment: &'a Deployment,
    /// Whether the plan has all objects, and so shows their namespace. Otherwise the record does.
    pub(super) is_whole: bool,
    pub(super) removes: bool,
    /// Whether all its objects are in its default namespace.
    pub(super) is_confined: &'a Shared<BoxFuture<'static, bool>>,
    /// Ends the wait for the Lease of an earlier owner.
    pub(super) stop: &'a CancellationToken,
}

/// The results on one cluster.
pub(super) struct LeasePair {
    pub(super) first: Acquired,
    /// `None` if the objects are in the lock namespace, or if the run is refused anyway.
    pub(super) beside: Option<Acquired>,
    /// What the first Lease records, if the run goes on without it because another team has it.
    pub(super) passed: Option<HeldLease>,
}

/// Result of acquiring a Lease.
pub(super) struct Acquired {
    pub(super) cluster: Arc<Cluster>,
    pub(super) claim: LeaseClaim,
    /// Until when the run may rely on the Lease, by the clock of the fence.
    pub(super) until: Duration,
    pub(super) taken: Result<HeldLease, Error>,
    /// An error if the Lease was taken, but the run cannot begin with it.
    pub(super) usable: Result<(), Error>,
}

/// Acquires the Leases of all clusters at the same time.
pub(super) async fn all(
    claims: Vec<(Arc<Cluster>, LeaseClaim)>,
    lock_requests: &[LockRequest<'_>],
) -> Vec<LeasePair> {
    let began = Instant::now();
    let mut takes = Vec::new();
    for ((cluster, claim), &lock_request) in claims.into_iter().zip(lock_requests) {
        takes.push(LeasePair::take(cluster, claim, lock_request));
    }
    let all = join_all(takes).await;
    // While one cluster kept the run waiting, the Leases of all may have come close to their end.
    if began.elapsed() < TIMES.renewal {
        all
    } else {
        join_all(all.into_iter().map(LeasePair::renewed)).await
    }
}

/// Returns the namespace of a deployment's objects, by the record in a Lease if that has it.
pub(super) fn home(lease: Option<&HeldLease>, run: &Deployment) -> String {
    let all =
        lease.map(|lease| lease.deployments_before(&run.design, &run.run)).unwrap_or_default();
    let recorded = deployment::position(&all, run).map(|ix| &all[ix].namespace);
    recorded.filter(|namespace| !namespace.is_empty()).unwrap_or(&run.namespace).clone()
}

impl LeasePair {
    async fn take(cluster: Arc<Cluster>, claim: LeaseClaim, lock_request: LockRequest<'_>) -> Self {
        let take =
            |claim: LeaseClaim| Acquired::after_earlier_owner(cluster.clone(), claim, lock_request);
        let beside = |home: &str| {
            OptionFuture::from((home != claim.namespace).then(|| take(claim.beside(home))))
        };
        let first = || Self::first(&cluster, &claim, lock_request);
        let ((first, passed), mut beside) = if lock_request.is_whole {
            tokio::join!(first(), beside(&lock_request.deployment.namespace))
        } else {
            let (first, passed) = first().await;
            if passed.is_none()
                && !matches!(first.taken, Ok(_) | Err(Error::Forbidden | Error::Barred(_)))
            {
                return Self { first, beside: None, passed };
            }
            let beside = beside(&home(
                first.taken.as_ref().ok().or(passed.as_ref()),
                lock_request.deployment,
            ))
            .await;
            ((first, passed), beside)
        };
        let end = Instant::now() + FOR_THE_LOSER;
        while let (Ok(_), Some(Acquired { taken: Err(Error::Held { .. }), claim, .. })) =
            (&first.taken, &beside)
            && Instant::now() < end
        {
            sleep(PAUSE).await;
            beside = Some(take(claim.clone()).await);
        }
        let can_lock = |acquired: &Acquired| {
            acquired.claim.namespace == lock_request.deployment.namespace
                && matches!(acquired.taken, Ok(_) | Err(Error::Held { .. }))
        };
        let passed = if beside.as_ref().is_some_and(can_lock) { passed } else { None };
        let mut pair = Self { passed, first, beside };
        if !lock_request.removes {
            pair.share_kinds().await;
        }
        pair
    }

    /// Takes the Lease in the lock namespace. If the run may go on without it, also returns what it
    /// records.
    async fn first(
        cluster: &Arc<Cluster>,
        claim: &LeaseClaim,
        lock_request: LockRequest<'_>,
    ) -> (Acquired, Option<HeldLease>) {
        let end = Instant::now() + FOR_THE_LOSER;
        loop {
            let first =
                Acquired::after_earlier_owner(cluster.clone(), claim.clone(), lock_request).await;
            let Err(Error::Held { holder, .. }) = &first.taken else { return (first, None) };
            if !lock_request.is_confined.clone().await {
                return (first, None);
            }

            let read = claim.read(cluster).await.ok().flatten();
            let last = read.as_ref().and_then(|lease| lease.before.as_ref());
            let is_still_held = last
                .is_some_and(|last_run| last_run.run == run_of(holder) && !last_run.has_ended());
            let passed = read.filter(|lease| witness::is_elsewhere(lease, lock_request.deployment));
            if passed.is_some() || is_still_held || Instant::now() >= end {
                return (first, passed);
            }
            sleep(PAUSE).await;
        }
    }

    /// Tells the Lease beside the objects of the kinds that only the other one records.
    async fn share_kinds(&mut self) {
        let (
            Ok(first),
            Some(Acquired { cluster, claim, taken: Ok(taken), usable: usable @ Ok(()), .. }),
        ) = (&self.first.taken, &mut self.beside)
        else {
            return;
        };
        let Some(record) = claim.record.as_mut() else { return };
        if !taken.inventory.kinds.and(&record.kinds).holds(&first.inventory.kinds) {
            record.kinds = record.kinds.and(&first.inventory.kinds);
            *usable =
                claim.note_kinds(cluster, taken, &mut lease::deadline()).await.map_err(not_noted);
        }
    }

    async fn renewed(self) -> Self {
        let (first, beside) = tokio::join!(
            self.first.renewed(),
            OptionFuture::from(self.beside.map(Acquired::renewed))
        );
        Self { first, beside, passed: self.passed }
    }
}

impl Acquired {
    /// Takes the Lease. If an earlier owner of the same run has it, waits until it expires.
    async fn after_earlier_owner(
        cluster: Arc<Cluster>,
        claim: LeaseClaim,
        lock_request: LockRequest<'_>,
    ) -> Self {
        let end = Instant::now() + 2 * TERM;
        loop {
            let acquired = Self::take(cluster.clone(), claim.clone(), lock_request.removes).await;
            let Err(Error::Held { holder, .. }) = &acquired.taken else { return acquired };
            let waits = run_of(holder) == run_of(&claim.holder) && Instant::now() < end;
            if !waits
                || lock_request
                    .stop
                    .run_until_cancelled(sleep(Duration::from_millis(500)))
                    .await
                    .is_none()
            {
                return acquired;
            }
        }
    }

    async fn take(cluster: Arc<Cluster>, claim: LeaseClaim, removes: bool) -> Self {
        let mut deadline = lease::lock_deadline();
        // Read before the request is sent, so that the server's clock starts no earlier.
        let until = fence::now() + TIMES.held_for;
        let taken = match cluster.given_up() {
            Some(why) => Err(Error::Failed(why)),
            None => claim.take(&cluster, &mut deadline).await,
        };
        // Recorded before the first object of a new kind is written.
        let usable = match &taken {
            Ok(taken) if !removes => {
                claim.note_kinds(&cluster, taken, &mut deadline).await.map_err(not_noted)
            }
            Ok(_) | Err(_) => Ok(()),
        };
        Self { cluster, claim, until, taken, usable }
    }

    /// Renews the Lease before the run begins. That succeeds only if no other run has had it in
    /// between.
    async fn renewed(self) -> Self {
        let (Ok(taken), Ok(())) = (&self.taken, &self.usable) else { return self };
        let until = fence::now() + TIMES.held_for;
        let renewed = self
            .claim
            .renew(&self.cluster, taken, &mut Deadline::fixed(Instant::now() + RENEWAL))
            .await;
        let error = match renewed {
            Ok(renewed) => return Self { until, taken: Ok(renewed), ..self },
            Err(error @ (Error::Failed(_) | Error::Denied(_))) => error,
            Err(_) => {
                Error::Failed("it was lost while an API server was throttling; try again".into())
            }
        };
        Self { usable: Err(error), ..self }
    }
}

/// Turns missing rights into a failure: a run must not create kinds that are not recorded, because
/// their objects would never be found again.
fn not_noted(error: Error) -> Error {
    match error {
        Error::Forbidden => Error::Failed(
            "the credentials do not permit recording the deployment's kinds in it".to_string(),
        ),
        error => error,
    }
}
