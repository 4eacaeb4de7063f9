//! Joins the files of a request into one text, and finds the file of a position in it.

use std::{ops::Range, sync::Arc};

use switchyard_service::message::UserMessage;

use crate::{
    archive,
    budget::{Budget, Spent},
    encoding,
    problem::{Earlier, Problem, ProblemCode, Problems, shortened},
    text::{At, Place},
};

/// The decoded files of a request.
#[derive(Default)]
pub(crate) struct Joined {
    /// The texts of all files, each followed by a line break, so that every file has a position of
    /// its own.
    pub(crate) text: String,
    pub(crate) origins: Origins,
    /// Problems of the files that could not be decoded.
    pub(crate) problems: Problems,
    /// That of the files that are added next.
    pub(crate) handling: Handling,
    lines: usize,
}

/// What the request says about the objects of a file.
#[derive(Clone, Copy, Default)]
pub(crate) struct Handling {
    /// Whether they are never deleted.
    pub(crate) keeps: bool,
    /// Whether Helm has rendered them.
    pub(crate) is_rendered: bool,
    /// Whether they get the label and the annotations of a Helm release.
    pub(crate) is_of_helm_release: bool,
    /// Whether they are in the cluster already, so that refusing them would prevent nothing.
    pub(crate) is_deployed: bool,
}

/// The files that a text consists of. Empty if the text did not come from files.
#[derive(Default)]
pub(crate) struct Origins(Vec<Origin>, Vec<Arc<FleetFile>>);

/// The file of a fleet, or one with patches.
#[derive(derive_more::Debug)]
#[debug("{name}")]
pub(crate) struct FleetFile {
    /// Its first position, from [`At::FLEET`] on.
    pub(crate) start: At,
    /// Empty if it came as a message, which has no lines.
    pub(crate) name: String,
    pub(crate) text: String,
}

impl FleetFile {
    fn place(&self, at: At) -> Option<Place> {
        if self.name.is_empty() {
            return None;
        }
        let before = self.text.get(..at.offset() - self.start.offset())?;
        let column = before.rsplit('\n').next().unwrap_or_default().chars().count() + 1;
        Some(Place { line: memchr::memchr_iter(b'\n', before.as_bytes()).count() + 1, column })
    }
}

/// One file in a text.
pub(crate) struct Origin {
    pub(crate) name: String,
    pub(crate) range: Range<usize>,
    lines_before: usize,
    pub(crate) handling: Handling,
}

impl Joined {
    pub(crate) fn with_capacity(bytes: usize) -> Self {
        Self { text: String::with_capacity(bytes), ..Self::default() }
    }

    /// Adds a file, or the files in it if it is an archive. Archives are unpacked while all files
    /// have at most `limit` bytes.
    pub(crate) fn add(
        &mut self,
        name: &str,
        content: &[u8],
        limit: usize,
        budget: &Budget,
    ) -> Result<(), Spent> {
        match archive::unpack(content, limit.saturating_sub(self.text.len()).min(budget.left())) {
            Ok(None) => self.decode(name.to_owned(), content, budget),
            Ok(Some(entries)) => entries.into_iter().try_for_each(|entry| {
                budget.spend(entry.content.len())?;
                let slash = if entry.name.is_empty() { "" } else { "/" };
                self.decode(
                    format!("{name}{slash}{}", shortened(&entry.name)),
                    &entry.content,
                    budget,
                )
            }),
            Err(error) => {
                let kind =
                    if error.is_limit() { ProblemCode::LimitExceeded } else { ProblemCode::Syntax };
                self.refuse(name.to_owned(), kind, 1, &error.to_string());
                budget.check()
            }
        }
    }

    fn decode(&mut self, name: String, content: &[u8], budget: &Budget) -> Result<(), Spent> {
        // Beyond its capacity, the text grows by doubling.
        budget.spend(2 * (content.len() + size_of::<Origin>() + name.len()))?;
        match encoding::decode(content) {
            Ok(text) => self.push(name, &text),
            Err(error) => self.refuse(name, ProblemCode::Syntax, error.line(), &error.to_string()),
        }
        Ok(())
    }

    /// Reports a file that cannot be read. Empty lines stand in for it, so that the problem has a
    /// position.
    fn refuse(&mut self, name: String, code: ProblemCode, line: usize, message: &str) {
        let before = "\n".repeat(line.saturating_sub(1));
        self.problems.push(Problem::new(
            code,
            "",
            At::new(self.text.len() + before.len()),
            message,
        ));
        self.push(name, &before);
    }

    fn push(&mut self, name: String, text: &str) {
        let start = self.text.len();
        self.origins.0.push(Origin {
            name,
            range: start..start + text.len(),
            lines_before: self.lines,
            handling: self.handling,
        });
        self.text.push_str(text);
        self.text.push('\n');
        self.lines += memchr::memchr_iter(b'\n', text.as_bytes()).count() + 1;
    }
}

impl Origins {
    /// Returns the origins of a text that is one whole file.
    pub(crate) fn one(name: String) -> Self {
        Self(
            vec![Origin {
                name,
                range: 0..usize::MAX,
                lines_before: 0,
                handling: Handling::default(),
            }],
            Vec::new(),
        )
    }

    /// `files` are in the order of their positions.
    pub(crate) fn with_fleet(self, files: Vec<Arc<FleetFile>>) -> Self {
        Self(self.0, files)
    }

    fn fleet(&self, at: At) -> Option<&FleetFile> {
        self.1[..self.1.partition_point(|file| file.start <= at)].last().map(Arc::as_ref)
    }

    pub(crate) fn files(&self) -> &[Origin] {
        &self.0
    }

    fn of(&self, at: At) -> Option<&Origin> {
        self.0[..self.0.partition_point(|file| file.range.start <= at.offset())].last()
    }

    /// Returns the name of the file that contains a position; empty if there are no files.
    pub(crate) fn name(&self, at: At) -> &str {
        self.fleet(at)
            .map(|file| &file.name)
            .or(self.of(at).map(|file| &file.name))
            .map_or("", String::as_str)
    }

    /// Returns the handling of the file that contains a position.
    pub(crate) fn handling(&self, at: At) -> Handling {
        self.of(at).map(|file| file.handling).unwrap_or_default()
    }

    /// Converts the line and column of a position in the whole text to those in its file.
    pub(crate) fn within_file(&self, at: At, place: Option<Place>) -> Option<Place> {
        match self.fleet(at) {
            Some(fleet) => fleet.place(at),
            None => place.map(|place| Place {
                line: place.line - self.of(at).map_or(0, |file| file.lines_before),
                ..place
            }),
        }
    }

    /// Converts the lines of a problem to those in their files. A problem of the request is in no
    /// file.
    pub(crate) fn localize(&self, problem: &mut Problem) {
        let place = problem.place.filter(|_| self.0.is_empty() || !problem.is_of_request());
        problem.place = self.within_file(problem.at, place);
        if let Some(Earlier { at, place }) = &mut problem.earlier {
            *place = self.within_file(*at, *place);
        }
    }

    /// Returns a problem as a sentence, with the files of its positions.
    pub(crate) fn describe(&self, problem: &Problem) -> UserMessage {
        problem.message.clone().map(|_| self.sentence(problem))
    }

    fn sentence(&self, problem: &Problem) -> String {
        let Some(place) = problem.place.filter(|_| !self.name(problem.at).is_empty()) else {
            return problem.to_string();
        };
        let bare = Problem { place: None, ..problem.clone() };
        let located = |at, place: Place| format!("{place} of {}", shortened(self.name(at)));
        let here = located(problem.at, place);
        match problem.earlier.and_then(|earlier| Some(located(earlier.at, earlier.place?))) {
            Some(first) => format!("{bare} (first at {first}; again at {here})"),
            None => format!("{bare} ({here})"),
        }
    }
}
