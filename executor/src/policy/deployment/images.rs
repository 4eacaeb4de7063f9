//! The images of a deployment's containers, and how a run changes them.
//!
//! The record knows which objects have each image, so that it stays true after a run that has
//! applied only some of them.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use switchyard_proto::v1::DeploymentState;

use crate::{
    mask::{MASK, OfDesign, Secrets},
    plan::DirectObject,
};

/// Maximum number of images in a record, and of their uses by objects.
const MOST_IMAGES: usize = 32;
const MOST_USES: usize = 400;
/// Maximum length of an image, in bytes.
const LONGEST: usize = 400;

/// The images of a deployment, as its record has them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RecordedImages {
    /// The ids of the objects that have each image.
    all: BTreeMap<String, BTreeSet<String>>,
    /// Whether there were too many, so that `all` has only the first images, and no objects.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_cut: bool,
}

/// An object of a plan that has containers.
#[derive(Clone, Debug)]
pub(crate) struct WorkloadImages {
    /// A short digest of the object's kind, namespace and name.
    id: String,
    images: BTreeSet<String>,
}

/// The workloads that a run has on a cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct WorkloadsOfRun {
    /// Those that the run has left as planned.
    pub(crate) applied: Vec<WorkloadImages>,
    pub(crate) others: Vec<WorkloadImages>,
}

impl WorkloadImages {
    /// Returns `None` if the object has no containers.
    pub(crate) fn of(object: &DirectObject, design: &OfDesign) -> Option<Self> {
        let head = &object.head;
        if head.is_crd() {
            return None;
        }

        let manifest = str::from_utf8(&object.manifest).ok()?;
        if !manifest.contains("\"containers\"") {
            return None;
        }

        let manifest: Value = serde_json::from_str(manifest).ok()?;
        let mut images = BTreeSet::new();
        collect(&manifest["spec"], &mut images);

        let namespace = head.declared_namespace();
        let digest = Sha256::digest(format!("{}/{namespace}/{}", head.kind, head.metadata.name));
        let secrets = design.secrets();
        let images = images.into_iter().map(|image| presentable(image, &secrets));
        Some(Self { id: hex::encode(&digest[..4]), images: images.collect() })
    }
}

/// Adds the images of the containers at any depth, since custom kinds have pod templates too.
fn collect<'a>(value: &'a Value, images: &mut BTreeSet<&'a str>) {
    match value {
        Value::Object(map) => {
            let lists = ["containers", "initContainers"].map(|key| value[key].as_array());
            let containers = lists.into_iter().flatten().flatten();
            let named = containers.filter_map(|container| container["image"].as_str());
            images.extend(named.filter(|image| !image.is_empty()));
            map.values().for_each(|value| collect(value, images));
        }
        Value::Array(items) => items.iter().for_each(|item| collect(item, images)),
        _ => {}
    }
}

/// Masks an image that has a secret value or credentials, since more people may read a Lease than
/// the object. It is masked as a whole: the rest of a well-known image would give the value away.
fn presentable(image: &str, secrets: &Secrets) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_./:".contains(&byte);
    let (name, digest) =
        image.split_once("@sha256:").or(image.split_once("@sha512:")).unwrap_or((image, ""));

    let is_reference = image.len() <= LONGEST
        && name.bytes().all(is_plain)
        && digest.bytes().all(|byte| byte.is_ascii_hexdigit());
    if is_reference && secrets.mask(image) == image { image } else { MASK }.to_owned()
}

impl RecordedImages {
    pub(crate) fn names(&self) -> Vec<String> {
        self.all.keys().cloned().collect()
    }

    /// Returns the images after a run that has deployed and changed something; `None` if they are
    /// not known.
    pub(super) fn after(
        former: Option<&Self>,
        WorkloadsOfRun { applied, others }: &WorkloadsOfRun,
        state: DeploymentState,
        is_partial: bool,
    ) -> Option<Self> {
        let is_deployed = state == DeploymentState::Deployed;
        let has_applied_all = is_deployed || (others.is_empty() && !applied.is_empty());
        if has_applied_all && !is_partial {
            return Some(Self::default().with(applied)?.with(others)?.bounded());
        }

        let next = former?.clone().with(applied)?;
        let if_all_applied = next.clone().with(others)?;
        match state {
            DeploymentState::Deployed => Some(if_all_applied.bounded()),
            // Any of the other workloads may have been written.
            DeploymentState::Unknown if if_all_applied != next => None,
            _ => Some(next.bounded()),
        }
    }

    /// Returns the images without those of the workloads of an undeploy; `None` if they are not
    /// known.
    pub(super) fn without_all(&self, workloads: &WorkloadsOfRun) -> Option<Self> {
        self.clone().without(&workloads.applied)?.without(&workloads.others)
    }

    fn with(self, workloads: &[WorkloadImages]) -> Option<Self> {
        let mut next = self.without(workloads)?;
        for WorkloadImages { id, images } in workloads {
            for image in images {
                next.all.entry(image.clone()).or_default().insert(id.clone());
            }
        }
        Some(next)
    }

    fn without(mut self, workloads: &[WorkloadImages]) -> Option<Self> {
        if workloads.is_empty() {
            return Some(self);
        }
        if self.is_cut {
            return None;
        }

        let ids: BTreeSet<_> = workloads.iter().map(|workload| &workload.id).collect();
        self.all.values_mut().for_each(|users| users.retain(|id| !ids.contains(id)));
        self.all.retain(|_, users| !users.is_empty());
        Some(self)
    }

    fn bounded(self) -> Self {
        let uses: usize = self.all.values().map(BTreeSet::len).sum();
        if self.all.len() <= MOST_IMAGES && uses <= MOST_USES {
            return self;
        }

        let first = self.all.into_keys().take(MOST_IMAGES);
        Self { all: first.map(|image| (image, BTreeSet::new())).collect(), is_cut: true }
    }
}

#[cfg(test)]
mod tests {
    use DeploymentState::{Deployed, PartlyChanged, Unknown};

    use super::*;

    /// Takes images such as `web:1`, each in a workload of its name.
    fn run(applied: &[&str], others: &[&str]) -> WorkloadsOfRun {
        let [applied, others] = [applied, others].map(|images| {
            let workloads = images.iter().map(|image| WorkloadImages {
                id: image.split(':').next().unwrap().into(),
                images: [(*image).to_owned()].into(),
            });
            workloads.collect()
        });
        WorkloadsOfRun { applied, others }
    }

    #[test]
    fn images_follow_what_was_applied_or_become_unknown() {
        let former = RecordedImages::after(None, &run(&["db:1", "web:1"], &[]), Deployed, false);

        for (former, run, state, is_partial, wanted) in [
            (&former, run(&["web:2"], &[]), Deployed, false, Some("web:2")),
            (&former, run(&["web:2"], &[]), Deployed, true, Some("db:1 web:2")),
            (&former, run(&["web:2"], &["db:2"]), PartlyChanged, false, Some("db:1 web:2")),
            (&former, run(&["web:2"], &["db:1"]), Unknown, false, Some("db:1 web:2")),
            (&former, run(&["web:2"], &["db:2"]), Unknown, false, None),
            (&None, run(&["web:2"], &[]), Deployed, true, None),
            (&None, run(&["web:2"], &[]), PartlyChanged, false, Some("web:2")),
        ] {
            let after = RecordedImages::after(former.as_ref(), &run, state, is_partial);
            assert_eq!(after.map(|after| after.names().join(" ")).as_deref(), wanted, "{run:?}");
        }
    }

    #[test]
    fn too_many_images_are_cut_and_unknown_after_a_partial_run() {
        let images: Vec<_> = (0..100).map(|number| format!("web-{number}:1")).collect();
        let images: Vec<_> = images.iter().map(String::as_str).collect();

        let all = RecordedImages::after(None, &run(&images, &[]), Deployed, false).unwrap();

        assert_eq!(all.names().len(), MOST_IMAGES);
        assert_eq!(
            RecordedImages::after(Some(&all), &run(&["web-1:2"], &[]), Deployed, true),
            None
        );
    }

    #[test]
    fn image_with_credentials_or_a_secret_value_is_masked() {
        let secrets = Secrets::of_values(["hunter2-canary"]);

        for image in ["me:pass@registry/web", "registry/hunter2-canary/web", "web?token=1"] {
            assert_eq!(presentable(image, &secrets), MASK);
        }
        for image in ["registry:5000/team/web:1.2", "web:1@sha256:00ff"] {
            assert_eq!(presentable(image, &secrets), image);
        }
    }
}
