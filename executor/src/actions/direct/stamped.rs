//! Adds the annotation that records what an object was applied from (L4).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use tokio::time::Instant;

use super::{Direct, Task, tracked};
use crate::{
    kubernetes::objects::Cluster,
    plan::{self, Plan, Step, target::StepIx},
    policy::proof::Stamp,
};

/// Returns a digest of each definition whose kind the plan has objects of. The API server's own documents show a
/// changed definition only later.
pub(super) fn definitions(plan: &Plan) -> BTreeMap<StepIx, String> {
    let objects = plan.steps.iter().filter_map(Step::object);
    let brought: BTreeSet<_> = objects.filter_map(|object| object.kind_by).collect();
    let digest = |ix: StepIx| {
        let definition = plan.steps[ix].object()?;
        Some((ix, format!("definition {}", Stamp::new(&definition.manifest)?.put("").digest)))
    };
    brought.into_iter().filter_map(digest).collect()
}

/// Returns the ids of the components that a step depends on. They are the same for a part of the design as for all of it, so that
/// neither changes the object.
pub(super) fn depends_on(Plan { steps, .. }: &Plan, step: StepIx) -> Vec<&str> {
    let planned = steps[step].depends_on.iter().map(|before| &steps[*before].id);
    let mut depends_on: Vec<_> = planned.chain(&steps[step].left_out).map(String::as_str).collect();
    depends_on.sort_unstable();
    depends_on
}

impl Direct {
    /// Returns the object as it is sent to a cluster. It has no annotation if the schema of its kind there is unknown.
    pub(super) async fn stamped(&self, task: &Task<'_>) -> Bytes {
        let Task { direct, order, cluster, .. } = task;
        let Some(stamp) = self.stamp(order.step, direct) else { return direct.manifest.clone() };
        let tracking = tracked::is_labelled(direct).then(|| self.tracking(task).to_string());
        stamp.tracked(self.schema(direct, cluster, order.answer_deadline).await, tracking.as_deref()).manifest
    }

    /// Returns the object of a direct step, prepared for the annotation. That is done once per step.
    pub(super) fn stamp(&self, step: StepIx, object: &plan::Direct) -> Option<&Stamp> {
        self.stamps[step].get_or_init(|| self.prepare(step, object)).as_ref()
    }

    fn prepare(&self, step: StepIx, object: &plan::Direct) -> Option<Stamp> {
        Some(Stamp::new(&tracked::without_records(&object.manifest))?.after(&depends_on(&self.plan, step)))
    }

    /// Returns the name of the schema of the object's kind.
    pub(super) async fn schema<'a>(
        &'a self,
        object: &plan::Direct,
        cluster: &'a Cluster,
        deadline: Instant,
    ) -> Option<&'a str> {
        match object.kind_by {
            Some(definition) => self.definitions.get(&definition).map(String::as_str),
            None => cluster.schema(&object.head.api_version, deadline).await,
        }
    }
}
