//! The helpers that the tests of all features share.

#![expect(clippy::unwrap_used, reason = "in a test a panic is the report")]

pub mod api;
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
pub mod stage;
pub mod team;
pub mod user;
pub mod wait;
