//! Clients of adapters, helm and Prometheus, and what they share with the client of API servers.

pub(crate) mod adapter;
pub(crate) mod addresses;
pub(crate) mod helm;
pub(crate) mod prometheus;
pub(crate) mod user_agent;
