//! The manual in `docs` and the README: their examples, generated pages, names and links.

mod examples;
mod failure_table;
mod layout;
mod links;
mod names;
mod readme;
mod reference;
mod rules;
