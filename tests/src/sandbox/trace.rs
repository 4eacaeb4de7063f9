//! Traces, with queries for tests.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    time::Duration,
};

use anyhow::Context as _;
use base64::{Engine as _, prelude::BASE64_STANDARD};
use serde_json::Value;

mod otlp;
mod wire;

/// The spans of one trace, earliest first.
#[derive(Debug, Clone, Default)]
pub struct Trace {
    /// The spans.
    pub spans: Vec<Span>,
}

/// One span.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Span {
    /// Id of the trace, in hex.
    pub trace_id: String,
    /// Id of the span, in hex.
    pub id: String,
    /// Id of the parent span, in hex. The parent need not be in the trace.
    pub parent: Option<String>,
    /// `service.name` of the program that sent it.
    pub service: String,
    /// The span's name.
    pub name: String,
    /// Start, in nanoseconds since 1970.
    pub start: u64,
    /// End, in nanoseconds since 1970.
    pub end: u64,
    /// The attributes. Numbers and booleans are JSON text.
    pub attributes: BTreeMap<String, String>,
    /// The types of the attributes' values, named as in OTLP's JSON: `stringValue`, `intValue`, …
    pub kinds: BTreeMap<String, String>,
    /// The message, if the span's status is an error.
    pub error: Option<String>,
    /// Links to other spans.
    pub links: Vec<Link>,
    /// Events during the span, such as log lines.
    pub events: Vec<SpanEvent>,
}

/// A link to a span, usually of another trace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Link {
    /// Id of the trace, in hex.
    pub trace_id: String,
    /// Id of the span, in hex.
    pub span_id: String,
}

/// An event during a span.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SpanEvent {
    /// The event's name.
    pub name: String,
    /// The attributes, in the form of [`Span::attributes`].
    pub attributes: BTreeMap<String, String>,
}

impl Span {
    /// Returns the duration of the span.
    pub fn duration(&self) -> Duration {
        Duration::from_nanos(self.end.saturating_sub(self.start))
    }

    /// Returns an attribute.
    pub fn attribute(&self, key: &str) -> Option<&str> {
        self.attributes.get(key).map(String::as_str)
    }
}

impl Trace {
    /// Parses the response of `/api/v3/traces/{id}`.
    pub(crate) fn parse(text: &str) -> anyhow::Result<Self> {
        let mut spans = Vec::new();
        // A large trace comes as several successive documents.
        for response in serde_json::Deserializer::from_str(text).into_iter::<wire::TraceResponse>()
        {
            let wire::TraceResponse { result } =
                response.context("failed to parse Jaeger's answer")?;
            for resource in result.resource_spans {
                let attributes = map(resource.resource.attributes);
                let service = attributes.get("service.name").cloned().unwrap_or_default();
                let wires = resource.scope_spans.into_iter().flat_map(|scope| scope.spans);
                spans.extend(wires.map(|span| Span::from_wire(span, &service)));
            }
        }
        spans.sort_by_key(|span| span.start);
        Ok(Self { spans })
    }

    /// Returns the spans with this name.
    pub fn named<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Span> {
        self.spans.iter().filter(move |span| span.name == name)
    }

    /// Returns the spans of this service.
    pub fn of<'a>(&'a self, service: &'a str) -> impl Iterator<Item = &'a Span> {
        self.spans.iter().filter(move |span| span.service == service)
    }

    /// Returns the names of the services in the trace.
    pub fn services(&self) -> BTreeSet<&str> {
        self.spans.iter().map(|span| span.service.as_str()).collect()
    }

    /// Returns the children of a span.
    pub fn children<'a>(&'a self, id: &'a str) -> impl Iterator<Item = &'a Span> {
        self.spans.iter().filter(move |span| span.parent.as_deref() == Some(id))
    }

    /// Returns the spans whose parent is not in the trace.
    pub fn roots(&self) -> impl Iterator<Item = &Span> {
        let ids: BTreeSet<&str> = self.spans.iter().map(|span| span.id.as_str()).collect();
        self.spans
            .iter()
            .filter(move |span| span.parent.as_deref().is_none_or(|parent| !ids.contains(parent)))
    }

    /// Reports whether `span` is a descendant of `ancestor`.
    pub fn is_below(&self, span: &Span, ancestor: &Span) -> bool {
        let mut at = span;
        // Bounded, in case the parents form a cycle.
        for _ in 0..self.spans.len() {
            let Some(parent) = at.parent.as_deref() else { return false };
            if parent == ancestor.id {
                return true;
            }
            let Some(next) = self.spans.iter().find(|one| one.id == parent) else { return false };
            at = next;
        }
        false
    }

    /// Returns the trace as a tree of durations, services and names, with children in order of
    /// time.
    pub fn tree(&self) -> String {
        let mut below: BTreeMap<&str, Vec<&Span>> = BTreeMap::new();
        for span in &self.spans {
            below.entry(span.parent.as_deref().unwrap_or_default()).or_default().push(span);
        }
        let mut text = String::new();
        let roots: Vec<&Span> = self.roots().collect();
        // Spans with the lines in front of them. The last one is next.
        let mut todo: Vec<(&Span, String, &str)> =
            roots.into_iter().rev().map(|span| (span, String::new(), "")).collect();
        while let Some((span, indent, branch)) = todo.pop() {
            let error_suffix =
                span.error.as_ref().map_or_else(String::new, |error| format!("  !! {error}"));
            let duration = format!("{:.1?}", span.duration());
            writeln!(
                text,
                "{duration:>9}  {indent}{branch}{}: {}{error_suffix}",
                span.service, span.name
            )
            .ok();
            let children = below.remove(span.id.as_str()).unwrap_or_default();
            let indent = match branch {
                "" => indent,
                "└ " => indent + "  ",
                _ => indent + "│ ",
            };
            let last = children.len().saturating_sub(1);
            todo.extend(children.into_iter().enumerate().rev().map(|(index, child)| {
                (child, indent.clone(), if index == last { "└ " } else { "├ " })
            }));
        }
        text
    }
}

impl Span {
    fn from_wire(span: wire::Span, service: &str) -> Self {
        let links = span.links.into_iter();
        let events = span.events.into_iter();
        let failed = match &span.status.code {
            Value::String(code) => code == "STATUS_CODE_ERROR",
            code => *code == 2,
        };
        Self {
            trace_id: hex_id(&span.trace_id),
            id: hex_id(&span.span_id),
            parent: Some(hex_id(&span.parent_span_id)).filter(|id| !id.is_empty()),
            service: service.to_owned(),
            name: span.name,
            start: nanos(&span.start_time_unix_nano),
            end: nanos(&span.end_time_unix_nano),
            kinds: kinds(&span.attributes),
            attributes: map(span.attributes),
            error: failed.then_some(span.status.message),
            links: links
                .map(|l| Link { trace_id: hex_id(&l.trace_id), span_id: hex_id(&l.span_id) })
                .collect(),
            events: events
                .map(|e| SpanEvent { name: e.name, attributes: map(e.attributes) })
                .collect(),
        }
    }
}

/// Returns an id in hex. OTLP's JSON has ids in hex, protobuf's own JSON in base64; Jaeger's
/// version decides which one is used.
fn hex_id(id: &str) -> String {
    let is_hex = matches!(id.len(), 0 | 16 | 32) && id.chars().all(|c| c.is_ascii_hexdigit());
    match BASE64_STANDARD.decode(id) {
        Ok(bytes) if !is_hex => hex::encode(bytes),
        _ => id.to_lowercase(),
    }
}

fn nanos(value: &Value) -> u64 {
    value.as_u64().or_else(|| value.as_str()?.parse().ok()).unwrap_or_default()
}

fn kinds(attributes: &[wire::KeyValue]) -> BTreeMap<String, String> {
    let kind = |pair: &wire::KeyValue| {
        pair.value.as_object().and_then(|of_type| of_type.keys().next().cloned())
    };
    attributes.iter().map(|pair| (pair.key.clone(), kind(pair).unwrap_or_default())).collect()
}

fn map(attributes: Vec<wire::KeyValue>) -> BTreeMap<String, String> {
    let text = |value: Value| match value {
        // `{"stringValue": "…"}`, `{"intValue": "5"}`, `{"boolValue": true}` …
        Value::Object(of_type) => {
            of_type.into_iter().next().map_or_else(String::new, |(_, value)| match value {
                Value::String(text) => text,
                other => other.to_string(),
            })
        }
        other => other.to_string(),
    };
    attributes.into_iter().map(|pair| (pair.key, text(pair.value))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trace_is_drawn_as_a_tree() {
        let span = |id: &str, parent: &str, name: &str, start: u64| {
            serde_json::json!({
                "traceId": "0af7651916cd43dd8448eb211c80319c",
                "spanId": id,
                "parentSpanId": parent,
                "name": name,
                "startTimeUnixNano": start.to_string(),
                "endTimeUnixNano": (start + 1_500_000).to_string(),
                "status": if name == "c" {
                    serde_json::json!({"code": 2, "message": "no"})
                } else { Value::from(()) },
            })
        };
        let mut spans = vec![
            span("00000000000000a1", "00000000000000ff", "a", 1),
            span("00000000000000b1", "00000000000000a1", "b", 2),
            span("00000000000000c1", "00000000000000b1", "c", 3),
            span("00000000000000d1", "00000000000000a1", "d", 4),
        ];
        spans.iter_mut().for_each(|span| {
            let map = span.as_object_mut().unwrap();
            map.retain(|_, value| !value.is_null());
        });
        let resource = serde_json::json!({
            "attributes": [{"key": "service.name", "value": {"stringValue": "s"}}],
        });
        let response = serde_json::json!({"result": {"resourceSpans": [
            {"resource": resource, "scopeSpans": [{"spans": spans}]}
        ]}});
        let trace = Trace::parse(&response.to_string()).unwrap();
        let expected =
            "    1.5ms  s: a\n    1.5ms  ├ s: b\n    1.5ms  │ └ s: c  !! no\n    1.5ms  └ s: d\n";
        assert_eq!(trace.tree(), expected);
        assert!(trace.is_below(&trace.spans[2], &trace.spans[0]));
        assert!(!trace.is_below(&trace.spans[3], &trace.spans[1]));
    }
}
