//! Runs hooks that are no steps of the plan, one after the other on each cluster: those that an
//! earlier run has recorded.

use std::collections::HashSet;

use futures::future::join_all;
use switchyard_proto::{
    hooks::{self, Event},
    v1::{self, DeploymentState, ObjectRef},
};
use switchyard_service::{attributes as common, message, message::options::NO_HOOKS};
use tokio::{
    sync::mpsc::UnboundedSender,
    time::{Duration, Instant, sleep},
};
use tokio_util::sync::CancellationToken;
use tracing::{Instrument as _, field::Empty};

use super::{HookRunner, run::HookRun};
use crate::{
    actions::{
        AttemptResult,
        direct::DirectActions,
        hook_state::{EndOf, StoredHookRecord},
    },
    kubernetes::locks::DesignHistory,
    plan::{ClusterIx, Clusters, Hook},
    policy::{
        hooks::HookRecord,
        responses::{Failure, Reason, classify::Verdict},
    },
    telemetry::attributes,
};

/// Pause before another attempt.
const PAUSE: Duration = Duration::from_millis(500);

/// A point in a run at which recorded hooks may have to run.
pub(crate) enum Moment {
    Start,
    /// Everything has succeeded so far, and only Namespaces in which hooks run may still have to be
    /// deleted.
    End,
    /// With the state of each cluster.
    BeforeRollback(Clusters<DeploymentState>),
    AfterRollback(Clusters<DeploymentState>),
}

/// News of a recorded hook.
pub(crate) enum HookReport {
    State(Box<RecordedHook>),
    Output(v1::ContainerOutput),
}

/// The start or the end of a recorded hook.
pub(crate) struct RecordedHook {
    pub(crate) cluster: ClusterIx,
    pub(crate) id: String,
    pub(crate) object: ObjectRef,
    pub(crate) event: Event,
    /// Its result, and how long it took; `None` at its start.
    pub(crate) end: Option<(AttemptResult, Duration)>,
}

impl DirectActions {
    /// Runs the recorded hooks whose event has come, and reports each.
    pub(in crate::actions) async fn recorded_hooks(
        &self,
        moment: Moment,
        stop: CancellationToken,
        reports: UnboundedSender<HookReport>,
    ) {
        let due = self
            .cx
            .plan
            .clusters
            .keys()
            .filter_map(|at| Some((at, self.hooks_on(at).event_at(&moment)?)));
        let stop = &stop;
        let reports = &reports;
        join_all(due.map(|(at, event)| Box::pin(self.hooks_on(at).run_all(event, stop, reports))))
            .await;
    }
}

impl HookRunner<'_> {
    fn event_at(self, moment: &Moment) -> Option<Event> {
        let plan = self.plan;
        // Without both options, an undeploy without steps deletes nothing.
        let removes_all = plan.undeploys() && plan.prunes() && plan.options.allow_prune_all;
        // Helm uninstalls a release whose install has failed.
        let installs = self.state.decision.get().is_some_and(|decision| decision.installs());
        let event = match moment {
            Moment::Start | Moment::End if !plan.steps.is_empty() || plan.partial => return None,
            Moment::Start if plan.tests() => Event::Test,
            Moment::Start if removes_all => Event::PreDelete,
            Moment::End if removes_all => Event::PostDelete,
            Moment::BeforeRollback(states) if states[self.at] != DeploymentState::Untouched => {
                if installs {
                    Event::PreDelete
                } else {
                    Event::PreRollback
                }
            }
            Moment::AfterRollback(states) if states[self.at] == DeploymentState::RolledBack => {
                if installs {
                    Event::PostDelete
                } else {
                    Event::PostRollback
                }
            }
            _ => return None,
        };
        let is_usable = self.cluster().given_up().is_none();
        (plan.options.hooks() != v1::Hooks::Never && self.may_have_record() && is_usable)
            .then_some(event)
    }

    /// Returns the hooks of a record that are for an event, in their order.
    fn of_event(self, record: &HookRecord, event: Event) -> Vec<(String, Hook)> {
        let hooks = record.hooks.iter().filter_map(|recorded| {
            let id = hooks::step_id(&[event], hooks::split_id(&recorded.id)?.1);
            Some((id, Hook::recorded(recorded.manifest.clone().into(), self.at)?))
        });
        let mut hooks: Vec<_> = hooks.filter(|(_, hook)| hook.events.contains(&event)).collect();
        fn rank(Hook { object, spec, .. }: &Hook) -> impl Ord {
            spec.rank(&object.head.kind, &object.head.metadata.name)
        }
        hooks.sort_by(|(_, one), (_, other)| rank(one).cmp(&rank(other)));
        hooks
    }

    /// Returns the Namespaces that an undeploy without steps has to keep until its last hooks have
    /// run; `None` if it has no such hooks.
    pub(in crate::actions) fn namespaces_for_later(self) -> Option<HashSet<String>> {
        let hooks = self.of_event(self.state.stored.get()?.record()?, self.event_at(&Moment::End)?);
        let namespaces =
            hooks.iter().map(|(_, hook)| self.plan.namespace_of(&hook.object).to_owned());
        (!hooks.is_empty()).then(|| namespaces.collect())
    }

    async fn load(
        self,
        event: Event,
        stop: &CancellationToken,
    ) -> Result<Vec<(String, Hook)>, Verdict> {
        if self.plan.deploys() && matches!(event, Event::PreDelete | Event::PostDelete) {
            return Ok(self.of_event(self.planned(), event));
        }
        let began = Instant::now();
        let stored = loop {
            match self.stored().await {
                Err(verdict) if self.pause(&verdict, began, stop).await => {}
                stored => break stored?,
            }
        };
        let is_noted = matches!(
            self.direct.inventory.design_history(self.at),
            Some(DesignHistory::Kinds(inventory)) if inventory.hooks.is_some(),
        );
        match stored {
            StoredHookRecord::There(record) => Ok(self.of_event(record, event)),
            StoredHookRecord::Forbidden
                if self.plan.tests() || (is_noted && self.plan.undeploys()) =>
            {
                let text = message!(
                    "the hooks of this deployment are recorded in a Secret in namespace {} on \
                     cluster {}, which the credentials may not read; give the manifests, or add {}",
                    self.home(),
                    self.cluster_name(),
                    NO_HOOKS
                );
                Err(Verdict::refused(Reason::Forbidden, text))
            }
            StoredHookRecord::Absent | StoredHookRecord::Forbidden => Ok(Vec::new()),
        }
    }

    /// Waits for the next attempt at what has failed since `began`. Reports whether there is one.
    async fn pause(self, verdict: &Verdict, began: Instant, stop: &CancellationToken) -> bool {
        let Verdict::Again { after, retry_policy, .. } = verdict else { return false };
        let pause = after.unwrap_or(PAUSE);
        began.elapsed() + pause < retry_policy.budget.min(self.plan.time_on_cluster())
            && stop.run_until_cancelled(sleep(pause)).await.is_some()
    }

    async fn run_all(
        self,
        event: Event,
        stop: &CancellationToken,
        reports: &UnboundedSender<HookReport>,
    ) {
        let began = Instant::now();
        let hooks = match self.load(event, stop).await {
            Ok(hooks) => hooks,
            Err(verdict) => {
                let id = "hooks".into();
                let object = ObjectRef::default();
                let end = Some((AttemptResult::ended(verdict), began.elapsed()));
                reports
                    .send(HookReport::State(Box::new(RecordedHook {
                        cluster: self.at,
                        id,
                        object,
                        event,
                        end,
                    })))
                    .ok();
                return;
            }
        };
        for (position, (id, hook)) in hooks.iter().enumerate() {
            let is_same = |(at, result): &&(_, v1::TargetResult)| {
                *at == self.at
                    && result.step_id == *id
                    && result
                        .hook
                        .as_ref()
                        .is_some_and(|hook_result| hook_result.event == event.name())
            };
            let failure = match self.direct.cx.earlier.recorded_hooks.iter().find(is_same) {
                Some((_, earlier)) => earlier.error.as_ref().map(Failure::recorded),
                None => {
                    self.run_one((id, hook), event, position + 1 == hooks.len(), stop, reports)
                        .await
                }
            };
            let Some(failure) = failure else { continue };
            if self.plan.deploys() && matches!(event, Event::PreRollback | Event::PreDelete) {
                let name = &hook.object.head.metadata.name;
                let event = event.name();
                let text = format!("the {event} hook {name} did not succeed");
                self.state.not_to_revert.get_or_init(|| Failure::new(failure.reason, text));
            }
            return;
        }
    }

    /// Returns the hook's failure, if it does not succeed.
    async fn run_one(
        self,
        (id, hook): (&str, &Hook),
        event: Event,
        is_last: bool,
        stop: &CancellationToken,
        reports: &UnboundedSender<HookReport>,
    ) -> Option<Failure> {
        let report = |end| {
            let state = RecordedHook {
                cluster: self.at,
                id: id.into(),
                object: ObjectRef::from(&hook.object.head),
                event,
                end,
            };
            reports.send(HookReport::State(Box::new(state))).ok()
        };
        let began = Instant::now();
        if stop.is_cancelled() {
            let failure = Failure::new(Reason::Cancelled, "not attempted: the run was stopped");
            report(Some((AttemptResult::refused(failure.clone()), Duration::ZERO)));
            return Some(failure);
        }
        report(None);
        let because = match (self.plan.deploys(), self.plan.tests()) {
            (true, _) => "the run is rolled back",
            (_, true) => "the run asks for it",
            _ => "the deployment is removed",
        };
        let show = &|output| drop(reports.send(HookReport::Output(output)));
        let run = HookRun {
            runner: self,
            hook,
            id,
            event,
            because,
            is_repeated: false,
            order: None,
            show,
            stop,
        };
        let span = span(id, hook, self.cluster_name());
        let mut attempt = loop {
            let attempt = Box::pin(run.attempt()).instrument(span.clone()).await;
            match &attempt.result {
                Err(verdict) if self.pause(verdict, began, stop).await => {}
                _ => break attempt,
            }
        };
        let failure = attempt.result.as_ref().err().map(|verdict| verdict.failure().clone());
        if let Some(failure) = &failure {
            crate::telemetry::errors::mark(&span, &failure.message);
            span.record(common::ERROR_TYPE, failure.reason.as_str());
        }
        if is_last || failure.is_some() {
            attempt.warnings.extend(self.delete_temporary(EndOf::Run).instrument(span).await);
        }
        report(Some((attempt, began.elapsed())));
        failure
    }
}

fn span(id: &str, Hook { object, .. }: &Hook, cluster: &str) -> tracing::Span {
    tracing::debug_span!(
        "hook",
        { common::OTEL_NAME } = format_args!("hook {} on {cluster}", object.head.metadata.name),
        { common::OTEL_STATUS_CODE } = Empty,
        { common::OTEL_STATUS_DESCRIPTION } = Empty,
        { common::ERROR_TYPE } = Empty,
        { attributes::STEP_ID } = id,
        { attributes::COMPONENT } = object.head.metadata.name,
        { attributes::OBJECT_KIND } = object.head.kind,
        { attributes::CLUSTER } = cluster,
    )
}
