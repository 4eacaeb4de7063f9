//! The user's own context for a cluster of `--executor`, which `lookup` and `--from-helm` need.
//!
//! A context of the same name may lead to another cluster, whose passwords and releases must not be
//! taken for those of the executor's. So it is used only if it is known to reach the same one.

use std::collections::BTreeSet;

use switchyard_proto::v1::{ClusterInfo, DeploymentFilter, ListDeploymentsResponse};

use crate::{
    client::{connect::Executor, records},
    error::{Error, Result},
};

/// Why the command has to reach a cluster itself.
#[derive(Clone, Copy)]
pub(super) enum OwnContextNeed {
    Lookup,
    Takeover,
}

/// What one side sees of the cluster behind a context.
#[derive(Debug)]
struct ClusterSighting {
    server: String,
    version: String,
    /// The last run of each deployment. Their ids are random, so no other cluster has them.
    runs: BTreeSet<String>,
    /// Whether all deployments could be listed.
    is_complete: bool,
}

/// Returns a client for the cluster that the server of `--executor` knows as `context`.
pub(super) async fn client(
    server: &Executor,
    context: &str,
    need: OwnContextNeed,
) -> Result<kube::Client> {
    let cell = server.client_cell(context);
    cell.get_or_try_init(|| Box::pin(verified(server, context, need))).await.cloned()
}

async fn verified(server: &Executor, context: &str, need: OwnContextNeed) -> Result<kube::Client> {
    let unusable = |why: String| refusal(context, need, &format!("yours cannot be used: {why}"));
    let own = server.of_own_contexts().await.map_err(|error| unusable(error.to_string()))?;
    let client = own.cluster(context).await.map_err(|error| unusable(error.to_string()))?;

    let (theirs, ours) = tokio::join!(sight(server, context), sight(own, context));
    let theirs = theirs?;
    let ours = ours.map_err(|error| unusable(error.to_string()))?;
    if is_same_cluster(&theirs, &ours) {
        return Ok(client);
    }

    let why = format!(
        "yours is not known to reach the same API server: it has {}, the executor has {}, and \
         they show no deployments that prove it",
        ours.server, theirs.server
    );
    Err(refusal(context, need, &why))
}

fn refusal(context: &str, need: OwnContextNeed, why: &str) -> Error {
    let (what, alternative) = match need {
        OwnContextNeed::Lookup => (
            "the chart reads objects with `lookup`, and might generate its passwords anew without \
             them. With --executor, that",
            "give the chart values with which it looks nothing up",
        ),
        OwnContextNeed::Takeover => {
            ("with --executor, --from-helm", "take the release over without --executor")
        }
    };
    Error::Cluster(format!(
        "{what} needs your own context {context}, and {why}. Give your kubeconfig a context of \
         that name for the executor's cluster, or {alternative}"
    ))
}

async fn sight(executor: &Executor, context: &str) -> Result<ClusterSighting> {
    let filter = DeploymentFilter { clusters: vec![context.into()], ..Default::default() };
    let (described, listed) =
        tokio::try_join!(executor.describe(context), records::list(executor, filter))?;

    let ClusterInfo { server, version, .. } = described.cluster.unwrap_or_default();
    let is_complete = listed.iter().all(|ListDeploymentsResponse { error, warning, .. }| {
        error.is_empty() && warning.is_empty()
    });
    let runs = listed.into_iter().filter_map(|response| Some(response.deployment?.run_id));
    let runs = runs.filter(|id| !id.is_empty()).collect();
    Ok(ClusterSighting { server, version, runs, is_complete })
}

/// The address alone does not tell. An executor in a pod has another one than the user, and behind
/// a gateway or on `localhost`, several clusters have the same.
fn is_same_cluster(theirs: &ClusterSighting, ours: &ClusterSighting) -> bool {
    let has_runs = !theirs.runs.is_empty();
    // All runs are needed, since a cluster that was restored from a backup has the earlier ones.
    let is_proven = has_runs && theirs.runs.is_subset(&ours.runs);
    let is_disproven = has_runs && ours.is_complete && theirs.runs.is_disjoint(&ours.runs);
    let has_same_address =
        theirs.server.trim_end_matches(":443") == ours.server.trim_end_matches(":443");

    theirs.version == ours.version && (is_proven || (has_same_address && !is_disproven))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sighting(server: &str, runs: &str, is_complete: bool) -> ClusterSighting {
        let runs = runs.split_whitespace().map(String::from).collect();
        ClusterSighting { server: server.into(), version: "v1.34.0".into(), runs, is_complete }
    }

    #[test]
    fn recorded_runs_outrank_the_address() {
        for (runs_of_executor, own, expected) in [
            ("", sighting("https://east:443", "", true), true),
            ("", sighting("https://west", "", true), false),
            ("a b", sighting("https://west", "a b c", true), true),
            ("a b", sighting("https://west", "a c", true), false),
            ("a b", sighting("https://east", "a c", true), true),
            ("a b", sighting("https://east", "c", true), false),
            ("a b", sighting("https://east", "", false), true),
        ] {
            let theirs = sighting("https://east", runs_of_executor, true);
            assert_eq!(is_same_cluster(&theirs, &own), expected, "{theirs:?} {own:?}");
        }
    }
}
