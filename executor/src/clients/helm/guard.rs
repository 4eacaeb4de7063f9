//! Limits helm's memory and files, and ends helm together with the executor, however the executor
//! ends.
//!
//! Each system has `command`, which returns the command to spawn, and `started`, whose result is
//! kept until helm has ended. Helm gets a process group of its own, so that signals from a terminal
//! do not reach it: the executor decides how it ends.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(any(test, not(target_os = "linux")))]
mod posix;

use std::process::ExitCode;

#[cfg(target_os = "linux")]
use self::linux as system;
#[cfg(not(target_os = "linux"))]
use self::posix as system;
pub(super) use self::system::{command, started};

/// Limits of one helm process, in bytes.
#[derive(Clone, Copy)]
pub(super) struct ProcessLimits {
    /// Memory for its data.
    pub(super) memory: u64,
    /// Size of each file that it writes.
    pub(super) file: u64,
}

/// Becomes helm if this process was started for that, and then only returns if that fails. Must be
/// called first in `main`.
pub fn become_helm() -> Option<ExitCode> {
    system::become_helm()
}
