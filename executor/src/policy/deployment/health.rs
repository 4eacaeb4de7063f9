//! What the objects of a deployment show without its plan: whose they are, who else has written
//! them, and their health.

use serde_json::Value;
use switchyard_proto::v1::{Health, Readiness};

use super::Deployment;
use crate::{
    policy::{
        diff::owners::FieldOwner,
        managed_fields::{self, BEFORE_FIRST_APPLY, Fields, member, path, set},
        ownership::{is_of_a_design, tracking::Tracking},
    },
    wire::Metadata,
};

/// Field managers of Kubernetes itself. They scale workloads, bind volumes and keep their own
/// annotations.
const OF_KUBERNETES: [&str; 7] = [
    "clusterrole-aggregation-controller",
    "k3s",
    "kube-apiserver",
    "kube-controller-manager",
    "kube-scheduler",
    "kubelet",
    BEFORE_FIRST_APPLY,
];

pub(crate) fn of_object(readiness: Readiness) -> Health {
    match readiness {
        Readiness::Ready => Health::Healthy,
        Readiness::Progressing | Readiness::Stalled => Health::Unhealthy,
        Readiness::Unknown | Readiness::Unspecified => Health::Unknown,
    }
}

/// Returns the health of a deployment from that of the objects which count. Without any, nothing is
/// known.
pub(crate) fn of_deployment(all: &[Health]) -> Health {
    match all {
        _ if all.contains(&Health::Unhealthy) => Health::Unhealthy,
        [_, ..] if !all.contains(&Health::Unknown) => Health::Healthy,
        _ => Health::Unknown,
    }
}

impl Deployment {
    /// Reports whether an object of the design, which the last plan does not have, belongs to this
    /// copy of it.
    pub(crate) fn has(&self, metadata: &Metadata, address: &str) -> bool {
        let is_own = |tracking: &Tracking| {
            self.namespace.is_empty()
                || self
                    .default_namespaces
                    .iter()
                    .any(|namespace| tracking.default_namespaces.contains(namespace))
        };
        Tracking::on(metadata)
            .is_none_or(|tracking| tracking.names(&self.design, address) && is_own(&tracking))
    }
}

/// Returns who owns fields of an object that no design owns, and the paths of these fields; the
/// latest write first.
pub(crate) fn foreign_changes(object: &Value) -> Vec<(FieldOwner, Vec<String>)> {
    let entries = || managed_fields::entries(object);
    let ours: Vec<_> = entries()
        .filter(|entry| is_of_a_design(entry.manager))
        .filter_map(|entry| entry.fields())
        .collect();
    let others = entries().filter(|entry| !is_of_a_design(entry.manager) && !entry.is_of_status());
    // All fields of an object that an adapter has written are another manager's.
    let others = others.filter(|entry| !ours.is_empty() && !OF_KUBERNETES.contains(&entry.manager));
    let change = |entry: managed_fields::ManagedFieldsEntry<'_>| {
        let mut paths = Vec::new();
        leaves(&set::sole(entry.fields()?, &ours), &mut Vec::new(), &mut paths);
        let [manager, operation, subresource, time] =
            [entry.manager, entry.operation, entry.subresource, entry.time].map(String::from);
        (!paths.is_empty()).then_some((FieldOwner { manager, operation, subresource, time }, paths))
    };
    let mut changes: Vec<_> = others.filter_map(change).collect();
    changes.sort_by(|(one, _), (other, _)| other.time.cmp(&one.time));
    changes
}

/// The recursion is bounded: serde_json parses at most 128 levels.
fn leaves(fields: &Fields, above: &mut Vec<String>, found: &mut Vec<String>) {
    for (member, below) in member::all(fields) {
        above.push(member.clone());
        match below.as_object().filter(|below| !member::is_leaf(below)) {
            Some(below) => leaves(below, above, found),
            None if path::is_in(above, "status") => {}
            None => found.push(path::name(above)),
        }
        above.pop();
    }
}
