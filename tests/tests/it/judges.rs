//! The product beside independent references: older API servers, policies and webhooks, narrow
//! permissions, kubectl for designs of all kinds, and a model of the rules for random designs.

mod kinds;
mod large;
mod model;
mod policies;
mod random;
mod rights;
mod user_agent;
mod versions;
mod webhook;
