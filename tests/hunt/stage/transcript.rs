//! The transcript of a play, as a shell script. Results and disturbances are comments.

use parking_lot::Mutex;

use crate::report::{Ending, Report};

/// The number of complaints that are shown for one run.
const COMPLAINTS: usize = 4;

#[derive(Default)]
pub(crate) struct Transcript(Mutex<String>);

impl Transcript {
    pub(crate) fn text(&self) -> String {
        self.0.lock().clone()
    }

    pub(super) fn command(&self, line: &str) {
        let mut text = self.0.lock();
        text.push_str(line);
        text.push('\n');
    }

    pub(super) fn comment(&self, text: &str) {
        for line in text.lines() {
            self.command(&format!("#   {line}"));
        }
    }

    /// Adds a command that reads a text from its standard input.
    pub(super) fn command_with_input(&self, line: &str, input: &str) {
        self.command(&format!("{line} <<'END'\n{}\nEND", input.trim_end()));
    }

    pub(super) fn result(&self, report: &Report) {
        let states: Vec<_> = report.states.values().map(|state| format!(", {state}")).collect();
        self.comment(&format!("It {}{}.", report.ending, states.concat()));

        if report.ending != Ending::Succeeded {
            report.complaints.iter().take(COMPLAINTS).for_each(|complaint| self.comment(complaint));
        }
    }
}
