//! The manual in `docs`: its examples, its generated pages, its names and its site. `readme` has
//! the examples for the services.

mod examples;
mod failure_table;
mod layout;
mod links;
mod names;
mod readme;
mod reference;
mod rules;
