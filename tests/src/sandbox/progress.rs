//! Runs a build or an installation, and reports its progress on standard error.

use std::{
    io::{self, IsTerminal as _, Write as _},
    process::Command,
    thread,
    time::{Duration, Instant},
};

use anyhow::ensure;

use super::{folder::Folder, process::Process, report};

/// Runs `command` to its end. If it fails, the error has the end of its output.
pub(crate) fn run(text: &str, command: &Command) -> anyhow::Result<()> {
    let name = command.get_program().to_string_lossy();
    let folder = Folder::new("build")?;
    let mut process = Process::start(&name, command, &folder.path().join("log"))?;
    let mut progress = Progress::start(format!("sandbox: {text}"));
    let status = loop {
        if let Some(status) = process.exited() {
            break status;
        }
        progress.tick();
        thread::sleep(Duration::from_millis(100));
    };
    progress.finish(if status.success() { "done" } else { "failed" });
    ensure!(status.success(), "{name} failed ({status}):\n{}", process.log_tail().trim_end());
    Ok(())
}

/// Reports the elapsed time of a build: on one line of a terminal, or every half minute elsewhere.
struct Progress {
    text: String,
    started: Instant,
    reported: Instant,
    terminal: bool,
}

impl Progress {
    fn start(text: String) -> Self {
        let now = Instant::now();
        let progress =
            Self { text, started: now, reported: now, terminal: io::stderr().is_terminal() };
        if !progress.terminal {
            report(&progress.text);
        }
        progress
    }

    fn tick(&mut self) {
        let every = Duration::from_secs(if self.terminal { 1 } else { 30 });
        if self.reported.elapsed() < every {
            return;
        }
        self.reported = Instant::now();
        let elapsed = minutes(self.started.elapsed().as_secs());
        if self.terminal {
            write!(io::stderr(), "\r{}: {elapsed} \x1b[K", self.text).ok();
        } else {
            report(&format!("{}: {elapsed} so far", self.text));
        }
    }

    fn finish(self, how: &str) {
        let back = if self.terminal { "\r" } else { "" };
        let clear = if self.terminal { "\x1b[K" } else { "" };
        report(&format!(
            "{back}{}: {how} in {}{clear}",
            self.text,
            minutes(self.started.elapsed().as_secs())
        ));
    }
}

/// Returns a duration as text, such as `2 min 05 s`.
pub(crate) fn minutes(seconds: u64) -> String {
    match (seconds / 60, seconds % 60) {
        (0, seconds) => format!("{seconds} s"),
        (minutes, seconds) => format!("{minutes} min {seconds:02} s"),
    }
}
