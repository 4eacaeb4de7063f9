//! Points in time as pages show them.

use std::time::{Duration, SystemTime};

use crate::view::names::date_and_time;

/// A point in time, exactly and in words. Both are empty if it is not known.
#[derive(Default)]
pub(super) struct Moment {
    pub(super) exact: String,
    pub(super) words: String,
}

impl Moment {
    /// Takes a time that counts from 1970.
    pub(super) fn of(time: Option<Duration>) -> Self {
        let Some(time) = time else { return Self::default() };
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        Self { exact: date_and_time(time), words: ago(now.saturating_sub(time)) }
    }
}

/// Has no seconds, so that a page does not change each time it is asked for.
fn ago(elapsed: Duration) -> String {
    match elapsed.as_secs() / 60 {
        0 => "just now".into(),
        minutes @ 1..60 => format!("{minutes} min ago"),
        minutes @ 60..2_880 => format!("{} h ago", minutes / 60),
        minutes => format!("{} days ago", minutes / 1_440),
    }
}
