//! The executor's direct path, tested against faults that break deployment engines in practice.
//!
//! The executor is the real one behind real gRPC, and a proxy before each cluster injects the
//! faults. Tests of lost, late and refused responses and of timeouts have scripted clusters, mostly
//! with paused time. Those of apply, managed fields and deletion have real API servers.

#![expect(clippy::unwrap_used, reason = "a panic is how a test reports")]

mod apply;
mod clusters;
mod compare_plan;
mod contents;
mod discovery;
mod drain;
mod expectations;
mod gone;
mod left_over;
mod locks;
mod ownership;
mod plugins;
mod private;
mod reasons;
mod record;
mod removal;
mod requests;
mod responses;
mod roll_back;
mod runs;
mod secrets;
mod streams;
mod unchanged;
mod watches;
