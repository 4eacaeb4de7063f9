//! The manifests of a plan as they are sent: with the annotation that records what an object was
//! applied from.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    sync::{Arc, OnceLock},
};

use bytes::Bytes;
use memchr::memmem;
use serde_json::Value;
use tokio::time::Instant;

use crate::{
    kubernetes::objects::Cluster,
    plan::{ClusterIx, DirectObject, Plan, StepIx, Steps},
    policy::{
        fields,
        ownership::tracking::USERS,
        proof::{DESIGN_LABEL, Stamp, TRACKING},
    },
};

/// What is worked out once for each manifest of a plan, whatever the cluster.
pub(super) struct Manifests {
    plan: Arc<Plan>,
    /// The manifest of each variant, prepared for the annotation; none if an object cannot have it.
    stamps: Steps<Box<[OnceLock<Option<Stamp>>]>>,
    /// A digest of each CRD whose kind the plan has objects of, by step and variant. The API
    /// server's own documents show a changed CRD only later.
    crds: BTreeMap<(StepIx, u16), String>,
    /// Namespace, kind and name of the workloads that the plan has an autoscaler for, with the
    /// clusters on which it has.
    scaled: HashMap<(String, String, String), HashSet<ClusterIx>>,
}

impl Manifests {
    pub(super) fn new(plan: Arc<Plan>) -> Self {
        let target = |object: &DirectObject| {
            let manifest = serde_json::from_slice(&object.manifest).ok()?;
            let (kind, name) = fields::scale_target(&manifest)?;
            Some((plan.namespace_of(object).to_owned(), kind.to_owned(), name.to_owned()))
        };
        let stamps: Steps<Box<[OnceLock<Option<Stamp>>]>> = plan
            .steps
            .iter()
            .map(|step| step.works().iter().map(|_| OnceLock::new()).collect())
            .collect();

        let mut crds = BTreeMap::new();
        for step in BTreeSet::from_iter(plan.objects().filter_map(|object| object.kind_by)) {
            for crd in plan.steps[step].objects() {
                let Some(stamp) = Stamp::new(&crd.manifest) else { continue };
                crds.insert((step, crd.variant), format!("definition {}", stamp.put("").digest));
                // The CRD's own step would otherwise hash the whole schema once more.
                if !mentions_records(&crd.manifest) {
                    let stamp = stamp.after(&depends_on(&plan, step, crd));
                    stamps[step][usize::from(crd.variant)].get_or_init(|| Some(stamp));
                }
            }
        }

        let mut scaled = HashMap::<_, HashSet<_>>::new();
        for autoscaler in plan.objects().filter(|object| fields::is_autoscaler(&object.head)) {
            if let Some(workload) = target(autoscaler) {
                scaled.entry(workload).or_default().extend(&autoscaler.clusters);
            }
        }
        Self { plan, stamps, crds, scaled }
    }

    /// Prepares the CRDs for the annotation now, instead of when each is first needed.
    pub(super) fn stamp_crds(&self) {
        for (ix, step) in self.plan.steps.iter_enumerated() {
            for crd in step.objects().filter(|object| object.head.is_crd()) {
                self.stamp(ix, crd);
            }
        }
    }

    /// Returns the object of a step, prepared for the annotation.
    pub(super) fn stamp(&self, step: StepIx, object: &DirectObject) -> Option<&Stamp> {
        let prepare = || {
            Some(
                Stamp::new(&without_records(&object.manifest))?
                    .after(&depends_on(&self.plan, step, object)),
            )
        };
        self.stamps[step][usize::from(object.variant)].get_or_init(prepare).as_ref()
    }

    /// Returns the name of the schema of the object's kind.
    pub(super) async fn schema<'a>(
        &'a self,
        (object, at): (&DirectObject, ClusterIx),
        cluster: &'a Cluster,
        deadline: Instant,
    ) -> Option<&'a str> {
        // The cluster may have another version of a CRD that is a hook.
        match object.kind_by.filter(|crd| !self.plan.steps[*crd].is_hook()) {
            Some(crd) => {
                self.crds.get(&(crd, self.plan.steps[crd].variant_on(at)?)).map(String::as_str)
            }
            None => cluster.schema(&object.head.api_version, deadline).await,
        }
    }

    pub(super) fn has_autoscaler(&self, object: &DirectObject, at: ClusterIx) -> bool {
        let key = || {
            (
                self.plan.namespace_of(object).to_owned(),
                object.head.kind.clone(),
                object.head.metadata.name.clone(),
            )
        };
        !self.scaled.is_empty()
            && self.scaled.get(&key()).is_some_and(|clusters| clusters.contains(&at))
    }
}

/// Returns the ids of the components that the object of a step depends on. They are the same for a
/// part of the design as for all of it, and for one cluster as for all, so that neither changes the
/// object. Hooks are not among them for the same reason.
pub(super) fn depends_on<'a>(
    Plan { steps, .. }: &'a Plan,
    step: StepIx,
    object: &'a DirectObject,
) -> Vec<&'a str> {
    let planned = steps[step]
        .depends_on
        .iter()
        .map(|before| &steps[*before])
        .filter(|before| !before.is_hook());
    let mut depends_on: Vec<_> = match &object.own_dependencies {
        Some(own) => own.iter().map(String::as_str).collect(),
        None => planned
            .map(|before| &before.id)
            .chain(&steps[step].left_out)
            .map(String::as_str)
            .collect(),
    };
    depends_on.sort_unstable();
    depends_on
}

/// Returns an object's manifest as the plan has it; null if it is not JSON.
pub(super) fn parse(object: &DirectObject) -> Value {
    serde_json::from_slice(&object.manifest).unwrap_or_default()
}

/// Reports whether a manifest has the ownership label. In a plan that no planner made it may not,
/// and then nobody owns the object.
pub(super) fn is_labelled(object: &DirectObject) -> bool {
    mentions(&object.manifest, DESIGN_LABEL)
}

/// Removes the records that a manifest has because it was exported from a cluster.
pub(super) fn without_records(manifest: &Bytes) -> Bytes {
    let suspect = Some(manifest).filter(|json| mentions_records(json));
    let Some(mut object) = suspect.and_then(|json| serde_json::from_slice::<Value>(json).ok())
    else {
        return manifest.clone();
    };
    for map in ["/metadata/labels", "/metadata/annotations"] {
        if let Some(Value::Object(entries)) = object.pointer_mut(map) {
            entries.retain(|key, _| key != TRACKING && !key.starts_with(USERS));
        }
    }
    object.to_string().into()
}

fn mentions_records(manifest: &[u8]) -> bool {
    mentions(manifest, TRACKING) || mentions(manifest, USERS)
}

fn mentions(manifest: &[u8], key: &str) -> bool {
    memmem::find(manifest, key.as_bytes()).is_some()
}
