//! The manual in `docs`: its examples, its generated pages, and its size. `readme` has the examples
//! for the services.

mod examples;
mod layout;
mod reference;
mod rules;
