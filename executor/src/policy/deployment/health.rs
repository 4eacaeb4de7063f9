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

/// Returns the health of a deployment from the health of the objects that count. Without any such
/// object, the health is unknown.
pub(crate) fn of_deployment(all: &[Health]) -> Health {
    match all {
        _ if all.contains(&Health::Unhealthy) => Health::Unhealthy,
        [_, ..] if !all.contains(&Health::Unknown) => Health::Healthy,
        _ => Health::Unknown,
    }
}

impl Deployment {
    /// Reports whether an object of the design, which the last plan does not have, belongs to this
    /// copy of the design.
    pub(crate) fn has(&self, metadata: &Metadata, address: &str) -> bool {
        Tracking::on(metadata).is_none_or(|tracking| {
            tracking.names(&self.design, address) && self.is_named_in(&tracking)
        })
    }

    /// Reports whether a tracking annotation has one of this copy's default namespaces. A copy that
    /// only an earlier release has deployed matches any annotation.
    fn is_named_in(&self, tracking: &Tracking) -> bool {
        self.namespace.is_empty()
            || self
                .default_namespaces
                .iter()
                .any(|namespace| tracking.default_namespaces.contains(namespace))
    }
}

/// Returns the managers of an object's fields that no design owns, each with the paths of its
/// fields. The latest write comes first.
pub(crate) fn foreign_changes(object: &Value) -> Vec<(FieldOwner, Vec<String>)> {
    let ours: Vec<_> = managed_fields::entries(object)
        .filter(|entry| is_of_a_design(entry.manager))
        .filter_map(|entry| entry.fields())
        .collect();
    let others = managed_fields::entries(object)
        .filter(|entry| !is_of_a_design(entry.manager) && !entry.is_of_status());
    // All fields of an object that an adapter has written are another manager's.
    let others = others.filter(|entry| !ours.is_empty() && !OF_KUBERNETES.contains(&entry.manager));

    let mut changes: Vec<_> = others.filter_map(|entry| find_change(entry, &ours)).collect();
    changes.sort_by(|(one, _), (other, _)| other.time.cmp(&one.time));
    changes
}

/// Returns the manager of an entry and the paths of its fields that are not in `ours`; `None` if
/// there are no such fields.
fn find_change(
    entry: managed_fields::ManagedFieldsEntry<'_>,
    ours: &[&Fields],
) -> Option<(FieldOwner, Vec<String>)> {
    let mut paths = Vec::new();
    leaves(&set::sole(entry.fields()?, ours), &mut Vec::new(), &mut paths);
    (!paths.is_empty()).then_some((entry.to_header(), paths))
}

/// Collects the paths of the leaves of `fields`, outside the status. The recursion is bounded:
/// serde_json parses at most 128 levels.
fn leaves(fields: &Fields, above: &mut Vec<String>, paths: &mut Vec<String>) {
    for (member, below) in member::all(fields) {
        above.push(member.clone());
        match below.as_object().filter(|below| !member::is_leaf(below)) {
            Some(below) => leaves(below, above, paths),
            None if path::is_in(above, "status") => {}
            None => paths.push(path::name(above)),
        }
        above.pop();
    }
}
