//! Shows what is wrong with the input, with the lines of its files.

use switchyard_proto::v1;

use super::{
    json,
    screen::Screen,
    text::{excerpts::Excerpts, findings},
};
use crate::{
    error::Error,
    input::{
        listener::{Listener, Notice},
        source_map::SourceMap,
    },
};

/// Shows the problems of an error, if it has any that are yet to be shown.
pub(crate) fn show_pending(error: Error, is_json: bool, screen: &Screen) -> Error {
    match error {
        Error::Invalid(found) => show_problems(&found.problems, &found.files, is_json, screen),
        other => other,
    }
}

pub(crate) fn show_problems(
    problems: &[v1::Problem],
    files: &[v1::File],
    is_json: bool,
    screen: &Screen,
) -> Error {
    let files = [files, &originals(screen)].concat();
    let excerpts = Excerpts::of(&files);
    for problem in problems {
        let problem = &v1::Problem {
            message: screen.masked(&problem.message),
            ..screen.source_map().original_problem(problem)
        };
        if is_json {
            screen.result(&json::line("problem", problem));
        } else {
            screen.note(&findings::problem(problem, &excerpts));
        }
    }
    Error::Problems(problems.len())
}

/// Returns the files from which the command has generated others.
pub(crate) fn originals(screen: &Screen) -> Vec<v1::File> {
    masked(screen.source_map().originals(), screen)
}

pub(crate) fn masked(mut files: Vec<v1::File>, screen: &Screen) -> Vec<v1::File> {
    if screen.hides_values() {
        for file in &mut files {
            file.content = screen.masked(&String::from_utf8_lossy(&file.content)).into();
        }
    }
    files
}

impl Listener for Screen {
    fn source_map(&self) -> &SourceMap {
        Screen::source_map(self)
    }

    fn hide(&self, values: &[String]) {
        Screen::hide(self, values);
    }

    fn know_as_public(&self, text: &str) {
        Screen::know_as_public(self, text);
    }

    fn masked(&self, text: &str) -> String {
        Screen::masked(self, text)
    }

    fn notice(&self, notice: Notice<'_>) {
        self.note(&match notice {
            Notice::Placeholders(why) => super::style::caution(&format!(
                "{why}; its encrypted values are replaced by placeholders, and are not checked"
            )),
            Notice::Doubtful(warning) => {
                findings::warning(&warning, &Excerpts::of(&originals(self)))
            }
        });
    }
}
