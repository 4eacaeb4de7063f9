//! The single readers, for the targets in `planner/fuzz`. Not part of the API.

use super::{Limits, Node, Text, block, json, yaml};
use crate::{budget::Budget, problem::Problem};

/// Reads JSON, without falling back to YAML.
pub fn json(text: &str) -> (Option<Node<'_>>, Vec<Problem>) {
    json::read(Text::new(text), &Limits::default(), &Budget::unlimited())
}

/// Reads YAML with the fast reader.
pub fn block(text: &str) -> Option<Node<'_>> {
    block::read(Text::new(text), &Limits::default(), &Budget::unlimited())
}

/// Reads YAML with the general reader.
pub fn yaml(text: &str) -> (Option<Node<'_>>, Vec<Problem>) {
    yaml::read(Text::new(text), yaml::Dialect::Design, &Limits::default(), &Budget::unlimited())
}
