//! The checks of one cluster in its soak: which have begun, and how often each has failed.
//! [`response`] judges a single query.

pub(crate) mod response;

use std::time::{Duration, SystemTime};

use switchyard_proto::v1::{CheckResult, CheckState, PlannedCheck};
use switchyard_service::checks::Query;

/// Time that a query may wait for its turn at a shared Prometheus, and time that it may then take.
pub(crate) const QUEUE_LIMIT: Duration = Duration::from_secs(20);
pub(crate) const QUERY_LIMIT: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct Checks {
    planned: Vec<PlannedCheck>,
    /// The latest result of each check that has one, in the order of the checks.
    pub(crate) results: Vec<CheckResult>,
    /// Whether a result has a new state or a new failure, until somebody resets this.
    pub(crate) has_news: bool,
}

/// What the results of one evaluation say of a cluster, ordered from best to worst.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum CheckVerdict {
    Passed,
    NotKnown(String),
    /// A check fails, and has not failed more often than it may.
    Tolerated(String),
    Regression(String),
}

/// Returns the time from the beginning of a soak to the first evaluation of a check.
pub(crate) fn after(check: &PlannedCheck) -> Duration {
    check.after.unwrap_or_default().try_into().unwrap_or_default()
}

/// Returns the time after a failure in which further failures are not counted. A single spike stays
/// in the range of a query for that long.
fn spike(check: &PlannedCheck) -> Duration {
    let range = Query::parse(&check.query).ok().and_then(|query| query.longest_range);
    range.unwrap_or(Duration::MAX).min(after(check))
}

fn time_of(time: Option<prost_types::Timestamp>) -> Option<SystemTime> {
    time?.try_into().ok()
}

impl Checks {
    /// `results` are the results that the soak has had before a pause, or in another executor.
    pub(crate) fn new(planned: Vec<PlannedCheck>, results: Vec<CheckResult>) -> Self {
        Self { planned, results, has_news: false }
    }

    /// Returns the number of checks.
    pub(super) fn len(&self) -> usize {
        self.planned.len()
    }

    /// Records the results of the checks that have begun, and returns the worst verdict.
    pub(super) fn take(&mut self, results: &[CheckResult]) -> CheckVerdict {
        let worst = results.iter().map(|result| self.take_one(result.clone())).max();
        self.results
            .sort_by_key(|result| self.planned.iter().position(|check| check.name == result.name));
        worst.unwrap_or(CheckVerdict::Passed)
    }

    fn take_one(&mut self, mut result: CheckResult) -> CheckVerdict {
        let check = self
            .planned
            .iter()
            .find(|check| check.name == result.name)
            .expect("only planned checks are evaluated");
        let position =
            self.results.iter().position(|former| former.name == result.name).unwrap_or_else(
                || {
                    self.results.push(CheckResult::default());
                    self.results.len() - 1
                },
            );

        let former = &self.results[position];
        result.failures = former.failures;
        result.last_failure = former.last_failure;
        if result.state() == CheckState::Failed && !is_same_spike(check, &result) {
            result.failures = result.failures.saturating_add(1);
            result.last_failure = result.time;
        }

        if result.state != former.state || result.failures != former.failures {
            self.has_news = true;
        }

        let finding = finding(check, &result);
        self.results[position] = result;
        finding
    }
}

fn is_same_spike(check: &PlannedCheck, result: &CheckResult) -> bool {
    let Some((now, last_failure)) = time_of(result.time).zip(time_of(result.last_failure)) else {
        return false;
    };
    // The clock of the executor that has counted the last failure may be ahead.
    now.duration_since(last_failure).unwrap_or_default() < spike(check)
}

fn finding(check: &PlannedCheck, result: &CheckResult) -> CheckVerdict {
    let CheckResult { message, failures, .. } = result;
    let tolerated = check.max_failures;
    match result.state() {
        CheckState::Passed => CheckVerdict::Passed,
        CheckState::Failed if *failures <= tolerated => CheckVerdict::Tolerated(format!(
            "{message} (failure {failures}; it tolerates {tolerated})"
        )),
        CheckState::Failed if *failures == 1 => CheckVerdict::Regression(message.clone()),
        CheckState::Failed => {
            CheckVerdict::Regression(format!("{message} (it has failed {failures} times)"))
        }
        CheckState::NoData
        | CheckState::Unavailable
        | CheckState::Refused
        | CheckState::Unspecified => CheckVerdict::NotKnown(message.clone()),
    }
}
