//! Standard output for results, standard error for everything else.

use std::{
    io::{self, IsTerminal as _, Write as _},
    sync::Arc,
    time::Duration,
};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

use super::{
    board::{Board, Tag},
    mask::Hidden,
    style::{caution, paragraph},
};
use crate::input::source_map::SourceMap;

/// Time without output after which a log gets a reminder. CI systems end a job that is silent, so
/// this time stays below a minute.
const LONGEST_SILENCE: Duration = Duration::from_secs(50);

const TICK: Duration = Duration::from_millis(200);

/// The output of the process. Styles reach only a terminal, and not with `NO_COLOR`.
#[derive(Default)]
pub struct Screen {
    state: Arc<Mutex<ScreenState>>,
    source_map: SourceMap,
    /// Held by the deployment that asks a question.
    turn: Arc<tokio::sync::Mutex<()>>,
    /// The deployment of a project that this screen shows the output of.
    tag: Option<Tag>,
}

/// Until this is dropped, only one deployment writes.
pub(crate) struct Turn<'a> {
    screen: &'a Screen,
    _held: tokio::sync::MutexGuard<'a, ()>,
}

#[derive(Clone, Copy)]
enum Stream {
    Output,
    Error,
}

/// What the other deployments have written while one asks a question.
struct HeldBack {
    asking: Option<Tag>,
    texts: Vec<(Stream, String)>,
}

#[derive(Default)]
struct ScreenState {
    progress: Option<ProgressBar>,
    /// The first failed write of a result. A run goes on without its output.
    error: Option<io::Error>,
    noted: std::collections::HashSet<String>,
    hidden: Hidden,
    shows_secrets: bool,
    is_muted: bool,
    /// When standard error was last written to. Standard output does not count, since it may go to
    /// a file.
    last_note: Option<Instant>,
    board: Board,
    held_back: Option<HeldBack>,
}

impl Screen {
    /// Returns the screen.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns a screen that shows nothing, for reading files that the command is not about.
    pub(crate) fn muted() -> Self {
        let screen = Self::default();
        screen.state.lock().is_muted = true;
        screen
    }

    /// Returns the same screen for one deployment of a project. Its lines name the deployment, and
    /// it has no progress bar of its own.
    pub(crate) fn tagged(&self, tag: Tag) -> Self {
        Self { tag: Some(tag), ..self.shared() }
    }

    /// Returns another handle to this screen.
    pub(crate) fn shared(&self) -> Self {
        Self {
            state: self.state.clone(),
            source_map: self.source_map.clone(),
            turn: self.turn.clone(),
            tag: self.tag.clone(),
        }
    }

    pub(super) fn is_tagged(&self) -> bool {
        self.tag.is_some()
    }

    /// Returns what is needed to show a problem in the file that the user has written.
    pub(crate) fn source_map(&self) -> &SourceMap {
        &self.source_map
    }

    /// Notes values that were encrypted. No later output has them.
    pub(crate) fn hide(&self, values: &[String]) {
        self.state.lock().hidden.add(values);
    }

    /// Notes a text that was not encrypted, such as the project's file.
    pub(crate) fn know_as_public(&self, text: &str) {
        self.state.lock().hidden.add_public(text);
    }

    /// Lets the results have secret values from now on, as `--show-secrets` asks.
    pub(crate) fn show_secrets(&self) {
        self.state.lock().shows_secrets = true;
    }

    pub(crate) fn hides_values(&self) -> bool {
        !self.state.lock().hidden.is_empty()
    }

    /// Returns a text without the values that were encrypted, short ones included. This is for
    /// lines of files and the output of other programs, before they are cut or wrapped.
    pub(crate) fn masked(&self, text: &str) -> String {
        self.state.lock().hidden.mask_quotation(text)
    }

    /// Returns a text as it may leave the process.
    pub(crate) fn for_output(&self, text: &str) -> String {
        self.state.lock().hidden.mask_output(text)
    }

    /// Writes lines to standard output.
    pub fn result(&self, text: &str) {
        let text = terminated(text);
        self.write(
            Stream::Output,
            self.tag.as_ref().map_or(text.clone(), |tag| tag.on_result(&text)),
        );
    }

    /// Writes lines to standard error.
    pub(crate) fn note(&self, text: &str) {
        self.prompt(&terminated(text));
    }

    /// Writes lines to standard error unless this method has written the same text before. The
    /// plans of one command have most of their warnings in common.
    pub(crate) fn note_once(&self, text: String) {
        if self.state.lock().noted.insert(text.clone()) {
            self.note(&text);
        }
    }

    /// Writes a plain sentence to standard error, wrapped for the terminal.
    pub(crate) fn say(&self, text: &str) {
        self.note(&paragraph("", text, ""));
    }

    /// Writes a warning of the command itself to standard error.
    pub(crate) fn warn(&self, text: &str) {
        self.note(&caution(text));
    }

    pub(crate) fn say_once(&self, text: &str) {
        self.note_once(paragraph("", text, ""));
    }

    pub(crate) fn prompt(&self, text: &str) {
        self.write(
            Stream::Error,
            self.tag.as_ref().map_or_else(|| text.to_owned(), |tag| tag.on_lines(text)),
        );
    }

    /// Waits until no other deployment asks a question, and then holds back the output of the other
    /// deployments. Their output would otherwise come between a preview and its question.
    pub(crate) async fn turn(&self) -> Turn<'_> {
        let held = self.turn.lock().await;
        let mut state = self.state.lock();
        if let Some(bar) = &state.progress
            && self.is_tagged()
        {
            let done = bar.position();
            bar.finish_and_clear();
            bar.set_draw_target(ProgressDrawTarget::hidden());
            bar.set_position(done);
        }

        state.held_back = Some(HeldBack { asking: self.tag.clone(), texts: Vec::new() });
        Turn { screen: self, _held: held }
    }

    fn write(&self, stream: Stream, text: String) {
        if self.state.lock().is_muted {
            return;
        }
        if let Some(held_back) = &mut self.state.lock().held_back
            && self.is_tagged()
            && held_back.asking != self.tag
        {
            held_back.texts.push((stream, text));
            return;
        }

        let is_asked_for = matches!(stream, Stream::Output) && self.state.lock().shows_secrets;
        let text = if is_asked_for { text } else { self.for_output(&text) };
        match stream {
            Stream::Output => {
                let written = self.above_progress(|| anstream::stdout().write_all(text.as_bytes()));
                // A broken pipe is no error: a reader such as `head` has read what it wants.
                if let Some(error) =
                    written.err().filter(|error| error.kind() != io::ErrorKind::BrokenPipe)
                {
                    self.state.lock().error.get_or_insert(error);
                }
            }
            Stream::Error => {
                self.state.lock().last_note = Some(Instant::now());
                // There is no other place to report a failure.
                self.above_progress(|| anstream::stderr().write_all(text.as_bytes())).ok();
            }
        }
    }

    /// Does `work`, and writes the lines of `reminder` whenever standard error has been silent for
    /// a while and shows no progress bar.
    pub(crate) async fn reminding<T>(
        &self,
        work: impl Future<Output = T>,
        reminder: impl AsyncFn() -> String,
    ) -> T {
        let reminding = async {
            let mut silent_since = Instant::now();
            loop {
                sleep_until(silent_since + LONGEST_SILENCE).await;
                let last_note = self.state.lock().last_note.unwrap_or(silent_since);
                if last_note > silent_since {
                    silent_since = last_note;
                    continue;
                }

                silent_since = Instant::now();
                if self.state.lock().progress.is_none() {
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
        self.state.lock().error.take().map_or(Ok(()), Err)
    }

    /// Starts a progress bar below the output, if there is a terminal for it.
    pub(crate) fn begin_progress(&self, length: u64) -> Option<ProgressBar> {
        if self.is_tagged() || self.state.lock().is_muted {
            return None;
        }

        let bar = io::stderr()
            .is_terminal()
            .then(|| ProgressBar::new(length))
            .filter(|bar| !bar.is_hidden())?;

        let style = ProgressStyle::with_template("{bar:24} {pos}/{len} {elapsed}{msg}")
            .expect("the template is valid");
        bar.set_style(style.progress_chars("━╸─"));
        bar.enable_steady_tick(TICK);
        self.state.lock().progress = Some(bar.clone());
        Some(bar)
    }

    pub(crate) fn end_progress(&self) {
        if !self.is_tagged()
            && let Some(bar) = self.state.lock().progress.take()
        {
            bar.finish_and_clear();
        }
    }

    pub(super) fn has_progress(&self) -> bool {
        self.state.lock().progress.is_some()
    }

    /// Shows below the progress bar of a project what the deployment of this screen does.
    pub(crate) fn show_activity(&self, activity: &str) {
        let activity = self.for_output(activity);
        self.change_board(|board, tag| board.set(tag, &activity));
    }

    /// Removes the deployment of this screen from the list below the progress bar, and counts it as
    /// done.
    pub(crate) fn end_activity(&self) {
        self.change_board(Board::remove);
        if let Some(bar) = &self.state.lock().progress {
            bar.inc(1);
        }
    }

    fn change_board(&self, change: impl FnOnce(&mut Board, &Tag)) {
        let ScreenState { progress, board, .. } = &mut *self.state.lock();
        if let Some((bar, tag)) = progress.as_ref().zip(self.tag.as_ref()) {
            change(board, tag);
            bar.set_message(board.lines());
        }
    }

    fn above_progress<T>(&self, write: impl FnOnce() -> T) -> T {
        let progress = self.state.lock().progress.clone();
        match progress {
            Some(bar) => bar.suspend(write),
            None => write(),
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let held_back = self.screen.state.lock().held_back.take();
        for (stream, text) in held_back.into_iter().flat_map(|held_back| held_back.texts) {
            self.screen.write(stream, text);
        }

        let ScreenState { progress, board, .. } = &mut *self.screen.state.lock();
        if let Some(bar) = progress.as_ref().filter(|bar| bar.is_hidden()) {
            let done = bar.position();
            bar.set_draw_target(ProgressDrawTarget::stderr());
            bar.reset();
            bar.set_position(done);
            bar.set_message(board.lines());
            bar.enable_steady_tick(TICK);
        }
    }
}

fn terminated(text: &str) -> String {
    format!("{}\n", text.strip_suffix('\n').unwrap_or(text))
}
