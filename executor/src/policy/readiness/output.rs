//! What is new in a container's log, and how much of it a run shows.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::SystemTime,
};

use super::log::stamped;

/// Output that is shown of one Job or hook on one cluster, and of a whole run, in bytes. A run
/// keeps its events in memory and in its store.
pub(crate) const MOST_OF_OBJECT: usize = 256 * 1024;
pub(crate) const MOST_OF_RUN: usize = 8 * 1024 * 1024;
/// What an event costs besides its lines, in bytes.
const EVENT: usize = 256;

/// The place up to which a log has been read: the time of its newest line.
#[derive(Clone, Copy, Default)]
pub(crate) struct LogPosition(Option<SystemTime>);

impl LogPosition {
    /// Returns the query parameter that asks for the rest of the log. The parameter takes whole
    /// seconds, so the response repeats some lines.
    pub(crate) fn query(self) -> String {
        self.0
            .map(|time| format!("&sinceTime={}", humantime::format_rfc3339_seconds(time)))
            .unwrap_or_default()
    }

    /// Returns the new lines of a log, without their timestamps, and moves the position past these
    /// lines. `has_ended` says that the log is whole, and that nothing will be added to it.
    pub(crate) fn advance(&mut self, log: &str, has_ended: bool) -> String {
        let last_read = self.0;
        let mut new = String::new();
        // Otherwise a last line without its end has been cut, perhaps in the middle of a secret
        // that could then not be masked.
        let whole = log.split_inclusive('\n').filter(|line| has_ended || line.ends_with('\n'));
        for (time, line) in whole.filter_map(stamped).filter(|(time, _)| Some(*time) > last_read) {
            // Standard output and standard error may overtake each other.
            self.0 = self.0.max(Some(time));
            new += line;
            if !line.ends_with('\n') {
                new.push('\n');
            }
        }
        new
    }
}

/// The bytes of output that have been shown.
#[derive(Default)]
pub(crate) struct OutputByteCount(AtomicUsize);

impl OutputByteCount {
    /// Counts the lines of one event, and returns how many of them stay within `most`.
    pub(crate) fn admit(&self, lines: &[String], most: usize) -> usize {
        self.0.fetch_add(EVENT, Ordering::Relaxed);
        let fitting = lines.iter().take_while(|line| {
            self.0.fetch_add(line.len() + 1, Ordering::Relaxed) + line.len() < most
        });
        fitting.count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_is_new_once() {
        let log = [
            "2026-01-01T01:00:00.000000002+01:00 out\n",
            "2026-01-01T01:00:00.000000001+01:00 err\n",
            "2026-01-01T01:00:00.000000003+01:00 \n",
            "2026-01-01T01:00:01.500000000+01:00 last words\n",
        ];
        let mut position = LogPosition::default();
        assert_eq!(
            (position.query(), position.advance(&log[..2].concat(), false)),
            (String::new(), "out\nerr\n".into())
        );
        assert_eq!(position.query(), "&sinceTime=2026-01-01T00:00:00Z");
        assert_eq!(position.advance(log.concat().trim_end_matches("rds\n"), false), "\n");
        assert_eq!(position.advance(log.concat().trim_end(), true), "last words\n");
        assert_eq!(position.advance(&log.concat(), true), "");
    }

    #[test]
    fn nothing_is_shown_beyond_the_limit() {
        let lines = vec!["x".repeat(99); 5];
        let shown = OutputByteCount::default();
        assert_eq!([0; 3].map(|_| shown.admit(&lines, 2 * EVENT + 750)), [5, 2, 0]);
    }
}
