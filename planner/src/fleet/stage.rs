//! A stage of a fleet, before the number of its clusters is known.

use switchyard_proto::v1;

pub(super) struct Stage {
    /// All that does not depend on the clusters.
    pub(super) settings: v1::PlannedStage,
    pub(super) at_once: Amount,
    pub(super) max_failures: Amount,
}

/// A number of clusters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Amount {
    Number(u32),
    Percent(u32),
}

impl Amount {
    pub(super) fn parse(text: &str) -> Option<Self> {
        match text.strip_suffix('%') {
            Some(percent) => percent.parse().ok().filter(|it| *it <= 100).map(Self::Percent),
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
        v1::PlannedStage { clusters, at_once, max_failures, ..self.settings.clone() }
    }
}
