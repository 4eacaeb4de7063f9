//! Decides which objects hold data, and whether a run may delete it.

use std::ops::Range;

use serde_json::Value;
use switchyard_proto::v1::{self, KeepReason};
use switchyard_service::{
    message,
    message::{
        UserMessage,
        options::{DELETE_DATA, DELETE_DATA_OF},
    },
    text::some_of,
};

use super::{DeletionJudge, KeepDecision, Live};
use crate::{
    plan::{kind, relations::is_custom},
    policy::responses::Reason,
};

/// Number of objects that a message names; the rest is counted.
const NAMED: usize = 5;

impl Live<'_> {
    pub(crate) fn is_claim(&self) -> bool {
        (self.api_version, self.kind) == ("v1", "PersistentVolumeClaim")
    }

    /// Reports whether the object is a bound PVC, or a PV that is or was bound. A PVC that a pod
    /// owns is scratch space, which is deleted whenever the pod is replaced.
    pub(crate) fn holds_data(&self) -> bool {
        kind::is_volume(self.api_version, self.kind)
            && !self.metadata.is_unbound
            && !self.is_terminating()
            && !self.metadata.owner_references.iter().any(|owner| owner.kind == "Pod")
    }

    /// Reports whether a controller may make the object the owner of PVCs.
    pub(crate) fn can_own_claims(&self) -> bool {
        kind::is_stateful_set(self.api_version, self.kind) || is_custom(self.api_version)
    }

    pub(crate) fn reference(&self) -> v1::ObjectRef {
        v1::ObjectRef {
            api_version: self.api_version.to_owned(),
            kind: self.kind.to_owned(),
            namespace: self.metadata.namespace.clone(),
            name: self.metadata.name.clone(),
            uid: self.metadata.uid.clone(),
            resource_version: String::new(),
        }
    }
}

impl DeletionJudge<'_> {
    /// Reports whether the request permits the loss of an object's data. The permission was given
    /// for the new version, so an automatic rollback does not inherit it.
    pub(crate) fn may_delete_data(&self, object: Live<'_>) -> bool {
        let permission = &self.state.plan.data_permission;
        !self.state.is_rolling_back() && permission.covers(object.kind, &object.metadata.name)
    }

    /// Reports whether the object holds data that the run may not delete.
    pub(crate) fn protects_data(&self, object: Live<'_>) -> bool {
        object.holds_data() && !self.may_delete_data(object)
    }

    /// Returns the end of a message about a refused loss, which names the option that permits it.
    pub(crate) fn data_advice(&self) -> UserMessage {
        if self.state.is_rolling_back() {
            message!(
                "a rollback never deletes data, only a deployment or an undeploy with {} does",
                DELETE_DATA
            )
        } else {
            message!("data is deleted only with {}", DELETE_DATA)
        }
    }

    /// Returns the decision to keep an object, if it holds data that the run may not delete.
    pub(super) fn volume_stays(&self, object: Live<'_>) -> Option<KeepDecision> {
        if !self.protects_data(object) {
            return None;
        }

        let message = if self.state.is_rolling_back() {
            "it holds data, which a rollback never deletes".into()
        } else {
            message!("it holds data, and stays without {}", DELETE_DATA)
        };
        Some(KeepDecision::new(KeepReason::HoldsData, message))
    }

    /// Returns the decision to keep the owner of these volumes.
    pub(super) fn owner_stays(&self, volumes: &[Live<'_>]) -> KeepDecision {
        let message = message!(
            "it owns volumes with data, which would be deleted with it: {}; {}",
            listed(volumes),
            self.data_advice()
        );
        KeepDecision {
            failure: Some(Reason::WouldDeleteData),
            ..KeepDecision::new(KeepReason::HoldsData, message)
        }
    }
}

pub(super) fn namespace_stays(volumes: &str) -> KeepDecision {
    let message =
        message!("it holds volumes with data, which stay without {}: {volumes}", DELETE_DATA);
    KeepDecision::new(KeepReason::HoldsData, message)
}

/// Returns the decision to keep an object that can own PVCs, if the credentials may not list these.
pub(super) fn possible_owner_stays(namespace: &str) -> KeepDecision {
    let message = format!("it may own PersistentVolumeClaims, {}", missing_right(namespace));
    KeepDecision {
        failure: Some(Reason::Forbidden),
        ..KeepDecision::new(KeepReason::StillNeeded, message)
    }
}

/// Returns the end of a sentence about PVCs in `namespace`, which is empty for all namespaces.
pub(crate) fn missing_right(namespace: &str) -> String {
    let scope = match namespace {
        "" => "all namespaces".to_owned(),
        namespace => format!("namespace {namespace}"),
    };
    format!(
        "which could not be checked; grant the credentials `list` on persistentvolumeclaims in {scope}"
    )
}

/// Returns the words that permit the change of a CRD with this name.
pub(crate) fn permission_for_crd(name: &str) -> UserMessage {
    message!("add {}", DELETE_DATA_OF.with_value(format!("crd/{name}")))
}

/// Names the first of these objects, and counts the rest.
pub(crate) fn listed(objects: &[Live<'_>]) -> String {
    some_of(objects.iter().map(Live::label), NAMED)
}

/// Returns the ordinals whose PVCs Kubernetes deletes if the StatefulSet `live` becomes `target`.
/// Both must be complete, with the fields of all managers.
pub(crate) fn ordinals_to_delete(live: &Value, target: &Value) -> [Range<u64>; 2] {
    if target["spec"]["persistentVolumeClaimRetentionPolicy"]["whenScaled"] != "Delete" {
        return [0..0, 0..0];
    }

    let before = ordinals(live);
    let after = ordinals(target);
    [before.start..before.end.min(after.start), before.start.max(after.end)..before.end]
}

fn ordinals(stateful_set: &Value) -> Range<u64> {
    let start = stateful_set["spec"]["ordinals"]["start"].as_u64().unwrap_or(0);
    let replicas = stateful_set["spec"]["replicas"].as_u64().unwrap_or(1);
    start..start.saturating_add(replicas)
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};
    use serde_json::json;

    use super::*;
    use crate::wire::Metadata;

    #[test]
    fn volume_holds_data_unless_it_is_known_to_be_unbound_or_ephemeral() {
        const PVC: &str = "PersistentVolumeClaim";
        const PV: &str = "PersistentVolume";
        let of_pod = json!({"ownerReferences": [{"kind": "Pod", "name": "web"}]});

        for (kind, object, wanted) in [
            (PVC, json!({"spec": {}, "status": {"phase": "Pending"}}), false),
            (PVC, json!({"spec": {}, "status": {"phase": "Bound"}}), true),
            (PVC, json!({"spec": {}, "status": {"phase": "Lost"}}), true),
            // The controller sets the phase last.
            (PVC, json!({"spec": {"volumeName": "v"}, "status": {"phase": "Pending"}}), true),
            (PVC, json!({"metadata": {"name": "only metadata was read"}}), true),
            (PVC, json!({"metadata": of_pod, "spec": {}, "status": {"phase": "Bound"}}), false),
            (PV, json!({"spec": {"claimRef": {}}, "status": {"phase": "Available"}}), false),
            (
                PV,
                json!({"spec": {"claimRef": {"uid": "u"}}, "status": {"phase": "Available"}}),
                true,
            ),
            (PV, json!({"spec": {}, "status": {"phase": "Released"}}), true),
            ("ConfigMap", json!({}), false),
        ] {
            let metadata = &Metadata::of(&object);
            let live = Live { api_version: "v1", kind, plural: "", metadata };
            assert_eq!(live.holds_data(), wanted, "{kind} {object}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn exactly_the_ordinals_that_leave_the_set_lose_their_claims(
            before in (0..4_u64, 0..5_u64),
            after in (0..4_u64, 0..5_u64),
            policy in prop::sample::select(vec!["Delete", "Retain"]),
        ) {
            let set = |(start, replicas): (u64, u64)| json!({"spec": {
                "ordinals": {"start": start},
                "replicas": replicas,
                "persistentVolumeClaimRetentionPolicy": {"whenScaled": policy},
            }});
            let ranges = ordinals_to_delete(&set(before), &set(after));

            for ordinal in 0..10 {
                let is_in = |(start, replicas)| (start..start + replicas).contains(&ordinal);
                prop_assert_eq!(
                    ranges.iter().any(|range| range.contains(&ordinal)),
                    policy == "Delete" && is_in(before) && !is_in(after)
                );
            }
        }
    }
}
