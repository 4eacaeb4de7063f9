//! Output of the demo. The text is the same on a terminal and in a pipe; colours and the progress
//! line are only for terminals.

use std::{
    env, fmt,
    io::{self, IsTerminal as _, Write as _},
};

/// Meaning of a piece of text, which decides its colour.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Paint {
    /// Normal text.
    Plain,
    /// A heading or an important name.
    Strong,
    /// Less important text.
    Faint,
    /// A success.
    Good,
    /// A failure.
    Bad,
    /// Something that was not attempted or needs attention.
    Wary,
}

impl Paint {
    fn code(self) -> &'static str {
        match self {
            Self::Plain => "",
            Self::Strong => "1",
            Self::Faint => "2",
            Self::Good => "32",
            Self::Bad => "31",
            Self::Wary => "33",
        }
    }
}

/// Standard output.
#[derive(Debug)]
pub(crate) struct Screen {
    colour: bool,
    terminal: bool,
    /// Whether the last line is a progress line, which the next output replaces.
    moving: bool,
}

impl Screen {
    /// Chooses colours and progress lines by standard output, `NO_COLOR` and `TERM`.
    pub(crate) fn new() -> Self {
        let terminal =
            io::stdout().is_terminal() && env::var_os("TERM").is_none_or(|term| term != "dumb");
        let colour = terminal && env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
        Self { colour, terminal, moving: false }
    }

    /// Returns a screen without colours and progress lines.
    #[cfg(test)]
    pub(crate) fn plain() -> Self {
        Self { colour: false, terminal: false, moving: false }
    }

    /// Returns `text`, coloured if the screen has colours.
    pub(crate) fn paint(&self, paint: Paint, text: impl fmt::Display) -> String {
        match paint {
            Paint::Plain => text.to_string(),
            _ if self.colour => format!("\x1b[{}m{text}\x1b[0m", paint.code()),
            _ => text.to_string(),
        }
    }

    /// Writes a line.
    pub(crate) fn line(&mut self, text: impl fmt::Display) -> io::Result<()> {
        let clear = self.clear();
        let mut out = io::stdout().lock();
        writeln!(out, "{clear}{text}")?;
        out.flush()
    }

    /// Writes lines, indented, and without their styles if the screen has no colours.
    pub(crate) fn block(&mut self, text: &str) -> io::Result<()> {
        let text = if self.colour {
            text.to_owned()
        } else {
            anstream::adapter::strip_str(text).to_string()
        };
        text.lines().try_for_each(|line| self.line(format!("  {line}").trim_end()))
    }

    /// Writes the heading of a chapter.
    pub(crate) fn heading(&mut self, text: &str) -> io::Result<()> {
        let text = self.paint(Paint::Strong, text);
        self.line(format!("\n{text}"))
    }

    /// Writes a line about something that is done.
    pub(crate) fn done(&mut self, text: impl fmt::Display) -> io::Result<()> {
        let mark = self.paint(Paint::Good, "✓");
        self.line(format!("  {mark} {text}"))
    }

    /// Shows a progress line until something else is written. Does nothing in a pipe.
    pub(crate) fn progress(&mut self, text: impl fmt::Display) -> io::Result<()> {
        if !self.terminal {
            return Ok(());
        }
        let clear = self.clear();
        self.moving = true;
        let mut out = io::stdout().lock();
        // Without wrapping, since only the last row of a wrapped line could be cleared.
        write!(out, "{clear}\x1b[?7l  {text}\x1b[?7h")?;
        out.flush()
    }

    /// Clears the progress line before something else is written to the terminal.
    pub(crate) fn clear_away(&mut self) {
        let clear = self.clear();
        // Errors are ignored: what follows goes to standard error.
        write!(io::stdout(), "{clear}").ok();
        io::stdout().flush().ok();
    }

    fn clear(&mut self) -> &'static str {
        if std::mem::take(&mut self.moving) { "\r\x1b[K" } else { "" }
    }
}
