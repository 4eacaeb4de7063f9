//! Reads YAML that comes from a chart. No budget counts this work, so its cost must stay in
//! proportion to the size of the text.

use serde_json::Value;

use crate::document::{Limits, lenient};

/// Largest document that is read, in bytes. helm has the same limit for a file.
const LARGEST: usize = 5 << 20;

fn limits(part: &str) -> Limits {
    Limits {
        aliased_values: 2 * part.len(),
        expanded_bytes: 20 * part.len(),
        ..Limits::for_bytes(LARGEST)
    }
}

/// Returns one document, which is null if it is empty. Returns `None` if it cannot be read.
pub(super) fn value(part: &str) -> Option<Value> {
    (part.len() <= LARGEST).then(|| lenient::value(part, &limits(part)))?
}

/// Returns one document as JSON; `None` if it is empty or cannot be read.
pub(super) fn json(part: &str) -> Option<String> {
    lenient::json(part, &limits(part))
}

/// Returns the documents of a file, each as a text.
pub(super) fn parts(content: &[u8]) -> impl Iterator<Item = &str> {
    lenient::parts(str::from_utf8(content).unwrap_or_default())
}
