//! Clients of adapters and helm, and what they share with the client of API servers.

pub(crate) mod adapter;
pub(crate) mod addresses;
pub(crate) mod helm;
pub(crate) mod user_agent;
