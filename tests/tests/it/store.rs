//! Executors with a store: what callers see of runs, and runs that outlive their executor.
//!
//! The executors are separate processes, and the databases and API servers are real. A proxy before
//! each API server holds a request, so that a run is at a known point when its executor or its
//! database is disturbed.

mod calls;
mod database;
mod disturbed;
mod psql;
mod resumed;
mod secrets;
mod stage;
mod takeover;
