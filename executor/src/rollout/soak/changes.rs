//! Limits how often a soak commits a change of its state. A query that fails now and then must not
//! fill the rollout's log.

use std::time::{Duration, Instant};

use crate::rollout::checks::CheckNews;

/// Number of changes that are committed at once, and the pause between further ones.
const PROMPT_CHANGES: u32 = 10;
const PAUSE: Duration = Duration::from_secs(60);

/// The changes that one executor has committed.
#[derive(Default)]
pub(crate) struct SoakChanges {
    count: u32,
    last: Option<Instant>,
}

impl SoakChanges {
    /// Reports whether a change may be committed now, and counts it. A failure of a check never
    /// waits, since another executor has to go on with its number.
    pub(crate) fn admit(&mut self, news: CheckNews, now: Instant) -> bool {
        let is_admitted = self.count < PROMPT_CHANGES
            || self.last.is_none_or(|last| now - last >= PAUSE)
            || news == CheckNews::Failure;
        if is_admitted {
            self.count += 1;
            self.last = Some(now);
        }
        is_admitted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_the_first_changes_one_a_minute_is_committed_and_every_failure() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut changes = SoakChanges::default();

        let admitted = (0..200).filter(|seconds| changes.admit(CheckNews::State, at(*seconds)));

        assert_eq!(Vec::from_iter(admitted), [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 69, 129, 189]);
        assert!(changes.admit(CheckNews::Failure, at(200)));
    }
}
