//! Standard output for results, standard error for everything else.

use std::{
    io::{self, IsTerminal as _, Write as _},
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use indicatif::{ProgressBar, ProgressStyle};
use switchyard_executor::embedded::Masker;
use tokio::time::{Instant, sleep_until};

/// Time without a line after which a log gets one. CI systems end a job that is silent, so this stays below a minute.
const LONGEST_SILENCE: Duration = Duration::from_secs(50);

/// The output of the process. Styles reach only a terminal, and not with `NO_COLOR`.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Screen {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    progress: Option<ProgressBar>,
    /// The first failed write of a result. A run goes on without its output.
    error: Option<io::Error>,
    noted: std::collections::HashSet<String>,
    hidden: Hidden,
    /// When standard error was last written to. Standard output does not count, since it may go to a file.
    last_note: Option<Instant>,
}

/// The values that the command has decrypted.
#[derive(Default)]
struct Hidden(Vec<String>);

impl std::fmt::Debug for Hidden {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} values", self.0.len())
    }
}

impl Screen {
    /// Returns the screen.
    pub fn new() -> Self {
        Self::default()
    }

    /// Notes values that were encrypted, for [`masked`](Self::masked).
    pub(crate) fn hide(&self, values: &[String]) {
        self.state().hidden.0.extend_from_slice(values);
    }

    pub(crate) fn hides_values(&self) -> bool {
        !self.state().hidden.0.is_empty()
    }

    /// Returns a text without the values that were encrypted. The executor masks its own texts; this is for those of other programs
    /// and for the lines of files.
    pub(crate) fn masked(&self, text: &str) -> String {
        let hidden = self.state().hidden.0.clone();
        if hidden.is_empty() { text.to_owned() } else { Masker::new([], &hidden).without_encrypted(text) }
    }

    /// Writes lines to standard output.
    pub fn result(&self, text: &str) {
        let written = self.above_progress(|| anstream::stdout().write_all(terminated(text).as_bytes()));
        // A reader such as `head` has what it wants.
        if let Some(error) = written.err().filter(|error| error.kind() != io::ErrorKind::BrokenPipe) {
            self.state().error.get_or_insert(error);
        }
    }

    /// Writes lines to standard error.
    pub(crate) fn note(&self, text: &str) {
        self.prompt(&terminated(text));
    }

    /// Does the same unless it has written this text before: the plans of one command have most of their warnings in common.
    pub(crate) fn note_once(&self, text: String) {
        if self.state().noted.insert(text.clone()) {
            self.note(&text);
        }
    }

    /// Writes a plain sentence to standard error, wrapped for the terminal.
    pub(crate) fn say(&self, text: &str) {
        self.note(&super::text::paragraph("", text, ""));
    }

    pub(crate) fn prompt(&self, text: &str) {
        self.state().last_note = Some(Instant::now());
        // There is no other place to report a failure.
        self.above_progress(|| anstream::stderr().write_all(text.as_bytes())).ok();
    }

    /// Does `work`, and writes the lines of `reminder` whenever standard error has been silent for a while and shows no progress bar.
    pub(crate) async fn reminding<T>(&self, work: impl Future<Output = T>, reminder: impl AsyncFn() -> String) -> T {
        let reminding = async {
            let mut silent_since = Instant::now();
            loop {
                sleep_until(silent_since + LONGEST_SILENCE).await;
                let last_note = self.state().last_note.unwrap_or(silent_since);
                if last_note > silent_since {
                    silent_since = last_note;
                    continue;
                }
                silent_since = Instant::now();
                if self.state().progress.is_none() {
                    self.note(&reminder().await);
                }
            }
        };
        tokio::select! {
            done = work => done,
            never = reminding => never,
        }
    }

    pub(crate) fn check(&self) -> io::Result<()> {
        self.state().error.take().map_or(Ok(()), Err)
    }

    /// Starts a progress bar below the output, if there is a terminal for it.
    pub(super) fn begin_progress(&self, length: u64) -> Option<ProgressBar> {
        let bar = io::stderr().is_terminal().then(|| ProgressBar::new(length)).filter(|bar| !bar.is_hidden())?;
        let style = ProgressStyle::with_template("{bar:24} {pos}/{len} {elapsed}{msg}").expect("the template is valid");
        bar.set_style(style.progress_chars("━╸─"));
        bar.enable_steady_tick(Duration::from_millis(200));
        self.state().progress = Some(bar.clone());
        Some(bar)
    }

    pub(crate) fn end_progress(&self) {
        if let Some(bar) = self.state().progress.take() {
            bar.finish_and_clear();
        }
    }

    fn above_progress<T>(&self, write: impl FnOnce() -> T) -> T {
        match self.state().progress.clone() {
            Some(bar) => bar.suspend(write),
            None => write(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn terminated(text: &str) -> String {
    format!("{}\n", text.strip_suffix('\n').unwrap_or(text))
}
