//! Passes values to helm. Every user of a machine can read the arguments of a process, so texts go
//! through pipes.

mod reused;

use std::{io, path::Path};

use bytes::Bytes;
use serde_json::{Map, Value};
use switchyard_executor::embedded::{Masker, read_as_helm};
use switchyard_proto::{presentable, v1::File};

pub(crate) use self::reused::ReusedValues;
use super::options::ValueOptions;
use crate::{
    digest::{self, Digest},
    input::{
        download::{self, TlsOptions},
        error::ReadError,
        files,
        program::Pipes,
        sops::Sops,
    },
};

/// helm's errors may quote a value, so values are masked in them. A value that is shorter than this
/// is not masked, since it also occurs in harmless words.
const SHORTEST_MASKED: usize = 6;
const VALUES_FLAG: &str = "--values=";
/// Characters that helm reads as syntax in a key.
const IN_KEYS: [char; 5] = ['\\', ',', '.', '[', '='];

/// The values of a command. They are read once, since a chart is rendered several times and
/// standard input can be read only once.
#[derive(Clone, Default)]
pub(crate) struct Values {
    files: Vec<Argument>,
    /// The arguments for `--set` and its variants, each with its key.
    settings: Vec<(String, Argument)>,
}

/// An argument of helm.
#[derive(Clone)]
pub(crate) struct Argument {
    text: String,
    /// The file whose path follows the text.
    file: Option<File>,
}

/// One value of `--set`. The key stays as it was written, for helm to read.
#[derive(Debug, PartialEq, Eq)]
enum Assignment {
    Value {
        key: String,
        text: String,
    },
    /// Comes before the items of a list, which replaces any earlier one.
    EmptyList {
        key: String,
    },
}

impl Argument {
    /// Returns the argument for a file with values.
    pub(crate) fn values(name: &str, content: Bytes) -> Self {
        Self {
            text: VALUES_FLAG.into(),
            file: Some(File { name: name.into(), content, ..File::default() }),
        }
    }

    /// Reads a file with values, or downloads it.
    pub(crate) async fn read(
        path: &Path,
        tls: &TlsOptions,
        sops: &mut Sops<'_>,
    ) -> Result<Self, ReadError> {
        let given = path.to_string_lossy();
        // Only a plugin of helm knows such a scheme.
        if given.contains("://") && download::url_in(path).is_none() && !path.exists() {
            return Ok(Self { text: format!("{VALUES_FLAG}{given}"), file: None });
        }
        let File { name, content, .. } = files::file_or_url(path, tls).await?;
        Ok(Self::values(&presentable(&name), sops.plain(&name, content).await?))
    }

    /// Returns the argument for one call.
    pub(super) fn pass(&self, pipes: &mut Pipes) -> io::Result<String> {
        let path = self
            .file
            .as_ref()
            .map(|file| pipes.file(file.content.clone(), &file.name))
            .transpose()?;
        Ok(format!("{}{}", self.text, path.unwrap_or_default()))
    }

    /// Reports whether helm reads values that the command has not seen.
    pub(super) fn is_from_a_plugin(&self) -> bool {
        self.text.starts_with(VALUES_FLAG) && self.file.is_none()
    }

    pub(super) fn text(&self) -> &str {
        &self.text
    }

    /// Reports whether the content is a file of values, and not one string.
    pub(super) fn is_yaml(&self) -> bool {
        self.text == VALUES_FLAG
    }

    pub(crate) fn content(&self) -> &[u8] {
        self.file.as_ref().map_or(&[], |file| &file.content)
    }
}

/// Returns the digest of some arguments, in which a file counts by its content.
pub(crate) fn digest<'a>(arguments: impl Iterator<Item = &'a Argument>) -> Digest {
    digest::of(arguments.flat_map(|argument| [argument.text.as_bytes(), argument.content()]))
}

impl Values {
    /// Takes the options in the order in which helm applies them.
    pub(crate) async fn read(
        options: &ValueOptions,
        tls: &TlsOptions,
        sops: &mut Sops<'_>,
    ) -> Result<Self, ReadError> {
        let mut values = Self::default();
        for path in &options.files {
            values.files.push(Argument::read(path, tls, sops).await?);
        }

        for line in &options.set_json {
            values.add_json_line(line)?;
        }

        for (flag, lines) in [
            ("--set", &options.set),
            ("--set-string", &options.set_string),
            ("--set-file", &options.set_file),
        ] {
            for assignment in assignments_of(flag, lines)? {
                match assignment {
                    Assignment::EmptyList { key } => values.add_plain("--set-json", key, "[]"),
                    Assignment::Value { key, text } if flag == "--set" && is_typed(&text) => {
                        values.add_plain(flag, key, &text)
                    }
                    Assignment::Value { key, text } if flag == "--set-file" => {
                        let file = files::file_or_url(text.as_ref(), tls).await?;
                        values.add_text(key, sops.plain(&file.name, file.content).await?);
                    }
                    Assignment::Value { key, text } => values.add_text(key, text.into()),
                }
            }
        }

        for line in &options.set_literal {
            let (key, text) = line
                .split_once('=')
                .ok_or(ReadError::InvalidSetting { flag: "--set-literal", form: "KEY=VALUE" })?;
            values.add_text(escaped(key, &['\\', ',']), text.to_owned().into());
        }
        Ok(values)
    }

    pub(super) fn files(&self) -> &[Argument] {
        &self.files
    }

    pub(super) fn settings(&self) -> impl Iterator<Item = &Argument> {
        self.settings.iter().map(|(_, argument)| argument)
    }

    pub(super) fn are_from_a_plugin(&self) -> bool {
        self.files.iter().any(Argument::is_from_a_plugin)
    }

    /// Returns a message of helm without the texts of `--set` and its like, and without the secret
    /// values of files.
    pub(super) fn masked(&self, said: &str) -> String {
        let settings =
            self.settings().filter_map(|argument| str::from_utf8(argument.content()).ok());
        let long = settings.map(str::trim).filter(|text| text.len() >= SHORTEST_MASKED);
        let long: Vec<_> = long.map(String::from).collect();
        let files = self
            .files
            .iter()
            .filter_map(|file| read_as_helm::<Value>(str::from_utf8(file.content()).ok()?));

        Masker::of_encrypted(&long).notes(said, &files.collect(), &[])
    }

    /// Adds `a=1,b={"c":2}`, or one JSON object.
    fn add_json_line(&mut self, line: &str) -> Result<(), ReadError> {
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

    /// Takes a value apart, since only its strings can go through pipes.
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

    fn add_text(&mut self, key: String, content: Bytes) {
        let file = File { name: format!("the value of {key}"), content, ..File::default() };
        self.add(Argument { text: format!("--set-file={key}="), file: Some(file) }, key);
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

fn invalid_json_line() -> ReadError {
    let form = "KEY=JSON, with commas between several, or one JSON object";
    ReadError::InvalidSetting { flag: "--set-json", form }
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
fn assignments_of(flag: &'static str, lines: &[String]) -> Result<Vec<Assignment>, ReadError> {
    let form = r"KEY=VALUE, with commas between several; write a comma in a value as `\,`";
    let mut all = Vec::new();
    for line in lines {
        let parsed = assignments(line).ok_or(ReadError::InvalidSetting { flag, form })?;
        all.extend(parsed);
    }
    Ok(all)
}

/// Reports whether helm takes a value of `--set` for a boolean, null or an integer. Such a value
/// cannot go through a pipe, since `--set-file` always gives a string.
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::input::{listener::NoListener, sops::WithoutKey};

    async fn read(options: &ValueOptions) -> Result<Values, ReadError> {
        let listener = NoListener::default();
        let mut sops = Sops::new(WithoutKey::Fail, &listener);
        Values::read(options, &TlsOptions::default(), &mut sops).await
    }

    #[tokio::test]
    async fn no_text_is_an_argument_and_the_last_value_of_a_key_counts() {
        let options = ValueOptions {
            set_json: vec![r#"j={"a.b":["x,y",1.5]},k="#.into()],
            set: [r"a\.b=canary\,x=y,n=old,list={1,b}", "n=3,list={c}"].map(String::from).into(),
            set_string: vec!["s=7".into()],
            set_literal: vec![r"l=a,b=\c".into()],
            ..ValueOptions::default()
        };

        let values = read(&options).await.unwrap();

        let shown = |argument: &Argument| {
            format!("{} {}", argument.text, String::from_utf8_lossy(argument.content()))
        };
        assert_eq!(
            values.settings().map(shown).collect::<Vec<_>>(),
            [
                "--set-json=j={} ",
                r"--set-json=j.a\.b=[] ",
                r"--set-file=j.a\.b[0]= x,y",
                r"--set-json=j.a\.b[1]=1.5 ",
                "--set-json=k=null ",
                r"--set-file=a\.b= canary,x=y",
                "--set=n=3 ",
                "--set-json=list=[] ",
                "--set-file=list[0]= c",
                "--set-file=s= 7",
                r"--set-file=l= a,b=\c",
            ]
        );
    }

    #[tokio::test]
    async fn digest_has_every_value_and_no_path() {
        let of = async |file: &str, set: &str, set_string: &str| {
            let folder = tempfile::tempdir().unwrap();
            let path = folder.path().join("values.yaml");
            std::fs::write(&path, file).unwrap();
            let options = ValueOptions {
                files: vec![path],
                set: vec![set.into()],
                set_string: vec![set_string.into()],
                ..ValueOptions::default()
            };
            let values = read(&options).await.unwrap();
            digest(values.files().iter().chain(values.settings()))
        };
        let first = of("a: 1", "b=1", "c=1").await;

        assert_eq!(first, of("a: 1", "b=1", "c=1").await);
        for other in [
            ("a: 2", "b=1", "c=1"),
            ("a: 1", "b=2", "c=1"),
            ("a: 1", "b=1", "c=2"),
            ("a: 1", "b=1", "d=1"),
        ] {
            assert_ne!(first, of(other.0, other.1, other.2).await, "{other:?}");
        }
        let remote =
            ValueOptions { files: vec!["s3://values/a.yaml".into()], ..ValueOptions::default() };
        assert!(read(&remote).await.unwrap().are_from_a_plugin());
    }

    #[tokio::test]
    async fn key_without_a_value_and_list_without_an_end_are_refused() {
        for line in ["a", "a=1,b", "a,b=1", "a={x,y"] {
            assert_eq!(assignments(line), None, "{line}");
        }
        for line in ["a", "a={", "a=word", "{"] {
            assert!(
                read(&ValueOptions { set_json: vec![line.into()], ..ValueOptions::default() })
                    .await
                    .is_err(),
                "{line}"
            );
        }
    }
}
