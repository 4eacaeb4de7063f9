//! Reads and writes YAML for the command's own purposes. What is wrong with a manifest is left for
//! the planner to report.

use serde_json::Value;
use switchyard_planner::document::{self, Limits, Text};

use crate::limits::MAX_BYTES;

/// Splits a text before each line that starts a document.
pub(crate) fn parts(text: &str) -> impl Iterator<Item = &str> {
    let is_marker = |at: &usize| text.as_bytes().get(at + 3).is_none_or(u8::is_ascii_whitespace);
    let starts =
        memchr::memmem::find_iter(text.as_bytes(), "\n---").map(|at| at + 1).filter(is_marker);
    let mut start = 0;
    starts.chain([text.len()]).map(move |end| &text[std::mem::replace(&mut start, end)..end])
}

/// Returns one document as JSON; `None` if it is empty or has a mistake.
pub(crate) fn as_json(part: &str) -> Option<String> {
    let (node, problems) = document::read(Text::new(part), &Limits::for_bytes(MAX_BYTES));
    if problems.is_empty() {
        node.filter(|node| !node.is_null()).as_ref().map(document::to_json)
    } else {
        None
    }
}

pub(crate) fn read(part: &str) -> Option<Value> {
    serde_json::from_str(&as_json(part)?).ok()
}

/// Returns the documents of a file that can be read.
pub(crate) fn documents(content: &[u8]) -> Vec<Value> {
    parts(str::from_utf8(content).unwrap_or_default()).filter_map(read).collect()
}

/// Returns all documents of a text, or `None` if one of them has a mistake.
pub(crate) fn all_documents(text: &str) -> Option<Vec<Value>> {
    let mut documents = Vec::new();
    for part in parts(text) {
        let (node, problems) = document::read(Text::new(part), &Limits::for_bytes(MAX_BYTES));
        if !problems.is_empty() {
            return None;
        }

        if let Some(node) = node {
            documents.push(serde_json::from_str(&document::to_json(&node)).ok()?);
        }
    }
    Some(documents)
}

/// Writes a value as YAML, or else as JSON, which is YAML too.
pub(crate) fn write(value: &Value) -> String {
    serde_saphyr::to_string(value).unwrap_or_else(|_| format!("{value:#}\n"))
}
