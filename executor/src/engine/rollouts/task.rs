//! What the work on one cluster of a rollout needs: its plan, its rights, its span, and the way to
//! report.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use switchyard_proto::v1;
use switchyard_service::{
    auth::{self, Identity},
    rollout::{PURPOSE_LABEL, ROLLOUT_LABEL, purpose_name},
};
use tokio::sync::OnceCell;
use tracing::{Instrument as _, Span};

use super::{
    Rollouts,
    log::Rollout,
    setup::{self, RolloutTarget},
    trace::RolloutTrace,
    verified::{self, VERIFICATION},
};
use crate::{
    engine::{
        callers::StoredCaller,
        child::{self, Child},
        error::Error,
        history::History,
        intake::{self, Accepted, rollout::Template},
        state::Engine,
    },
    kubernetes::locks::TIMES,
    plan::AddressOrigin,
    rollout::{
        Purpose, TaskReport,
        outcome::{ClusterChangeState, TaskOutcome},
        state::{RolloutClusterEntry, RolloutHead},
        timeline::PeriodKey,
    },
    store::{self, tasks::StoredTask},
};

/// Longest time for which a rollback waits for a cluster that cannot be used. The earlier stages
/// keep the bad version meanwhile.
const ROLLBACK_RETRY_TIMEOUT: Duration = Duration::from_secs(30);

/// A task, with the state of its rollout when the work began.
pub(super) struct RolloutWork<'a> {
    pub(super) engine: &'a Arc<Engine>,
    pub(super) history: &'a History,
    pub(super) rollout: &'a Arc<Rollout>,
    task: StoredTask,
    pub(super) purpose: Purpose,
    pub(super) target: &'a RolloutTarget,
    pub(super) head: RolloutHead,
    pub(super) cluster: RolloutClusterEntry,
    pub(super) settings: v1::PlannedStage,
    pub(super) is_reviewed: bool,
    pub(super) may_start: bool,
    pub(super) span: Span,
    template: Arc<OnceCell<Template>>,
}

impl<'a> RolloutWork<'a> {
    /// Returns `None` if the task has ended.
    pub(super) async fn load(
        rollouts: &'a Rollouts,
        rollout: &'a Arc<Rollout>,
        task: StoredTask,
    ) -> Result<Option<Self>, Error> {
        rollout.pause_if_restored().await?;
        let setup = rollout.setup().await?;
        let ix = task.cluster as usize;
        let machine = &rollout.current().await?.machine;
        let Some(cluster) = machine.clusters.get(ix) else { return Ok(None) };
        let Some(purpose) = cluster.task_with_number(task.number).map(|task| task.purpose) else {
            return Ok(None);
        };
        let stage = cluster.stage as usize;
        let target = &setup.targets[ix];
        let mut settings = machine.settings(stage);
        // A rollout that changes nothing ends at once, whatever the metrics are.
        if purpose == Purpose::Recheck && machine.changes_nothing() {
            settings.checks.clear();
        }
        let key = PeriodKey::Task { cluster: task.cluster, number: task.number };
        let trace = RolloutTrace::of(&machine.head.info, setup);
        Ok(Some(Self {
            engine: &rollouts.engine,
            history: &rollouts.history,
            head: machine.head.clone(),
            settings,
            is_reviewed: machine.is_reviewed(stage),
            may_start: machine.may_start(purpose),
            span: trace.task_span(key, purpose, &cluster.shown),
            template: rollout.templates.get(target.variant, OnceCell::new),
            rollout,
            task,
            purpose,
            target,
            cluster: cluster.clone(),
        }))
    }

    pub(super) async fn report(
        &self,
        run_id: &str,
        outcome: TaskOutcome,
    ) -> Result<(), store::Error> {
        self.commit(&self.report_of(run_id, outcome)).await
    }

    pub(super) fn report_of(&self, run_id: &str, outcome: TaskOutcome) -> TaskReport {
        let cluster = self.task.cluster as usize;
        TaskReport {
            cluster,
            task: self.task.number,
            run_id: run_id.into(),
            outcome,
            notes: None,
            named_options: Vec::new(),
            checks: Vec::new(),
        }
    }

    /// Commits a report in a separate Tokio task. The last report removes this work from the store,
    /// and the queue may then abort the work before the commit has exported its spans and logs.
    pub(super) async fn commit(&self, report: &TaskReport) -> Result<(), store::Error> {
        let rollout = self.rollout.clone();
        let report = report.clone();
        let committing =
            async move { rollout.commit(|machine, now| machine.report(&report, now)).await };

        let committed = tokio::spawn(committing.in_current_span()).await;
        committed.expect("a commit neither panics nor is aborted").map(drop)
    }

    /// Returns the rollout's author, if they may still deploy to the cluster.
    pub(super) async fn caller(&self) -> Result<Option<Arc<Identity>>, Error> {
        let stored = self.rollout.caller().await?;
        self.engine.callers.may_continue(stored)?;
        // A rollout has no author if it began in an executor that authenticated nobody.
        let Some(StoredCaller { identity, .. }) = stored else { return Ok(None) };
        self.engine
            .callers
            .require(Some(identity), &[self.target.needs(self.head.info.dry_run)])
            .await?;
        Ok(Some(Arc::new(identity.clone())))
    }

    /// Returns the request id of the task's run. No caller can send this id and join the run,
    /// because of the `#`.
    pub(super) fn request_id(&self) -> String {
        format!(
            "{}#{}#{}#{}",
            self.rollout.key.id, self.settings.name, self.task.cluster, self.task.number
        )
    }

    pub(super) fn child(&self, inherited: Vec<Bytes>) -> Child {
        let info = &self.head.info;
        // A rollout without an author has kept everybody out from its start. The author may get a
        // right only after the dry run, so the deployment asks again.
        let reserves = !info.caller.is_empty()
            && !info.dry_run
            && matches!(self.purpose, Purpose::DryRun | Purpose::Deploy);
        let rollout_id = self.rollout.key.id.clone();
        Child { task: self.task, rollout_id, known_runs: self.known_runs(), inherited, reserves }
    }

    /// Returns the runs that the cluster's record may name; `None` before the first dry run has
    /// read the record.
    fn known_runs(&self) -> Option<Vec<String>> {
        let RolloutClusterEntry { shown, first_dry_run, run_before_rollout, deployed_by, .. } =
            &self.cluster;
        if first_dry_run.is_empty() {
            return None;
        }
        let mut known: Vec<_> = shown.runs.iter().map(|run| run.run_id.clone()).collect();
        if !deployed_by.is_empty() {
            known.push(deployed_by.clone());
        }
        known.push(run_before_rollout.clone());
        Some(known)
    }

    /// Returns the access to the cluster as the caller has last sent it.
    pub(super) async fn access(&self) -> Result<Option<v1::ClusterAccess>, store::Error> {
        if !self.target.has_access {
            return Ok(None);
        }
        self.rollout.part(&setup::access_part(self.task.cluster as usize)).await.map(Some)
    }

    /// Returns the cluster's plan, with the options for this purpose.
    pub(super) async fn plan(&self, purpose: Purpose) -> Result<Accepted, Error> {
        let part = setup::plan_part(self.target.variant);
        let Template { header, steps, source } =
            self.template.get_or_try_init(|| self.rollout.part(&part)).await?;
        let access = self.access().await?;
        // Without steps, a test runs the hooks that the deployment has recorded.
        let steps = if purpose == Purpose::Test { Bytes::new() } else { steps.clone() };
        let header = self.header(header, purpose);
        let accepted = intake::stored::of_rollout(
            self.engine.budget.share(usize::MAX),
            header,
            steps,
            source.clone(),
            access,
            // Another caller's kubeconfig was checked against the adapters when it arrived.
            AddressOrigin::ThisRequest,
        );
        let mut accepted = accepted.map_err(|error| match error {
            intake::Error::NoRoom(_) => Error::Store(store::Error::Unavailable(error.to_string())),
            _ => Error::Rollout(error.to_string()),
        })?;
        let mut labels = self.head.info.labels.clone();
        labels.extend([
            (ROLLOUT_LABEL.into(), self.rollout.key.id.clone()),
            (PURPOSE_LABEL.into(), purpose_name(self.cluster.state()).into()),
            (child::STAGE.into(), self.settings.name.clone()),
        ]);
        if purpose == Purpose::Deploy
            && let Some(verification) = self.verification()
        {
            labels.insert(child::FOLLOWED_BY.into(), verification.into());
        }
        if self.records_verification(purpose)
            && let Some(digest) = verified::digest(&self.settings)
        {
            labels.insert(VERIFICATION.into(), digest);
        }
        accepted.start = v1::Start { request_id: self.request_id(), labels, ..Default::default() };
        accepted.origin.clone_from(&self.rollout.setup().await?.request_origin);
        Ok(accepted)
    }

    /// Returns the first of what a cluster of this stage has to pass after its deployment; `None`
    /// if there is nothing.
    fn verification(&self) -> Option<&'static str> {
        if self.cluster.shown.unchanged {
            None
        } else if self.settings.soak.unwrap_or_default() != prost_types::Duration::default() {
            Some("soak")
        } else if self.settings.run_tests {
            Some("tests")
        } else {
            None
        }
    }

    /// Reports whether the cluster has passed what its stage asks for, or is about to try. Each run
    /// replaces the labels in the cluster's record, so it has to say that again.
    fn records_verification(&self, purpose: Purpose) -> bool {
        match purpose {
            Purpose::Deploy => !(self.cluster.shown.unchanged && self.cluster.lacks_verification),
            Purpose::Prune => true,
            Purpose::DryRun
            | Purpose::Soak
            | Purpose::Test
            | Purpose::Recheck
            | Purpose::RollBack => false,
        }
    }

    fn header(&self, planned: &v1::PlanHeader, purpose: Purpose) -> v1::PlanHeader {
        let mut header = v1::PlanHeader {
            clusters: vec![self.target.name.clone()],
            dry_run: purpose == Purpose::DryRun,
            ..planned.clone()
        };
        if purpose == Purpose::Test {
            header.set_operation(v1::Operation::Test);
            header.partial = false;
        }
        let options = header.options.get_or_insert_default();
        options.require_ready = true;
        options.wait_until_ready = true;
        options.roll_back_on_cancel = true;
        options.set_on_disconnect(v1::OnDisconnect::Continue);
        options.set_on_failure(match purpose {
            Purpose::Prune | Purpose::Test => v1::OnFailure::Stop,
            Purpose::DryRun
            | Purpose::Deploy
            | Purpose::Soak
            | Purpose::Recheck
            | Purpose::RollBack => v1::OnFailure::RollBack,
        });
        // With room for one revision, the new one would push out the one that a rollback returns
        // to.
        if options.history_max == 1 {
            options.history_max = 2;
        }
        match purpose {
            Purpose::DryRun => {}
            Purpose::Prune => options.prune_at_most = self.cluster.removals,
            // A rollback cannot bring deleted objects back, so nothing is pruned before every stage
            // has passed.
            Purpose::Deploy
            | Purpose::Soak
            | Purpose::Test
            | Purpose::Recheck
            | Purpose::RollBack => {
                if options.prune() == v1::Prune::Delete {
                    options.set_prune(v1::Prune::Report);
                }
            }
        }
        header
    }

    /// Returns what it means for the cluster that its work could not begin, or the error if that is
    /// worth another attempt.
    pub(super) fn judge(&self, error: Error) -> Result<TaskOutcome, Error> {
        let left = if self.purpose == Purpose::RollBack {
            ClusterChangeState::Changed
        } else {
            ClusterChangeState::Untouched
        };
        let after = |timeout: Duration, why: String| {
            let has_waited = self.cluster.waited(SystemTime::now()) >= timeout;
            if has_waited { TaskOutcome::Unknown(why, left) } else { TaskOutcome::Waits(why) }
        };
        Ok(match error {
            Error::Changed(_) => TaskOutcome::Outdated,
            Error::Superseded(why) => TaskOutcome::Superseded(why),
            Error::RequestSuperseded { .. } => TaskOutcome::Superseded(error.to_string()),
            Error::UnknownOwnRun => TaskOutcome::UnknownOwnRun(error.to_string()),
            Error::Auth(denied @ auth::Error::Denied { .. }) => {
                TaskOutcome::Denied(denied.refusal().message())
            }
            Error::OtherRights(why) => TaskOutcome::Denied(why.into()),
            Error::InRollout { .. } => TaskOutcome::Denied(error.to_string()),
            // After two terms the Lease of a lost executor would have expired, so a live run holds
            // this one.
            Error::Conflict(_) => after(TIMES.term * 2, error.to_string()),
            Error::Unusable(clusters) => {
                after(self.retry_timeout(), clusters.into_iter().map(|(_, why)| why.text).collect())
            }
            Error::ExpectationUnchecked(_) => after(self.retry_timeout(), error.to_string()),
            Error::AdaptersNotAllowed(_) | Error::Rollout(_) | Error::Internal => {
                TaskOutcome::Unknown(error.to_string(), left)
            }
            // The run of a deployment may have written objects, so its cluster must not be reported
            // as untouched.
            Error::Store(store::Error::Unreadable(why)) if self.purpose == Purpose::Deploy => {
                TaskOutcome::Unknown(why, ClusterChangeState::Changed)
            }
            Error::Store(store::Error::Unreadable(why)) => TaskOutcome::Unknown(why, left),
            _ => return Err(error),
        })
    }

    /// Returns for how long a cluster that cannot be used is tried again.
    fn retry_timeout(&self) -> Duration {
        // Somebody waits for the first dry runs, and nothing is at stake yet.
        if self.head.is_checking() {
            return Duration::ZERO;
        }
        let timeout =
            self.template.get().and_then(|template| template.header.options.as_ref()?.step_timeout);
        let timeout = timeout
            .and_then(|timeout| timeout.try_into().ok())
            .unwrap_or(switchyard_proto::DEFAULT_STEP_TIMEOUT);
        if self.purpose == Purpose::RollBack {
            timeout.min(ROLLBACK_RETRY_TIMEOUT)
        } else {
            timeout
        }
    }
}
