//! Converts spans from OTLP's protobuf.

use std::collections::BTreeMap;

use opentelemetry_proto::tonic::{
    common::v1::{KeyValue, any_value::Value},
    trace::v1::{self as otlp, status::StatusCode},
};

use super::{Link, Span, SpanEvent, Trace};

impl Trace {
    /// Converts spans as an OTLP receiver gets them.
    pub fn from_otlp(resources: Vec<otlp::ResourceSpans>) -> Self {
        let mut spans = Vec::new();
        for batch in resources {
            let service = texts(batch.resource.unwrap_or_default().attributes)
                .remove("service.name")
                .unwrap_or_default();
            let received = batch.scope_spans.into_iter().flat_map(|scope| scope.spans);
            spans.extend(received.map(|span| convert(span, &service)));
        }
        spans.sort_by_key(|span| span.start);
        Self { spans }
    }
}

fn convert(span: otlp::Span, service: &str) -> Span {
    let kinds = span
        .attributes
        .iter()
        .map(|pair| (pair.key.clone(), kind_and_text(pair).0.to_owned()))
        .collect();
    let link = |link: otlp::span::Link| Link {
        trace_id: hex::encode(link.trace_id),
        span_id: hex::encode(link.span_id),
    };
    let event = |event: otlp::span::Event| SpanEvent {
        name: event.name,
        attributes: texts(event.attributes),
    };
    Span {
        trace_id: hex::encode(span.trace_id),
        id: hex::encode(span.span_id),
        parent: Some(hex::encode(span.parent_span_id)).filter(|id| !id.is_empty()),
        service: service.to_owned(),
        name: span.name,
        start: span.start_time_unix_nano,
        end: span.end_time_unix_nano,
        attributes: texts(span.attributes),
        kinds,
        error: span
            .status
            .filter(|status| status.code() == StatusCode::Error)
            .map(|status| status.message),
        links: span.links.into_iter().map(link).collect(),
        events: span.events.into_iter().map(event).collect(),
    }
}

fn texts(attributes: Vec<KeyValue>) -> BTreeMap<String, String> {
    attributes.iter().map(|pair| (pair.key.clone(), kind_and_text(pair).1)).collect()
}

/// Returns the type of an attribute's value, named as in OTLP's JSON, and the value as text.
fn kind_and_text(pair: &KeyValue) -> (&'static str, String) {
    match pair.value.as_ref().and_then(|any| any.value.as_ref()) {
        Some(Value::StringValue(text)) => ("stringValue", text.clone()),
        Some(Value::IntValue(number)) => ("intValue", number.to_string()),
        Some(Value::BoolValue(truth)) => ("boolValue", truth.to_string()),
        Some(Value::DoubleValue(number)) => ("doubleValue", number.to_string()),
        Some(Value::ArrayValue(array)) => ("arrayValue", format!("{:?}", array.values)),
        other => ("", format!("{other:?}")),
    }
}
