//! Results of work that is abandoned because the process ends.

use std::sync::Arc;

use tokio_util::sync::CancellationToken;

use crate::{
    actions::{AttemptResult, Needs, PrerequisiteOutcome},
    plan::{Plan, StepIx, Target, UnitOutcome},
    policy::responses::{Failure, Reason, classify::Verdict},
};

/// Work on a unit that can be abandoned at any moment.
pub(super) struct CutShort {
    pub(super) abandoned: CancellationToken,
    pub(super) plan: Arc<Plan>,
    pub(super) step: StepIx,
    pub(super) target: Target,
}

impl CutShort {
    /// Waits until the run is abandoned, and returns an indeterminate result: the attempt may still
    /// take effect.
    pub(super) async fn attempt(&self) -> AttemptResult {
        self.abandoned.cancelled().await;

        let reason = match self.target {
            Target::Cluster(_) => Reason::AnswerLost,
            Target::Adapter(_) => Reason::AdapterTimeout,
        };
        let target = self.plan.describe(self.target);
        let text = format!(
            "the executor shut down before {target} answered; the change may have been made"
        );
        AttemptResult {
            sent: 1,
            ..AttemptResult::ended(Verdict::Unknown(Failure::new(reason, text)))
        }
    }

    /// Waits until the run is abandoned, and returns an indeterminate result for the unit's chart
    /// on each of its clusters.
    pub(super) async fn needs(&self) -> Needs {
        self.abandoned.cancelled().await;

        let text = "the executor shut down while helm was running; its release may be left pending";
        let clusters = self.plan.clusters_of(self.step, &self.target).iter();
        clusters
            .map(|&cluster| {
                let failure = Failure::new(Reason::ChartPending, text);
                PrerequisiteOutcome::failed(cluster, UnitOutcome::Indeterminate, failure)
            })
            .collect()
    }
}
