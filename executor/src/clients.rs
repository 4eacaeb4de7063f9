//! Clients of adapters, helm, Prometheus and webhooks, and what they share with the client of API
//! servers.

pub(crate) mod adapter;
pub(crate) mod addresses;
mod endpoint;
mod handshake;
pub(crate) mod helm;
pub(crate) mod prometheus;
mod server_list;
pub(crate) mod user_agent;
pub(crate) mod webhook;
