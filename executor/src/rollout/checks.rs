//! The checks of one cluster in its soak: which have begun, whether their samples are of the new
//! version, and how often each has failed. [`response`] judges a single query.

pub(crate) mod response;

use std::time::{Duration, SystemTime};

use switchyard_proto::v1::{CheckResult, CheckState, PlannedCheck};
use switchyard_service::checks::Selectors;

/// Time that a query may wait for its turn at a shared Prometheus, and time that it may then take.
pub(crate) const QUEUE_LIMIT: Duration = Duration::from_secs(20);
pub(crate) const QUERY_LIMIT: Duration = Duration::from_secs(10);

/// How far back a Prometheus with its default settings looks for the last sample of a series.
const LOOKBACK: Duration = Duration::from_secs(300);

#[derive(Default)]
pub(crate) struct Checks {
    watched: Vec<WatchedCheck>,
    /// The latest result of each check that has one, in the order of the checks.
    pub(crate) results: Vec<CheckResult>,
    /// The most important change of a result, until somebody resets this.
    pub(crate) news: CheckNews,
}

struct WatchedCheck {
    planned: PlannedCheck,
    /// Time for which a sample stays in the ranges of the query.
    window: Duration,
    /// Whether its samples have been seen to be from after the change. They only get newer.
    has_new_samples: bool,
}

/// A check that is to be evaluated now.
#[derive(Clone, Copy, Default)]
pub(crate) struct DueCheck {
    /// Its position among the checks of the stage.
    pub(crate) position: usize,
    /// Least time since the new version has become ready.
    pub(crate) elapsed: Duration,
    /// Whether the verdict depends on the age of its samples, which takes a further query.
    pub(crate) needs_sample_age: bool,
}

#[derive(Clone)]
pub(crate) struct CheckEvaluation {
    pub(crate) due: DueCheck,
    pub(crate) result: CheckResult,
    /// Age of the samples behind the result, at its time. `None` if it was not needed, or the query
    /// selects no series.
    pub(crate) sample_age: Option<Duration>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CheckNews {
    #[default]
    None,
    State,
    Failure,
}

/// What the results of one evaluation say of a cluster, ordered from best to worst.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum CheckVerdict {
    Passed,
    /// A check passes, and its range still covers the former version.
    AwaitsRange(String),
    /// The samples of a check are still those of the former version.
    AwaitsSamples(String),
    NotKnown(String),
    /// A check fails, and has not failed more often than it may.
    Tolerated(String),
    Regression(String),
}

/// Returns the time from the beginning of a soak to the first evaluation of a check.
pub(crate) fn after(check: &PlannedCheck) -> Duration {
    check.after.unwrap_or_default().try_into().unwrap_or_default()
}

impl Checks {
    /// `results` are the results that the soak has had before a pause, or in another executor.
    pub(crate) fn new(planned: Vec<PlannedCheck>, results: Vec<CheckResult>) -> Self {
        let watched = planned.into_iter().map(WatchedCheck::new).collect();
        Self { watched, results, news: CheckNews::None }
    }

    /// Returns the number of checks.
    pub(super) fn len(&self) -> usize {
        self.watched.len()
    }

    /// Returns the checks that have begun once a soak has lasted for `elapsed`.
    pub(crate) fn due(&self, elapsed: Duration) -> Vec<DueCheck> {
        let mut due = Vec::new();
        for (position, check) in self.watched.iter().enumerate() {
            if after(&check.planned) <= elapsed {
                let has_failed = self.result_of(check).is_some_and(|result| result.failures > 0);
                let needs_sample_age = has_failed || !check.has_new_samples;
                due.push(DueCheck { position, elapsed, needs_sample_age });
            }
        }
        due
    }

    /// Returns a warning about the checks that have never had a value, for a soak that has passed.
    pub(super) fn warning(&self) -> Option<String> {
        let without_value = self.results.iter().filter(|result| !result.has_had_value);
        let names: Vec<_> = without_value.map(|result| result.name.as_str()).collect();
        if names.is_empty() {
            return None;
        }
        Some(format!(
            "check {} has passed without ever having a value, because of `onNoData: pass`; make \
             sure that its metric exists, and that its range covers several scrapes",
            names.join(", ")
        ))
    }

    /// Records the results of the checks that have begun, and returns the worst verdict.
    pub(super) fn take(&mut self, evaluations: &[CheckEvaluation]) -> CheckVerdict {
        let worst = evaluations.iter().map(|evaluation| self.take_one(evaluation)).max();
        self.results.sort_by_key(|result| {
            self.watched.iter().position(|check| check.planned.name == result.name)
        });
        worst.unwrap_or(CheckVerdict::Passed)
    }

    fn take_one(&mut self, evaluation: &CheckEvaluation) -> CheckVerdict {
        let position = evaluation.due.position;
        let former = self.result_of(&self.watched[position]).cloned().unwrap_or_default();
        let mut result = CheckResult {
            failures: former.failures,
            last_failure: former.last_failure,
            // Earlier releases have stored only the value.
            has_had_value: former.has_had_value || former.value.is_some(),
            ..evaluation.result.clone()
        };
        let verdict = self.watched[position].judge(evaluation, &mut result);

        if result.failures != former.failures {
            self.news = CheckNews::Failure;
        } else if result.state != former.state {
            self.news = self.news.max(CheckNews::State);
        }

        self.results.retain(|other| other.name != result.name);
        self.results.push(result);
        verdict
    }

    fn result_of(&self, check: &WatchedCheck) -> Option<&CheckResult> {
        self.results.iter().find(|result| result.name == check.planned.name)
    }
}

impl WatchedCheck {
    fn new(planned: PlannedCheck) -> Self {
        let after = after(&planned);
        let window = Selectors::of(&planned.query).window(after).unwrap_or(after);
        Self { planned, window, has_new_samples: false }
    }

    /// Brings the result up to date with what the evaluation counts for.
    fn judge(&mut self, evaluation: &CheckEvaluation, result: &mut CheckResult) -> CheckVerdict {
        if !matches!(result.state(), CheckState::Passed | CheckState::Failed) {
            return CheckVerdict::NotKnown(result.message.clone());
        }

        let name = &self.planned.name;
        let elapsed = evaluation.due.elapsed;
        match evaluation.sample_age {
            Some(age) if age > elapsed && !self.has_new_samples => {
                result.set_state(CheckState::NoData);
                result.value = None;
                result.message = format!("check {name} still has samples from before the change");
                return CheckVerdict::AwaitsSamples(result.message.clone());
            }
            Some(_) => self.has_new_samples = true,
            // Samples of the former version can still arrive late.
            None => self.has_new_samples |= elapsed > self.window + LOOKBACK,
        }

        result.has_had_value |= result.value.is_some();
        if result.state() == CheckState::Failed {
            self.judge_failure(evaluation.sample_age, result)
        } else if elapsed < self.window {
            let why = format!("the range of check {name} still covers the former version");
            CheckVerdict::AwaitsRange(why)
        } else {
            CheckVerdict::Passed
        }
    }

    /// Counts a failure unless it may rest on a sample that the last one has had.
    fn judge_failure(
        &self,
        sample_age: Option<Duration>,
        result: &mut CheckResult,
    ) -> CheckVerdict {
        let since_last = since_last_failure(result);
        if since_last >= self.window && sample_age.is_none_or(|age| age < since_last) {
            result.failures = result.failures.saturating_add(1);
            result.last_failure = result.time;
        } else if since_last > self.window + LOOKBACK {
            return CheckVerdict::NotKnown(format!("{}, and gets no new samples", result.message));
        }

        let CheckResult { message, failures, .. } = &*result;
        let tolerated = self.planned.max_failures;
        if *failures <= tolerated {
            let why = format!("{message} (failure {failures}; it tolerates {tolerated})");
            CheckVerdict::Tolerated(why)
        } else if *failures == 1 {
            CheckVerdict::Regression(message.clone())
        } else {
            CheckVerdict::Regression(format!("{message} (it has failed {failures} times)"))
        }
    }
}

/// Returns the longest duration if the check has not failed before.
fn since_last_failure(result: &CheckResult) -> Duration {
    let Some((now, last_failure)) = time_of(result.time).zip(time_of(result.last_failure)) else {
        return Duration::MAX;
    };
    // The clock of the executor that has counted the last failure may be ahead.
    now.duration_since(last_failure).unwrap_or_default()
}

fn time_of(time: Option<prost_types::Timestamp>) -> Option<SystemTime> {
    time?.try_into().ok()
}
