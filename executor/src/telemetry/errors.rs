//! Which spans are errors, and so red in Jaeger.
//!
//! A request without a success is often part of one: a 404 proves that an object is new, and a 429
//! is followed by another attempt. So its span stays open, with the time of its end, until it is
//! known whether the work that sent it has failed.

use std::cell::Cell;

use switchyard_service::{attributes as common, status::capped};
use tracing::Span;

/// Longest text of a log line or a span, in bytes.
pub(crate) const LONGEST: usize = 1024;

tokio::task_local! {
    static LAST: Cell<Option<Span>>;
}

/// Runs `work`, and returns the span of its last call if that did not succeed.
pub(crate) async fn with_last_call<T>(work: impl Future<Output = T>) -> (T, Option<Span>) {
    LAST.scope(Cell::new(None), async { (work.await, LAST.with(Cell::take)) }).await
}

/// Notes that a call which can decide the current work has ended. `error` is the type of its error,
/// if it has one.
pub(crate) fn call_ended(span: &Span, error: Option<&str>) {
    span.record(common::ERROR_TYPE, error);
    // A span ends when it was last left, however long it is kept.
    span.in_scope(|| ());
    LAST.try_with(|last| last.set(error.map(|_| span.clone()))).ok();
}

/// Marks a span as an error.
pub(crate) fn mark(span: &Span, message: &str) {
    span.record(common::OTEL_STATUS_CODE, "error");
    span.record(common::OTEL_STATUS_DESCRIPTION, capped(message, LONGEST));
}
