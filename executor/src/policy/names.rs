//! Shortens lists of names for messages.

use std::fmt::Display;

use itertools::Itertools as _;

/// Lists at most `most` names and counts the rest, as in `a, b and 3 more`.
pub(crate) fn first_names(mut names: impl ExactSizeIterator<Item: Display>, most: usize) -> String {
    let first = names.by_ref().take(most).join(", ");
    match names.len() {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}
