//! A stage of a fleet, before the number of its clusters is known.

use std::time::Duration;

use switchyard_proto::v1;

/// The soak of a stage whose checks need no time. Checks are evaluated only in a soak.
const LEAST_SOAK_WITH_CHECKS: Duration = Duration::from_secs(1);

pub(super) struct Stage {
    /// All that does not depend on the clusters.
    pub(super) settings: v1::PlannedStage,
    pub(super) at_once: Amount,
    pub(super) max_failures: Amount,
    pub(super) checks: Vec<StageCheck>,
}

pub(super) struct StageCheck {
    pub(super) settings: v1::PlannedCheck,
    /// Time until it has begun, and its ranges no longer cover the former version.
    pub(super) least_soak: Duration,
    /// Keys of the labels that its query names.
    pub(super) labels: Vec<String>,
}

/// A number of clusters.
#[derive(Clone, Copy)]
pub(super) enum Amount {
    Number(u32),
    Percent(u32),
}

impl Amount {
    pub(super) fn parse(text: &str) -> Option<Self> {
        match text.strip_suffix('%') {
            Some(percent) => {
                percent.parse().ok().filter(|percent| *percent <= 100).map(Self::Percent)
            }
            None => text.parse().ok().map(Self::Number),
        }
    }

    /// Rounds down, since both amounts of a stage limit the harm that a bad version can do.
    pub(super) fn of(self, all: u32) -> u32 {
        match self {
            Self::Number(number) => number.min(all),
            Self::Percent(percent) => all.saturating_mul(percent) / 100,
        }
    }
}

impl Stage {
    pub(super) fn with(&self, clusters: Vec<String>) -> v1::PlannedStage {
        let all = u32::try_from(clusters.len()).unwrap_or(u32::MAX);
        let at_once = self.at_once.of(all).max(1);
        let max_failures = self.max_failures.of(all);
        let checks = self.checks.iter().map(|check| check.settings.clone()).collect();
        v1::PlannedStage {
            clusters,
            at_once,
            max_failures,
            soak: self.soak(),
            checks,
            ..self.settings.clone()
        }
    }

    /// Returns a soak that does not end before every check can pass.
    fn soak(&self) -> Option<prost_types::Duration> {
        let Some(of_checks) = self.checks.iter().map(|check| check.least_soak).max() else {
            return self.settings.soak;
        };
        let written =
            Duration::try_from(self.settings.soak.unwrap_or_default()).unwrap_or_default();
        written.max(of_checks).max(LEAST_SOAK_WITH_CHECKS).try_into().ok()
    }
}
