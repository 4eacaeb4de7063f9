//! Reads the events of a custom resource that is not ready, and the objects that it may own.

use futures::future::join_all;
use serde_json::Value;

use super::Reads;
use crate::{
    kubernetes::objects::listing::{self, Kind},
    plan::kind::group,
    policy::readiness::custom_cause,
};

/// Number of kinds that are listed for one resource. Some operators have hundreds.
const MOST_KINDS: usize = 12;

/// Returns what speaks against the resource and the objects that it owns.
pub(super) async fn findings(reads: &Reads<'_>) -> Vec<String> {
    let resource = reads.workload;
    let mut findings = custom_cause::findings(resource, &reads.events(resource, "").await);

    let listed = of_same_operator(reads).await;
    for owned in custom_cause::troubled_dependents(resource, &listed) {
        let [kind, name] = [&owned["kind"], &owned["metadata"]["name"]]
            .map(|text| text.as_str().unwrap_or_default());
        let causes = custom_cause::findings(owned, &reads.events(owned, "").await);
        findings.push(format!("{kind} {name}: {}", causes.join("; ")));
    }
    findings
}

/// Returns the objects in the resource's namespace whose API group is its own, or one below that.
async fn of_same_operator(reads: &Reads<'_>) -> Vec<Value> {
    let own = group(reads.workload["apiVersion"].as_str().unwrap_or_default());
    let (mut kinds, _) = listing::all_kinds(reads.cluster, reads.deadline).await;
    kinds.retain(|kind| {
        let is_related = kind.group() == own || kind.group().ends_with(&format!(".{own}"));
        is_related && (kind.resource.namespaced || reads.namespace.is_empty())
    });

    let lists = kinds.iter().take(MOST_KINDS).map(|Kind { api_version, kind, resource }| {
        reads.list([api_version, kind, &resource.plural], ["labelSelector", ""])
    });
    join_all(lists).await.into_iter().flatten().flatten().collect()
}
