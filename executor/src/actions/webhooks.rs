//! Lets a run repair a webhook that refuses its other writes.
//!
//! Webhook configurations are written last, and a workload after its ConfigMaps. A broken webhook
//! that refuses those writes would hold back its own repair. So a refused write lets the parts of
//! the webhook pass, and is tried again.

use tokio::time::{Duration, Instant};

use super::{AttemptRequest, AttemptResult, context::Context, inventory::Inventory};
use crate::{
    plan::{
        ClusterIx, DirectObject, RetryPolicy, StepIx, Target,
        webhooks::{WebhookParts, is_named_in},
    },
    policy::responses::{
        Failure, Reason,
        classify::{self, Verdict},
    },
};

/// Time after which workloads pass that may have nothing to do with the webhook. They would start
/// with their former settings, which a short outage does not justify.
const BEFORE_GUESSING: Duration = Duration::from_secs(2);
/// Time that the API server needs to call a new configuration or pod.
const TO_TAKE_EFFECT: Duration = Duration::from_secs(5);
/// Time for which a denied write is repeated, if the run does not wait for the webhook's new pods.
const WITHOUT_WAITING: Duration = Duration::from_secs(30);

/// One write that a webhook may have refused.
pub(super) struct RefusedWrite<'a> {
    pub(super) cx: &'a Context,
    pub(super) inventory: &'a Inventory,
    pub(super) at: ClusterIx,
    pub(super) object: &'a DirectObject,
    pub(super) order: &'a AttemptRequest,
}

impl RefusedWrite<'_> {
    /// Has the write tried again after the parts of the webhook, if that is the plan's own.
    pub(super) fn make_way(&self, attempt: AttemptResult) -> AttemptResult {
        let Self { cx, object, order, .. } = *self;
        let AttemptResult { result: Err(verdict), mut warnings, .. } = attempt else {
            return attempt;
        };

        let parts = cx.own_webhook(verdict.failure(), object);
        let verdict = match (verdict, &parts) {
            (Verdict::Refused(denial), Some(parts))
                if denial.reason == Reason::WebhookDenied && self.is_being_replaced(parts) =>
            {
                let retry_policy = RetryPolicy { budget: self.time_for_denials(), tries: u32::MAX };
                Verdict::Again { failure: denial, after: None, retry_policy, lost: false }
            }
            (verdict, _) => cx.with_patience(verdict, object, order),
        };

        if let (Verdict::Again { .. }, Some(parts)) = (&verdict, parts) {
            let passing = self.passing(parts);
            warnings.extend(
                passing.iter().filter_map(|step| self.warning_about_user(*step)).map(Into::into),
            );
            order.progress.lets_pass(passing);
        }
        AttemptResult { result: Err(verdict), warnings, ..attempt }
    }

    /// Returns the verdict of a dry run, which cannot know what a repaired webhook would say.
    pub(super) fn in_dry_run(&self, verdict: Verdict) -> Verdict {
        let failure = verdict.failure();
        if !failure.reason.is_of_a_webhook() {
            return verdict;
        }

        let provided = self.cx.plan.sources.provided_webhooks(self.at);
        let is_of_a_need = provided.iter().any(|webhook| is_named_in(&failure.message, webhook));
        if is_of_a_need || self.may_be_repaired(failure) {
            classify::webhook_undetermined(failure)
        } else {
            verdict
        }
    }

    /// Reports whether the plan's own webhook has refused the write, and may accept it later.
    pub(super) fn may_be_repaired(&self, failure: &Failure) -> bool {
        let Some(parts) = self.cx.own_webhook(failure, self.object) else { return false };
        failure.reason != Reason::WebhookDenied || self.changed(&parts).next().is_some()
    }

    /// Returns the parts of a webhook that were there before the run, and that the run changes.
    fn changed(&self, parts: &WebhookParts) -> impl Iterator<Item = StepIx> {
        parts.all().filter(|&step| {
            let before = self.inventory.seen_before((step, self.at));
            let differs = before.is_some_and(|before| !before.is_proven);
            step != self.order.step && (differs || self.is_reverted_later(step))
        })
    }

    /// Reports whether the run takes back the write of an earlier run, or of an earlier executor.
    /// Its own list then shows the object just as the plan has it.
    fn is_reverted_later(&self, step: StepIx) -> bool {
        let former = self.cx.earlier.formers.get(&(step, Target::Cluster(self.at)));
        self.cx.state.is_rolling_back() && former.is_some_and(|former| former.object.is_some())
    }

    /// Reports whether a denial may have come from the former version of the webhook.
    fn is_being_replaced(&self, parts: &WebhookParts) -> bool {
        self.changed(parts).any(|step| {
            let done = self.done_at(step);
            self.cx.state.is_rolling_back() || done.is_none_or(|at| at.elapsed() < TO_TAKE_EFFECT)
        })
    }

    /// Returns when a step has written its object and, if that is a workload, has waited for it.
    /// Only a run that waits knows.
    fn done_at(&self, step: StepIx) -> Option<Instant> {
        let unit = (step, self.at);
        if self.cx.plan.steps[step].object_on(self.at)?.has_pods {
            return self.cx.ready_observations.wait_ended(unit);
        }

        let changed = self.cx.changed.lock();
        changed.get(&unit).map(|at| at.unwrap_or(self.first_attempt()))
    }

    fn first_attempt(&self) -> Instant {
        let began = self.order.deadline.checked_sub(self.cx.plan.time_on_cluster());
        began.unwrap_or_else(Instant::now)
    }

    fn time_for_denials(&self) -> Duration {
        let plan = &self.cx.plan;
        if plan.options.wait_until_ready { plan.time_on_cluster() } else { WITHOUT_WAITING }
    }

    fn passing(&self, WebhookParts { mut certain, possible }: WebhookParts) -> Vec<StepIx> {
        if self.first_attempt().elapsed() >= BEFORE_GUESSING {
            certain.extend(possible);
        }

        certain.retain(|step| *step != self.order.step);
        certain
    }

    /// Returns a warning if a step that passes is a workload that changes, and uses the refused
    /// object.
    fn warning_about_user(&self, step: StepIx) -> Option<String> {
        let user = &self.cx.plan.steps[step];
        let is_used =
            user.object_on(self.at)?.refers_to.iter().any(|used| used.by == self.order.step);
        let is_unchanged =
            self.inventory.seen_before((step, self.at)).is_some_and(|before| before.is_proven);
        if !is_used || is_unchanged || user.depends_on.contains(&self.order.step) {
            return None;
        }

        Some(format!(
            "a webhook refused it at first, so {}, which may serve that webhook, was written \
             before it; restart its pods if they read it only when they start",
            user.component.name
        ))
    }
}
