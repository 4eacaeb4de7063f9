//! Reads `vars`, and sets the values that come from outside.

use std::path::Path;

use switchyard_planner::document::{At, Map, Node, Value};

use super::{
    Extent, ProjectFiles,
    reader::{MappingField, ProjectReader},
    references::{has_variable, is_name, literal},
    suggestion,
    variables::Variables,
};
use crate::input::{error::ReadError, sops::is_ciphertext};

/// A value from `--var`, or from the environment variable of an input.
pub(super) struct Given {
    /// The name of a variable, and the keys within it, with dots between them.
    pub(super) path: String,
    pub(super) text: String,
    /// The value, if an input gives it a type.
    pub(super) typed: Option<Value<'static>>,
}

/// What becomes of a map if a later `vars` has one of the same name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum MapRule {
    Merge,
    Replace,
    /// The file does not say, so the user may expect a merge.
    ReplaceAndWarn,
}

/// What holds for all `vars` of a command.
#[derive(Clone, Copy)]
pub(super) struct VarsReader<'a> {
    /// The name of a file can have these values, and the earlier variables.
    pub(super) given: &'a [Given],
    pub(super) maps: MapRule,
    pub(super) extent: Extent,
}

impl VarsReader<'_> {
    /// Adds the variables of a map, or of a list of maps and files. Later ones take precedence.
    pub(super) async fn add(
        self,
        variables: &mut Variables,
        vars: &Node<'static>,
        files: &mut ProjectFiles<'_>,
    ) -> Result<(), ReadError> {
        for item in vars.as_list().unwrap_or(std::slice::from_ref(vars)) {
            let mut is_encrypted = false;
            let mut is_from_outside = false;
            let mut map = item.clone();
            if item.as_str().is_some() {
                let name;
                (name, is_from_outside) = self.name_of_file(variables, item, files)?;
                let path = files.path(Path::new(&name));
                let Some(document) = files.optional_document(&path, Some(item.at)).await? else {
                    continue;
                };

                is_encrypted = document.is_encrypted;
                map = document.root;
                // A placeholder in a name would point the command at another deployment.
                if let Some(ciphertext) = &document.ciphertext
                    && self.extent == Extent::Names
                {
                    unset_encrypted(&mut map, ciphertext);
                }
            }

            let mut reader = files.reader(variables);
            let declared = declared(&mut reader, map, is_encrypted);
            let declared = reader.finish(declared)?;
            for entry in declared.0 {
                if is_from_outside {
                    variables.from_outside.insert(entry.key.to_string());
                }
                self.declare(variables, entry.key.into_owned(), entry.node, files);
            }
        }
        Ok(())
    }

    /// Also reports whether the name depends on a value from outside.
    fn name_of_file(
        self,
        variables: &Variables,
        item: &Node<'static>,
        files: &ProjectFiles<'_>,
    ) -> Result<(String, bool), ReadError> {
        let mut so_far = variables.clone();
        for given in self.given {
            // The map that it reaches into may be in the very file that is to be named.
            set(&mut so_far, given).ok();
        }

        let mut reader = files.reader(&so_far);
        let name = reader.text(MappingField { key: "vars", node: item });
        let is_from_outside = !reader.scope.trace.from_outside.is_empty();
        let name = reader.finish(name)?;
        Ok((name, is_from_outside))
    }

    fn declare(
        self,
        variables: &mut Variables,
        name: String,
        node: Node<'static>,
        files: &mut ProjectFiles<'_>,
    ) {
        if let Some(earlier) = variables.declared.get_mut(&name) {
            if self.maps == MapRule::Merge {
                return merge(earlier, node);
            }
            if self.maps == MapRule::ReplaceAndWarn
                && let Some(dropped) = first_dropped_key(earlier, &node)
            {
                let why = format!(
                    "this map replaces the earlier value of {name}, so {name}.{dropped} is \
                     dropped; add `mergeVars: true` to the project to merge maps key by key, or \
                     `mergeVars: false` if this is intended"
                );
                files.doubt(files.map().start_of_key(&name, node.at), why);
            }
        }
        variables.declared.insert(name, node);
    }
}

/// Merges maps key by key, as Helm does with values. Any other value replaces the earlier one.
fn merge(earlier: &mut Node<'static>, later: Node<'static>) {
    match (&mut earlier.value, later.value) {
        (Value::Map(merged), Value::Map(later)) => {
            for entry in later.0 {
                match merged.get_mut(&entry.key) {
                    Some(known) => merge(known, entry.node),
                    None => merged.0.push(entry),
                }
            }
        }
        (_, value) => *earlier = Node::new(later.at, value),
    }
}

/// Returns the path of a key that a merge of two maps would keep, and that the later one lacks.
fn first_dropped_key(earlier: &Node<'static>, later: &Node<'static>) -> Option<String> {
    let later = later.as_map()?;
    earlier.as_map()?.iter().find_map(|entry| match later.get(&entry.key) {
        Some(node) => Some(format!("{}.{}", entry.key, first_dropped_key(&entry.node, node)?)),
        None => Some(entry.key.to_string()),
    })
}

/// Takes the values away that `ciphertext`, the same document as it is stored, has encrypted.
fn unset_encrypted(node: &mut Node<'static>, ciphertext: &serde_json::Value) {
    if ciphertext.as_str().is_some_and(is_ciphertext) || ciphertext.is_array() {
        node.value = Value::Null;
    } else if let Value::Map(map) = &mut node.value {
        for entry in &mut map.0 {
            unset_encrypted(&mut entry.node, &ciphertext[&*entry.key]);
        }
    }
}

/// Sets a value from outside. Without a type of its own it is a string, unless it replaces an
/// integer or a boolean and parses as that type.
pub(super) fn set(variables: &mut Variables, given: &Given) -> Result<(), ReadError> {
    let Given { path, text, typed } = given;
    let mut keys = path.split('.');
    let name = keys.next().unwrap_or_default();
    variables.unset.remove(name);

    let mut node = variables.declared.entry(name.to_owned()).or_insert_with(null);
    for key in keys {
        node = child(node, key, path)?;
    }

    let is_untyped = typed.is_none() && (node.is_null() || node.as_str().is_some_and(has_variable));
    let value = typed.clone().unwrap_or_else(|| match &node.value {
        Value::Bool(_) if text.parse::<bool>().is_ok() => Value::Bool(text == "true"),
        Value::Number(number) if is_integer(number) && is_integer(text) => {
            Value::Number(text.clone().into())
        }
        _ => Value::String(text.clone().into()),
    });
    let value = literal(Node::new(At::START, value));

    // To repeat the value of the file is not to ask for another environment.
    if node.value != value.value {
        *node = value;
        variables.from_outside.insert(path.clone());
    }
    if is_untyped {
        variables.untyped.insert(path.clone());
    }
    Ok(())
}

fn null() -> Node<'static> {
    Node::new(At::START, Value::Null)
}

/// Returns the value of a key in a map, and adds the key unless it looks like a misspelling.
/// `path` is the whole path of `--var`, for errors.
fn child<'n>(
    parent: &'n mut Node<'static>,
    key: &str,
    path: &str,
) -> Result<&'n mut Node<'static>, ReadError> {
    if parent.is_null() {
        parent.value = Value::Map(Map::default());
    }
    let type_name = parent.value.type_name();
    let Value::Map(map) = &mut parent.value else {
        return Err(ReadError::VariableNotAMap {
            path: path.to_owned(),
            key: key.to_owned(),
            parent: type_name,
        });
    };

    if map.get(key).is_none() {
        if let Some(advice) = suggestion(key, map.iter().map(|entry| &*entry.key)) {
            return Err(ReadError::VariableKey {
                path: path.to_owned(),
                key: key.to_owned(),
                advice,
            });
        }
        map.set(key.to_owned(), null());
    }
    Ok(map.get_mut(key).expect("the key has just been added"))
}

pub(super) fn is_integer(text: &str) -> bool {
    text.parse::<i64>().is_ok_and(|number| number.to_string() == text)
}

fn declared(
    reader: &mut ProjectReader<'_>,
    node: Node<'static>,
    is_encrypted: bool,
) -> Option<Map<'static>> {
    let node = if is_encrypted { literal(node) } else { node };
    let Value::Map(map) = node.value else {
        return reader.wrong(
            MappingField { key: "vars", node: &node },
            "a map, a file with one, or a list of these",
        );
    };

    for entry in map.iter() {
        check_name(reader, &entry.key, entry.node.at);
        // sops has written an encrypted file, and a message must not quote its values.
        if !is_encrypted {
            check_spelling(reader, &entry.node);
        }
    }
    Some(map)
}

/// Refuses a key that cannot be the name of a variable. `value` is where its value is written.
pub(super) fn check_name(reader: &mut ProjectReader<'_>, name: &str, value: At) {
    let why = if name.parse::<bool>().is_ok() {
        "YAML reads the name of this variable as a boolean; put it in quotes"
    } else if !is_name(name) {
        "the name of a variable can only have letters, digits, `-` and `_`"
    } else {
        return;
    };
    reader.report(reader.map.start_of_key(name, value), why);
}

/// Refuses a value that would come out differently from how it is written, as the tag 1.10 and the
/// country `no` would.
pub(super) fn check_spelling(reader: &mut ProjectReader<'_>, node: &Node<'static>) {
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
        reader.report(
            node.at,
            format!("YAML reads {written} as {read}; write that, or put the text in quotes"),
        );
    }
}
