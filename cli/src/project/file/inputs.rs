//! Reads `inputs`, the variables that come from outside and have a type.

use std::path::Path;

use switchyard_planner::document::{At, Entry, Map, Node, Value};

use super::{
    ProjectFiles,
    reader::{MappingField, ProjectReader, field},
    references::literal,
    variables::Variables,
    vars::{Given, check_name, check_spelling, is_integer},
};
use crate::input::error::ReadError;

const KEYS: &[&str] = &["type", "default", "env", "file", "description"];
const TYPES: [(&str, InputType); 4] = [
    ("string", InputType::String),
    ("boolean", InputType::Boolean),
    ("integer", InputType::Integer),
    ("number", InputType::Number),
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum InputType {
    String,
    Boolean,
    Integer,
    Number,
}

pub(super) struct ProjectInput {
    name: String,
    kind: InputType,
    default: Option<Node<'static>>,
    /// The name of an environment variable.
    env: Option<String>,
    file: Option<Node<'static>>,
}

impl InputType {
    fn parse(self, text: &str) -> Option<Value<'static>> {
        match self {
            Self::String => Some(Value::String(text.to_owned().into())),
            Self::Boolean => text.parse().ok().map(Value::Bool),
            Self::Integer if !is_integer(text) => None,
            Self::Integer | Self::Number => {
                let number: serde_json::Number = text.parse().ok()?;
                Some(Value::Number(number.to_string().into()))
            }
        }
    }

    fn admits(self, value: &Value<'_>) -> bool {
        match (self, value) {
            (Self::Integer, Value::Number(number)) => is_integer(number),
            (Self::String, Value::String(_))
            | (Self::Boolean, Value::Bool(_))
            | (Self::Number, Value::Number(_)) => true,
            _ => false,
        }
    }

    fn description(self) -> &'static str {
        match self {
            Self::String => "a string",
            Self::Boolean => "true or false",
            Self::Integer => "a whole number",
            Self::Number => "a number",
        }
    }
}

pub(super) fn read(
    reader: &mut ProjectReader<'_>,
    project: &Map<'static>,
) -> Option<Vec<ProjectInput>> {
    let Some(all) = field(project, "inputs") else { return Some(Vec::new()) };
    let example = "a map, as in {tag: {type: string}}";
    let entries = all.node.as_map().or_else(|| reader.wrong(all, example))?;
    Some(entries.iter().filter_map(|entry| read_one(reader, entry)).collect())
}

fn read_one(reader: &mut ProjectReader<'_>, entry: &Entry<'static>) -> Option<ProjectInput> {
    check_name(reader, &entry.key, entry.node.at);
    let fields = reader.fields(&entry.node, "an input", &[KEYS])?;
    let kind = match field(&fields, "type") {
        Some(field) => reader.choice(field, &TYPES)?,
        None => InputType::String,
    };

    if let Some(default) = field(&fields, "default") {
        if kind.admits(&default.node.value) {
            check_spelling(reader, default.node);
        } else {
            reader.wrong::<()>(default, kind.description());
        }
    }
    if let Some(file) = field(&fields, "file")
        && reader.plain_text(file).is_some()
        && fields.get("default").is_some()
    {
        reader.report(file.node.at, "an input can have `file` or `default`, but not both");
    }
    if let Some(description) = field(&fields, "description") {
        reader.plain_text(description);
    }

    Some(ProjectInput {
        name: entry.key.to_string(),
        kind,
        default: fields.get("default").cloned(),
        env: field(&fields, "env").and_then(|field| reader.plain_text(field)),
        file: fields.get("file").cloned(),
    })
}

/// Declares the inputs with their defaults.
pub(super) fn declare(inputs: &[ProjectInput], variables: &mut Variables) {
    for ProjectInput { name, default, env, .. } in inputs {
        let null = Node::new(At::START, Value::Null);
        variables.declared.insert(name.clone(), default.clone().unwrap_or(null));
        if let Some(env) = env {
            let why = format!(
                "the input {name} has no value; give it with --var {name}=VALUE, or set the \
                 environment variable {env} to a text that is not empty"
            );
            variables.unset.insert(name.clone(), why);
        }
    }
}

/// Returns the values from outside, those that take precedence last. `flags` are those of `--var`.
pub(super) fn given(
    inputs: &[ProjectInput],
    flags: &[(String, String)],
    variables: &Variables,
) -> Result<Vec<Given>, ReadError> {
    let mut given = Vec::new();
    for input in inputs.iter().filter(|input| flags.iter().all(|(path, _)| *path != input.name)) {
        let Some(env) = &input.env else { continue };
        // A CI system sets a secret that it lacks to the empty text.
        if let Some(text) = variables.of_process.get(env).filter(|text| !text.is_empty()) {
            given.push(input.given(text, &format!("the environment variable {env}"))?);
        }
    }

    for (path, text) in flags {
        given.push(match inputs.iter().find(|input| input.name == *path) {
            Some(input) => input.given(text, &format!("--var {path}"))?,
            None => Given { path: path.clone(), text: text.clone(), typed: None },
        });
    }
    Ok(given)
}

/// Gives each input that has a `file`, and no value yet, the content of that file. A file that
/// cannot be read is a problem only where the input is used.
pub(super) async fn read_files(
    inputs: &[ProjectInput],
    variables: &mut Variables,
    files: &mut ProjectFiles<'_>,
) -> Result<(), ReadError> {
    for ProjectInput { name, kind, file, .. } in inputs {
        let Some(node) = file else { continue };
        if variables.declared.get(name).is_some_and(|value| !value.is_null()) {
            continue;
        }

        let mut reader = files.reader(variables);
        let path = reader.text(MappingField { key: "file", node });
        let text = match reader.finish(path) {
            Ok(path) => {
                files.text(&files.path(Path::new(&path))).await?.map_err(|error| error.to_string())
            }
            Err(problems) => Err(problems.into_iter().next().unwrap_or_default().message),
        };
        let value = text.and_then(|text| {
            let text = if *kind == InputType::String { &text } else { text.trim() };
            kind.parse(text).ok_or_else(|| format!("its file must have {}", kind.description()))
        });

        match value {
            Ok(value) => {
                variables.declared.insert(name.clone(), literal(Node::new(node.at, value)));
            }
            Err(why) => {
                variables
                    .unset
                    .insert(name.clone(), format!("the input {name} has no value: {why}"));
            }
        }
    }
    Ok(())
}

/// Refuses a value in `vars` that does not have the type of its input.
pub(super) fn check_types(
    reader: &mut ProjectReader<'_>,
    inputs: &[ProjectInput],
    variables: &Variables,
) {
    for ProjectInput { name, kind, .. } in inputs {
        if let Some(node) = variables.declared.get(name)
            && !node.is_null()
            && !kind.admits(&node.value)
        {
            reader.wrong::<()>(MappingField { key: name, node }, kind.description());
        }
    }
}

impl ProjectInput {
    /// `source` names where the text comes from. The error does not quote the text, which may be a
    /// secret.
    fn given(&self, text: &str, source: &str) -> Result<Given, ReadError> {
        let Self { name, kind, .. } = self;
        let value = kind.parse(text).ok_or_else(|| ReadError::InputType {
            input: name.clone(),
            given_by: source.to_owned(),
            wanted: kind.description(),
        })?;
        Ok(Given { path: name.clone(), text: text.to_owned(), typed: Some(value) })
    }
}
