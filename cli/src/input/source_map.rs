//! Leads from a position in a file that the command has generated back to the file that its user
//! has written.
//!
//! Variables are replaced in a parsed file, and the result goes to the planner as JSON. Each value
//! gets a line of its own there, so the line of a problem names the value.

use std::{collections::HashMap, sync::Arc};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use switchyard_planner::{
    document::{self, At, Node, Text, Value, form},
    encoding,
};
use switchyard_proto::v1::{File, Position, Problem, Warning};

const TYPE_OF_VARIABLE: &str = "A value that is just one variable has the type of that variable, \
                                even in quotes. For text, add a second variable to `vars` whose \
                                value is in quotes.";

/// The files that were parsed, and those that were generated from them. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct SourceMap(Arc<Mutex<SourceFiles>>);

#[derive(Default)]
struct SourceFiles {
    /// In the order of their positions.
    originals: Vec<Original>,
    /// By the name of the generated file.
    lines: HashMap<String, Vec<Line>>,
    /// The names of the generated files, by the name that was asked for and their content.
    names: HashMap<(String, Bytes), String>,
}

struct Original {
    name: String,
    text: String,
    /// Position of its first byte. No two files have a position in common.
    start: usize,
}

/// What a generated line stands for.
struct Line {
    at: At,
    key: Option<String>,
    /// Whether its value is a number or a boolean.
    is_typed: bool,
}

/// A file that is being generated.
#[derive(Default)]
struct Writer {
    text: String,
    lines: Vec<Line>,
}

impl SourceMap {
    /// Returns the documents of a file.
    pub(crate) fn parse(
        &self,
        file: &File,
        format: document::Format,
    ) -> Result<Vec<Node<'static>>, Vec<Problem>> {
        let decoded = encoding::decode(&file.content);
        let text = decoded.as_deref().unwrap_or_default();
        let start = {
            let originals = &mut self.files().originals;
            let start = originals.last().map_or(0, |last| last.start + last.text.len() + 1);
            originals.push(Original { name: file.name.clone(), text: text.to_owned(), start });
            start
        };
        if let Err(error) = &decoded {
            return Err(vec![self.problem("SYNTAX", At::new(start), error.to_string())]);
        }
        let with_position = |found: switchyard_planner::problem::Problem| {
            let mut problem = self.problem(found.code.as_str(), found.at, found.message.text);
            if self.line_at(found.at).contains("${{") {
                problem.hint = "Within {} or [], a variable needs quotes, as in {tag: \"${{ \
                                vars.tag }}\"}."
                    .into();
            }
            problem
        };
        document::read_as_kubectl(text, start, format)
            .map_err(|problems| problems.into_iter().map(with_position).collect())
    }

    /// Returns a file with these documents. Its name begins with `name`.
    pub(crate) fn generate(&self, name: &str, documents: &[Node<'_>]) -> File {
        let mut writer = Writer::default();
        for (position, document) in documents.iter().enumerate() {
            if position > 0 {
                writer.line(document.at, None, "---");
            }
            writer.value(document, None, "");
        }
        let content = Bytes::from(writer.text);
        let SourceFiles { lines, names, .. } = &mut *self.files();
        let name = names.entry((name.to_owned(), content.clone())).or_insert_with(|| {
            let unique = format!("{name} (generated, {})", lines.len() + 1);
            lines.insert(unique.clone(), writer.lines);
            unique
        });
        File { name: name.clone(), content, ..File::default() }
    }

    pub(crate) fn problem(&self, code: &str, at: At, message: impl Into<String>) -> Problem {
        let mut problem =
            Problem { code: code.into(), message: message.into(), ..Problem::default() };
        self.add_position(&mut problem, at);
        problem
    }

    pub(crate) fn add_position(&self, problem: &mut Problem, at: At) {
        if let Some((name, position)) = self.files().position(at) {
            problem.files.push(name);
            problem.at.push(position);
        }
    }

    pub(crate) fn is_unquoted_selector(&self, value: At) -> bool {
        let files = self.files();
        let Some((original, before, _)) = files.split(value) else { return false };
        form::is_unquoted_selector(&original.text, before.len())
    }

    /// Returns where the key of a value is written.
    pub(crate) fn start_of_key(&self, key: &str, value: At) -> At {
        self.files().start_of_key(key, value)
    }

    /// Returns where a text is written in the scalar at `start`, or else that position.
    pub(crate) fn find(&self, text: &str, start: At) -> At {
        let distance = self.files().text_after(start).find(text).unwrap_or_default();
        At::new(start.offset() + distance)
    }

    /// Returns a number or a boolean as it is written.
    pub(crate) fn written(&self, at: At) -> String {
        let files = self.files();
        let after = files.text_after(at);
        after.chars().take_while(|c| c.is_ascii_alphanumeric() || "_.+-".contains(*c)).collect()
    }

    /// Returns the line that has a position.
    fn line_at(&self, at: At) -> String {
        let files = self.files();
        let Some((_, before, after)) = files.split(at) else { return String::new() };
        format!(
            "{}{}",
            before.rsplit('\n').next().unwrap_or_default(),
            after.lines().next().unwrap_or_default()
        )
    }

    pub(crate) fn originals(&self) -> Vec<File> {
        let file = |original: &Original| File {
            name: original.name.clone(),
            content: original.text.clone().into(),
            ..File::default()
        };
        self.files().originals.iter().map(file).collect()
    }

    pub(crate) fn original_problem(&self, problem: &Problem) -> Problem {
        let mut problem = problem.clone();
        let files = self.files();
        for (name, position) in problem.files.iter_mut().zip(&mut problem.at) {
            let Some(original) = files.original(name, *position) else { continue };
            if files.is_typed_variable(name, *position) {
                problem.hint = TYPE_OF_VARIABLE.into();
            }
            (*name, *position) = original;
            // Its path is that in a generated fleet, and its hint speaks of a fleet file, which the
            // user may not have.
            if problem.code == "FLEET_INVALID" {
                problem.code = "PROJECT_INVALID".into();
                problem.field.clear();
                problem.hint.clear();
            }
        }
        problem
    }

    pub(crate) fn original_warning(&self, warning: &Warning) -> Warning {
        let original =
            warning.at.first().and_then(|position| self.files().original(&warning.file, *position));
        match original {
            Some((file, position)) => {
                let mut message = warning.message.clone();
                if self.files().is_typed_variable(&warning.file, warning.at[0]) {
                    message += &format!(". {TYPE_OF_VARIABLE}");
                }
                Warning { file, at: vec![position], message, ..warning.clone() }
            }
            None => warning.clone(),
        }
    }

    fn files(&self) -> MutexGuard<'_, SourceFiles> {
        self.0.lock()
    }
}

impl SourceFiles {
    /// Returns the file that has a position, and its text before and after that.
    fn split(&self, at: At) -> Option<(&Original, &str, &str)> {
        let count = self.originals.partition_point(|original| original.start <= at.offset());
        let original = self.originals[..count].last()?;
        let (before, after) = original.text.split_at_checked(at.offset() - original.start)?;
        Some((original, before, after))
    }

    fn text_after(&self, at: At) -> &str {
        self.split(at).map_or("", |(_, _, after)| after)
    }

    fn position(&self, at: At) -> Option<(String, Position)> {
        let (original, before, _) = self.split(at)?;
        let place = Text::new(&original.text).places().find(At::new(before.len()));
        Some((
            original.name.clone(),
            Position { line: place.line as u32, column: place.column as u32 },
        ))
    }

    fn start_of_key(&self, key: &str, value: At) -> At {
        let before = self.split(value).map_or("", |(_, before, _)| before);
        At::new(value.offset() - form::distance_of_key(before, key))
    }

    /// Returns `None` if the file was not generated.
    fn line(&self, name: &str, position: Position) -> Option<&Line> {
        // The name of a file that differs between clusters ends with one of them.
        let without_cluster = || self.lines.get(&name[..=name.rfind(") for ")?]);
        let lines = self.lines.get(name).or_else(without_cluster)?;
        lines.get((position.line as usize).checked_sub(1)?)
    }

    /// Reports whether a generated value is a number or a boolean that a variable has given.
    fn is_typed_variable(&self, name: &str, position: Position) -> bool {
        self.line(name, position).is_some_and(|line| {
            let written = self.text_after(line.at);
            line.is_typed && written.trim_start_matches(['"', '\'']).starts_with("${{")
        })
    }

    /// Returns `None` if the file was not generated.
    fn original(&self, name: &str, position: Position) -> Option<(String, Position)> {
        let line = self.line(name, position)?;
        match &line.key {
            Some(key) if position.column as usize <= key.len() + 2 => {
                self.position(self.start_of_key(key, line.at))
            }
            _ => self.position(line.at),
        }
    }
}

impl Writer {
    fn value(&mut self, node: &Node<'_>, key: Option<&str>, end: &str) {
        let comma = |position: usize, count: usize| if position + 1 < count { "," } else { "" };
        match &node.value {
            Value::List(items) => {
                self.line(node.at, key, "[");
                for (position, item) in items.iter().enumerate() {
                    self.value(item, None, comma(position, items.len()));
                }
                self.line(node.at, None, &format!("]{end}"));
            }
            Value::Map(map) => {
                self.line(node.at, key, "{");
                for (position, entry) in map.iter().enumerate() {
                    self.value(&entry.node, Some(&entry.key), comma(position, map.0.len()));
                }
                self.line(node.at, None, &format!("}}{end}"));
            }
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {
                self.line(node.at, key, &format!("{}{end}", document::to_json(node)));
                if let Some(line) = self.lines.last_mut() {
                    line.is_typed = matches!(node.value, Value::Bool(_) | Value::Number(_));
                }
            }
        }
    }

    fn line(&mut self, at: At, key: Option<&str>, text: &str) {
        if let Some(key) = key {
            self.text += &document::to_json(&Node::string(at, key));
            self.text += ": ";
        }
        self.text += text;
        self.text.push('\n');
        self.lines.push(Line { at, key: key.map(str::to_owned), is_typed: false });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_file_has_the_values_and_its_lines_lead_back_to_them() {
        let map = SourceMap::default();
        let file = |name: &str, text: &'static str| File {
            name: name.into(),
            content: text.into(),
            ..File::default()
        };
        map.parse(&file("first.yaml", "a: 1\n"), document::Format::Manifest).unwrap();
        let text = "# note\nspec:\n  list: [é, yes]\n  empty: {}\n---\nb: \"x\\ny\"\n";
        let documents = map.parse(&file("second.yaml", text), document::Format::Manifest).unwrap();

        let generated = map.generate("second.yaml", &documents);

        let read = crate::yaml::documents(&generated.content);
        assert_eq!(
            read,
            [
                serde_json::json!({"spec": {"list": ["é", true], "empty": {}}}),
                serde_json::json!({"b": "x\ny"})
            ]
        );
        let lines: Vec<_> = str::from_utf8(&generated.content).unwrap().lines().collect();
        for (start, column, wanted) in
            [("true", 1, (3, 13)), ("\"spec\"", 1, (2, 1)), ("\"b\"", 6, (6, 4))]
        {
            let line = lines.iter().position(|line| line.starts_with(start)).unwrap() as u32 + 1;
            let files = vec![format!("{} for east", generated.name)];
            let found = map.original_problem(&Problem {
                at: vec![Position { line, column }],
                files,
                ..Problem::default()
            });
            assert_eq!(
                (&*found.files[0], (found.at[0].line, found.at[0].column)),
                ("second.yaml", wanted)
            );
        }
    }
}
