//! Laws for a run on one cluster, from what the cluster held before and after it. They read none of
//! the executor's annotations.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::ensure;
use serde_json::Value;
use switchyard_proto::v1::DeploymentState;
use switchyard_tests::harness::objects::text;

/// The objects of a history on one cluster, and its pods.
#[derive(Clone, Default)]
pub(super) struct Snapshot {
    /// By name, which is unique over all kinds.
    pub(super) objects: BTreeMap<String, Value>,
    pub(super) pods: Vec<Value>,
}

/// A run, as one cluster has seen it.
pub(super) struct Run<'a> {
    pub(super) plan: &'a [Value],
    pub(super) prunes: bool,
    /// Whether the run is to be rolled back, and nothing has happened to this cluster that could
    /// prevent it.
    pub(super) must_revert: bool,
    /// Whether the cluster stopped answering, or the run may have been stopped while it waited for
    /// a deletion.
    pub(super) may_not_know: bool,
    pub(super) state: DeploymentState,
    pub(super) before: &'a Snapshot,
    pub(super) after: &'a Snapshot,
}

pub(super) fn lives(object: &Value) -> bool {
    object["metadata"]["deletionTimestamp"].is_null()
}

fn version(object: &Value) -> (&str, &str) {
    (text(&object["metadata"]["name"]), text(&object["metadata"]["labels"]["version"]))
}

fn mounted(pod: &Value) -> impl Iterator<Item = &str> {
    let name = |volume| {
        ["/configMap/name", "/secret/secretName", "/persistentVolumeClaim/claimName"]
            .map(|path| Value::pointer(volume, path))
    };
    pod["volumes"].as_array().into_iter().flatten().flat_map(name).flatten().map(text)
}

impl Snapshot {
    fn has(&self, name: &str) -> bool {
        self.objects.get(name).is_some_and(lives)
    }

    fn versions(&self) -> BTreeSet<(&str, &str)> {
        self.objects.values().filter(|object| lives(object)).map(version).collect()
    }

    /// Returns the pods whose Deployment is there.
    fn pods(&self) -> impl Iterator<Item = &Value> {
        self.pods.iter().filter(|pod| self.has(text(&pod["metadata"]["labels"]["app"])))
    }

    fn is_mounted(&self, name: &str) -> bool {
        self.pods().any(|pod| mounted(&pod["spec"]).any(|mounted_name| mounted_name == name))
    }
}

impl Run<'_> {
    pub(super) fn check(&self) -> anyhow::Result<()> {
        let Self { before, after, state, .. } = *self;
        let running = after.pods().filter(|pod| lives(pod) && pod["status"]["phase"] == "Running");
        let templates = after
            .objects
            .values()
            .filter(|object| lives(object))
            .map(|object| &object["spec"]["template"]["spec"]);
        for name in running.map(|pod| &pod["spec"]).chain(templates).flat_map(mounted) {
            ensure!(after.has(name), "{name} is mounted, and is gone");
        }
        ensure!(
            after.has("operator") || !after.objects.contains_key("widget"),
            "the widget has lost its operator"
        );

        let was = before.versions();
        let is = after.versions();
        let planned: BTreeSet<_> = self.plan.iter().map(version).collect();
        // A pod that kept an object may have gone by now.
        let may_stay = |name: &str| {
            !planned.iter().any(|object| object.0 == name)
                && (before.is_mounted(name) || after.is_mounted(name))
        };
        let is_true = match state {
            DeploymentState::Deployed => {
                planned.is_subset(&is)
                    && (!self.prunes || is.difference(&planned).all(|object| may_stay(object.0)))
            }
            DeploymentState::Undeployed => {
                planned.iter().all(|object| !after.objects.contains_key(object.0))
            }
            DeploymentState::Untouched | DeploymentState::RolledBack => was == is,
            DeploymentState::PartlyChanged => was != is,
            DeploymentState::Unknown => self.may_not_know,
            DeploymentState::Unspecified => false,
        };
        ensure!(is_true, "the state is not {state:?}: {was:?} became {is:?}");
        let is_reverted = was.is_subset(&is)
            && is
                .difference(&was)
                .all(|object| !before.has(object.0) && after.is_mounted(object.0));
        ensure!(!self.must_revert || is_reverted, "not rolled back: {was:?} became {is:?}");
        Ok(())
    }
}
