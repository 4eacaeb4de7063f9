//! The ID that links the span of a request to the API server's audit log.

use http::{HeaderMap, HeaderValue};
use tracing::Span;

use crate::telemetry::attributes;

/// Records the audit ID in the span when it is dropped. So a request that is abandoned before its
/// response, and that the API server may still carry out, can be found in the audit log too.
pub(super) struct AuditId<'a> {
    span: &'a Span,
    /// `None` if there is nothing to record.
    id: Option<String>,
}

impl<'a> AuditId<'a> {
    /// Puts a new ID into the headers of a request. If the span is disabled, the API server
    /// generates the ID.
    pub(super) fn assign(span: &'a Span, headers: &mut HeaderMap) -> Self {
        if span.is_disabled() {
            return Self { span, id: None };
        }
        let id = uuid::Uuid::new_v4().to_string();
        headers.insert("audit-id", HeaderValue::from_str(&id).expect("a uuid is ASCII"));
        Self { span, id: Some(id) }
    }

    /// Drops the ID of a request that was not sent, since no audit log has it.
    pub(super) fn discard(mut self) {
        self.id = None;
    }
}

impl Drop for AuditId<'_> {
    fn drop(&mut self) {
        if let Some(id) = &self.id {
            self.span.record(attributes::AUDIT_ID, id.as_str());
        }
    }
}
