//! Reads `vars` and `--var`.

use std::path::Path;

use switchyard_planner::document::{At, Node, Value};

use super::{
    ProjectFiles,
    reader::{MappingField, ProjectReader},
    variables::{ClusterVariables, Variable, Variables, is_name},
};
use crate::error::Error;

/// Adds the variables of a map, or of a list of maps and files. Later ones take precedence.
/// The name of a file can have the earlier variables, and those that are `given` with `--var`.
pub(super) async fn add(
    variables: &mut Variables,
    vars: &Node<'static>,
    given: &[(String, String)],
    files: &mut ProjectFiles<'_>,
) -> Result<(), Error> {
    for item in vars.as_list().unwrap_or(std::slice::from_ref(vars)) {
        let mut is_literal = false;
        let mut map = item.clone();
        if item.as_str().is_some() {
            let mut so_far = variables.clone();
            set(&mut so_far, given);
            let mut reader = ProjectReader::new(files.map(), &so_far, ClusterVariables::None);
            let name = reader.text(MappingField { key: "vars", node: item });
            let name = reader.finish(name).map_err(|problems| files.show(&problems))?;
            let document = files.document(&files.path(Path::new(&name)), Some(item.at)).await?;
            is_literal = document.is_encrypted;
            map = document.root;
        }

        let mut reader = ProjectReader::new(files.map(), variables, ClusterVariables::None);
        let declared = declared(&mut reader, map, is_literal);
        let declared = reader.finish(declared).map_err(|problems| files.show(&problems))?;
        variables.declared.extend(declared);
    }
    Ok(())
}

/// Sets the variables of `--var`. A value is a string, unless it replaces an integer or a boolean
/// and parses as that type.
pub(super) fn set(variables: &mut Variables, given: &[(String, String)]) {
    for (name, text) in given {
        let value = match variables.declared.get(name).map(|variable| &variable.value.value) {
            Some(Value::Bool(_)) if text.parse::<bool>().is_ok() => Value::Bool(text == "true"),
            Some(Value::Number(number)) if is_integer(number) && is_integer(text) => {
                Value::Number(text.clone().into())
            }
            _ => Value::String(text.clone().into()),
        };
        variables.declared.insert(
            name.clone(),
            Variable { value: Node::new(At::START, value), is_literal: true },
        );
    }
}

fn is_integer(text: &str) -> bool {
    text.parse::<i64>().is_ok_and(|number| number.to_string() == text)
}

fn declared(
    reader: &mut ProjectReader<'_>,
    node: Node<'static>,
    is_literal: bool,
) -> Option<Vec<(String, Variable)>> {
    let Value::Map(map) = node.value else {
        return reader.wrong(
            MappingField { key: "vars", node: &node },
            "a map, a file with one, or a list of these",
        );
    };

    let mut declared = Vec::new();
    for entry in map.0 {
        if entry.key.parse::<bool>().is_ok() {
            reader.refuse::<()>(
                reader.map.start_of_key(&entry.key, entry.node.at),
                "YAML reads the name of this variable as a boolean; put it in quotes",
            );
        } else if !is_name(&entry.key) {
            reader.refuse::<()>(
                reader.map.start_of_key(&entry.key, entry.node.at),
                "the name of a variable can only have letters, digits, `-` and `_`",
            );
        }

        // A literal value comes from a file that sops has written, and a message must not quote it.
        if !is_literal {
            check_spelling(reader, &entry.node);
        }
        declared.push((entry.key.into_owned(), Variable { value: entry.node, is_literal }));
    }
    Some(declared)
}

/// Refuses a value that would come out differently from how it is written, as the tag 1.10 and the
/// country `no` would.
fn check_spelling(reader: &mut ProjectReader<'_>, node: &Node<'static>) {
    let read = match &node.value {
        Value::List(items) => return items.iter().for_each(|item| check_spelling(reader, item)),
        Value::Map(map) => return map.iter().for_each(|entry| check_spelling(reader, &entry.node)),
        Value::Null | Value::String(_) => return,
        Value::Bool(flag) => flag.to_string(),
        Value::Number(number) if is_integer(number) => number.to_string(),
        Value::Number(number) => number.parse::<f64>().unwrap_or_default().to_string(),
    };

    let written = reader.map.written(node.at);
    // The position of an alias or of a value with a tag is that of its sign.
    if !written.is_empty() && !written.eq_ignore_ascii_case(&read) {
        reader.refuse::<()>(
            node.at,
            format!("YAML reads {written} as {read}; write that, or put the text in quotes"),
        );
    }
}
