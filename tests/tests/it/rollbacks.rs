//! Rollbacks of a failed run. `command::revisions` tests rollbacks to an earlier revision.

mod on_failure;
mod other_writers;
mod reports;
mod reverted_objects;
