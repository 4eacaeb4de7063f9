//! Log filter: applies `--log`, and limits the exporter to one warning of each kind per minute.
//!
//! While a collector is down, the exporter logs every lost batch, which can be one every few
//! seconds. Other events are not limited, and one kind of warning does not suppress another.

use std::{
    collections::HashMap,
    sync::Mutex,
    time::{Duration, Instant},
};

use tracing::{
    Event, Level, Metadata, Subscriber, level_filters::LevelFilter, subscriber::Interest,
};
use tracing_subscriber::{
    EnvFilter,
    layer::{Context, Filter},
    registry::LookupSpan,
};

const INTERVAL: Duration = Duration::from_secs(60);

pub(super) struct Quiet {
    inner: EnvFilter,
    /// Time of the last warning by kind, which is the event's name in the SDK: a closed set.
    last: Mutex<HashMap<&'static str, Instant>>,
}

impl Quiet {
    pub(super) fn new(inner: EnvFilter) -> Self {
        Self { inner, last: Mutex::default() }
    }

    /// Reports whether a warning of this kind may be logged now. If so, records the time.
    fn may_warn(&self, kind: &'static str, now: Instant) -> bool {
        let mut last = self.last.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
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

impl<S: Subscriber + for<'span> LookupSpan<'span>> Filter<S> for Quiet {
    fn enabled(&self, metadata: &Metadata<'_>, context: &Context<'_, S>) -> bool {
        Filter::enabled(&self.inner, metadata, context)
    }

    fn callsite_enabled(&self, metadata: &'static Metadata<'static>) -> Interest {
        Filter::<S>::callsite_enabled(&self.inner, metadata)
    }

    fn event_enabled(&self, event: &Event<'_>, context: &Context<'_, S>) -> bool {
        Filter::event_enabled(&self.inner, event, context)
            && (!is_warning(event.metadata())
                || self.may_warn(event.metadata().name(), Instant::now()))
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Filter::<S>::max_level_hint(&self.inner)
    }

    fn on_new_span(
        &self,
        attributes: &tracing::span::Attributes<'_>,
        id: &tracing::span::Id,
        context: Context<'_, S>,
    ) {
        Filter::on_new_span(&self.inner, attributes, id, context);
    }

    fn on_record(
        &self,
        id: &tracing::span::Id,
        values: &tracing::span::Record<'_>,
        context: Context<'_, S>,
    ) {
        Filter::on_record(&self.inner, id, values, context);
    }

    fn on_enter(&self, id: &tracing::span::Id, context: Context<'_, S>) {
        Filter::on_enter(&self.inner, id, context);
    }

    fn on_exit(&self, id: &tracing::span::Id, context: Context<'_, S>) {
        Filter::on_exit(&self.inner, id, context);
    }

    fn on_close(&self, id: tracing::span::Id, context: Context<'_, S>) {
        Filter::on_close(&self.inner, id, context);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_exporter_complains_once_a_minute() {
        let quiet = Quiet::new(EnvFilter::new("info"));
        let start = Instant::now();
        assert!(quiet.may_warn("lost", start));
        assert!(!quiet.may_warn("lost", start + Duration::from_secs(59)));
        assert!(quiet.may_warn("lost", start + Duration::from_secs(60)));
    }

    /// Lost spans are reported whatever else the SDK logs.
    #[test]
    fn one_kind_of_complaint_does_not_silence_another() {
        let quiet = Quiet::new(EnvFilter::new("info"));
        let start = Instant::now();
        assert!(quiet.may_warn("lost", start));
        assert!(quiet.may_warn("late", start));
    }
}
