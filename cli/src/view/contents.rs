//! What new objects would contain, and how much of that an output shows.

use switchyard_proto::v1::TargetResult;

use super::lines::Sign;

/// Maximum length of a line, in characters.
const LONGEST_LINE: usize = 400;

/// The first lines of an object that would be created, as masked YAML.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NewContent {
    text: String,
    lines_left_out: u32,
}

/// The lines that an output has left for new objects. A first install has hundreds of them, whose
/// contents would bury its failures and deletions.
#[derive(Clone, Copy)]
pub(crate) struct ContentRoom {
    for_each: usize,
    in_all: usize,
}

impl NewContent {
    /// Returns `None` unless the object would be created.
    pub(crate) fn of(
        TargetResult { content, content_lines_left_out, .. }: &TargetResult,
    ) -> Option<Self> {
        (!content.is_empty() || *content_lines_left_out > 0)
            .then(|| Self { text: content.clone(), lines_left_out: *content_lines_left_out })
    }

    pub(crate) fn line_count(&self) -> usize {
        self.text.lines().count() + self.lines_left_out as usize
    }

    fn is_crd(&self) -> bool {
        self.text.lines().any(|line| line == "kind: CustomResourceDefinition")
    }
}

impl ContentRoom {
    /// For a terminal and for Markdown.
    pub(crate) const TEXT: Self = Self { for_each: 60, in_all: 500 };
    /// For a report, where each object folds away.
    pub(crate) const PAGE: Self = Self { for_each: 300, in_all: 5_000 };

    /// Returns the room for each of several parts of one output.
    pub(crate) fn divided_by(self, parts: usize) -> Self {
        Self { in_all: self.in_all / parts.max(1), ..self }
    }

    /// Returns the lines that are shown of a content; `None` if it is left out. The start of a long
    /// CRD is, since that says nothing of its schema.
    pub(crate) fn take(&mut self, content: &NewContent) -> Option<Vec<(Sign, String)>> {
        let shown = content.text.lines().take(self.for_each).count();
        let left_out = content.line_count() - shown;
        if shown == 0 || (left_out > 0 && content.is_crd()) {
            return None;
        }
        self.in_all = self.in_all.checked_sub(shown)?;

        let first = content.text.lines().take(shown);
        let mut lines: Vec<_> = first.map(|line| (Sign::Added, shortened(line))).collect();
        if left_out > 0 {
            lines.push((Sign::Note, format!("{left_out} more lines are not shown.")));
        }
        Some(lines)
    }
}

pub(crate) fn shortened(line: &str) -> String {
    let Some((end, _)) = line.char_indices().nth(LONGEST_LINE) else { return line.to_owned() };
    format!("{}[… {} characters not shown …]", &line[..end], line[end..].chars().count())
}

/// Says how many new objects are listed without their content.
pub(crate) fn not_shown(objects: usize) -> Option<String> {
    match objects {
        0 => None,
        1 => Some("The content of 1 new object is not shown.".into()),
        _ => Some(format!("The contents of {objects} new objects are not shown.")),
    }
}
