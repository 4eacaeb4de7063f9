//! Propagates traces between processes with W3C `traceparent`.

use std::borrow::Cow;

use http::{HeaderMap, HeaderValue};
use opentelemetry::{
    Context,
    propagation::TextMapPropagator,
    trace::{SpanContext, TraceContextExt},
};
use opentelemetry_http::HeaderExtractor;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use tonic::metadata::MetadataMap;
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt;

const TRACEPARENT: &str = "traceparent";
const TRACESTATE: &str = "tracestate";

/// Makes `span` continue the trace in `metadata`, if there is one. Must be called before `span` is
/// entered.
pub fn set_parent_from_metadata(span: &Span, metadata: &MetadataMap) {
    set_parent(span, metadata.as_ref());
}

/// Makes `span` continue the trace in a plan's `traceparent`. Must be called before `span` is
/// entered.
///
/// If `traceparent` is malformed or empty, `span` keeps its parent, or starts a new trace. If this
/// process does not export spans, the trace is marked as not sampled: a planner that does not
/// export spans cannot decide that for others.
pub fn set_parent_from_plan(span: &Span, traceparent: &str) {
    let traceparent =
        if super::exports() { Cow::Borrowed(traceparent) } else { with_flags(traceparent, "00") };
    let mut headers = HeaderMap::with_capacity(1);
    if let Ok(value) = HeaderValue::from_str(&traceparent) {
        headers.insert(TRACEPARENT, value);
    }
    set_parent(span, &headers);
}

/// Returns the `traceparent` for a plan, so that its executor continues the current span.
/// `metadata` is that of the Plan call, which decides whether the trace is sampled. If it does not,
/// and this process does not export spans, the trace is marked as sampled, which leaves the
/// decision to the executor.
pub fn traceparent_for_plan(metadata: &MetadataMap) -> Option<String> {
    let traceparent = traceparent_of(&Span::current())?;
    let decided = super::exports() || parent(metadata.as_ref()).is_some();
    Some(if decided { traceparent } else { with_flags(&traceparent, "01").into_owned() })
}

/// Replaces the flags of a `traceparent`. Returns a malformed one unchanged.
fn with_flags<'a>(traceparent: &'a str, flags: &str) -> Cow<'a, str> {
    match traceparent.rsplit_once('-') {
        Some((rest, _)) if is_well_formed(traceparent) => format!("{rest}-{flags}").into(),
        _ => traceparent.into(),
    }
}

/// Returns the `traceparent` with which another program can continue `span`, or `None` if `span` is
/// not traced.
pub fn traceparent_of(span: &Span) -> Option<String> {
    span_context(span).map(|context| spelled(&context))
}

/// Formats a span context as `traceparent` (W3C Trace Context, version 00).
pub(super) fn spelled(context: &SpanContext) -> String {
    let flags = context.trace_flags().to_u8();
    format!("00-{}-{}-{flags:02x}", context.trace_id(), context.span_id())
}

/// Position of a span in its trace. Other spans can link to it, even after it has ended.
pub struct Place(SpanContext);

/// Returns the position of `span`, or `None` if it is not traced.
pub fn place_of(span: &Span) -> Option<Place> {
    if span.is_disabled() { None } else { span_context(span).map(Place) }
}

impl Place {
    /// Adds a link from `span` to this position.
    pub fn link(&self, span: &Span) {
        span.add_link(self.0.clone());
    }
}

/// Returns the trace id of `span`: 32 hex digits. Also available if nothing is exported.
pub fn trace_id_of(span: &Span) -> Option<String> {
    span_context(span).map(|context| context.trace_id().to_string())
}

/// Adds `traceparent` and `tracestate` to the headers of an outgoing call, so that the call
/// continues `span`, or the current span if `span` is disabled.
pub fn inject(span: &Span, headers: &mut HeaderMap) {
    let context =
        if span.is_disabled() { span_context(&Span::current()) } else { span_context(span) };
    let Some(context) = context else { return };
    let traceparent = HeaderValue::from_str(&spelled(&context)).expect("hex digits and dashes");
    headers.insert(TRACEPARENT, traceparent);
    let tracestate = context.trace_state().header();
    if !tracestate.is_empty()
        && let Ok(tracestate) = HeaderValue::from_str(&tracestate)
    {
        headers.insert(TRACESTATE, tracestate);
    }
}

/// Like [`inject`], for the current span.
pub fn inject_current(headers: &mut HeaderMap) {
    inject(&Span::current(), headers);
}

/// Adds `traceparent` and `tracestate` to the metadata of an outgoing gRPC call, so that the call
/// continues `span`.
pub fn inject_metadata(span: &Span, metadata: &mut MetadataMap) {
    inject(span, metadata.as_mut());
}

/// Makes `span` continue the trace in `headers`. Returns `false` if there is none.
pub(crate) fn set_parent(span: &Span, headers: &HeaderMap) -> bool {
    let Some(parent) = parent(headers) else { return false };
    // Fails for a span that is not traced, which needs no parent, and for one that was already
    // entered, which callers must not pass.
    let _ = span.set_parent(parent);
    true
}

/// Returns the parent context in `headers`, if it is valid.
fn parent(headers: &HeaderMap) -> Option<Context> {
    let named = headers.get(TRACEPARENT)?.to_str().ok()?;
    if !is_well_formed(named) {
        return None;
    }
    // With an empty context instead of the current one, so that an invalid header never results in
    // an unrelated parent.
    let context = TraceContextPropagator::new()
        .extract_with_context(&Context::new(), &HeaderExtractor(headers));
    context.span().span_context().is_valid().then_some(context)
}

/// Checks lengths and digits. The propagator does not: it accepts `00-1-1-1`.
fn is_well_formed(traceparent: &str) -> bool {
    let digits = |part: &str, length| {
        part.len() == length
            && part.bytes().all(|byte| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte))
    };
    let parts: Vec<&str> = traceparent.splitn(5, '-').collect();
    match parts.as_slice() {
        [version, trace, span, flags, rest @ ..] => {
            digits(version, 2)
                && *version != "ff"
                && digits(trace, 32)
                && digits(span, 16)
                && digits(flags, 2)
                // Only versions after 00 may have additional parts.
                && (rest.is_empty() || *version != "00")
        }
        _ => false,
    }
}

fn span_context(span: &Span) -> Option<SpanContext> {
    let context = span.context().span().span_context().clone();
    context.is_valid().then_some(context)
}

#[cfg(test)]
mod tests {
    use super::{is_well_formed, with_flags};

    #[test]
    fn only_flags_are_replaced() {
        let traceparent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
        assert_eq!(
            with_flags(traceparent, "00"),
            "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-00"
        );
        for odd in ["", "nonsense", "00-1-1-01"] {
            assert_eq!(with_flags(odd, "00"), odd);
        }
    }

    #[test]
    fn only_whole_traceparents_are_taken() {
        assert!(is_well_formed("00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"));
        assert!(is_well_formed("cc-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01-more"));
        for bad in [
            "",
            "00",
            "00-1-1-01",
            "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331",
            "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01-more",
            "00-0AF7651916CD43DD8448EB211C80319C-b7ad6b7169203331-01",
            "ff-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
            "00-+af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
        ] {
            assert!(!is_well_formed(bad), "{bad}");
        }
    }
}
