//! The workloads of a run, for the images in the record of each cluster.

use crate::{
    mask::OfDesign,
    plan::{ClusterIx, Plan, StepIx},
    policy::deployment::images::{WorkloadImages, WorkloadsOfRun},
    run::driver::RunEnding,
};

/// The steps of a plan that have containers, each with the position of its variant. The manifests
/// are read once for all clusters.
#[derive(Default)]
pub(super) struct PlannedWorkloads(Vec<(StepIx, u16, WorkloadImages)>);

impl PlannedWorkloads {
    pub(super) fn of(plan: &Plan, secrets: &OfDesign) -> Self {
        let mut all = Vec::new();
        for (ix, step) in plan.steps.iter_enumerated() {
            for object in step.objects() {
                let workload = WorkloadImages::of(object, secrets);
                all.extend(workload.map(|workload| (ix, object.variant, workload)));
            }
        }
        Self(all)
    }

    pub(super) fn on(&self, plan: &Plan, at: ClusterIx, ending: &RunEnding) -> WorkloadsOfRun {
        let mut of_run = WorkloadsOfRun::default();
        for (step, variant, workload) in &self.0 {
            if plan.steps[*step].object_on(at).is_some_and(|object| object.variant == *variant) {
                if ending.applied.has(*step, at) {
                    of_run.applied.push(workload.clone());
                } else {
                    of_run.others.push(workload.clone());
                }
            }
        }
        of_run
    }
}
