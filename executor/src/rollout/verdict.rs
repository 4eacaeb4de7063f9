//! Whether the failures of its clusters stop a stage, and whether they are a reason to go back.

use switchyard_proto::v1;

use super::state::{Machine, RolloutClusterEntry, only};

/// Why a stage cannot go on.
pub(super) struct StageStop {
    pub(super) stage: usize,
    /// A sentence that names the clusters.
    pub(super) why: String,
    /// Whether the clusters with a regression are enough to stop the stage. No other failure starts
    /// a rollback.
    pub(super) is_regression: bool,
}

impl Machine {
    /// Returns why a stage cannot go on: more of its clusters have failed than it allows, or none
    /// is left that could pass.
    pub(super) fn stop_of(
        &self,
        stage: usize,
        has_failed: impl Fn(&RolloutClusterEntry) -> bool,
    ) -> Option<StageStop> {
        let failed = self.find(only(stage), &has_failed);
        if failed.is_empty() {
            return None;
        }

        let v1::PlannedStage { name, max_failures, .. } = self.settings(stage);
        let unskipped = self.find(only(stage), |cluster| !cluster.shown.skipped).len();
        if !is_too_many(failed.len(), max_failures, unskipped) {
            return None;
        }

        let rule = if max_failures == 0 {
            "allows no failure".into()
        } else if failed.len() > max_failures as usize {
            format!("allows only {max_failures}")
        } else {
            "needs one cluster that passes".into()
        };

        let with_regression =
            failed.iter().filter(|ix| self.clusters[**ix].shows_regression()).count();
        let why = format!("{}, and stage {name} {rule}", self.failures(failed).join(", "));
        Some(StageStop {
            stage,
            why,
            is_regression: is_too_many(with_regression, max_failures, unskipped),
        })
    }

    /// Names the clusters of a stage on which the dry run had a query refused. `max_failures` does
    /// not excuse a refusal: the query is likely to be just as wrong on a cluster whose Prometheus
    /// was down.
    pub(super) fn refusal_of_checks(&self, stage: usize) -> Option<String> {
        let refused = self.find(only(stage), |cluster| {
            cluster
                .shown
                .checks_before
                .iter()
                .any(|result| result.state() == v1::CheckState::Refused)
        });
        if refused.is_empty() {
            None
        } else {
            Some(format!("a check was refused on {}", self.names(&refused)))
        }
    }

    /// Returns why a stage before the current one no longer counts as passed. A regression comes
    /// first, since it may start a rollback.
    pub(super) fn stop_of_earlier_stage(&self) -> Option<StageStop> {
        let stops = (0..self.current())
            .filter_map(|stage| self.stop_of(stage, RolloutClusterEntry::counts_as_failed));
        stops.min_by_key(|stop| !stop.is_regression)
    }

    /// Returns the sentences that name these failed clusters.
    pub(super) fn failures(&self, clusters: Vec<usize>) -> Vec<String> {
        let (unknown, others) =
            clusters.into_iter().partition(|ix| self.clusters[*ix].shown.unknown);
        self.sentences([(others, "failed"), (unknown, "could not be judged")])
    }
}

/// Reports whether `failed` clusters stop a stage that has `unskipped` clusters.
fn is_too_many(failed: usize, max_failures: u32, unskipped: usize) -> bool {
    failed > max_failures as usize || failed == unskipped
}
