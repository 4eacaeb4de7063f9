//! The executor's direct path, tested against faults that break deployment engines in practice.
//!
//! The executor is the real one behind real gRPC, and the API servers are real. A proxy between
//! them injects the faults that a real API server cannot be made to show.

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
mod stage;
mod streams;
mod unchanged;
mod watches;
