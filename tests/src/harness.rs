//! The fixtures and helpers that the tests of all features share. Unlike the rest of this library,
//! which the demo and the benchmarks use too, they panic instead of returning errors.
//!
//! There is one fixture for each way to drive Switchyard:
//!
//! - [`Testbed`](testbed::Testbed): an executor in the test's process.
//! - [`Services`](services::Services): the planner and the executor as processes.
//! - [`User`](user::User): the command in a shell. A [`Team`](team::Team) is a user with a
//!   namespace.
//!
//! A test reads and changes a cluster with a [`ClusterApi`](api::ClusterApi), and waits with
//! [`eventually`](wait::eventually).

#![expect(clippy::unwrap_used, reason = "in a test a panic is the report")]

pub mod api;
pub mod chart_server;
pub mod clusters;
pub mod console;
pub mod control_planes;
pub mod controllers;
pub mod design;
pub mod manifests;
pub mod metrics;
pub mod objects;
pub mod outcomes;
pub mod random;
pub mod recordings;
pub mod repository;
pub mod request;
pub mod rollouts;
pub mod seeds;
pub mod serve;
pub mod services;
pub mod team;
pub mod testbed;
pub mod user;
pub mod wait;
