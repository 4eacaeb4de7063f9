//! Lets one run at a time work on a chart on a cluster, in any namespace.
//!
//! Helm itself only locks single releases, and two releases of one chart would race for its
//! cluster-scoped objects. Runs of this process wait for each other. Runs of other executors are
//! excluded by a Lease, separate from that of the run.

use std::sync::Arc;

use sha2::{Digest, Sha256};
use tokio::{
    sync::OwnedMutexGuard,
    time::{Duration, Instant, sleep},
};
use tokio_util::sync::{CancellationToken, DropGuard};
use tracing::Instrument as _;
use uuid::Uuid;

use super::{ChartInstaller, ChartKey};
use crate::{
    kubernetes::{
        locks::Locking,
        objects::{
            Cluster,
            lease::{self, HeldLease, LeaseClaim, RENEWAL, ReleaseReason},
        },
    },
    policy::responses::{Failure, Reason},
};

/// Pause before the next attempt to acquire a Lease that another holder has.
const PAUSE: Duration = Duration::from_secs(1);

/// The right to work on a chart, until the value is dropped.
pub(super) struct ChartGuard {
    _here: OwnedMutexGuard<()>,
    /// Releases the Lease. None if no Lease was taken.
    _everywhere: Option<DropGuard>,
}

impl ChartInstaller {
    /// Waits until nothing else works on the chart on the cluster.
    pub(super) async fn alone(
        &self,
        key: &ChartKey,
        cluster: &Arc<Cluster>,
        deadline: Instant,
    ) -> Result<ChartGuard, Failure> {
        let given = deadline.saturating_duration_since(Instant::now());
        let busy = |who: &str| {
            let text = format!(
                "{who} was still working on chart {} on cluster {} after {given:.1?}; try again \
                 when that has ended",
                key.shown(),
                cluster.name
            );
            Failure::new(Reason::ChartPending, text)
        };
        let name = key.identity().name;
        let here = self.helm.alone([cluster.server.clone(), name.clone()], deadline).await;
        let here = here.ok_or_else(|| busy("another run or component"))?;
        let everywhere = match &self.locking {
            Some(locking) => lock(locking, &name, cluster, deadline)
                .await
                .map_err(|()| busy("another executor"))?,
            None => None,
        };
        Ok(ChartGuard { _here: here, _everywhere: everywhere })
    }
}

/// Acquires the Lease of a chart and renews it until the returned guard is dropped. Returns none if
/// Leases cannot be used: then other executors are not excluded. An error means that another holder
/// has the Lease. A caller that stops waiting may leave a Lease behind, which expires by itself.
async fn lock(
    locking: &Locking,
    chart: &str,
    cluster: &Arc<Cluster>,
    deadline: Instant,
) -> Result<Option<DropGuard>, ()> {
    let claim = LeaseClaim {
        namespace: locking.namespace.clone(),
        name: format!("switchyard-chart-{}", &hex::encode(Sha256::digest(chart))[..16]),
        purpose: format!("one run at a time works on chart {chart}"),
        holder: Uuid::new_v4().to_string(),
        term: lease::TERM,
        record: None,
        left_behind: locking.left_behind.clone(),
    };
    let taken = loop {
        let left = deadline.saturating_duration_since(Instant::now());
        match claim.take(cluster, &mut lease::deadline().at_most(left)).await {
            Ok(taken) => break taken,
            Err(lease::Error::Held { free_in, .. }) if Instant::now() + PAUSE < deadline => {
                sleep(free_in.min(PAUSE)).await;
            }
            Err(lease::Error::Held { .. }) => return Err(()),
            Err(error) => {
                tracing::warn!(
                    cluster = cluster.name,
                    chart,
                    ?error,
                    "no Lease for a chart: other executors may work on it at the same time"
                );
                return Ok(None);
            }
        }
    };
    let end = CancellationToken::new();
    let guard = end.clone().drop_guard();
    locking.tasks.spawn(keep(claim, cluster.clone(), taken, end).in_current_span());
    Ok(Some(guard))
}

/// Renews the Lease until `end`, then releases it.
async fn keep(
    claim: LeaseClaim,
    cluster: Arc<Cluster>,
    mut taken: HeldLease,
    end: CancellationToken,
) {
    while end.run_until_cancelled(sleep(RENEWAL)).await.is_some() {
        match claim.renew(&cluster, &taken, &mut lease::deadline()).await {
            Ok(renewed) => taken = renewed,
            // Helm is running and is not interrupted. Its own time limit ends it.
            Err(error) => {
                tracing::warn!(cluster = cluster.name, ?error, "cannot renew the Lease of a chart")
            }
        }
    }
    if let Err(error) =
        claim.release(&cluster, Some(taken), ReleaseReason::AllGone, &mut lease::deadline()).await
    {
        tracing::warn!(
            cluster = cluster.name,
            ?error,
            "cannot release the Lease of a chart; it expires by itself"
        );
    }
}
