//! Limits helm's memory and files, and ends helm together with the service, however the service
//! ends.
//!
//! Each system has `command`, which returns the command to spawn, and `started`, whose result is
//! kept until helm has ended. Helm gets a process group of its own, so that signals from a terminal
//! do not reach it: the service decides how it ends.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(any(test, not(target_os = "linux")))]
mod posix;

use std::{io, process::ExitCode, sync::mpsc, thread};

use tokio::{
    process::{Child, Command},
    runtime::Handle,
    sync::oneshot,
};

#[cfg(target_os = "linux")]
use self::linux as system;
#[cfg(not(target_os = "linux"))]
use self::posix as system;
pub(super) use self::system::{command, started};

/// Limits of one helm process. Sizes are in bytes.
#[derive(Clone, Copy)]
pub(super) struct ProcessLimits {
    /// Memory for its data.
    pub(super) memory: u64,
    /// Size of each file that it writes.
    pub(super) file: u64,
    /// How it ends if the service is gone.
    pub(super) ending: Ending,
}

/// The signal that helm gets when the service is gone.
#[derive(Clone, Copy)]
pub(super) enum Ending {
    /// SIGTERM, so that helm can mark a release as failed. A release that stays pending would block
    /// every later install.
    Asked,
    /// SIGKILL, because helm does not interrupt a template for SIGTERM.
    Killed,
}

impl Ending {
    fn signal_name(self) -> &'static str {
        match self {
            Self::Asked => "TERM",
            Self::Killed => "KILL",
        }
    }
}

/// Keeps the thread alive that has started helm. Keep it until helm has ended.
pub(super) struct ParentThread {
    _release: mpsc::Sender<()>,
}

/// Starts helm from a thread of its own. Linux ends helm together with that thread, and any thread
/// of the runtime may end once it has done blocking work.
pub(super) async fn spawn(mut command: Command) -> io::Result<(Child, ParentThread)> {
    let runtime = Handle::current();
    let (started, child) = oneshot::channel();
    let (_release, released) = mpsc::channel();

    thread::Builder::new().name("helm".into()).spawn(move || {
        let _context = runtime.enter();
        started.send(command.spawn()).ok();
        released.recv().ok();
    })?;
    Ok((child.await.map_err(io::Error::other)??, ParentThread { _release }))
}

/// Becomes helm if this process was started for that, and then only returns if that fails. Must be
/// called first in `main`.
pub fn become_helm() -> Option<ExitCode> {
    system::become_helm()
}
