//! Decides which objects a deployment waits for, and whose readiness it needs to succeed.

use std::collections::HashSet;

use switchyard_proto::v1::Readiness;

use super::{Plan, Step, relations::is_custom, target::StepIx};

impl Plan {
    /// Finds the manifests that must be ready before another object starts: the targets of
    /// `depends-on` annotations, and all objects before the last sync wave. The `dependsOn` of a
    /// Meshery design only waits for the write, as in Meshery.
    pub(crate) fn find_prerequisites(&mut self) {
        if !self.deploys() || self.options.without_waiting {
            return;
        }

        let waves: Vec<_> = self.steps.iter().map(Step::waves).collect();
        let mut last_wave = i32::MIN;
        let mut named = HashSet::<StepIx>::new();
        for (step, waves) in self.steps.iter().zip(&waves).filter(|(step, _)| step.is_synced()) {
            last_wave = last_wave.max(*waves.end());
            named.extend(&step.depends_on);
        }

        let prerequisites =
            self.steps.iter_enumerated().zip(&waves).filter(|((ix, step), waves)| {
                (named.contains(ix) || *waves.start() < last_wave) && step.is_manifest()
            });
        self.prerequisites = prerequisites.map(|((ix, _), _)| ix).collect();
    }

    pub(crate) fn waits_for(&self, step: StepIx) -> bool {
        self.options.wait_until_ready || self.prerequisites.contains(&step)
    }

    /// Reports whether this readiness of a step's object fails the run, and withholds the step's
    /// dependents.
    pub(crate) fn lacks_readiness(&self, step: StepIx, readiness: Readiness) -> bool {
        let is_custom =
            || self.steps[step].objects().any(|object| is_custom(&object.head.api_version));
        match readiness {
            Readiness::Unspecified | Readiness::Ready => false,
            _ if self.options.require_ready => true,
            // kpt and Argo CD go on after a custom resource whose status does not tell.
            Readiness::Unknown if is_custom() => false,
            _ => self.prerequisites.contains(&step),
        }
    }
}
