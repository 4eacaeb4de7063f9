//! Objects, values and notes as a whole, for `render` and `get`.

use itertools::Itertools as _;
use serde_json::{Value, json};

use super::{json, style::escape};
use crate::yaml;

/// Returns one object or the values of a chart. In YAML, each object starts a document.
pub(crate) fn object(value: &Value, is_json: bool) -> String {
    if is_json { json::value(value) } else { format!("---\n{}", yaml::write(value)) }
}

pub(crate) fn values(values: &Value, is_json: bool) -> String {
    if is_json { json::value(values) } else { yaml::write(values) }
}

pub(crate) fn notes(notes: &str, is_json: bool) -> String {
    if is_json {
        return json::value(&Value::from(notes));
    }
    notes.lines().map(escape_except_tabs).join("\n")
}

fn escape_except_tabs(line: &str) -> String {
    line.split('\t').map(escape).join("\t")
}

/// Returns an object that some clusters get. In YAML, a comment names the clusters, unless all
/// clusters get the object.
pub(crate) fn for_clusters(
    object: &Value,
    clusters: &[String],
    are_all: bool,
    is_json: bool,
) -> String {
    if is_json {
        json::value(&json!({"clusters": clusters, "object": object}))
    } else if are_all {
        self::object(object, false)
    } else {
        format!("---\n# Clusters: {}\n{}", escape(&clusters.join(", ")), yaml::write(object))
    }
}
