//! Passes values to helm. Every user of a machine can read the arguments of a process, so each text
//! is passed as a file.

mod reused;

use bytes::Bytes;
use serde_json::{Map, Value};
use switchyard_proto::v1::File;
use switchyard_service::digest::{self, Digest};

pub(super) use self::reused::ReusedValues;

const VALUES_FLAG: &str = "--values=";
/// Characters that helm reads as syntax in a key.
const IN_KEYS: [char; 5] = ['\\', ',', '.', '[', '='];

/// The values for all clusters of a request. Add them in the order in which helm applies them:
/// files, `--set-json`, `--set`, `--set-string`, `--set-file`, `--set-literal`.
#[derive(Clone, Default)]
pub struct Values {
    files: Vec<Argument>,
    /// The arguments for `--set` and its variants, each with its key.
    settings: Vec<(String, Argument)>,
}

/// An argument of helm.
#[derive(Clone)]
pub struct Argument {
    text: String,
    /// The file whose path follows the text.
    file: Option<File>,
}

/// One value of `--set`. The key stays as it was written, for helm to read.
#[derive(Debug, PartialEq, Eq)]
pub enum Assignment {
    /// A value, or an item of a list.
    Value {
        /// Such as `image.tag` or `hosts[0]`.
        key: String,
        /// The value without escapes.
        text: String,
    },
    /// Comes before the items of a list, which replaces any earlier one.
    EmptyList {
        /// The key of the list.
        key: String,
    },
}

/// The text of `--set` or one of its variants has the wrong form.
#[derive(Debug, thiserror::Error)]
#[error("{flag} takes {form}")]
pub struct InvalidSetting {
    flag: &'static str,
    form: &'static str,
}

impl Argument {
    /// Returns the argument for a file with values. `name` stands for it in messages.
    pub fn values(name: &str, content: Bytes) -> Self {
        Self::with_file(VALUES_FLAG.into(), name, content)
    }

    /// Returns the argument for values at a URL that only a plugin of helm can read.
    pub fn values_of_plugin(url: &str) -> Self {
        Self::plain(format!("{VALUES_FLAG}{url}"))
    }

    pub(super) fn plain(text: impl Into<String>) -> Self {
        Self { text: text.into(), file: None }
    }

    fn with_file(text: String, name: &str, content: Bytes) -> Self {
        Self { text, file: Some(File { name: name.into(), content, ..File::default() }) }
    }

    /// Returns the file whose path follows the text.
    pub fn file(&self) -> Option<&File> {
        self.file.as_ref()
    }

    /// Reports whether helm reads values that Switchyard has not seen.
    pub(super) fn is_from_a_plugin(&self) -> bool {
        self.text.starts_with(VALUES_FLAG) && self.file.is_none()
    }

    /// Returns the argument without the path of its file.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Reports whether the content is a file of values, and not one string.
    pub(super) fn is_yaml(&self) -> bool {
        self.text == VALUES_FLAG
    }

    /// Returns the content of its file, if it has one.
    pub fn content(&self) -> &[u8] {
        self.file.as_ref().map_or(&[], |file| &file.content)
    }
}

/// Returns the digest of some arguments, in which a file counts by its content.
pub fn digest<'a>(arguments: impl Iterator<Item = &'a Argument>) -> Digest {
    digest::of(arguments.flat_map(|argument| [argument.text.as_bytes(), argument.content()]))
}

impl Values {
    /// Adds a file of `--values`.
    pub fn add_file(&mut self, file: Argument) {
        self.files.push(file);
    }

    /// Adds an assignment of `--set`, whose value may be a number, a boolean or null.
    pub fn add_typed(&mut self, assignment: Assignment) {
        match assignment {
            Assignment::Value { key, text } if is_typed(&text) => {
                self.add_plain("--set", key, &text)
            }
            other => self.add_string(other),
        }
    }

    /// Adds an assignment of `--set-string`.
    pub fn add_string(&mut self, assignment: Assignment) {
        match assignment {
            Assignment::Value { key, text } => self.add_text(key, text.into()),
            Assignment::EmptyList { key } => self.add_plain("--set-json", key, "[]"),
        }
    }

    /// Adds the text of `--set-literal`.
    ///
    /// # Errors
    ///
    /// Fails if it has no `=`.
    pub fn add_literal(&mut self, line: &str) -> Result<(), InvalidSetting> {
        let invalid = InvalidSetting { flag: "--set-literal", form: "KEY=VALUE" };
        let (key, text) = line.split_once('=').ok_or(invalid)?;
        self.add_text(escaped(key, &['\\', ',']), text.to_owned().into());
        Ok(())
    }

    /// Returns the arguments for files with values.
    pub fn files(&self) -> &[Argument] {
        &self.files
    }

    /// Returns the arguments for single values.
    pub fn settings(&self) -> impl Iterator<Item = &Argument> {
        self.settings.iter().map(|(_, argument)| argument)
    }

    /// Reports whether a plugin of helm reads some of the values.
    pub fn are_from_a_plugin(&self) -> bool {
        self.files.iter().any(Argument::is_from_a_plugin)
    }

    /// Adds the text of `--set-json`: `a=1,b={"c":2}`, or one JSON object.
    ///
    /// # Errors
    ///
    /// Fails if it has another form.
    pub fn add_json_line(&mut self, line: &str) -> Result<(), InvalidSetting> {
        if line.trim_start().starts_with('{') {
            let fields: Map<_, _> = serde_json::from_str(line).map_err(|_| invalid_json_line())?;
            self.files.push(Argument::values("--set-json", line.to_owned().into()));
            for (name, value) in fields {
                self.merge_json(escaped(&name, &IN_KEYS), value);
            }
            return Ok(());
        }

        let mut rest = line;
        while !rest.is_empty() {
            let (key, after) = key_of(rest).ok_or_else(invalid_json_line)?;
            let (value, after) = json_at_start(after).ok_or_else(invalid_json_line)?;
            self.add_json(key, value);
            rest = after;
        }
        Ok(())
    }

    /// Lets a part of a JSON object win over the settings before it. The object itself goes to helm
    /// as a file, and helm applies all files before all settings.
    fn merge_json(&mut self, key: String, value: Value) {
        let earlier =
            || self.settings.iter().map(|(earlier, argument)| (earlier.as_str(), argument));
        let is_set = earlier().any(|(earlier, _)| is_within(earlier, &key));
        let is_in_a_set_map = earlier().any(|(earlier, _)| is_within(&key, earlier));
        let is_set_as_map = is_set
            && earlier().all(|(earlier, argument)| match earlier.strip_prefix(&key) {
                Some("") => argument.text.ends_with("={}"),
                Some(rest) => !rest.starts_with('['),
                None => true,
            });

        match value {
            Value::Object(fields) if is_set_as_map => {
                for (name, field) in fields {
                    self.merge_json(format!("{key}.{}", escaped(&name, &IN_KEYS)), field);
                }
            }
            value if is_set || is_in_a_set_map => self.add_json(key, value),
            _ => {}
        }
    }

    /// Takes a value apart, since only its strings can be passed as files.
    fn add_json(&mut self, key: String, value: Value) {
        match value {
            Value::String(text) => self.add_text(key, text.into()),
            Value::Array(items) => {
                self.add_plain("--set-json", key.clone(), "[]");
                for (index, item) in items.into_iter().enumerate() {
                    self.add_json(format!("{key}[{index}]"), item);
                }
            }
            Value::Object(fields) => {
                self.add_plain("--set-json", key.clone(), "{}");
                for (name, field) in fields {
                    self.add_json(format!("{key}.{}", escaped(&name, &IN_KEYS)), field);
                }
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => {
                self.add_plain("--set-json", key, &value.to_string())
            }
        }
    }

    fn add_plain(&mut self, flag: &str, key: String, value: &str) {
        self.add(Argument { text: format!("{flag}={key}={value}"), file: None }, key);
    }

    /// Adds a string, such as the content of `--set-file`.
    pub fn add_text(&mut self, key: String, content: Bytes) {
        let name = format!("the value of {key}");
        self.add(Argument::with_file(format!("--set-file={key}="), &name, content), key);
    }

    /// Adds a setting, and drops the earlier settings that it replaces. These could otherwise win,
    /// since helm applies all of `--set` before all of `--set-file`.
    fn add(&mut self, argument: Argument, key: String) {
        self.settings.retain(|(earlier, _)| !is_within(earlier, &key));
        self.settings.push((key, argument));
    }
}

/// Reports whether a key is `outer`, or names a part of its value.
fn is_within(key: &str, outer: &str) -> bool {
    key.strip_prefix(outer).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
}

fn invalid_json_line() -> InvalidSetting {
    let form = "KEY=JSON, with commas between several, or one JSON object";
    InvalidSetting { flag: "--set-json", form }
}

fn escaped(text: &str, special: &[char]) -> String {
    text.chars()
        .flat_map(|letter| special.contains(&letter).then_some('\\').into_iter().chain([letter]))
        .collect()
}

/// Returns the JSON value with which a text begins, and what follows its comma. An empty value
/// counts as null.
fn json_at_start(text: &str) -> Option<(Value, &str)> {
    // The value ends at the first comma at which it is complete.
    let mut ends = text.match_indices(',').map(|(at, _)| at).chain([text.len()]);
    ends.find_map(|end| {
        Some((parse_or_null(&text[..end])?, text.get(end + 1..).unwrap_or_default()))
    })
}

fn parse_or_null(json: &str) -> Option<Value> {
    if json.trim().is_empty() { Some(Value::Null) } else { serde_json::from_str(json).ok() }
}

/// Returns the key with which a text begins as it is written, and what follows its `=`.
fn key_of(text: &str) -> Option<(String, &str)> {
    let (_, Some('='), after) = until(text, &['=', ',']) else { return None };
    Some((text[..text.len() - after.len() - 1].to_owned(), after))
}

/// Returns the assignments of all uses of a flag.
///
/// # Errors
///
/// Fails if a key has no value, or a list has no end.
pub fn assignments_of(
    flag: &'static str,
    lines: &[String],
) -> Result<Vec<Assignment>, InvalidSetting> {
    let form = r"KEY=VALUE, with commas between several; write a comma in a value as `\,`";
    let mut all = Vec::new();
    for line in lines {
        let parsed = assignments(line).ok_or(InvalidSetting { flag, form })?;
        all.extend(parsed);
    }
    Ok(all)
}

/// Reports whether helm takes a value of `--set` for a boolean, null or an integer. Such a value
/// cannot be passed as a file, since `--set-file` always gives a string.
fn is_typed(text: &str) -> bool {
    ["true", "false", "null", "0"].iter().any(|word| text.eq_ignore_ascii_case(word))
        || (!text.starts_with('0') && text.parse::<i64>().is_ok())
}

/// Splits `a=1,b={x,y}`. Returns `None` if a key has no value, or a list no end.
fn assignments(line: &str) -> Option<Vec<Assignment>> {
    let mut parsed = Vec::new();
    let mut rest = line;
    while !rest.is_empty() {
        let (key, after) = key_of(rest)?;
        let Some(list) = after.strip_prefix('{') else {
            let (text, _, after) = until(after, &[',']);
            parsed.push(Assignment::Value { key, text });
            rest = after;
            continue;
        };

        parsed.push(Assignment::EmptyList { key: key.clone() });
        rest = list;
        for index in 0.. {
            let (text, end, after) = until(rest, &[',', '}']);
            parsed.push(Assignment::Value { key: format!("{key}[{index}]"), text });
            rest = after;
            if end? == '}' {
                break;
            }
        }
        rest = rest.strip_prefix(',').unwrap_or(rest);
    }
    Some(parsed)
}

/// Returns the text before the first of `ends` that no backslash escapes, that character, and what
/// follows it.
fn until<'a>(text: &'a str, ends: &[char]) -> (String, Option<char>, &'a str) {
    let mut before = String::new();
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match c {
            '\\' => before.extend(chars.next()),
            _ if ends.contains(&c) => return (before, Some(c), chars.as_str()),
            _ => before.push(c),
        }
    }
    (before, None, "")
}
