//! A separate process that cleans up after this one has ended.
//!
//! Destructors cannot be relied on to end the children of a test run: statics are never dropped,
//! and `kill -9` runs no code. `PR_SET_PDEATHSIG` needs `unsafe` (`pre_exec`), fires when the
//! *thread* that started the child ends, and removes no folders. A pipe has none of these problems:
//! the kernel closes our end in any case, and the guardian (a shell script, so that it needs no
//! binary of ours) reads end of file.

use std::{
    io::Write as _,
    os::unix::process::CommandExt as _,
    path::Path,
    process::{ChildStdin, Command, Stdio},
    sync::{Mutex, OnceLock, PoisonError},
};

use anyhow::Context as _;

/// The guardian of this process, started when it is first needed.
pub(crate) struct Guardian(Mutex<ChildStdin>);

impl Guardian {
    /// Returns the one guardian of this process.
    pub(crate) fn get() -> anyhow::Result<&'static Self> {
        static GUARDIAN: OnceLock<Result<Guardian, String>> = OnceLock::new();
        GUARDIAN
            .get_or_init(|| Self::start().map_err(|error| format!("{error:#}")))
            .as_ref()
            .map_err(|error| anyhow::anyhow!("{error}"))
    }

    fn start() -> anyhow::Result<Self> {
        let mut child = Command::new("/bin/sh")
            .args(["-c", include_str!("guardian.sh"), "switchyard-guardian"])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .current_dir("/")
            // In a process group of its own, so that a signal to ours (from a terminal or a CI
            // runner) does not kill it.
            .process_group(0)
            .spawn()
            .context("failed to start the sandbox's guardian with /bin/sh")?;
        let stdin = child.stdin.take().context("the guardian has no standard input")?;
        Ok(Self(Mutex::new(stdin)))
    }

    /// Registers the process group `pid`, which is killed when this process has ended.
    pub(crate) fn adopt(&self, pid: u32) -> anyhow::Result<()> {
        self.send(&format!("+pid {pid}"))
    }

    /// Has an adopted process get SIGQUIT before it is killed. It must not be waited for, since its
    /// id could then be reused.
    pub(crate) fn quit_first(&self, pid: u32) -> anyhow::Result<()> {
        self.send(&format!("+quit {pid}"))
    }

    /// Undoes [`adopt`](Self::adopt) after the end of the process, since its id may be reused.
    pub(crate) fn forget(&self, pid: u32) {
        // Without a guardian there is nothing to undo.
        self.send(&format!("-pid {pid}")).ok();
    }

    /// Registers a folder, which is removed when this process has ended. It may be gone by then.
    pub(crate) fn adopt_dir(&self, dir: &Path) -> anyhow::Result<()> {
        self.send(&format!("+dir {}", dir.display()))
    }

    // One write per line, shorter than PIPE_BUF, so that the guardian reads all of it or nothing.
    fn send(&self, line: &str) -> anyhow::Result<()> {
        let mut stdin = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        stdin.write_all(format!("{line}\n").as_bytes()).context("the sandbox's guardian has ended")
    }
}
