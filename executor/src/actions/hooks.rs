//! Runs hooks: those that are steps of the plan, and those that an earlier run has recorded in the
//! cluster.
//!
//! Which of them run is decided once for each cluster, before anything is written there.

mod record;
mod recorded;
mod run;
mod situation;

use futures::future::join_all;
use switchyard_proto::{
    hooks::Phase,
    v1::{self, DeploymentState},
};
use switchyard_service::{message, message::UserMessage};
use tokio::time::Instant;

pub(crate) use self::recorded::{HookReport, Moment, RecordedHook};
use self::run::HookRun;
use super::{
    AttemptRequest, AttemptResult,
    direct::DirectActions,
    hook_state::{ClusterHookState, EndOf},
};
use crate::{
    kubernetes::{locks::DesignHistory, objects::Cluster},
    plan::{ClusterIx, Clusters, Hook, Plan, Step},
    policy::{
        hooks::{HookDecision, HookRecord, HookTrigger},
        responses::{Failure, Reason, capped, classify::Verdict},
        resume::{Checkpoint, checkpoint},
    },
};

/// Runs the hooks of a run on one cluster.
#[derive(Clone, Copy)]
pub(super) struct HookRunner<'a> {
    direct: &'a DirectActions,
    plan: &'a Plan,
    at: ClusterIx,
    state: &'a ClusterHookState,
}

impl DirectActions {
    pub(super) fn hooks_on(&self, at: ClusterIx) -> HookRunner<'_> {
        HookRunner { direct: self, plan: &self.cx.plan, at, state: &self.hooks.clusters[at] }
    }

    /// Ends the work on hooks, and records what the next run needs. Returns warnings. `none_left`
    /// states that the design has no objects beside those of the plan.
    pub(super) async fn end_hooks(
        &self,
        states: &Clusters<DeploymentState>,
        none_left: bool,
    ) -> Vec<UserMessage> {
        let concerned =
            states.iter_enumerated().filter(|(at, _)| self.hooks_on(*at).may_have_record());
        join_all(concerned.map(|(at, state)| Box::pin(self.hooks_on(at).end(*state, none_left))))
            .await
            .concat()
    }
}

impl<'a> HookRunner<'a> {
    fn deadline(self) -> Instant {
        Instant::now() + self.plan.time_on_cluster() / 2
    }

    fn cluster(self) -> &'a Cluster {
        self.direct.cx.cluster(self.at)
    }

    fn cluster_name(self) -> &'a str {
        &self.plan.clusters[self.at]
    }

    fn planned(self) -> &'a HookRecord {
        self.state.planned.get_or_init(|| HookRecord::of(self.plan, self.at))
    }

    /// Reports whether the cluster may have a record. Most designs have no hooks, and the Lease
    /// spares them the request.
    fn may_have_record(self) -> bool {
        let by_lease = match self.direct.inventory.design_history(self.at) {
            Some(DesignHistory::Kinds(inventory)) => inventory.hooks.is_some(),
            Some(DesignHistory::Nothing) => false,
            Some(DesignHistory::Unknown) | None => true,
        };
        let is_by_name = self.plan.steps.is_empty() && !self.plan.deploys();
        let is_inherited = self.direct.cx.earlier.former_hooks.contains_key(&self.at);
        self.state.has_steps
            || is_by_name
            || is_inherited
            || (by_lease && self.plan.steps.iter().take(1).all(Step::is_manifest))
    }

    /// Returns which hooks run. The first call decides that, so it has to come before the first
    /// write.
    pub(super) async fn decision(self, order: &AttemptRequest) -> Result<HookDecision, Verdict> {
        let decide = async || {
            let decision = self.decide(order).await?;
            let cluster = self.at.0.into();
            let trigger = decision.trigger.into();
            let cause = decision.cause.into();
            let commit = self.direct.cx.recorder.commit(|| {
                Checkpoint::Hooks(checkpoint::HooksCheckpoint { cluster, trigger, cause })
            });
            commit.await.map_err(Verdict::Refused)?;
            self.announce(decision).await;
            Ok(decision)
        };
        self.state.decision.get_or_try_init(|| Box::pin(decide())).await.copied()
    }

    /// Records that a deployment is under way, so that the next run knows if this one is killed.
    /// That fails as long as the namespace does not exist, and is then tried again before each
    /// hook.
    async fn announce(self, decision: HookDecision) {
        let Ok(stored) = self.stored().await else { return };
        let is_recorded =
            self.plan.records_hooks(self.at) || (self.plan.deploys() && stored.record().is_some());
        if !self.plan.dry_run && is_recorded && (decision.runs() || decision.installs()) {
            let record = || HookRecord::unfinished(stored.record(), self.planned(), decision);
            self.state.announced.get_or_try_init(async || self.write(&record()).await).await.ok();
        }
    }

    /// Makes an attempt at the step of a hook.
    pub(super) async fn step(self, hook: &Hook, order: &AttemptRequest) -> AttemptResult {
        let decision = match self.decision(order).await {
            Ok(decision) => decision,
            Err(verdict) => {
                return AttemptResult {
                    hook: Some(Box::default()),
                    ..AttemptResult::ended(verdict)
                };
            }
        };
        let because = decision.because(&hook.events);
        let mut attempt = match decision.event(&hook.events).filter(|_| decision.runs()) {
            None => skipped(because),
            Some(_) if let Some(refusal) = self.refusal_after_last_look(hook, order).await => {
                AttemptResult { hook: Some(Box::default()), ..AttemptResult::refused(refusal) }
            }
            Some(event) => {
                self.announce(decision).await;
                let id = &self.plan.steps[order.step].id;
                let is_repeated = decision.trigger == HookTrigger::RepeatedInstall;
                let show = &|output| order.progress.output(output);
                let run = HookRun {
                    runner: self,
                    hook,
                    id,
                    event,
                    because,
                    is_repeated,
                    order: Some(order),
                    show,
                    stop: &order.stop,
                };
                Box::pin(run.attempt()).await
            }
        };
        let follows =
            |(step, other): (_, &Hook)| step > order.step && other.phase() == hook.phase();
        let is_over = match &attempt.result {
            Ok(_) => hook.phase() != Phase::Sync && !self.plan.hooks_on(self.at).any(follows),
            Err(verdict) => matches!(verdict, Verdict::Refused(_)),
        };
        if is_over {
            attempt.warnings.extend(Box::pin(self.delete_temporary(EndOf::Event)).await);
        }
        attempt
    }

    /// Returns why a post hook must not run: it relies on the other objects, and one of them has
    /// ceased to be ready.
    async fn refusal_after_last_look(self, hook: &Hook, order: &AttemptRequest) -> Option<Failure> {
        if hook.phase() != Phase::Post || !self.plan.options.require_ready || self.plan.dry_run {
            return None;
        }
        let look =
            || Box::pin(self.direct.last_look(self.at, &order.stop, &order.progress.updates));
        let first_no_longer_ready = *self.state.first_no_longer_ready.get_or_init(look).await;
        if order.stop.is_cancelled() {
            return Some(Failure::new(
                Reason::Cancelled,
                "the hook was not run, because the run was stopped",
            ));
        }
        let component = &self.plan.steps[first_no_longer_ready?].component.name;
        let text = format!(
            "the hook was not run on cluster {}, because {component} is not ready any more",
            self.cluster_name()
        );
        Some(Failure::new(Reason::NotReady, capped(&text)))
    }

    async fn end(self, state: DeploymentState, none_left: bool) -> Vec<UserMessage> {
        let plan = self.plan;
        let mut warnings = self.delete_temporary(EndOf::Run).await;
        let is_done = matches!(state, DeploymentState::Deployed | DeploymentState::Undeployed);
        // A plan without steps that does not prune has only looked for left-overs.
        let replaces_all =
            !plan.partial && (!plan.is_empty_for(self.at) || plan.prunes() || none_left);
        let earlier = &self.direct.cx.earlier;
        let result = match self.state.decision.get() {
            _ if plan.dry_run => return warnings,
            Some(decision) if plan.records_hooks(self.at) => {
                self.record_end(*decision, state).await
            }
            _ if is_done && replaces_all && !plan.records_hooks(self.at) => self.remove().await,
            _ if let (Some(_), Some(Some(former))) =
                (&earlier.reverts, earlier.former_hooks.get(&self.at)) =>
            {
                self.write(former).await
            }
            _ => Ok(()),
        };
        // After a failure, the record says so already, or its namespace may not exist.
        if let (Err(verdict), true) = (result, is_done || earlier.reverts.is_some()) {
            let effect = if plan.records_hooks(self.at) {
                "so hooks run in every deployment, and not in an undeploy or a test without \
                 files"
            } else {
                "so later runs may use the hooks of an earlier version"
            };
            let cluster = self.cluster_name();
            warnings.push(message!(
                "the record of the hooks on cluster {cluster} cannot be written, {effect}: {}",
                &verdict.failure().message
            ));
        }
        warnings
    }

    async fn record_end(
        self,
        decision: HookDecision,
        state: DeploymentState,
    ) -> Result<(), Verdict> {
        let before = self.stored().await?.record();
        match HookRecord::after(before, self.planned(), decision, state) {
            Some(record) if before == Some(&record) && !self.state.announced.initialized() => {
                Ok(())
            }
            Some(record) => self.write(&record).await,
            None => self.remove().await,
        }
    }
}

/// Returns the result of a hook that does not run.
fn skipped(because: &str) -> AttemptResult {
    let hook = Some(Box::new(v1::HookResult { event: String::new(), because: because.into() }));
    AttemptResult { hook, ..AttemptResult::of_change(v1::Change::Unchanged) }
}
