//! Watches a cluster until it has been healthy for the soak of its stage, or looks at it once more.
//! Records on the cluster that it has passed.

use std::time::Duration;

use switchyard_proto::v1::CheckResult;
use tokio::time::{Instant, sleep};

use super::{
    task::RolloutWork,
    watched::{NotRecorded, SoakContext},
};
use crate::{
    engine::error::Error,
    rollout::{
        Purpose, TaskReport,
        checks::{CheckNews, Checks},
        outcome::{ClusterChangeState, TaskOutcome, add_warning},
        soak::{Soak, SoakFailure, changes::SoakChanges},
    },
};

/// Number of times that the progress of a soak is committed. An executor that is lost loses at most
/// one of these parts.
const PARTS: u32 = 10;

/// A soak in progress in this executor.
struct Soaking<'a> {
    watched: SoakContext<'a>,
    soak: Soak,
    /// When this executor has taken it up, and for how long the version had been ready by then at
    /// least.
    began: Instant,
    elapsed_before: Duration,
    changes: SoakChanges,
}

/// Returns the task's last report.
pub(super) async fn watch(work: &RolloutWork<'_>) -> Result<TaskReport, Error> {
    let duration =
        |duration: Option<prost_types::Duration>| Duration::try_from(duration.unwrap_or_default());
    let length = duration(work.settings.soak).unwrap_or_default();
    let watched = SoakContext::new(work).await?;
    let planned = work.settings.checks.clone();
    if work.purpose == Purpose::Recheck {
        // This is the last look of a soak. Restarts and failures before it do not count: a single
        // one in days of waiting is no reason to go back.
        let length = if planned.is_empty() { Duration::ZERO } else { length };
        let soak = Soak::new(
            length,
            watched.health_timeout,
            length,
            None,
            Checks::new(planned, Vec::new()),
        );
        // The samples of a cluster that has passed are known to be of this version.
        return Soaking::new(watched, soak, Duration::MAX).recheck().await;
    }
    let shown = &work.cluster.shown;
    let soaked = duration(shown.soaked).unwrap_or_default();
    let checks = Checks::new(planned, shown.checks.clone());
    let soak =
        Soak::new(length, watched.health_timeout, soaked, work.cluster.counters.clone(), checks);
    Soaking::new(watched, soak, soaked).soak(length).await
}

/// Evaluates all checks of a cluster once, for its dry run.
pub(super) async fn try_checks(work: &RolloutWork<'_>) -> Result<Vec<CheckResult>, Error> {
    let watched = SoakContext::new(work).await?;
    let cluster = watched.connect().await;
    let cluster = cluster.map_err(|error| Error::unusable(&work.target.name, error))?;
    Ok(watched.queries.try_all(&cluster).await)
}

/// Records on the cluster that its revision has passed its tests. The error is a warning, since the
/// cluster has passed all the same.
pub(super) async fn record_passed(work: &RolloutWork<'_>) -> Result<(), NotRecorded> {
    let watched = SoakContext::new(work).await.map_err(|error| NotRecorded(error.to_string()))?;
    watched.record_passed().await
}

impl<'a> Soaking<'a> {
    fn new(watched: SoakContext<'a>, soak: Soak, elapsed_before: Duration) -> Self {
        let changes = SoakChanges::default();
        Self { watched, soak, began: Instant::now(), elapsed_before, changes }
    }

    /// Waits for one healthy look.
    async fn recheck(mut self) -> Result<TaskReport, Error> {
        let mut is_wait_reason_reported = false;
        loop {
            if let Some(outcome) = self.look("before the next stage").await? {
                return Ok(self.report_of(outcome));
            }
            if self.soak.has_passed() {
                return Ok(self.report_of(TaskOutcome::Done));
            }
            if (!is_wait_reason_reported || self.has_news()) && self.admit_change() {
                is_wait_reason_reported = self.report_wait_reason().await;
            }
            sleep(self.soak.interval).await;
        }
    }

    async fn soak(mut self, length: Duration) -> Result<TaskReport, Error> {
        let work = self.watched.work;
        let mut reported = None;
        let mut is_wait_reason_reported = !work.cluster.shown.waits_for.is_empty();
        // A soak that goes on after a pause or in another executor keeps its warning.
        if self.soak.counters.is_some() {
            self.soak.warning.clone_from(&work.cluster.shown.warning);
            reported = Some(self.soak.soaked);
        }
        loop {
            if let Some(outcome) = self.look("in the soak").await? {
                return Ok(self.report_of(outcome));
            }
            if self.soak.has_passed() {
                if let Some(warning) = self.soak.warning_of_checks() {
                    add_warning(&mut self.soak.warning, &warning);
                }
                if !work.settings.run_tests
                    && let Err(warning) = self.watched.record_passed().await
                {
                    add_warning(&mut self.soak.warning, &warning.to_string());
                }
                return Ok(self.report_of(self.progress()));
            }
            let has_progress =
                reported.is_none_or(|reported| self.soak.soaked >= reported + length / PARTS);
            let is_waiting = self.soak.wait_reason().is_some();
            let has_recovered = is_wait_reason_reported && !is_waiting;
            let has_stopped = !is_wait_reason_reported && is_waiting;
            let is_change_due =
                (has_recovered || has_stopped || self.has_news()) && self.admit_change();
            let has_result = has_progress || (is_change_due && (has_recovered || self.has_news()));
            if self.soak.counters.is_some() && has_result && self.report(self.progress()).await {
                reported = Some(self.soak.soaked);
                is_wait_reason_reported = false;
            }
            if !is_wait_reason_reported && (is_change_due || has_progress) {
                is_wait_reason_reported = self.report_wait_reason().await;
            }
            sleep(self.soak.interval).await;
        }
    }

    /// Reports whether a check has a new state or a new failure that the store lacks.
    fn has_news(&self) -> bool {
        self.soak.checks.news != CheckNews::None
    }

    /// Reports whether a change may be committed now, and counts it.
    fn admit_change(&mut self) -> bool {
        self.changes.admit(self.soak.checks.news, Instant::now().into_std())
    }

    /// Has the soak judge one look. Returns the outcome if the cluster does not pass, whose cause
    /// begins with `when`.
    async fn look(&mut self, when: &str) -> Result<Option<TaskOutcome>, Error> {
        let due = self.soak.checks.due(self.elapsed_before.saturating_add(self.began.elapsed()));
        let look = self.watched.look(&due).await?.map_err(|error| error.to_string());
        let mut judged = self.soak.take(look.as_ref(), Instant::now().into_std());
        if self.soak.lacks_details
            && let Err(SoakFailure::Regression(why)) = &mut judged
        {
            *why += &self.watched.wait_for_details().await.unwrap_or_default();
        }
        let cause = |why: String| format!("{when}, {}", self.watched.mask(&why));
        Ok(match judged {
            Ok(()) => None,
            Err(SoakFailure::Regression(why)) => {
                Some(TaskOutcome::Failed(cause(why), ClusterChangeState::Changed))
            }
            Err(SoakFailure::Unknown(why)) => {
                Some(TaskOutcome::Unknown(cause(why), ClusterChangeState::Changed))
            }
        })
    }

    fn progress(&self) -> TaskOutcome {
        let Soak { soaked, counters, warning, .. } = &self.soak;
        let counters = counters.clone().unwrap_or_default();
        TaskOutcome::Watched { soaked: *soaked, counters, warning: self.watched.mask(warning) }
    }

    fn report_of(&self, outcome: TaskOutcome) -> TaskReport {
        TaskReport {
            checks: self.soak.checks.results.clone(),
            ..self.watched.work.report_of("", outcome)
        }
    }

    /// Returns whether the store has taken the outcome.
    async fn report(&mut self, outcome: TaskOutcome) -> bool {
        let is_stored = self.watched.work.commit(&self.report_of(outcome)).await.is_ok();
        if is_stored {
            self.soak.checks.news = CheckNews::None;
        }
        is_stored
    }

    /// Returns whether the soak has a reason to wait, and the store has taken that reason.
    async fn report_wait_reason(&mut self) -> bool {
        let Some(why) = self.soak.wait_reason() else { return false };
        self.report(TaskOutcome::Waits(self.watched.mask(why))).await
    }
}
