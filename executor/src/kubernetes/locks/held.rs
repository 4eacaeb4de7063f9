//! A Lease that a run holds: its renewals, and its release.

use std::sync::{Arc, OnceLock};

use switchyard_proto::v1::Verdict;
use tokio::{
    sync::Mutex,
    time::{Duration, Instant, sleep},
};

use super::{TIMES, acquire::Acquired, run_of};
use crate::{
    kubernetes::{
        client::{
            Deadline,
            fence::{self, Fence},
        },
        objects::{
            Cluster,
            lease::{self, HeldLease, LeaseClaim, RENEWAL_AGAIN, ReleaseReason},
        },
    },
    policy::deployment::{self, Deployment},
};

pub(super) struct Held {
    pub(super) cluster: Arc<Cluster>,
    pub(super) claim: LeaseClaim,
    pub(super) fence: Arc<Fence>,
    pub(super) lease: Mutex<LeaseState>,
    /// Whether the run has the Lease in the lock namespace too, and relies on that one.
    is_second: bool,
    /// What the Lease records once the run has ended.
    pub(super) deployments: OnceLock<Vec<Deployment>>,
}

/// State of a run's Lease, as far as it is known.
pub(super) enum LeaseState {
    /// The run holds it. This is its last known state.
    Ours(HeldLease),
    /// It is unknown whether the run holds it.
    Unknown,
    /// It was lost to another run, or released.
    Over,
}

/// Reason why a renewal proved nothing.
enum RenewalError {
    /// The Lease is lost, so no later renewal will prove anything either.
    Lost(String),
    /// The next renewal may succeed.
    NotNow(String),
}

impl Held {
    /// Returns the Lease if it was acquired, or may have been although the response was lost.
    pub(super) fn of(
        Acquired { cluster, claim, until, taken, .. }: &Acquired,
        is_second: bool,
    ) -> Option<Self> {
        let state = match taken {
            Ok(taken) => LeaseState::Ours(taken.clone()),
            Err(lease::Error::Failed(_)) if cluster.given_up().is_none() => LeaseState::Unknown,
            Err(_) => return None,
        };
        let cluster = cluster.clone();
        let claim = claim.clone();
        let fence = Arc::new(Fence::open_until(*until));
        Some(Self {
            cluster,
            claim,
            fence,
            lease: Mutex::new(state),
            is_second,
            deployments: OnceLock::new(),
        })
    }

    /// Reports whether the Lease may be another run's by now.
    pub(super) fn is_over(&self) -> bool {
        self.fence.left(fence::now()).is_none()
    }

    /// Renews the Lease, and returns once the run has to stop, with the reason. A second Lease may
    /// go with its namespace, so it stops the run only if another run has it.
    pub(super) async fn keep(&self) -> String {
        let why = self.keep_while_proven().await;
        if self.is_second && !matches!(*self.lease.lock().await, LeaseState::Over) {
            std::future::pending::<()>().await;
        }
        why
    }

    /// Renews the Lease for as long as it is proven to be ours. Returns the reason why it no longer
    /// is.
    async fn keep_while_proven(&self) -> String {
        let mut trouble = String::new();
        let mut pause = None;
        loop {
            let Some(left) = self.fence.left(fence::now()) else { return self.stale(&trouble) };
            // Counted from the last proven renewal, however late this future is polled again.
            sleep(
                pause
                    .take()
                    .unwrap_or(left.saturating_sub(TIMES.held_for - TIMES.renewal))
                    .min(left),
            )
            .await;
            let Some(left) = self.fence.left(fence::now()) else { return self.stale(&trouble) };
            // A busy API server takes its time. What remains is enough for another attempt, if the
            // response was lost.
            match self.renew(left * 2 / 3).await {
                Ok(()) => trouble.clear(),
                Err(RenewalError::NotNow(why)) => {
                    tracing::warn!(
                        cluster = self.cluster.name,
                        why,
                        "cannot renew the run's Lease"
                    );
                    trouble = why;
                    pause = Some(RENEWAL_AGAIN);
                }
                Err(RenewalError::Lost(why)) => {
                    self.fence.shut();
                    return why;
                }
            }
        }
    }

    fn stale(&self, trouble: &str) -> String {
        let cluster = &self.cluster.name;
        let seconds = TIMES.held_for.as_secs();
        let why = if trouble.is_empty() { String::new() } else { format!(" ({trouble})") };
        format!(
            "its Lease on cluster {cluster} was not renewed for {seconds} s{why}, so another run \
             may have taken over there"
        )
    }

    async fn renew(&self, within: Duration) -> Result<(), RenewalError> {
        let Self { cluster, claim, fence, lease: state, .. } = self;
        let mut state = state.lock().await;
        // Otherwise it is being released.
        let LeaseState::Ours(known) = &*state else { return std::future::pending().await };
        let sent = fence::now();
        match claim.renew(cluster, known, &mut Deadline::fixed(Instant::now() + within)).await {
            Ok(renewed) => {
                *state = LeaseState::Ours(renewed);
                // If the fence has been shut meanwhile, the next check notices.
                fence.extend(sent + TIMES.held_for, fence::now());
                Ok(())
            }
            Err(lease::Error::Held { holder, .. }) => {
                *state = LeaseState::Over;
                Err(RenewalError::Lost(format!(
                    "run {} has taken over cluster {}",
                    run_of(&holder),
                    cluster.name
                )))
            }
            // The run has deleted the namespace that the Lease was in.
            Err(lease::Error::Gone)
                if claim.is_beside()
                    && claim.record.as_ref().is_some_and(|record| record.run.undeploys()) =>
            {
                fence.extend(sent + TIMES.held_for, fence::now());
                Ok(())
            }
            Err(lease::Error::Gone) => {
                *state = LeaseState::Unknown;
                let name = &cluster.name;
                Err(RenewalError::Lost(format!(
                    "its Lease on cluster {name} is gone, so another run may have been there since"
                )))
            }
            Err(lease::Error::Failed(why) | lease::Error::Denied(why)) => {
                Err(RenewalError::NotNow(why))
            }
            Err(lease::Error::Forbidden) => {
                Err(RenewalError::NotNow("the credentials no longer permit writing it".into()))
            }
            Err(lease::Error::NoNamespace) => {
                Err(RenewalError::NotNow("its namespace is gone".into()))
            }
            Err(lease::Error::Barred(webhook)) => {
                Err(RenewalError::NotNow(format!("the API server cannot call webhook {webhook}")))
            }
        }
    }

    pub(super) async fn release(&self, end: ReleaseReason, mut deadline: Deadline) {
        let Self { cluster, fence, lease: state, .. } = self;
        let mut claim = self.claim.clone();
        let deployments = self.deployments.get();
        claim
            .record
            .iter_mut()
            .for_each(|record| record.deployments = deployments.map(|all| deployment::text(all)));
        let end = match (end, deployments.map(Vec::is_empty)) {
            // Another copy stays, or what hides this one.
            (ReleaseReason::AllGone, Some(false)) => ReleaseReason::Ended(Verdict::Succeeded),
            (ReleaseReason::Ended(_), Some(true)) if self.is_second => ReleaseReason::AllGone,
            _ => end,
        };
        let records_nothing = deployments.is_some_and(Vec::is_empty)
            && claim.record.as_ref().is_some_and(|record| !record.run.undeploys());
        fence.shut();
        // Waits for a renewal in flight.
        let released = match tokio::time::timeout_at(deadline.at(), state.lock()).await {
            Ok(mut state) => match std::mem::replace(&mut *state, LeaseState::Over) {
                // A first deployment has changed nothing, and leaves no Lease either.
                LeaseState::Ours(taken) if records_nothing && taken.before.is_none() => {
                    claim.release(cluster, Some(taken), ReleaseReason::AllGone, &mut deadline).await
                }
                LeaseState::Ours(taken) => {
                    claim.release(cluster, Some(taken), end, &mut deadline).await
                }
                LeaseState::Unknown => claim.release(cluster, None, end, &mut deadline).await,
                LeaseState::Over => Ok(()),
            },
            Err(_) => Err(lease::Error::Failed("there was no time left".into())),
        };
        let Err(error) = released else { return };
        let why = format!("{error:?}");
        claim.left_behind.add(&claim.holder);
        tracing::warn!(
            cluster = cluster.name,
            why,
            "cannot release the run's Lease; it expires by itself"
        );
    }
}
