//! Tells the output of a project's deployments apart, and lists those that are in progress.

use std::collections::BTreeMap;

use super::style::{FAINT, escape, paint};

/// Names are padded to at most this width.
const WIDEST: usize = 24;
/// Number of deployments that are listed below the progress bar.
const LISTED: usize = 10;

/// What the lines of one deployment begin with.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Tag {
    name: String,
    width: usize,
    is_json: bool,
}

/// What each deployment in progress does.
#[derive(Default)]
pub(super) struct Board(BTreeMap<Tag, String>);

impl Tag {
    /// Creates the tag of a deployment. `width` is the length of the longest name in the project.
    pub(crate) fn new(name: &str, width: usize, is_json: bool) -> Self {
        Self { name: name.to_owned(), width: width.min(WIDEST), is_json }
    }

    pub(super) fn on_lines(&self, text: &str) -> String {
        let start = paint(FAINT, &format!("{:1$} |", self.name, self.width));
        let lines = text.split_inclusive('\n').filter(|line| !line.trim().is_empty());
        lines.map(|line| format!("{start} {line}")).collect()
    }

    /// Tags a result. A line of JSON gets the key `deployment`, and other lines get the prefix.
    pub(super) fn on_result(&self, text: &str) -> String {
        match text.strip_prefix('{') {
            Some(rest) if self.is_json => {
                let comma = if rest.starts_with('}') { "" } else { "," };
                format!(
                    "{{\"deployment\":{}{comma}{rest}",
                    serde_json::Value::from(self.name.as_str())
                )
            }
            _ => self.on_lines(text),
        }
    }
}

impl Board {
    /// Sets what a deployment does. `activity` must be safe on a terminal already.
    pub(super) fn set(&mut self, tag: &Tag, activity: &str) {
        self.0.insert(tag.clone(), activity.to_owned());
    }

    pub(super) fn remove(&mut self, tag: &Tag) {
        self.0.remove(tag);
    }

    pub(super) fn lines(&self) -> String {
        let listed = self.0.iter().take(LISTED);
        let mut text: String = listed
            .map(|(tag, activity)| format!("\n  {:1$}  {activity}", escape(&tag.name), tag.width))
            .collect();
        if self.0.len() > LISTED {
            text += &format!("\n  and {} more", self.0.len() - LISTED);
        }
        text
    }
}
