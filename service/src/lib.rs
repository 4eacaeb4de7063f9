//! Code that the planner and the executor share: configuration, TLS, authentication, telemetry,
//! health, reflection, signals, drain and the details of gRPC errors.
//!
//! Each program calls [`program::main`] with a `run` function, which adds its services to a
//! [`serve::Server`]. The server does for every call what both programs need (one span, panics
//! turned into errors, refusals while draining), so that services do not have to.

mod accept;
pub mod address_pattern;
pub mod attributes;
pub mod auth;
pub mod budget;
pub mod checks;
pub mod ciphertext;
pub mod cluster;
pub mod config;
mod connection;
pub mod dial;
pub mod digest;
pub mod dns_name;
pub mod encoding;
pub mod file;
mod greeting;
mod guard;
pub mod helm;
pub mod http1;
pub mod http_client;
pub mod http_url;
pub mod in_use;
pub mod instruments;
pub mod listen;
pub mod message;
pub mod metrics;
pub mod peers;
mod places;
pub mod program;
pub mod received;
pub mod removed_apis;
pub mod revisions;
pub mod rollout;
pub mod rpc;
pub mod serve;
pub mod shutdown;
pub mod spelling;
pub mod status;
pub mod telemetry;
pub mod text;
pub mod tls;
pub mod trace;
mod web;

pub use shutdown::Shutdown;

/// The version of this release. The command, the planner and the executor work together only if
/// their versions are equal.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
