//! Finds the workloads and Jobs that somebody has stopped against their manifest. Their status is
//! as good as that of a workload that runs.

use serde_json::Value;

use super::status::{is_true, text};
use crate::policy::managed_fields::entries;

/// Field managers of autoscalers, for which no pods are the right answer to no load.
const AUTOSCALERS: [&str; 2] = ["keda", "kube-controller-manager"];

/// How an object is kept from running.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stop {
    Suspended,
    ScaledToZero,
}

impl Stop {
    /// Returns `None` if the object runs, has completed, or is idle for lack of load.
    pub(crate) fn of(object: &Value) -> Option<Self> {
        let spec = &object["spec"];
        match (text(&object["apiVersion"]), text(&object["kind"])) {
            ("batch/v1", "Job") if spec["suspend"] == true && !is_true(object, "Complete") => {
                Some(Self::Suspended)
            }
            ("apps/v1", _) if spec["replicas"] == 0 && !is_autoscaled(object) => {
                Some(Self::ScaledToZero)
            }
            _ => None,
        }
    }

    pub(crate) fn is_declared_in(self, manifest: &Value) -> bool {
        match self {
            Self::Suspended => manifest["spec"]["suspend"] == true,
            Self::ScaledToZero => manifest["spec"]["replicas"] == 0,
        }
    }

    /// Returns why the object is not ready, if its manifest does not ask for the stop.
    pub(crate) fn describe(self) -> &'static str {
        match self {
            Self::Suspended => "somebody else has suspended it, such as the webhook of a job queue",
            Self::ScaledToZero => {
                "somebody else has scaled it to 0 replicas; if that is intended, list \
                 /spec/replicas in its annotation switchyard.dev/ignore-fields"
            }
        }
    }
}

fn is_autoscaled(workload: &Value) -> bool {
    entries(workload).any(|entry| {
        AUTOSCALERS.iter().any(|name| entry.manager.starts_with(name))
            && entry.has(&["spec", "replicas"])
    })
}
