//! Spans of work that outlasts a process. Their ids are chosen in advance, so that any process can
//! add children to them, and whichever sees the end exports them with their real times.

use std::{
    cell::Cell,
    sync::{OnceLock, mpsc},
    thread,
    time::SystemTime,
};

use opentelemetry::{
    Context, KeyValue,
    trace::{
        Link, Span as _, SpanBuilder, SpanContext, SpanId, Status, TraceContextExt as _,
        TraceFlags, TraceId, TraceState, Tracer as _, TracerProvider as _,
    },
};
use opentelemetry_sdk::trace::{
    IdGenerator, RandomIdGenerator, SdkTracer, SdkTracerProvider, SpanData,
};
use tracing::Span;
use tracing_opentelemetry::OpenTelemetrySpanExt as _;

/// The attribute of a span that is not exported.
const HIDDEN: &str = "switchyard.hidden";

/// Set if this process exports spans.
static EXPORT: OnceLock<PastExport> = OnceLock::new();

thread_local! {
    /// The ids of the span that is being started.
    static CHOSEN: Cell<Option<(TraceId, SpanId)>> = const { Cell::new(None) };
}

struct PastExport {
    tracer: SdkTracer,
    flush: mpsc::SyncSender<()>,
}

/// Where a span is in its trace.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Position {
    /// Id of the trace.
    pub trace: TraceId,
    /// Id of the span.
    pub span: SpanId,
    /// Whether the trace is recorded. For a root, the sampler can still decide against that.
    pub is_sampled: bool,
}

/// A span that has ended.
pub struct PastSpan {
    /// Its position.
    pub position: Position,
    /// `None` for the root of a trace.
    pub parent: Option<SpanId>,
    /// Its name.
    pub name: String,
    /// When it began.
    pub start: SystemTime,
    /// When it ended.
    pub end: SystemTime,
    /// Its attributes.
    pub attributes: Vec<KeyValue>,
    /// Why it is an error; `None` if it is none.
    pub error: Option<String>,
    /// A span of another trace that it links to.
    pub link: Option<Position>,
}

impl Position {
    /// Returns `None` if `traceparent` is empty or malformed.
    pub fn parse(traceparent: &str) -> Option<Self> {
        let mut parts = traceparent.split('-').skip(1);
        let trace = TraceId::from_hex(parts.next()?).ok()?;
        let span = SpanId::from_hex(parts.next()?).ok()?;
        let flags = TraceFlags::new(u8::from_str_radix(parts.next()?, 16).ok()?);
        Some(Self { trace, span, is_sampled: flags.is_sampled() })
    }

    /// Returns the `traceparent` of the span's children.
    pub fn traceparent(self) -> String {
        super::context::spelled(&self.context())
    }

    fn context(self) -> SpanContext {
        let flags = TraceFlags::default().with_sampled(self.is_sampled);
        SpanContext::new(self.trace, self.span, flags, false, TraceState::NONE)
    }
}

/// Gives a span the ids that were chosen for it, and random ones to all others.
#[derive(Debug, Default)]
pub(super) struct ChosenIds(RandomIdGenerator);

impl IdGenerator for ChosenIds {
    fn new_trace_id(&self) -> TraceId {
        CHOSEN.get().map_or_else(|| self.0.new_trace_id(), |(trace, _)| trace)
    }

    fn new_span_id(&self) -> SpanId {
        CHOSEN.get().map_or_else(|| self.0.new_span_id(), |(_, span)| span)
    }
}

fn start_at<T>(position: Position, start: impl FnOnce() -> T) -> T {
    CHOSEN.set(Some((position.trace, position.span)));
    let started = start();
    CHOSEN.set(None);
    started
}

/// Lets [`export`] use the provider, which must have [`ChosenIds`].
pub(super) fn enable(provider: &SdkTracerProvider) {
    let tracer = provider.tracer("switchyard");
    let provider = provider.clone();
    let (flush, requests) = mpsc::sync_channel(1);

    // A flush blocks. On a thread of the runtime, it would delay the exit while the collector is
    // down. Without the thread, the spans go with the next batch.
    let flushing = move || requests.into_iter().for_each(|()| _ = provider.force_flush());
    thread::Builder::new().name("span flush".into()).spawn(flushing).ok();
    EXPORT.get_or_init(|| PastExport { tracer, flush });
}

/// Exports spans without waiting for the next batch, since no other process will if this one is
/// killed. `spans` is not read if nothing is exported.
pub fn export(spans: impl Iterator<Item = PastSpan>) {
    let Some(PastExport { tracer, flush }) = EXPORT.get() else { return };

    for past in spans.filter(|past| past.position.is_sampled) {
        let parent = past.parent.map_or_else(Context::new, |span| {
            Context::new().with_remote_span_context(Position { span, ..past.position }.context())
        });
        let builder = SpanBuilder::from_name(past.name)
            .with_start_time(past.start)
            .with_attributes(past.attributes)
            .with_links(Vec::from_iter(past.link.map(|link| Link::with_context(link.context()))));

        let mut span = start_at(past.position, || tracer.build_with_context(builder, &parent));
        if let Some(error) = past.error {
            span.set_status(Status::error(error));
        }
        span.end_with_timestamp(past.end);
    }

    // If the channel is full, a flush is due anyway.
    flush.try_send(()).ok();
}

/// Has `span` stand in for the [`PastSpan`] that will have this position: its children and log
/// lines belong to that, and it is not exported itself. Must be called before `span` is entered,
/// and after it has got a parent in that trace, unless it is the root.
pub fn stand_in(span: &Span, position: Position) {
    start_at(position, || span.context());
    hide(span);
}

/// Keeps a span out of the traces, with all its children. Its log lines stay. Must be called before
/// `span` is entered.
pub(crate) fn leave_out(span: &Span) {
    let ids = RandomIdGenerator::default();
    let parent = Position { trace: ids.new_trace_id(), span: ids.new_span_id(), is_sampled: false };
    span.set_parent(Context::new().with_remote_span_context(parent.context())).ok();

    // Some samplers ignore the parent.
    hide(span);
}

fn hide(span: &Span) {
    span.set_attribute(HIDDEN, true);
}

pub(super) fn is_hidden(span: &SpanData) -> bool {
    span.attributes.iter().any(|attribute| attribute.key.as_str() == HIDDEN)
}
