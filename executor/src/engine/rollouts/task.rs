//! What the work on one cluster of a rollout needs: its plan, its rights, its span, and the way to report.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use switchyard_proto::v1::{self, RolloutClusterState as State};
use switchyard_service::{
    attributes as common,
    auth::{self, Identity},
    telemetry,
};
use tokio::{sync::OnceCell, time::Instant};
use tracing::{Span, field::Empty};

use super::{
    Rollouts,
    log::Rollout,
    setup::{self, Target},
};
use crate::{
    engine::{
        child::{self, Child},
        error::Error,
        history::History,
        intake::{self, Accepted, rollout::Template},
        state::Engine,
    },
    kubernetes::locks::TIMES,
    rollout::{
        Report,
        outcome::{Left, Outcome},
        state::{Cluster, Head},
    },
    store::{self, tasks::Task},
    telemetry::attributes,
};

/// Time for which a rollback waits for a cluster that cannot be reached.
const UNREACHABLE: Duration = Duration::from_secs(5);

/// A task, with the state of its rollout when the work began.
pub(super) struct Work<'a> {
    pub(super) engine: &'a Arc<Engine>,
    pub(super) history: &'a History,
    pub(super) rollout: &'a Rollout,
    pub(super) task: Task,
    pub(super) target: &'a Target,
    pub(super) head: Head,
    pub(super) cluster: Cluster,
    pub(super) settings: v1::PlannedStage,
    pub(super) is_reviewed: bool,
    pub(super) may_start: bool,
    /// In the trace of the stage.
    pub(super) span: Span,
    template: Arc<OnceCell<Template>>,
    /// Of its first attempt in this executor.
    began: Instant,
}

/// Links two spans of different traces to each other.
pub(super) fn link(one: &Span, other: &Span) {
    for (to, from) in [(one, other), (other, one)] {
        telemetry::place_of(to).inspect(|place| place.link(from));
    }
}

impl<'a> Work<'a> {
    /// Returns `None` if the task has ended.
    pub(super) async fn load(
        all: &'a Rollouts,
        rollout: &'a Rollout,
        task: Task,
        began: Instant,
    ) -> Result<Option<Self>, Error> {
        rollout.pause_if_restored().await?;
        let (setup, ix) = (rollout.setup().await?, task.cluster as usize);
        let machine = &rollout.current().await?.machine;
        let Some(cluster) = machine.clusters.get(ix).filter(|it| it.task() == Some(task.number)).cloned() else {
            return Ok(None);
        };
        let (stage, target) = (cluster.stage as usize, &setup.targets[ix]);
        let mut work = Self {
            engine: &all.engine,
            history: &all.history,
            head: machine.head.clone(),
            settings: machine.settings(stage),
            is_reviewed: machine.is_reviewed(stage),
            may_start: machine.may_start(cluster.state()),
            span: Span::none(),
            template: rollout.templates.get(target.variant, OnceCell::new),
            rollout,
            task,
            target,
            cluster,
            began,
        };
        work.span = work.root_span();
        telemetry::set_parent_from_plan(&work.span, &setup.traceparents[stage]);
        Ok(Some(work))
    }

    pub(super) fn root_span(&self) -> Span {
        let verb = match self.cluster.state() {
            State::Checking => "dry run on",
            State::Deploying => "deploy to",
            State::Soaking => "soak",
            State::Testing => "test",
            State::Pruning => "prune",
            _ => "roll back",
        };
        tracing::info_span!(
            parent: None,
            "task",
            { common::OTEL_NAME } = format_args!("{verb} {}", self.target.name),
            { common::OTEL_STATUS_CODE } = Empty,
            { common::OTEL_STATUS_DESCRIPTION } = Empty,
            { attributes::ROLLOUT_ID } = self.rollout.key.id,
            { attributes::STAGE } = self.settings.name,
            { attributes::CLUSTER } = self.target.name,
        )
    }

    pub(super) async fn report(&self, run_id: &str, outcome: Outcome) -> Result<(), store::Error> {
        let report =
            Report { cluster: self.task.cluster as usize, task: self.task.number, run_id: run_id.into(), outcome };
        self.rollout.commit(|machine, now| machine.report(&report, now)).await.map(drop)
    }

    /// Returns the rollout's author, if they may still deploy to the cluster.
    pub(super) async fn caller(&self) -> Result<Option<Arc<Identity>>, Error> {
        let stored = self.rollout.caller().await?;
        self.engine.callers.may_continue(stored)?;
        let caller = stored.map(|it| Arc::new(it.identity.clone()));
        self.engine
            .callers
            .require(caller.as_deref(), &[self.target.needs(self.head.info.dry_run)])
            .await
            .map(|()| caller)
    }

    /// No caller can send this id, because of the `#`.
    pub(super) fn request_id(&self) -> String {
        format!("{}#{}#{}#{}", self.rollout.key.id, self.settings.name, self.task.cluster, self.task.number)
    }

    pub(super) fn child(&self, inherited: Vec<Bytes>) -> Child {
        let Cluster { shown, first_check, found_run, deployed_by, .. } = &self.cluster;
        let own = shown.runs.iter().map(|it| &it.run_id).chain(Some(deployed_by).filter(|it| !it.is_empty()));
        let known_runs = (!first_check.is_empty()).then(|| own.chain([found_run]).cloned().collect());
        Child { task: self.task, rollout_id: self.rollout.key.id.clone(), known_runs, inherited }
    }

    /// Returns the cluster's plan, with the options for this task.
    pub(super) async fn plan(&self) -> Result<Accepted, Error> {
        let part = setup::plan_part(self.target.variant);
        let Template { header, steps } = self.template.get_or_try_init(|| self.rollout.part(&part)).await?;
        let access = match self.target.has_access {
            true => Some(self.rollout.part(&setup::access_part(self.task.cluster as usize)).await?),
            false => None,
        };
        // Without steps, a test runs the hooks that the deployment has recorded.
        let steps = if self.cluster.state() == State::Testing { Bytes::new() } else { steps.clone() };
        let accepted =
            intake::stored::of_rollout(self.engine.budget.share(usize::MAX), self.header(header), steps, access);
        let mut accepted = accepted.map_err(|error| match error {
            intake::Error::NoRoom(_) => Error::Store(store::Error::Unavailable(error.to_string())),
            _ => Error::Rollout(error.to_string()),
        })?;
        let mut labels = self.head.info.labels.clone();
        labels.extend([
            (child::ROLLOUT.into(), self.rollout.key.id.clone()),
            (child::STAGE.into(), self.settings.name.clone()),
        ]);
        accepted.start = v1::Start { request_id: self.request_id(), labels };
        Ok(accepted)
    }

    fn header(&self, planned: &v1::PlanHeader) -> v1::PlanHeader {
        let task = self.cluster.state();
        let mut header = v1::PlanHeader {
            clusters: vec![self.target.name.clone()],
            dry_run: task == State::Checking,
            ..planned.clone()
        };
        if task == State::Testing {
            (header.operation, header.partial) = (v1::Operation::Test.into(), false);
        }
        let options = header.options.get_or_insert_default();
        (options.require_ready, options.wait_until_ready, options.roll_back_on_cancel) = (true, true, true);
        options.set_on_disconnect(v1::OnDisconnect::Continue);
        options.set_on_failure(if matches!(task, State::Pruning | State::Testing) {
            v1::OnFailure::Stop
        } else {
            v1::OnFailure::RollBack
        });
        // The revision that a rollback returns to has to outlive the new one.
        options.history_max += u32::from(options.history_max == 1);
        match task {
            State::Checking => {}
            State::Pruning => options.prune_at_most = self.cluster.removals,
            _ if options.prune() == v1::Prune::Delete => options.set_prune(v1::Prune::Report),
            _ => {}
        }
        header
    }

    /// Returns what it means for the cluster that its work could not begin, or the error if that is worth another attempt.
    pub(super) fn judge(&self, error: Error) -> Result<Outcome, Error> {
        let (waited, rolls_back) = (self.began.elapsed(), self.cluster.state() == State::RollingBack);
        let failed = |why: String| Outcome::Failed(why, if rolls_back { Left::Changed } else { Left::Untouched });
        Ok(match error {
            Error::Changed(_) => Outcome::Outdated,
            Error::Superseded(why) => Outcome::Superseded(why),
            Error::Auth(denied @ auth::Error::Denied { .. }) => Outcome::Denied(denied.refusal().message()),
            Error::OtherRights(why) => Outcome::Denied(why.into()),
            // By then the lock of a lost executor has expired.
            Error::Conflict(_) if waited > TIMES.term * 2 => failed(error.to_string()),
            Error::Unusable(all) if !rolls_back || waited > UNREACHABLE => {
                failed(all.into_iter().map(|(_, why)| why).collect())
            }
            Error::AdaptersNotAllowed(_) | Error::ExpectationUnchecked(_) | Error::Rollout(_) | Error::Internal => {
                failed(error.to_string())
            }
            // A deployment may have written something, so it waits until its run can be read.
            Error::Store(store::Error::Unreadable(why)) if self.cluster.state() != State::Deploying => failed(why),
            _ => return Err(error),
        })
    }
}
