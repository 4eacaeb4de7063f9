//! Watches a cluster until it has been healthy for the soak of its stage, or looks at it once more. Records on the cluster that it has passed.

use std::time::Duration;

use switchyard_proto::v1::CheckResult;
use tokio::time::{Instant, sleep};

use super::{task::Work, watched::Watched};
use crate::{
    engine::error::Error,
    rollout::{
        Purpose, Report,
        checks::Checks,
        outcome::{Left, Outcome, add_warning},
        soak::{Ending, Soak},
    },
};

/// Number of times that the progress of a soak is committed. An executor that is lost loses at most one of these parts.
const PARTS: u32 = 10;

/// A soak in progress in this executor.
struct Soaking<'a> {
    watched: Watched<'a>,
    soak: Soak,
    /// When this executor has taken it up, and how much of it was done by then.
    began: Instant,
    soaked_before: Duration,
    /// Whether a check has a new state or a new failure that the store lacks.
    has_news: bool,
}

/// Returns the task's last report.
pub(super) async fn watch(work: &Work<'_>) -> Result<Report, Error> {
    let duration = |duration: Option<prost_types::Duration>| Duration::try_from(duration.unwrap_or_default());
    let length = duration(work.settings.soak).unwrap_or_default();
    let watched = Watched::new(work).await?;
    let planned = work.settings.checks.clone();
    if work.purpose == Purpose::Recheck {
        // This is the last look of a soak. Restarts and failures before it do not count: a single one in days of waiting is no reason
        // to go back.
        let length = if planned.is_empty() { Duration::ZERO } else { length };
        let soak = Soak::new(length, watched.patience, length, None, Checks::new(planned, Vec::new()));
        return Soaking::new(watched, soak).recheck().await;
    }
    let shown = &work.cluster.shown;
    let soaked = duration(shown.soaked).unwrap_or_default();
    let checks = Checks::new(planned, shown.checks.clone());
    let soak = Soak::new(length, watched.patience, soaked, work.cluster.counters.clone(), checks);
    Soaking::new(watched, soak).soak(length).await
}

/// Evaluates all checks of a cluster once, for its dry run.
pub(super) async fn try_checks(work: &Work<'_>) -> Result<Vec<CheckResult>, Error> {
    let watched = Watched::new(work).await?;
    let cluster = watched.connect().await;
    let cluster = cluster.map_err(|error| Error::Unusable(vec![(work.target.name.clone(), error.to_string())]))?;
    let results = watched.queries.evaluate(&cluster, Duration::MAX).await;
    watched.queries.trace(&results);
    Ok(results)
}

/// Records on the cluster that its revision has passed its tests. The error is a warning, since the cluster has passed all the same.
pub(super) async fn record_passed(work: &Work<'_>) -> Result<(), String> {
    let watched = Watched::new(work).await.map_err(|error| not_recorded(&error.to_string()))?;
    watched.record_passed().await.map_err(|why| not_recorded(&watched.mask(&why)))
}

fn not_recorded(why: &str) -> String {
    format!(
        "the cluster has not recorded that this version has passed, so a later rollback does not return to it unless you name its \
         revision or deploy it again: {why}"
    )
}

impl<'a> Soaking<'a> {
    fn new(watched: Watched<'a>, soak: Soak) -> Self {
        Self { watched, began: Instant::now(), soaked_before: soak.soaked, soak, has_news: false }
    }

    /// Waits for one healthy look.
    async fn recheck(mut self) -> Result<Report, Error> {
        let mut is_doubt_reported = false;
        loop {
            if let Some(outcome) = self.look("before the next stage").await? {
                return Ok(self.report_of(outcome));
            }
            if self.soak.has_passed() {
                return Ok(self.report_of(Outcome::Done));
            }
            if !is_doubt_reported || self.has_news {
                is_doubt_reported = self.report_doubt().await;
            }
            sleep(self.soak.interval).await;
        }
    }

    async fn soak(mut self, length: Duration) -> Result<Report, Error> {
        let work = self.watched.work;
        let mut reported = None;
        let mut is_doubt_reported = !work.cluster.shown.waits_for.is_empty();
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
                if !work.settings.run_tests
                    && let Err(why) = self.watched.record_passed().await
                {
                    add_warning(&mut self.soak.warning, &not_recorded(&why));
                }
                return Ok(self.report_of(self.progress()));
            }
            let has_progress = reported.is_none_or(|reported| self.soak.soaked >= reported + length / PARTS);
            let has_recovered = is_doubt_reported && self.soak.doubt().is_none();
            let is_report_due = self.soak.counters.is_some() && (has_progress || has_recovered || self.has_news);
            if is_report_due && self.report(self.progress()).await {
                reported = Some(self.soak.soaked);
                is_doubt_reported = false;
            }
            if !is_doubt_reported {
                is_doubt_reported = self.report_doubt().await;
            }
            sleep(self.soak.interval).await;
        }
    }

    /// Has the soak judge one look. Returns the outcome if the cluster does not pass, whose cause begins with `when`.
    async fn look(&mut self, when: &str) -> Result<Option<Outcome>, Error> {
        let look = self.watched.look(self.soaked_before + self.began.elapsed()).await?;
        let mut judged = self.soak.take(look.as_ref(), Instant::now().into_std());
        if self.soak.lacks_details
            && let Err(Ending::Harm(why)) = &mut judged
        {
            *why += &self.watched.wait_for_details().await.unwrap_or_default();
        }
        let news = std::mem::take(&mut self.soak.checks.news);
        self.watched.queries.trace(&news);
        self.has_news |= !news.is_empty();
        let cause = |why: String| format!("{when}, {}", self.watched.mask(&why));
        Ok(match judged {
            Ok(()) => None,
            Err(Ending::Harm(why)) => Some(Outcome::Failed(cause(why), Left::Changed)),
            Err(Ending::Unknown(why)) => Some(Outcome::Unknown(cause(why), Left::Changed)),
        })
    }

    fn progress(&self) -> Outcome {
        let Soak { soaked, counters, warning, .. } = &self.soak;
        let counters = counters.clone().unwrap_or_default();
        Outcome::Watched { soaked: *soaked, counters, warning: self.watched.mask(warning) }
    }

    fn report_of(&self, outcome: Outcome) -> Report {
        Report { checks: self.soak.checks.results.clone(), ..self.watched.work.report_of("", outcome) }
    }

    /// Returns whether the store has taken the outcome.
    async fn report(&mut self, outcome: Outcome) -> bool {
        let is_stored = self.watched.work.commit(&self.report_of(outcome)).await.is_ok();
        if is_stored {
            self.has_news = false;
        }
        is_stored
    }

    /// Returns whether there is a doubt, and the store has taken it.
    async fn report_doubt(&mut self) -> bool {
        let Some(why) = self.soak.doubt() else { return false };
        self.report(Outcome::Waits(self.watched.mask(why))).await
    }
}
