//! The limits of the command.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Size of all input together. Without it, a wrong pipe or device would fill the memory.
pub(crate) const MAX_BYTES: usize = 256 * 1024 * 1024;

/// Memory that the executor in this process may take for a plan. A server's default is too small
/// for the most objects that an input may have, and the command has no flag to raise it.
pub(crate) const MAX_PLAN_BYTES: usize = 16 * MAX_BYTES;

/// Raises the limit of open files, which is 256 in a shell of macOS. Each cluster takes a socket,
/// and each text of `--set` a pipe.
pub(crate) fn allow_more_files() {
    const WANTED: u64 = 10_240;
    let limit = getrlimit(Resource::Nofile);
    if limit.current.is_some_and(|current| current < WANTED) {
        let current = Some(limit.maximum.unwrap_or(WANTED).min(WANTED));
        // If that fails, a command that needs more files reports it.
        setrlimit(Resource::Nofile, Rlimit { current, ..limit }).ok();
    }
}
