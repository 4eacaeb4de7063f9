//! Tests of planning and of the planner as a service.
//!
//! They share one binary, since cargo links each binary by itself and runs one after the other. The
//! files beside this folder need a process of their own, because they change or measure the whole
//! process.
#![expect(clippy::unwrap_used, reason = "in a test a panic is the report")]

#[path = "../common/archives.rs"]
mod build;
#[path = "../common/mod.rs"]
mod common;

mod archives;
mod corpus;
mod default_registrant;
mod designs;
mod embedded;
mod laws;
mod manifests;
mod objects;
mod order;
mod part;
mod program;
mod registry;
mod service;
mod values;
