//! Log filter that limits the exporter to one warning of each kind per minute.
//!
//! While a collector is down, the exporter logs every lost batch, which can be one every few
//! seconds. Other events are not limited, and one kind of warning does not suppress another.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use tracing::{Event, Level, Metadata, level_filters::LevelFilter, subscriber::Interest};
use tracing_subscriber::layer::{Context, Filter};

const INTERVAL: Duration = Duration::from_secs(60);

/// Limits the exporter's warnings, and passes all other events. Combine it with the filter of
/// `--log`.
#[derive(Default)]
pub(super) struct Quiet {
    /// Time of the last warning by kind, which is the event's name in the SDK: a closed set.
    last: Mutex<HashMap<&'static str, Instant>>,
}

impl Quiet {
    /// Reports whether a warning of this kind may be logged now. If so, records the time.
    fn may_warn(&self, kind: &'static str, now: Instant) -> bool {
        let mut last = self.last.lock();
        if last.get(kind).is_some_and(|last| now.duration_since(*last) < INTERVAL) {
            return false;
        }
        last.insert(kind, now);
        true
    }
}

/// Reports whether this is a warning or an error of the exporter or of the SDK.
fn is_warning(metadata: &Metadata<'_>) -> bool {
    metadata.target().starts_with("opentelemetry") && *metadata.level() <= Level::WARN
}

impl<S> Filter<S> for Quiet {
    fn enabled(&self, _: &Metadata<'_>, _: &Context<'_, S>) -> bool {
        true
    }

    fn event_enabled(&self, event: &Event<'_>, _: &Context<'_, S>) -> bool {
        !is_warning(event.metadata()) || self.may_warn(event.metadata().name(), Instant::now())
    }

    // Without a hint, the combined filter would have none, and disabled levels would cost time.
    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::TRACE)
    }

    fn callsite_enabled(&self, _: &'static Metadata<'static>) -> Interest {
        Interest::always()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_exporter_complains_once_a_minute() {
        let quiet = Quiet::default();
        let start = Instant::now();
        assert!(quiet.may_warn("lost", start));
        assert!(!quiet.may_warn("lost", start + Duration::from_secs(59)));
        assert!(quiet.may_warn("lost", start + Duration::from_secs(60)));
    }

    /// Lost spans are reported whatever else the SDK logs.
    #[test]
    fn one_kind_of_complaint_does_not_silence_another() {
        let quiet = Quiet::default();
        let start = Instant::now();
        assert!(quiet.may_warn("lost", start));
        assert!(quiet.may_warn("late", start));
    }
}
