//! Requests that the proxy has received.

use bytes::Bytes;
use http::{HeaderName, Method};
use tokio::time::Instant;

/// One recorded request.
#[derive(Debug, Clone)]
pub struct Seen {
    /// Its method.
    pub method: Method,
    /// Its path, without the query.
    pub path: String,
    /// Its query, empty if there is none.
    pub query: String,
    /// Its body.
    pub body: Bytes,
    /// All its headers.
    pub headers: http::HeaderMap,
    /// Its `authorization` header, empty if there is none.
    pub authorization: String,
    /// Its `traceparent` header, empty if there is none.
    pub traceparent: String,
    /// Time at which the whole request had arrived.
    pub at: Instant,
}

impl Seen {
    pub(super) fn new(head: http::request::Parts, body: Bytes) -> Self {
        let mut seen = Self {
            method: head.method,
            path: head.uri.path().to_owned(),
            query: head.uri.query().unwrap_or_default().to_owned(),
            body,
            headers: head.headers,
            authorization: String::new(),
            traceparent: String::new(),
            at: Instant::now(),
        };

        seen.authorization = seen.header(&http::header::AUTHORIZATION).to_owned();
        seen.traceparent = seen.header(&HeaderName::from_static("traceparent")).to_owned();
        seen
    }

    /// Returns the value of a header, or an empty string.
    pub(crate) fn header(&self, name: &HeaderName) -> &str {
        self.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
    }

    /// Reports whether it is a server-side apply to a path that ends with `end`.
    pub fn is_apply_of(&self, end: &str) -> bool {
        self.method == Method::PATCH && self.path.ends_with(end)
    }

    /// Reports whether it could have changed something. Asking who the user is, or what they may
    /// do, takes a POST but stores nothing.
    pub fn is_write(&self) -> bool {
        self.method != Method::GET && !self.path.contains("/selfsubject")
    }

    /// Reports whether it reads or writes the Lease with which an executor locks a design.
    pub fn is_about_a_lock(&self) -> bool {
        let Some((_, rest)) = self.path.split_once("/leases") else { return false };
        let is_named_so = || String::from_utf8_lossy(&self.body).contains(r#""name":"switchyard-"#);
        rest.starts_with("/switchyard-") || self.method == Method::POST && is_named_so()
    }

    /// Reports whether it is a watch.
    pub fn is_watch(&self) -> bool {
        self.query.split('&').any(|part| matches!(part, "watch=1" | "watch=true"))
    }

    /// Reports whether it is a discovery request.
    pub fn is_discovery(&self) -> bool {
        let depth = self.path.trim_matches('/').split('/').count();
        self.method == Method::GET
            && (self.path.starts_with("/apis") && depth <= 3
                || self.path.starts_with("/api") && depth <= 2)
    }
}
