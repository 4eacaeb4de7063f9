//! Tests of a server behind real gRPC.
//!
//! They share one binary, since cargo links each binary by itself and runs one after the other. The
//! files beside this folder need a process of their own, because they change or measure the whole
//! process.
#![expect(clippy::unwrap_used, reason = "in a test a panic is the report")]

#[path = "../support/mod.rs"]
mod support;

mod auth;
mod calls;
mod command_line;
mod connections;
mod drain;
mod export;
mod program;
mod tls;
mod web;
