//! Removes what a cluster has assigned to an object that was exported from it, as by
//! `kubectl get -o yaml`. Such values are refused in another cluster, or conflict with their
//! controller later.

use crate::document::{Map, Node};

/// Annotations that controllers maintain.
const OF_CONTROLLERS: [&str; 8] = [
    "deployment.kubernetes.io/revision",
    "deprecated.daemonset.template.generation",
    "batch.kubernetes.io/job-tracking",
    "pv.kubernetes.io/bind-completed",
    BOUND_BY_CONTROLLER,
    "volume.kubernetes.io/selected-node",
    "volume.kubernetes.io/storage-provisioner",
    "volume.beta.kubernetes.io/storage-provisioner",
];
const BOUND_BY_CONTROLLER: &str = "pv.kubernetes.io/bound-by-controller";

/// Removes the assigned values. Returns the paths of the removed fields that a person might also
/// have chosen.
pub(super) fn clean(object: &mut Map<'_>, api_version: &str, kind: &str) -> Vec<String> {
    let mut assigned: &[&str] = &[];
    match (api_version, kind) {
        ("v1", "Service") if object.str_at(&["spec", "clusterIP"]) != Some("None") => {
            assigned = &["clusterIP", "clusterIPs"];
        }
        ("v1", "PersistentVolumeClaim")
            if object.find(&["metadata", "annotations", BOUND_BY_CONTROLLER]).is_some() =>
        {
            assigned = &["volumeName"];
        }
        ("batch/v1", "Job") if !has_manual_selector(object) => {
            remove(object, &["spec"], "selector");
            for label in ["controller-uid", "batch.kubernetes.io/controller-uid"] {
                remove(object, &["metadata", "labels"], label);
                remove(object, &["spec", "template", "metadata", "labels"], label);
            }
        }
        _ => {}
    }

    for annotation in OF_CONTROLLERS {
        remove(object, &["metadata", "annotations"], annotation);
    }

    assigned
        .iter()
        .filter(|field| remove(object, &["spec"], field))
        .map(|field| format!("spec.{field}"))
        .collect()
}

fn has_manual_selector(job: &Map<'_>) -> bool {
    job.find(&["spec", "manualSelector"]).is_some_and(Node::is_true)
}

/// Removes a key from the map under `within`, and reports whether it was there.
pub(super) fn remove(map: &mut Map<'_>, within: &[&str], key: &str) -> bool {
    let Some((first, rest)) = within.split_first() else { return map.remove(key).is_some() };
    map.get_map_mut(first).is_some_and(|inner| remove(inner, rest, key))
}
