//! Removes Helm's record of a release that a run has taken over. That record may hold the only copy
//! of the release and its values, so the cluster's own record must name them first.

use std::sync::Arc;

use futures::{FutureExt as _, future::join_all};
use switchyard_proto::v1::{HelmRelease, Verdict};
use switchyard_service::{
    message,
    message::{
        UserMessage,
        options::{FROM_HELM, WITHOUT_REVISIONS},
    },
};
use tokio::time::{Duration, Instant};

use super::store::HELM_CALLER;
use crate::{
    kubernetes::{
        locks::Locks,
        objects::{Cluster, helm_record::HelmRecord},
    },
    plan::{ClusterIx, Clusters, Plan},
    policy::responses::capped,
    run::driver::RunEnding,
};

/// Time limit for the requests. A release may have hundreds of revisions.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Returns a warning for each record that stays although the run has succeeded.
pub(in crate::engine) async fn remove_releases(
    plan: &Plan,
    (clusters, locks): (&Clusters<Arc<Cluster>>, &Locks),
    ending: &RunEnding,
    within: Duration,
) -> Vec<UserMessage> {
    // After a failure on one cluster, the caller repeats the takeover on all of them.
    if plan.dry_run || !plan.deploys() || ending.verdict != Verdict::Succeeded {
        return Vec::new();
    }

    let deadline = Instant::now() + within.min(TIMEOUT);
    let mut removals = Vec::new();
    for (at, cluster) in clusters.iter_enumerated() {
        let Some(release) = plan.sources.release_on(at) else { continue };

        let removal = async move {
            let why = remove(plan, (at, cluster, locks), release, deadline).await.err()?;
            let warning = message!(
                "the record of the Helm release {}/{} on cluster {} stays: {}. Deploy again with \
                 {}, and do not run `helm uninstall`",
                &plan.options.default_namespace,
                &plan.design.name,
                &cluster.name,
                why,
                FROM_HELM
            );
            Some(warning.map(capped))
        };
        removals.push(removal.boxed());
    }
    join_all(removals).await.into_iter().flatten().collect()
}

async fn remove(
    plan: &Plan,
    (at, cluster, locks): (ClusterIx, &Cluster, &Locks),
    release: &HelmRelease,
    deadline: Instant,
) -> Result<(), UserMessage> {
    let name = (&*plan.options.default_namespace, &*plan.design.name);
    let found = HelmRecord::find(cluster, name, deadline).await.map_err(|why| why.to_string())?;
    let Some(helm_record) = found else { return Ok(()) };

    if let Some(status) = helm_record.unfinished() {
        return Err(format!("it is {status}").into());
    }
    if release.last_number != 0 && helm_record.last_number() != release.last_number {
        return Err("helm has changed the release during the takeover".into());
    }

    if plan.options.history_max > 0 {
        let record = locks.records.get(usize::from(at)).and_then(Option::as_ref);
        let after = record.and_then(|record| record.after.get()?.as_ref());
        let revisions = after.map_or(&[][..], |deployment| &deployment.revisions);
        // If only one revision is kept, it is the new version and not the release.
        let is_stored = revisions
            .iter()
            .any(|revision| revision.caller == HELM_CALLER || plan.options.history_max == 1);
        if !is_stored {
            return Err(message!(
                "the release could not be saved as a revision; to go on without one, add {}",
                WITHOUT_REVISIONS
            ));
        }
        locks
            .write_record(at, deadline)
            .await
            .map_err(|_| "the deployment's Lease cannot be written")?;
    }

    helm_record.remove().await.map_err(|why| why.to_string().into())
}
