//! Reads the documents of a YAML text for a quick look at them. A document with a mistake is left
//! for planning to report.

use serde_json::Value;

use super::{Limits, Text, read, to_json};

/// Splits a text before each line that starts a document.
pub fn parts(text: &str) -> impl Iterator<Item = &str> {
    let is_marker = |at: &usize| text.as_bytes().get(at + 3).is_none_or(u8::is_ascii_whitespace);
    let starts =
        memchr::memmem::find_iter(text.as_bytes(), "\n---").map(|at| at + 1).filter(is_marker);
    let mut start = 0;
    starts.chain([text.len()]).map(move |end| &text[std::mem::replace(&mut start, end)..end])
}

/// Returns one document, which is null if it is empty. Returns `None` if it has a mistake.
pub fn value(part: &str, limits: &Limits) -> Option<Value> {
    let (node, problems) = read(Text::new(part), limits);
    match node {
        _ if !problems.is_empty() => None,
        Some(node) => serde_json::from_str(&to_json(&node)).ok(),
        None => Some(Value::Null),
    }
}

/// Returns one document as JSON; `None` if it is empty or has a mistake.
pub(crate) fn json(part: &str, limits: &Limits) -> Option<String> {
    let (node, problems) = read(Text::new(part), limits);
    node.filter(|node| problems.is_empty() && !node.is_null()).as_ref().map(to_json)
}
