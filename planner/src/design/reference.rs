//! Resolves references `$(#ref.<path>)`. A string that consists of one is replaced by the string at
//! that path.
//!
//! Paths refer to positions in the whole document as it was written, so every reference is looked
//! up before anything is read, moved or set aside. In legacy files a path may start at the
//! services. A key with dots is written in brackets: `$(#ref.services.[a.b].name)`.
//!
//! The bytes that references add to a document count against the same limit as those that YAML
//! aliases add.

use std::{cell::Cell, collections::HashMap};

use crate::{
    budget::Budget,
    document::{Limits, Map, Node, Text, Value},
    problem::{ProblemCode, quoted},
};

const REF: &str = "$(#ref.";
const USE: &str = "$(#use ";

/// Reports whether a text contains no reference, not even one with escaped characters.
pub(super) fn is_without(text: Text<'_>) -> bool {
    let escaped = || ["\\u", "\\U", "\\x", "\\\n", "\\\r"].iter().any(|part| text.contains(part));
    !(text.contains("$(#") || text.contains("\\") && escaped())
}

/// The results of all references of a document, by path.
#[derive(Default)]
pub(super) struct References {
    found: HashMap<String, Result<String, Dead>>,
    /// Whether any string looks like a reference.
    any: bool,
    /// Number of bytes that references may still add to the document.
    left: Cell<usize>,
    limit: usize,
}

/// What a path points to, if not to a string.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Dead {
    #[error("another reference, which is not supported")]
    Reference,
    /// Something else, of this type.
    #[error("{0}; it must point to a string")]
    Other(&'static str),
    #[error(
        "nothing in this document; a path consists of keys and positions, such as \
         components.0.displayName"
    )]
    Nothing,
}

/// Reason why a reference cannot be resolved. A message quotes only the path, because the text
/// around it may be a secret.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Unresolved<'a> {
    /// It refers to another document.
    #[error("`$(#use …)` is not supported; copy the imported content into the design")]
    Import,
    /// Its path contains an invalid character.
    #[error(
        "the path of a reference contains an invalid character; write keys that contain anything \
         but letters, digits, `_`, `-` and `/` in brackets, such as $(#ref.vars.[my key])"
    )]
    Broken,
    /// The string contains other text or a second reference, which Meshery would drop.
    #[error(
        "a reference replaces the whole string, so the text around it would be lost; remove that \
         text, or write the value out"
    )]
    Surrounded,
    /// Its path does not point to a string.
    #[error("reference {} points to {}", quoted(.path), .target)]
    Dead { path: &'a str, target: Dead },
    /// References would add more bytes than allowed.
    #[error("references add more than {0} bytes to the document; write the values out instead")]
    TooMuch(usize),
}

impl Unresolved<'_> {
    pub(super) fn code(&self) -> ProblemCode {
        match self {
            Self::Import | Self::Broken | Self::Surrounded | Self::Dead { .. } => {
                ProblemCode::UnresolvedReference
            }
            Self::TooMuch(_) => ProblemCode::LimitExceeded,
        }
    }
}

impl References {
    /// Looks up all references in the document. Stops early if the budget is spent.
    pub(super) fn collect(root: &Node<'_>, legacy: bool, limits: &Limits, budget: &Budget) -> Self {
        let mut found = HashMap::new();
        let services = legacy.then(|| root.get(&["services"])).flatten();
        let mut document = ReferencedDocument { root, services, maps: HashMap::new(), budget };
        let mut left = limits.expanded_bytes.saturating_sub(budget.expanded());
        let mut any = false;
        let mut todo = vec![root];
        while let Some(node) = todo.pop() {
            match &node.value {
                Value::String(text) if text.contains("$(#") => {
                    any = true;
                    let Some(Ok(path)) = path(text) else { continue };
                    if found.contains_key(path) {
                        continue;
                    }
                    if budget
                        .spend(2 * size_of::<(String, Result<String, Dead>)>() + path.len())
                        .is_err()
                    {
                        break;
                    }
                    let text = document.look_up(path).map(|text| {
                        // Many paths may point to one large text, which is then stored as many
                        // times.
                        left = left.saturating_sub(text.len());
                        if left == 0 { String::new() } else { text.to_owned() }
                    });
                    found.insert(path.to_owned(), text);
                }
                Value::List(list) => todo.extend(list),
                Value::Map(map) => todo.extend(map.iter().map(|entry| &entry.node)),
                _ => {}
            }
        }
        // Pays for the copies stored here and for those put into the document. Planning ends if
        // there is no room for them.
        if !found.is_empty() {
            let _ = budget.spend(2 * limits.expanded_bytes);
        }
        Self { found, any, left: Cell::new(left), limit: limits.expanded_bytes }
    }

    /// Returns the text that `text` refers to, or the reason why it cannot be resolved. Returns
    /// `None` if `text` is not a reference. The result counts as added to the document.
    pub(super) fn get<'a>(&'a self, text: &'a str) -> Option<Result<&'a str, Unresolved<'a>>> {
        if !self.any || !text.contains("$(#") {
            return None;
        }
        if text.contains(USE) {
            return Some(Err(Unresolved::Import));
        }
        let path = match path(text)? {
            Ok(path) => path,
            Err(why) => return Some(Err(why)),
        };
        Some(match self.found.get(path)? {
            Err(dead) => Err(Unresolved::Dead { path, target: *dead }),
            Ok(found) => match self.left.get().checked_sub(found.len()).filter(|left| *left > 0) {
                Some(left) => {
                    self.left.set(left);
                    Ok(found)
                }
                None => {
                    self.left.set(0);
                    Err(Unresolved::TooMuch(self.limit))
                }
            },
        })
    }

    /// Reports whether no string of the document looks like a reference.
    pub(super) fn is_empty(&self) -> bool {
        !self.any
    }
}

/// Returns the path of the reference in a string, or `None` if there is no closing bracket.
fn path(text: &str) -> Option<Result<&str, Unresolved<'_>>> {
    let (before, rest) = text.split_once(REF)?;
    let path = &rest[..path_length(rest)];
    Some(match rest[path.len()..].strip_prefix(')') {
        Some(after) if !before.trim().is_empty() || !after.trim().is_empty() => {
            Err(Unresolved::Surrounded)
        }
        Some(_) => Ok(path),
        None if rest.contains(')') => Err(Unresolved::Broken),
        None => return None,
    })
}

/// Returns the length in bytes of the path at the start of `text`. The path ends at the first
/// character that is not allowed in one. The text after it is not part of the reference, and may be
/// a password.
fn path_length(text: &str) -> usize {
    let is_plain = |c: char| c.is_alphanumeric() || ['_', '-', '/'].contains(&c);
    let mut at = 0;
    let mut key_begins = true;
    while let Some(c) = text[at..].chars().next() {
        at += match c {
            '[' if key_begins => match text[at..].find([']', ')']) {
                Some(end) if text[at + end..].starts_with(']') => end + 1,
                _ => break,
            },
            '.' => 1,
            c if is_plain(c) => c.len_utf8(),
            _ => break,
        };
        key_begins = c == '.';
    }
    at
}

/// The document that references point into.
struct ReferencedDocument<'n, 't> {
    root: &'n Node<'t>,
    /// The services of a legacy file, where paths may start as well.
    services: Option<&'n Node<'t>>,
    /// Indexes of large maps, so that many references into one map do not each search all of it.
    maps: HashMap<*const Map<'t>, HashMap<&'n str, &'n Node<'t>>>,
    budget: &'n Budget,
}

impl<'n, 't> ReferencedDocument<'n, 't> {
    /// Returns the string at a path.
    fn look_up<'p: 'n>(&mut self, path: &'p str) -> Result<&'n str, Dead> {
        let keys = keys(path);
        let node = self
            .walk(self.root, &keys)
            .or_else(|| self.services.and_then(|services| self.walk(services, &keys)));
        match node.map(|node| &node.value) {
            Some(Value::String(found)) if found.contains(REF) || found.contains(USE) => {
                Err(Dead::Reference)
            }
            Some(Value::String(found))
                if !(self.services.is_some()
                    && found.is_empty()
                    && keys.last() == Some(&"name")) =>
            {
                Ok(found)
            }
            Some(value) if !matches!(value, Value::Null | Value::String(_)) => {
                Err(Dead::Other(value.type_name()))
            }
            _ => self.service_key(&keys).ok_or(Dead::Nothing),
        }
    }

    fn walk(&mut self, start: &'n Node<'t>, keys: &[&str]) -> Option<&'n Node<'t>> {
        let mut node = start;
        for (depth, key) in keys.iter().enumerate() {
            // Registrant metadata can hold kubeconfigs, so it must not be readable, unless it
            // belongs to the user's own settings.
            let settings =
                keys[..depth].iter().any(|key| matches!(*key, "configuration" | "settings"));
            if *key == "metadata"
                && !settings
                && depth > 0
                && matches!(keys[depth - 1], "registrant" | "connection")
            {
                return None;
            }
            node = match &node.value {
                Value::Map(map) => self.get(map, key)?,
                Value::List(list) => list.get(key.parse::<usize>().ok()?)?,
                _ => return None,
            };
        }
        Some(node)
    }

    fn get(&mut self, map: &'n Map<'t>, key: &str) -> Option<&'n Node<'t>> {
        const FEW: usize = 32;
        if map.0.len() <= FEW {
            return map.get(key);
        }
        let budget = self.budget;
        let index = self.maps.entry(std::ptr::from_ref(map)).or_insert_with(|| {
            let room = 2 * size_of::<(&str, &Node<'_>)>() * map.0.len();
            match budget.spend(room) {
                Ok(()) => map.iter().map(|entry| (entry.key.as_ref(), &entry.node)).collect(),
                Err(_) => HashMap::new(),
            }
        });
        index.get(key).copied()
    }

    /// Returns the key of a service without a name, which serves as its name.
    fn service_key<'k>(&mut self, keys: &[&'k str]) -> Option<&'k str> {
        let services = self.services?.as_map()?;
        let keys = keys.strip_prefix(&["services"]).unwrap_or(keys);
        match keys {
            [key, "name"] => self.get(services, key)?.as_map().map(|_| *key),
            _ => None,
        }
    }
}

/// Splits a dotted path into its keys.
fn keys(path: &str) -> Vec<&str> {
    // No document is deeper, so a longer path points to nothing.
    const MOST: usize = 200;
    let mut keys = Vec::new();
    let mut rest = path;
    while !rest.is_empty() && keys.len() < MOST {
        let (key, after) = match rest.strip_prefix('[').and_then(|inner| inner.split_once(']')) {
            Some((key, after)) => (key, after.strip_prefix('.').unwrap_or(after)),
            None => rest.split_once('.').unwrap_or((rest, "")),
        };
        keys.push(key);
        rest = after;
    }
    keys
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::read;

    fn resolve(document: &str, text: &str, legacy: bool) -> Option<Result<String, String>> {
        let (root, _) = read(Text::new(document), &Limits::default());
        let root = root.expect("a document");
        let whole =
            Node::new(crate::document::At::START, Value::List(vec![Node::string(root.at, text)]));
        let Value::Map(mut map) = root.value else { panic!("a map") };
        map.set("zzz", whole);
        let root = Node::new(root.at, Value::Map(map));
        let references =
            References::collect(&root, legacy, &Limits::default(), &Budget::unlimited());
        Some(references.get(text)?.map(str::to_owned).map_err(|why| why.to_string()))
    }

    #[test]
    fn a_reference_replaces_the_whole_string() {
        let document = r#"{"components": [{"displayName": "db"}]}"#;
        let reference = "$(#ref.components.0.displayName)";
        assert_eq!(resolve(document, &format!("{reference}\n"), false), Some(Ok("db".into())));
        for text in [format!("x{reference}"), format!("{reference}y"), reference.repeat(2)] {
            let found = resolve(document, &text, false).expect("a reference");
            assert!(found.is_err_and(|why| why.contains("would be lost")), "{text}");
        }
        assert_eq!(resolve(document, "$(HOME) and $(#x", false), None);
    }

    #[test]
    fn an_escaped_reference_is_not_overlooked() {
        for text in [
            "[\"$(#ref.a)\"]",
            "[\"\\u0024(#ref.a)\"]",
            "- \"\\x24(#ref.a)\"",
            "- \"$(\\\n  #ref.a)\"",
        ] {
            assert!(!is_without(Text::new(text)), "{text}");
        }
        assert!(is_without(Text::new("[\"$(HOME) \\n #ref.a\"]")));
    }

    #[test]
    fn what_leads_to_no_text_is_reported() {
        let document = r#"{"a": {"b": 1}, "c": "$(#ref.d)", "d": null}"#;
        for path in ["x", "a", "a.b", "a.b.c", "c", "d", "components.9"] {
            let found = resolve(document, &format!("$(#ref.{path})"), false).expect("a reference");
            assert!(found.expect_err("leads to no text").contains(&format!("\"{path}\"")));
        }
        assert!(
            resolve(document, "$(#use https://user:secret@example.com)", false)
                .expect("one")
                .is_err_and(|why| !why.contains("secret"))
        );
    }

    #[test]
    fn only_the_path_is_quoted_and_it_ends_where_no_path_goes_on() {
        let document = r#"{"vars": {"host": {}, "name": "db", "my key": "x"}}"#;
        let refused = |text| {
            resolve(document, text, false).expect("a reference").expect_err("leads to no text")
        };
        for text in [
            "https://$(#ref.vars.host)/?password=canary-7&x=(y)",
            "$(#ref.vars.host?password=canary-7)",
            "$(#ref.vars.host password=canary-7) (x)",
            "$(#ref.[?password=canary-7&x=(y)](z)",
            "$(#ref.vars.name) canary-7 $(#ref.vars.host)",
        ] {
            let why = refused(text);
            assert!(!why.contains("canary-7"), "{why}");
        }
        assert!(refused("$(#ref.vars.host)").contains("\"vars.host\""));
        let resolved = |text| resolve(document, text, false).expect("a reference").expect("text");
        assert_eq!(resolved("$(#ref.vars.name)"), "db");
        assert_eq!(resolved("$(#ref.vars.[my key])"), "x");
        assert_eq!(resolve(document, "$(#ref.vars.name", false), None);
    }

    #[test]
    fn legacy_paths_may_start_at_a_service_and_keys_may_have_dots() {
        let document = "vars: {ns: a}\nservices:\n  mesh: {settings: {version: '1'}}\n  ns.x: {}\n";
        let resolved = |text| resolve(document, text, true).expect("a reference").expect("text");
        assert_eq!(resolved("$(#ref.mesh.settings.version)"), "1");
        assert_eq!(resolved("$(#ref.vars.ns)"), "a");
        assert_eq!(resolved("$(#ref.services.[ns.x].name)"), "ns.x");
    }

    #[test]
    fn what_a_registrant_carries_cannot_be_referred_to() {
        let document = r#"{"components": [{"model": {"registrant": {"metadata": {"key": "canary"}}},
            "configuration": {"registrant": {"metadata": {"key": "mine"}}}}]}"#;
        let at = |path: &str| {
            resolve(document, &format!("$(#ref.components.0.{path})"), false).expect("a reference")
        };
        assert!(at("model.registrant.metadata.key").is_err());
        assert_eq!(at("configuration.registrant.metadata.key"), Ok("mine".into()));
    }

    #[test]
    fn what_references_add_is_bounded() {
        let document = format!("{{\"big\": \"{}\"}}", "x".repeat(1_000));
        let (root, _) = read(Text::new(&document), &Limits::default());
        let Some(Node { at, value: Value::Map(mut map) }) = root else { panic!("a map") };
        map.set("use", Node::string(at, "$(#ref.big)"));
        let root = Node::new(at, Value::Map(map));
        let limits = Limits { expanded_bytes: 3_500, ..Limits::default() };
        let references = References::collect(&root, false, &limits, &Budget::unlimited());
        let resolved = || references.get("$(#ref.big)").expect("a reference").map(str::len);
        // One copy is held for all.
        assert_eq!([resolved(), resolved()], [Ok(1_000), Ok(1_000)]);
        assert_eq!(resolved(), Err(Unresolved::TooMuch(3_500)));
    }
}
