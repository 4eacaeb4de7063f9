//! The JSON reader alone, for its target in `planner/fuzz`. Not part of the API.

use super::{Limits, Node, Text, json};
use crate::{budget::Budget, problem::Problem};

/// Reads JSON, without falling back to YAML.
pub fn json(text: &str) -> (Option<Node<'_>>, Vec<Problem>) {
    json::read(Text::new(text), &Limits::default(), &Budget::unlimited())
}
