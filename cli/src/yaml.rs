//! Reads and writes YAML for the command's own purposes. What is wrong with a manifest is left for
//! the planner to report.

use serde_json::Value;
pub(crate) use switchyard_planner::document::lenient::parts;
use switchyard_planner::document::{Limits, lenient};

use crate::limits::MAX_BYTES;

/// Returns one document; `None` if it is empty or has a mistake.
pub(crate) fn read(part: &str) -> Option<Value> {
    lenient::value(part, &Limits::for_bytes(MAX_BYTES)).filter(|value| !value.is_null())
}

/// Returns the documents of a file that can be read.
pub(crate) fn documents(content: &[u8]) -> Vec<Value> {
    parts(str::from_utf8(content).unwrap_or_default()).filter_map(read).collect()
}

/// Writes a value as YAML, or else as JSON, which is YAML too.
pub(crate) fn write(value: &Value) -> String {
    serde_saphyr::to_string(value).unwrap_or_else(|_| format!("{value:#}\n"))
}
