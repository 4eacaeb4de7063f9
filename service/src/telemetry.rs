//! Logs and traces. [`init`] sets them up, and the [`Guard`] shuts them down.
//!
//! Traces are configured only by the standard `OTEL_*` variables. Without an endpoint nothing is
//! exported, but trace contexts are still propagated: an incoming `traceparent` is continued, and
//! outgoing calls have one. Outgoing calls are marked as sampled only if the caller's trace is,
//! because API servers create spans for sampled requests, which adds a tenth to the cost of a
//! write.
//!
//! Spans for steps and requests have level DEBUG, because there are many of them. They are created
//! only if they are exported or if `--log` includes them. Creating them takes a fifth of the
//! processor time for a component.

mod context;
mod exporter;
mod fields;
mod line;
pub(crate) mod lines;
pub(crate) mod lost;
pub mod past;
mod quiet;
mod settings;

use std::{
    io::{self, IsTerminal},
    sync::{LazyLock, OnceLock},
    time::Duration,
};

use opentelemetry::{KeyValue, trace::TracerProvider};
use opentelemetry_otlp::SpanExporter;
use opentelemetry_sdk::{
    Resource,
    trace::{Sampler, SdkTracerProvider},
};
use tracing::{Instrument as _, Level, Subscriber, level_filters::LevelFilter};
use tracing_subscriber::{
    EnvFilter, Layer, Registry,
    filter::{FilterExt as _, Targets},
    layer::SubscriberExt,
    registry::LookupSpan,
    util::SubscriberInitExt,
};

use crate::{
    attributes,
    config::{LogFormat, Program, ServeArgs},
};

use self::{exporter::Trouble, line::WithTrace};
pub(crate) use context::set_parent;
pub use context::{
    Place, inject, inject_current, inject_metadata, place_of, set_parent_from_metadata,
    set_parent_from_plan, trace_id_of, traceparent_for_plan, traceparent_of,
};

/// Time limit for exporting the last spans.
const FLUSH_LIMIT: Duration = Duration::from_secs(3);

/// Targets that are left out of traces. The exporter itself uses these libraries, so tracing them
/// would create new spans for every export, without end.
const UNTRACED: [&str; 6] = ["h2", "hyper", "hyper_util", "tonic", "tower", "opentelemetry"];

/// Whether spans are exported. Assumed to be true if [`init`] was not called, as in tests.
static EXPORTS: OnceLock<bool> = OnceLock::new();

/// Id of this process in traces and metrics.
static INSTANCE: LazyLock<uuid::Uuid> = LazyLock::new(uuid::Uuid::new_v4);

fn exports() -> bool {
    EXPORTS.get().copied().unwrap_or(true)
}

/// Owner of the tracer provider. Call [`shutdown`](Self::shutdown) last, however the program ends.
#[must_use = "spans are lost unless it is shut down"]
pub struct Guard {
    provider: SdkTracerProvider,
}

/// Sets up logs and traces for the process. Must be called inside a tokio runtime, which then runs
/// the exporter.
///
/// A process has one subscriber. If there is already one, as in tests, it stays.
pub fn init(program: &Program, args: &ServeArgs) -> Guard {
    let resource = resource(program.name, program.version);
    install(resource, exporter::from_environment(), logs(args.log_format), args.log_filter())
}

/// Runs `work` as one trace of a program that has no log, if the environment names an endpoint.
/// Only warnings about the export go to standard error. Must be called inside a tokio runtime, at
/// most once.
pub async fn trace_command<T>(
    name: &'static str,
    version: &'static str,
    work: impl Future<Output = T>,
) -> T {
    let exporter = exporter::from_environment();
    if matches!(exporter, Ok(None)) {
        return work.await;
    }
    let warnings = EnvFilter::new(concat!("opentelemetry=warn,", module_path!(), "=warn"));
    let guard = install(resource(name, version), exporter, logs(Some(LogFormat::Text)), warnings);
    let span = tracing::info_span!(
        "command",
        { attributes::OTEL_NAME } = name,
        { attributes::OTEL_STATUS_CODE } = tracing::field::Empty,
        { attributes::OTEL_STATUS_DESCRIPTION } = tracing::field::Empty,
    );
    let outcome = work.instrument(span).await;
    guard.shutdown().await;
    outcome
}

/// Within the work of [`trace_command`], names its span, by which Jaeger lists the trace. `error`
/// says why the command has failed.
pub fn describe_command(name: &str, error: Option<&str>) {
    let span = tracing::Span::current();
    // Recording the name has no effect on a span that has started.
    opentelemetry::trace::TraceContextExt::span(
        &tracing_opentelemetry::OpenTelemetrySpanExt::context(&span),
    )
    .update_name(name.to_owned());
    span.record(attributes::OTEL_STATUS_CODE, error.map(|_| "error"));
    span.record(attributes::OTEL_STATUS_DESCRIPTION, error);
}

type Logs = Box<dyn Layer<Registry> + Send + Sync>;

fn install(
    resource: Resource,
    exporter: Result<Option<SpanExporter>, Trouble>,
    logs: Logs,
    filter: EnvFilter,
) -> Guard {
    let (exporter, trouble) = match exporter {
        Ok(exporter) => (exporter, None),
        Err(trouble) => (None, Some(trouble)),
    };
    let exporting = exporter.is_some();
    let provider = SdkTracerProvider::builder()
        .with_resource(resource)
        .with_id_generator(past::ChosenIds::default());
    let provider = match exporter {
        Some(exporter) => provider.with_span_processor(lost::batches(exporter)),
        None => provider.with_sampler(Sampler::ParentBased(Box::new(Sampler::AlwaysOff))),
    };
    let provider = provider.build();

    let logs = logs.with_filter(filter.and(quiet::Quiet::default()));
    EXPORTS.get_or_init(|| exporting);
    let spans = if exporting { Level::DEBUG } else { Level::INFO };
    let installed =
        tracing_subscriber::registry().with(logs).with(layer(&provider, spans)).try_init();
    let unusable = settings::troubles(exporter::read);
    match trouble {
        _ if installed.is_err() => {}
        Some(trouble) => tracing::warn!(%trouble, "traces are not exported"),
        None => tracing::debug!(exporting, "telemetry is set up"),
    }
    if installed.is_ok() && exporting {
        past::enable(&provider);
        for trouble in &unusable {
            tracing::warn!("{trouble}");
        }
    }
    Guard { provider }
}

/// Creates the layer that converts spans to OpenTelemetry, including Switchyard's own spans up to
/// level `spans`. Public for tests, which have their own provider.
pub fn layer<S>(provider: &SdkTracerProvider, spans: Level) -> impl Layer<S> + use<S>
where
    S: Subscriber + for<'span> LookupSpan<'span>,
{
    tracing_opentelemetry::layer()
        .with_tracer(provider.tracer("switchyard"))
        // Thread names and idle times are meaningless for async tasks, and source paths do not help
        // operators.
        .with_threads(false)
        .with_tracked_inactivity(false)
        .with_location(false)
        .with_filter(traced(spans))
}

fn traced(spans: Level) -> Targets {
    Targets::new()
        .with_default(Level::INFO)
        .with_target("switchyard", spans)
        .with_targets(UNTRACED.map(|target| (target, LevelFilter::OFF)))
}

impl Guard {
    /// Exports the remaining spans, writes the remaining log lines, and stops. Exporting takes at
    /// most `FLUSH_LIMIT`.
    pub async fn shutdown(self) {
        let Self { provider } = self;
        // The provider blocks its thread until the exporter is done, and the exporter needs the
        // runtime's threads. On one of these, both would wait for each other until the timeout, and
        // the spans would be lost.
        let flush =
            tokio::task::spawn_blocking(move || provider.shutdown_with_timeout(FLUSH_LIMIT));
        match tokio::time::timeout(FLUSH_LIMIT, flush).await {
            Ok(Ok(Ok(()))) => {}
            Ok(Ok(Err(error))) => tracing::warn!(%error, "the last spans may be lost"),
            Ok(Err(_)) | Err(_) => {
                tracing::warn!("the last spans are lost: exporting them timed out")
            }
        }
        // Blocks until standard error is read, possibly by a task of this same runtime.
        tokio::task::spawn_blocking(lines::flush).await.ok();
    }
}

fn logs(format: Option<LogFormat>) -> Logs {
    let terminal = io::stderr().is_terminal();
    let format = format.unwrap_or(if terminal { LogFormat::Text } else { LogFormat::Json });
    let layer = tracing_subscriber::fmt::layer().with_writer(lines::writer);
    match format {
        LogFormat::Text => {
            let format = tracing_subscriber::fmt::format().with_ansi(terminal);
            layer.with_ansi(terminal).event_format(WithTrace::text(format)).boxed()
        }
        LogFormat::Json => {
            let format = tracing_subscriber::fmt::format().json().flatten_event(true);
            let format = format.with_current_span(true).with_span_list(false);
            layer.event_format(WithTrace::json(format)).fmt_fields(fields::Appended).boxed()
        }
    }
}

pub(crate) fn resource(name: &str, version: &str) -> Resource {
    let unset = |variable| std::env::var_os(variable).is_none_or(|value| value.is_empty());
    let given = |key: &str| {
        std::env::var("OTEL_RESOURCE_ATTRIBUTES").is_ok_and(|list| {
            list.split(',')
                .any(|pair| pair.split_once('=').is_some_and(|(name, _)| name.trim() == key))
        })
    };
    let without_commit = version.split(' ').next().unwrap_or(version);
    // Values set in code override the environment, so only those missing from the environment are
    // set.
    let defaults = [
        (attributes::SERVICE_NAME, unset("OTEL_SERVICE_NAME"), name.to_owned()),
        (attributes::SERVICE_VERSION, true, without_commit.to_owned()),
        (attributes::SERVICE_INSTANCE_ID, true, INSTANCE.to_string()),
    ];
    let defaults = defaults.into_iter().filter(|(key, open, _)| *open && !given(key));
    Resource::builder()
        .with_attributes(defaults.map(|(key, _, value)| KeyValue::new(key, value)))
        .build()
}
