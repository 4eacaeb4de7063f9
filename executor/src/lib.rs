//! The executor: receives a plan, applies it to the selected clusters, and streams each component's
//! result as it happens, followed by a summary.
//!
//! `ARCHITECTURE.md` says how the modules work together.

// The compiler proves that the future of a step is `Send` by descending into each call it awaits.
#![recursion_limit = "256"]

mod actions;
mod api;
mod clients;
mod engine;
#[cfg(test)]
mod exhaustive;
mod kubernetes;
mod mask;
mod pauses;
mod plan;
mod policy;
mod rollout;
mod run;
mod store;
mod telemetry;
mod wire;

/// What a test needs to replace the connections to API servers. It is not part of the API.
pub mod transport {
    pub use crate::{
        api::server::run_with_connector,
        kubernetes::client::connector::{Connector, Stream},
    };
}

pub use crate::{
    api::{
        config::RunLock,
        embedded,
        flags::Flags,
        server::{run, run_with_planner},
    },
    clients::adapter::allow::AddressPattern,
    policy::proof,
};
