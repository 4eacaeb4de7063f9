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
#[doc(hidden)]
pub mod checks;
#[doc(hidden)]
pub mod ciphertext;
#[doc(hidden)]
pub mod cluster;
pub mod config;
mod connection;
#[doc(hidden)]
pub mod dial;
#[doc(hidden)]
pub mod encoding;
#[doc(hidden)]
pub mod file;
mod greeting;
mod guard;
#[doc(hidden)]
pub mod http1;
#[doc(hidden)]
pub mod instruments;
pub mod listen;
pub mod metrics;
pub mod peers;
mod places;
pub mod program;
pub mod received;
#[doc(hidden)]
pub mod removed_apis;
#[doc(hidden)]
pub mod rollout;
pub mod rpc;
pub mod serve;
pub mod shutdown;
pub mod status;
pub mod telemetry;
#[doc(hidden)]
pub mod text;
pub mod tls;
pub mod trace;
mod web;
pub mod wording;

pub use shutdown::Shutdown;

/// The version of this release. The command, the planner and the executor work together only if
/// their versions are equal.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
