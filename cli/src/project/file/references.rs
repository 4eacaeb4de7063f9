//! Finds the references to variables in a text. Pure.

use switchyard_planner::document::{Entry, Map, Node, Value};

pub(super) const OPEN: &str = "${{";
pub(super) const CLOSE: &str = "}}";
/// Maximum length of the text between these delimiters.
pub(super) const LONGEST: usize = 400;

#[derive(Clone, Copy)]
pub(super) enum Reference<'t> {
    Var(&'t str),
    Env(&'t str),
    Environment,
    ClusterName,
    ClusterLabel(&'t str),
}

pub(super) enum Piece<'t> {
    Text(&'t str),
    Variable { reference: Reference<'t>, written: &'t str },
}

/// Reports whether a name can be that of a variable.
pub(super) fn is_name(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c))
}

/// Reports whether replacing variables would change a text.
pub(super) fn has_variable(text: &str) -> bool {
    !matches!(pieces(text)[..], [] | [Piece::Text(_)])
}

/// Returns the names of the project's variables that a text has.
pub(super) fn names_in(text: &str) -> impl Iterator<Item = &str> {
    pieces(text).into_iter().filter_map(|piece| match piece {
        Piece::Variable { reference: Reference::Var(path), .. } => path.split('.').next(),
        Piece::Variable { .. } | Piece::Text(_) => None,
    })
}

/// Returns a value whose text stays as it is when variables are replaced.
pub(super) fn literal(node: Node<'static>) -> Node<'static> {
    let value = match node.value {
        Value::String(text) => Value::String(escaped(&text).into()),
        Value::List(items) => Value::List(items.into_iter().map(literal).collect()),
        Value::Map(map) => {
            let entries = map
                .0
                .into_iter()
                .map(|entry| Entry { key: escaped(&entry.key).into(), node: literal(entry.node) });
            Value::Map(Map(entries.collect()))
        }
        plain @ (Value::Null | Value::Bool(_) | Value::Number(_)) => plain,
    };
    Node::new(node.at, value)
}

fn escaped(text: &str) -> String {
    let mut escaped = text.to_owned();
    for (start, _) in text.rmatch_indices(OPEN) {
        if reference_at(text, start).is_some() {
            escaped.insert(start, '$');
        }
    }
    escaped
}

/// Returns the variable whose opening delimiter is at `start`, and where it ends.
pub(super) fn reference_at(text: &str, start: usize) -> Option<(Reference<'_>, usize)> {
    let inside = &text[start + OPEN.len()..];
    let (inner, _) = inside[..inside.floor_char_boundary(LONGEST)].split_once(CLOSE)?;
    Some((Reference::parse(inner.trim())?, start + OPEN.len() + inner.len() + CLOSE.len()))
}

impl<'t> Reference<'t> {
    fn parse(text: &'t str) -> Option<Self> {
        match text.split_once('.') {
            None if text == "environment" => Some(Self::Environment),
            Some(("vars", path)) if path.split('.').all(is_name) => Some(Self::Var(path)),
            Some(("env", name)) if is_name(name) => Some(Self::Env(name)),
            Some(("cluster", "name")) => Some(Self::ClusterName),
            Some(("cluster", rest)) => {
                rest.strip_prefix("labels.").filter(|key| is_label_key(key)).map(Self::ClusterLabel)
            }
            _ => None,
        }
    }
}

fn is_label_key(key: &str) -> bool {
    !key.is_empty() && key.chars().all(|c| c.is_ascii_alphanumeric() || "-_./".contains(c))
}

/// Splits a text at its variables. A second `$` before one makes it plain text.
pub(super) fn pieces(text: &str) -> Vec<Piece<'_>> {
    let mut pieces = Vec::new();
    let mut done = 0;
    for (start, _) in text.match_indices(OPEN) {
        let Some((reference, end)) = reference_at(text, start) else { continue };
        let written = &text[start..end];
        match text[done..start].strip_suffix('$') {
            Some(before) => pieces.extend([Piece::Text(before), Piece::Text(written)]),
            None if done == start => pieces.push(Piece::Variable { reference, written }),
            None => pieces
                .extend([Piece::Text(&text[done..start]), Piece::Variable { reference, written }]),
        }
        done = end;
    }

    if done < text.len() {
        pieces.push(Piece::Text(&text[done..]));
    }
    pieces
}
