//! The guard on Linux, where the kernel does the work.
//!
//! After a `kill -9` no code is left to end a child process. Linux does it if the child has
//! requested that with `PR_SET_PDEATHSIG`. A process can only request it for itself, after the fork
//! and before helm is executed, and there the standard library only allows unsafe code. So the
//! service's program is started once more, with a first argument of its own. That process makes
//! the request, and then becomes helm under the same process id.
//!
//! Linux watches the thread that forked, not its process. So helm is started from a thread of its
//! own, which lives as long as helm.

use std::{
    env, io,
    os::unix::process::CommandExt as _,
    path::Path,
    process::{Command, ExitCode, Stdio},
    sync::atomic::{AtomicBool, Ordering},
};

use rustix::process::{
    Pid, Resource, Rlimit, Signal, getppid, prlimit, set_parent_process_death_signal,
};
use tokio::process::{Child, ChildStdin};

use super::{Ending, ProcessLimits};
use crate::helm::pid;

/// First argument of a process that is to become helm. The service's process id, the name of a
/// signal, the limits of memory and files, helm's path and helm's arguments follow.
const ARGUMENT: &str = "become-helm";
/// Path of the running program, even if its file has been replaced.
const THIS_PROGRAM: &str = "/proc/self/exe";

/// Whether this program calls [`become_helm`] in its `main`. A test that runs a service in its
/// own process does not.
static HAS_GUARD: AtomicBool = AtomicBool::new(false);

pub(super) fn become_helm() -> Option<ExitCode> {
    let mut arguments = env::args_os().skip(1);
    if arguments.next().is_none_or(|first| first != ARGUMENT) {
        HAS_GUARD.store(true, Ordering::Relaxed);
        return None;
    }
    let parent = arguments.next().and_then(|text| text.to_str()?.parse().ok());
    let is_killed = arguments.next().is_some_and(|name| name == Ending::Killed.signal_name());
    let signal = if is_killed { Signal::KILL } else { Signal::TERM };
    let mut limit = || arguments.next().and_then(|text| text.to_str()?.parse().ok()).unwrap_or(0);
    let memory = limit();
    let file = limit();
    let program = arguments.next().unwrap_or_default();

    if let Err(error) = set_parent_process_death_signal(Some(signal)) {
        eprintln!("Error: cannot make helm end with the service: {error}");
        return Some(ExitCode::FAILURE);
    }
    // There is no signal if the service was gone before the request.
    if getppid().map(|pid| pid.as_raw_nonzero().get()) != parent {
        return Some(ExitCode::FAILURE);
    }

    // The limits come last. This program's allocator may have reserved more memory than helm gets,
    // and the next allocation would then abort the process.
    let mut helm = Command::new(&program);
    helm.args(arguments);
    let error = set_limits(None, memory, file).err().unwrap_or_else(|| helm.exec());
    eprintln!("Error: cannot run {}: {error}", Path::new(&program).display());
    Some(ExitCode::FAILURE)
}

/// Returns the command that starts helm, with the arguments that come before helm's own.
pub(in crate::helm) fn command(program: &Path, limits: ProcessLimits) -> tokio::process::Command {
    let has_guard = HAS_GUARD.load(Ordering::Relaxed);
    let mut command =
        tokio::process::Command::new(if has_guard { Path::new(THIS_PROGRAM) } else { program });
    if has_guard {
        command.arg(ARGUMENT).arg(std::process::id().to_string());
        command.arg(limits.ending.signal_name());
        command.args([limits.memory, limits.file].map(|bytes| bytes.to_string())).arg(program);
    }
    command.stdin(Stdio::null()).process_group(0);
    command
}

/// Sets the limits of a process that does not set them itself. Nothing has to be kept.
pub(in crate::helm) fn started(
    child: &mut Child,
    limits: ProcessLimits,
) -> io::Result<Option<ChildStdin>> {
    if !HAS_GUARD.load(Ordering::Relaxed) {
        set_limits(pid(child), limits.memory, limits.file)?;
    }
    Ok(None)
}

/// `None` is this process.
fn set_limits(process: Option<Pid>, memory: u64, file: u64) -> io::Result<()> {
    for (resource, most) in [(Resource::Data, memory), (Resource::Fsize, file)] {
        prlimit(process, resource, Rlimit { current: Some(most), maximum: Some(most) })?;
    }
    Ok(())
}
