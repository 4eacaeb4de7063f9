//! Hostile requests against the executor in a separate process. Whatever a request of n bytes
//! contains, the process takes at most 64 MB and 30 n more memory, and the next caller is served
//! meanwhile.
//!
//! This is a separate test program, which cargo runs after the others. It keeps both cores busy for
//! seconds, so in parallel with other tests these would time out.

#![expect(clippy::unwrap_used, reason = "in a test a panic is the report")]

mod intake;
mod runs;
mod victim;
mod wire;
