//! Reports and counts what stays of a design: objects that the plan no longer has, and those that
//! an undeploy keeps.

use std::collections::{BTreeMap, HashMap, HashSet};

use switchyard_proto::v1::{self, execute_response::Event};
use switchyard_service::message::UserMessage;

use super::{failure, keep_reason_name, kept_object};
use crate::{
    actions::{LeftOver, LeftOverResult, LeftOverResults},
    kubernetes::objects::lease::KindInventory,
    plan::Plan,
    policy::{
        deletion::KeepDecision, deployment::RemainingObjects, responses::Failure,
        resume::ResumeState,
    },
    run::{
        journal::Journal,
        state::{ClusterEffect, WorkResult},
        verdict::PruneStatus,
    },
};

/// The left-overs of a run so far.
#[derive(Default)]
pub(crate) struct LeftOverSummary {
    /// All that were reported.
    pub(super) total: u32,
    /// Objects that were reported as kept, in the plan or not.
    pub(super) kept: u32,
    /// Those that still exist, and the objects of the plan that an undeploy has kept.
    left: usize,
    /// How many of the objects in `left` stay for the sake of data.
    left_for_data: usize,
    /// Objects of the design that were deployed with another default namespace, and how many of
    /// them count in `left`.
    of_copies: usize,
    left_of_copies: usize,
    /// Whether one should have been removed and was not, the search of a prune failed, or an
    /// undeploy by name has not shown that nothing is left.
    has_failed: bool,
    /// The digest of a preview.
    pub(super) digest: Option<String>,
    pub(super) is_searched: bool,
    /// What the search may have missed.
    pub(super) warnings: Vec<UserMessage>,
    /// What the Leases should record, by the names of their clusters.
    pub(crate) inventories: BTreeMap<String, KindInventory>,
    /// What remains of the prune, by the names of the clusters.
    pub(super) work_results: HashMap<String, WorkResult>,
    /// Cluster and uid of those that were reported; `None` unless the run has earlier owners.
    reported: Option<HashSet<(String, String)>>,
}

impl LeftOverSummary {
    /// Begins with those that earlier owners have reported.
    pub(super) fn new(earlier: &ResumeState) -> Self {
        let mut all = Self { reported: earlier.is_resumed.then(HashSet::new), ..Self::default() };
        for left_over in &earlier.left_overs {
            all.is_new(left_over);
            all.count(left_over, left_over.kept.as_ref().is_some_and(is_ownership_removed));
        }
        all
    }

    /// Reports what a search has found.
    pub(super) fn found(&mut self, plan: &Plan, search: LeftOverResults, journal: &Journal) {
        self.is_searched = search.is_done;
        self.warnings = search.warnings;
        self.inventories = search.inventories;
        self.digest = search.digest;
        self.of_copies += search.of_copies;
        self.left_of_copies += search.of_copies;
        self.left += search.of_copies;

        if plan.removes_by_name() {
            for at in search.unproven {
                self.not_undeployed(plan, &plan.clusters[at], ClusterEffect::Unknown);
            }
        }
        for at in search.failed {
            self.has_failed = true;
            let work_result = WorkResult { is_reached: false, effect: ClusterEffect::None };
            self.add_work(&plan.clusters[at], work_result);
        }
        for at in search.elsewhere {
            self.not_undeployed(plan, &plan.clusters[at], ClusterEffect::None);
        }

        for LeftOver { cluster, object: left, component, fate, kept, warnings } in search.found {
            let mut message = v1::LeftOver {
                object: Some(left),
                component_id: component,
                kept: kept.as_ref().map(kept_object),
                cluster: plan.clusters[cluster].clone(),
                warnings: warnings.into_iter().map(|warning| warning.text).collect(),
                ..Default::default()
            };
            let is_meant_to_stay = kept.as_ref().is_some_and(|kept| kept.failure.is_none());
            match fate {
                LeftOverResult::Left if plan.undeploys() && !is_meant_to_stay => {
                    self.not_undeployed(plan, &message.cluster, ClusterEffect::None);
                }
                LeftOverResult::Left => {}
                LeftOverResult::Gone(change) => {
                    message.outcome = v1::Outcome::Succeeded.into();
                    message.change = change.into();
                }
                LeftOverResult::Failed(outcome, why) => {
                    message.outcome = outcome.into();
                    message.error = Some(failure(&why));
                }
            }
            self.report(message, kept.as_ref().is_some_and(KeepDecision::is_of_others), journal);
        }
    }

    /// Reports the left-overs that an earlier owner was about to delete, and that no search has
    /// found since. They are gone if a search was complete. Otherwise their outcome is
    /// indeterminate, with `indeterminate_failure` as the cause.
    pub(super) fn pruned_earlier(
        &mut self,
        pruning: &[v1::LeftOver],
        indeterminate_failure: Option<Failure>,
        journal: &Journal,
    ) {
        for mut left_over in pruning.iter().cloned() {
            if let Some(indeterminate_failure) = &indeterminate_failure {
                left_over.outcome = v1::Outcome::Indeterminate.into();
                left_over.error = Some(failure(indeterminate_failure));
            } else {
                left_over.outcome = v1::Outcome::Succeeded.into();
                left_over.change = v1::Change::Removed.into();
            }
            self.report(left_over, false, journal);
        }
    }

    /// Counts an object that is not deleted. One that `is_of_others` is not the design's to remove.
    pub(super) fn count_kept(&mut self, kept: &v1::KeptObject, is_of_others: bool) {
        let is_of_a_copy = kept.reason == keep_reason_name(v1::KeepReason::OtherInstance);
        self.kept += 1;
        self.of_copies += usize::from(is_of_a_copy);
        self.left_of_copies += usize::from(is_of_a_copy && !is_of_others);
        self.left += usize::from(!is_of_others);
        self.left_for_data += usize::from(is_kept_for_data(kept));
    }

    /// Reports whether there was a search, and it can have missed nothing.
    pub(super) fn is_complete(&self) -> bool {
        self.is_searched && self.warnings.is_empty()
    }

    /// Reports whether nothing of the design can be left besides the plan's own objects.
    pub(crate) fn none_left(&self) -> bool {
        self.is_complete() && self.left == 0
    }

    pub(crate) fn left(&self) -> RemainingObjects {
        RemainingObjects {
            of_its_own: self.left > self.left_of_copies,
            is_only_data: self.left == self.left_of_copies + self.left_for_data,
            of_copies: self.of_copies > 0,
            is_nothing: self.none_left(),
        }
    }

    pub(super) fn prune(&self, plan: &Plan) -> PruneStatus {
        let never_searches = plan.options.prune() == v1::Prune::Never;
        if self.has_failed || (plan.removes_by_name() && never_searches) {
            PruneStatus::Failed
        } else if plan.prunes() && !self.is_searched {
            PruneStatus::Pending
        } else {
            PruneStatus::AsPlanned
        }
    }

    /// Keeps a cluster from counting as undeployed. Without steps, that is all that the run is for.
    fn not_undeployed(&mut self, plan: &Plan, cluster: &str, effect: ClusterEffect) {
        self.has_failed |= plan.removes_by_name();
        self.add_work(cluster, WorkResult { is_reached: false, effect });
    }

    fn add_work(&mut self, cluster: &str, work_result: WorkResult) {
        self.work_results
            .entry(cluster.to_owned())
            .and_modify(|known| *known = known.and(work_result))
            .or_insert(work_result);
    }

    fn report(&mut self, left_over: v1::LeftOver, is_of_others: bool, journal: &Journal) {
        if self.is_new(&left_over) {
            self.count(&left_over, is_of_others);
            journal.append(Event::LeftOver(left_over));
        }
    }

    /// Remembers a left-over, and reports whether no owner of the run has reported it before.
    fn is_new(&mut self, left_over: &v1::LeftOver) -> bool {
        let uid = || left_over.object.as_ref().map(|object| object.uid.clone()).unwrap_or_default();
        self.reported
            .as_mut()
            .is_none_or(|reported| reported.insert((left_over.cluster.clone(), uid())))
    }

    fn count(&mut self, left_over: &v1::LeftOver, is_of_others: bool) {
        self.total += 1;
        let work_result =
            WorkResult::of(left_over.outcome(), left_over.change(), left_over.error.as_ref());
        self.add_work(&left_over.cluster, work_result);
        self.has_failed |= left_over.error.is_some();
        match &left_over.kept {
            Some(kept) => self.count_kept(kept, is_of_others),
            None => self.left += usize::from(left_over.outcome() != v1::Outcome::Succeeded),
        }
    }
}

/// Reports whether the design has taken its ownership metadata off an object that stays.
pub(super) fn is_ownership_removed(kept: &v1::KeptObject) -> bool {
    [v1::KeepReason::Protected, v1::KeepReason::Disowned]
        .into_iter()
        .any(|reason| kept.reason == keep_reason_name(reason))
}

fn is_kept_for_data(kept: &v1::KeptObject) -> bool {
    kept.reason == keep_reason_name(v1::KeepReason::HoldsData)
}
