//! The state in which a run has left its design, on each cluster and over all of them: the one place that decides it. Pure.

use switchyard_proto::v1::{self, Change, DeploymentState as State, Outcome};

use crate::policy::responses::failure::{Failure, Reason};

/// What remains of one piece of work on a cluster: a step, a chart, or the deletion of a left-over.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Mark {
    /// Whether the cluster is as the plan asks, as far as this piece goes.
    pub(crate) is_reached: bool,
    pub(crate) effect: Effect,
}

/// Ordered by how much it says about the cluster as a whole.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Effect {
    #[default]
    None,
    Reverted,
    Changed,
    Unknown,
}

/// What the states depend on, beside the marks.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Run {
    pub(crate) undeploys: bool,
    pub(crate) has_succeeded: bool,
    pub(crate) is_rolled_back: bool,
}

impl Mark {
    /// Returns the mark of a result.
    pub(crate) fn of(outcome: Outcome, change: Change, error: Option<&v1::Failure>) -> Self {
        let effect = match (outcome, change, error.map(|it| Failure::recorded(it).reason)) {
            (Outcome::Indeterminate, ..) => Effect::Unknown,
            (_, Change::Created | Change::Configured | Change::Removed | Change::Acknowledged, _) => Effect::Changed,
            // The deletion has begun.
            (_, _, Some(Reason::FinalizersPending)) => Effect::Changed,
            // Neither says how far it got.
            (_, _, Some(Reason::AdapterFailed | Reason::ChartFailed)) => Effect::Unknown,
            _ => Effect::None,
        };
        Self { is_reached: error.is_none(), effect }
    }

    /// Returns the mark after a rollback. `result` is `None` if that found nothing to revert.
    pub(crate) fn reverted(self, result: Option<&v1::TargetResult>) -> Self {
        let effect = match (result.map(|it| (it.outcome(), it.change())), self.effect) {
            // The write was refused, so whatever the rollback has met is not the run's.
            (Some((Outcome::Succeeded, Change::Unchanged)) | None, Effect::None) => return self,
            (None, Effect::Unknown) => Effect::None,
            (Some((Outcome::Succeeded, _)) | None, _) => Effect::Reverted,
            (Some((Outcome::Indeterminate, _)), Effect::Changed) => Effect::Unknown,
            (Some((Outcome::Cancelled, _)), _) => return self,
            (Some(_), effect) => effect,
        };
        Self { is_reached: false, effect }
    }

    /// Returns the mark of both pieces together.
    pub(crate) fn and(self, other: Self) -> Self {
        Self { is_reached: self.is_reached && other.is_reached, effect: self.effect.max(other.effect) }
    }
}

/// Returns the state of a cluster from all of its marks together; `None` if the run had nothing to do there.
pub(crate) fn of_cluster(mark: Option<Mark>, run: Run) -> State {
    let goal = if run.undeploys { State::Undeployed } else { State::Deployed };
    match mark.unwrap_or(Mark { is_reached: run.has_succeeded, effect: Effect::None }) {
        Mark { effect: Effect::Unknown, .. } => State::Unknown,
        Mark { effect: Effect::Reverted, .. } => State::RolledBack,
        Mark { effect: Effect::Changed, is_reached: false } => State::PartlyChanged,
        Mark { effect: Effect::None, is_reached } if !is_reached || run.is_rolled_back => State::Untouched,
        Mark { .. } => goal,
    }
}

/// Returns the state over all clusters.
pub(crate) fn of_run(marks: &[Option<Mark>], run: Run) -> State {
    of_cluster(marks.iter().flatten().copied().reduce(Mark::and), run)
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    const ROLLED_BACK: Run = Run { undeploys: false, has_succeeded: false, is_rolled_back: true };

    fn result(outcome: Outcome, change: Change) -> v1::TargetResult {
        v1::TargetResult { outcome: outcome.into(), change: change.into(), ..Default::default() }
    }

    #[test]
    fn rollback_clears_only_what_it_has_reverted_or_found_absent() {
        let error = v1::Failure { reason: "INVALID".into(), ..Default::default() };
        let written = Mark::of(Outcome::Succeeded, Change::Configured, None);
        let refused = Mark::of(Outcome::Failed, Change::Unspecified, Some(&error));
        let lost = Mark::of(Outcome::Indeterminate, Change::Unspecified, Some(&error));
        for (mark, revert, state) in [
            (written, Some(Outcome::Succeeded), State::RolledBack),
            (written, Some(Outcome::Failed), State::PartlyChanged),
            (written, Some(Outcome::Indeterminate), State::Unknown),
            (written, Some(Outcome::Cancelled), State::Deployed),
            (refused, None, State::Untouched),
            (refused, Some(Outcome::Indeterminate), State::Untouched),
            (lost, None, State::Untouched),
            (lost, Some(Outcome::Succeeded), State::RolledBack),
            (lost, Some(Outcome::Cancelled), State::Unknown),
        ] {
            let revert = revert.map(|outcome| result(outcome, Change::Configured));
            assert_eq!(of_cluster(Some(mark.reverted(revert.as_ref())), ROLLED_BACK), state, "{mark:?} {revert:?}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn run_claims_no_more_than_each_of_its_clusters(
            marks in prop::collection::vec((any::<bool>(), 0..4_usize), 1..5),
            is_rolled_back in any::<bool>(),
        ) {
            let effects = [Effect::None, Effect::Reverted, Effect::Changed, Effect::Unknown];
            let mark = |(is_reached, ix): (bool, usize)| Some(Mark { is_reached: is_reached && ix != 1, effect: effects[ix] });
            let marks = Vec::from_iter(marks.into_iter().map(mark));
            let run = Run { is_rolled_back, ..ROLLED_BACK };
            let states: Vec<_> = marks.iter().map(|mark| of_cluster(*mark, run)).collect();
            let remains = marks.iter().flatten().any(|mark| mark.effect >= Effect::Changed);
            match of_run(&marks, run) {
                State::Unknown => prop_assert!(states.contains(&State::Unknown)),
                _ if states.contains(&State::Unknown) => prop_assert!(false, "{states:?}"),
                State::Deployed => prop_assert!(marks.iter().flatten().all(|mark| mark.is_reached)),
                State::RolledBack => prop_assert!(!remains && states.contains(&State::RolledBack)),
                State::Untouched => prop_assert!(!remains && !states.contains(&State::RolledBack)),
                state => prop_assert!(state == State::PartlyChanged && remains),
            }
        }
    }
}
