//! Reads JSON and YAML into a tree of values with positions.
//!
//! Designs and registries are both read with this module. The tree borrows from the text where it
//! can, keeps numbers and the order of keys as they were written, and stores the byte offset of
//! every value. Line and column are computed only for reported problems. Reading is iterative and
//! bounded by [`Limits`], so that a hostile document costs little.

mod block;
mod build;
mod cause;
mod dialect;
pub mod form;
pub mod fuzz;
mod json;
pub mod lenient;
mod limits;
mod path;
mod scalar;
mod stream;
mod tree;
mod write;
mod yaml;

pub(crate) use crate::text::Place;
pub use crate::text::{At, Text};
pub(crate) use cause::{false_space, is_false_space};
pub use limits::Limits;
pub(crate) use path::LazyPath;
pub use path::Path;
pub use scalar::written;
pub(crate) use stream::Stream;
pub use tree::{Entry, Map, Node, Value};
pub(crate) use write::entries_to_json;
#[cfg(test)]
pub(crate) use write::map_to_json;
pub use write::to_json;
pub use yaml::Format;

use crate::{
    budget::Budget,
    problem::{Problem, ProblemCode},
};

/// A value that may have been meant differently from how it was read.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Doubt {
    /// The position.
    pub at: At,
    /// The path.
    pub field: String,
    /// How it was read, and what to do.
    pub message: String,
}

/// Reads JSON or YAML that the operator supplies. It is not charged to any budget.
pub fn read<'t>(text: Text<'t>, limits: &Limits) -> (Option<Node<'t>>, Vec<Problem>) {
    let (node, problems, _) = read_within(text, limits, &Budget::unlimited());
    (node, problems)
}

/// Reads JSON or YAML and draws the memory from `budget`. If the budget is spent, the result is
/// meaningless.
///
/// A text that starts like JSON is read as JSON, and if that fails as YAML, because `{a: b}` is
/// YAML too. If both fail, the problem of the JSON reader is returned, because the text was most
/// likely meant to be JSON. Problems that leave the tree usable, such as duplicate keys, are
/// returned with it, so that they can be reported together with problems of the design.
///
/// A text that starts like JSON but is YAML comes with a doubt at the position of the first JSON
/// error: a missing comma can join two values into one string.
pub(crate) fn read_within<'t>(
    text: Text<'t>,
    limits: &Limits,
    budget: &Budget,
) -> (Option<Node<'t>>, Vec<Problem>, Option<Doubt>) {
    if text.len() > limits.bytes {
        let message = format!(
            "the document has {} bytes; the limit is {}. Split the design, or raise the planner's \
             limit",
            text.len(),
            limits.bytes
        );
        return (
            None,
            vec![Problem::new(ProblemCode::LimitExceeded, "", At::START, message)],
            None,
        );
    }

    let taken = budget.taken();
    if !text.looks_like_json() {
        if let Some(node) = block::read(text, limits, budget) {
            return (Some(node), Vec::new(), None);
        }
        budget.back_to(taken);

        let (node, problems) = yaml::read(text, yaml::Dialect::Design, limits, budget);
        return (node, problems, None);
    }

    match json::read(text, limits, budget) {
        (None, problems)
            if problems.iter().all(|problem| {
                problem.code == ProblemCode::Syntax && !json::is_comment(text.as_str(), problem.at)
            }) =>
        {
            budget.back_to(taken);
            match yaml::read(text, yaml::Dialect::Design, limits, budget) {
                (None, _) => (None, problems, None),
                (read, others) => {
                    let doubt =
                        problems.into_iter().next_back().map(|problem| not_json(text, problem));
                    (read, others, doubt)
                }
            }
        }
        (node, problems) => (node, problems, None),
    }
}

/// Reads the documents of a file as kubectl does, with the differences of its format. Positions
/// count from `start`.
pub fn read_as_kubectl(
    text: &str,
    start: usize,
    format: Format,
) -> Result<Vec<Node<'static>>, Vec<Problem>> {
    let moved = |at: At| At::new(start + at.offset());
    let limits = Limits::for_bytes(text.len().max(Limits::default().bytes));
    let mut stream = Stream { format, ..Stream::default() };
    let read = stream.read_all(text, &limits, &Budget::of_document(text.len()));
    stream.into_owned(read, &moved)
}

fn not_json(text: Text<'_>, Problem { at, field, message, .. }: Problem) -> Doubt {
    let place = text.places().find(at);
    let message =
        format!("starts like JSON but was read as YAML, because it is {} ({place})", message.text);
    Doubt { at, field, message }
}

#[cfg(test)]
mod tests;
