//! The manual in `docs`: its examples, its generated pages, its names and its site. `readme` has
//! the examples for the services.

mod examples;
mod layout;
mod names;
mod reference;
mod rules;
