//! Replaces variables in the scalars of a parsed file. Pure.

use std::collections::HashMap;

use switchyard_planner::document::{At, Entry, Map, Node, Value};

const OPEN: &str = "${{";
const CLOSE: &str = "}}";
/// Maximum length of the text between these delimiters.
const LONGEST: usize = 400;
/// Maximum size of all that the variables of one scope expand to, in bytes. Variables that repeat
/// each other grow exponentially.
const MOST_BYTES: usize = 64 << 20;
/// Maximum number of variables of which each uses the next.
const DEEPEST: usize = 32;
/// What a value costs beside its text.
const BYTES_OF_NODE: usize = 64;

/// The variables of a project in one environment.
#[derive(Clone, Default)]
pub(super) struct Variables {
    pub(super) environment: String,
    pub(super) declared: HashMap<String, Variable>,
    /// The variables of the process.
    pub(super) of_process: HashMap<String, String>,
}

#[derive(Clone)]
pub(super) struct Variable {
    pub(super) value: Node<'static>,
    /// Whether the value comes from a flag or an encrypted file, in which `${{` is plain text.
    pub(super) is_literal: bool,
}

/// What the variables of a cluster stand for.
#[derive(Clone, Copy)]
pub(super) enum ClusterVariables<'a> {
    /// The value is the same for all clusters.
    None,
    /// The executor replaces them, as in the query of a check.
    LeftAlone,
    Known {
        name: &'a str,
        label: &'a dyn Fn(&str) -> Option<String>,
    },
}

/// A variable that cannot be replaced.
#[derive(Debug)]
pub(super) struct Mistake {
    /// The position of its scalar, and how it is written there.
    pub(super) at: At,
    pub(super) written: String,
    pub(super) message: String,
}

/// Replaces variables for one cluster, and notes what was used.
pub(super) struct Scope<'a> {
    variables: &'a Variables,
    cluster: ClusterVariables<'a>,
    pub(super) uses_cluster: bool,
    pub(super) used: Vec<String>,
    pub(super) mistakes: Vec<Mistake>,
    /// The variables whose values are being read.
    open: Vec<String>,
    bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reference<'t> {
    Var(&'t str),
    Env(&'t str),
    Environment,
    ClusterName,
    ClusterLabel(&'t str),
}

#[derive(Debug, PartialEq, Eq)]
enum Piece<'t> {
    Text(&'t str),
    Variable { reference: Reference<'t>, written: &'t str },
}

/// Why a variable has no value.
enum Unset {
    Because(String),
    /// Its value has a mistake of its own.
    Reported,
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
fn pieces(text: &str) -> Vec<Piece<'_>> {
    let mut pieces = Vec::new();
    let mut done = 0;
    for (start, _) in text.match_indices(OPEN) {
        let inside = &text[start + OPEN.len()..];
        let Some((inner, _)) = inside[..inside.floor_char_boundary(LONGEST)].split_once(CLOSE)
        else {
            continue;
        };
        let Some(reference) = Reference::parse(inner.trim()) else { continue };

        let end = start + OPEN.len() + inner.len() + CLOSE.len();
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

impl<'a> Scope<'a> {
    pub(super) fn new(variables: &'a Variables, cluster: ClusterVariables<'a>) -> Self {
        Self {
            variables,
            cluster,
            uses_cluster: false,
            used: Vec::new(),
            mistakes: Vec::new(),
            open: Vec::new(),
            bytes: 0,
        }
    }

    /// Returns `None` after a mistake. All mistakes of the value are noted.
    pub(super) fn substitute(&mut self, node: &Node<'static>) -> Option<Node<'static>> {
        let value = match &node.value {
            Value::String(text) => self.scalar(text, node.at)?,
            Value::List(items) => {
                let items: Vec<_> = items.iter().map(|item| self.substitute(item)).collect();
                Value::List(items.into_iter().collect::<Option<_>>()?)
            }
            Value::Map(map) => {
                let entries: Vec<_> = map.iter().map(|entry| self.entry(entry)).collect();
                Value::Map(Map(entries.into_iter().collect::<Option<_>>()?))
            }
            plain @ (Value::Null | Value::Bool(_) | Value::Number(_)) => plain.clone(),
        };
        Some(Node::new(node.at, value))
    }

    fn entry(&mut self, entry: &Entry<'static>) -> Option<Entry<'static>> {
        let node = self.substitute(&entry.node);
        let mut key = String::new();
        for piece in pieces(&entry.key) {
            match piece {
                Piece::Text(text) => key += text,
                Piece::Variable { written, .. } => {
                    let message =
                        format!("the key has the variable {written}, but only values can have one");
                    self.mistakes.push(Mistake {
                        at: entry.node.at,
                        written: String::new(),
                        message,
                    });
                    return None;
                }
            }
        }
        Some(Entry { key: key.into(), node: node? })
    }

    fn scalar(&mut self, text: &str, at: At) -> Option<Value<'static>> {
        let pieces = pieces(text);
        if let [Piece::Variable { reference, written }] = pieces[..] {
            return self.value(reference, written, at);
        }
        let texts: Vec<_> = pieces.into_iter().map(|piece| self.text(piece, at)).collect();
        Some(Value::String(texts.into_iter().collect::<Option<String>>()?.into()))
    }

    fn text(&mut self, piece: Piece<'_>, at: At) -> Option<String> {
        let (reference, written) = match piece {
            Piece::Text(text) => return Some(text.to_owned()),
            Piece::Variable { reference, written } => (reference, written),
        };
        match self.value(reference, written, at)? {
            Value::String(text) | Value::Number(text) => Some(text.into_owned()),
            Value::Bool(flag) => Some(flag.to_string()),
            other @ (Value::Null | Value::List(_) | Value::Map(_)) => {
                let message =
                    format!("{written} is {}, so it can only be a whole value", other.type_name());
                self.mistakes.push(Mistake { at, written: written.to_owned(), message });
                None
            }
        }
    }

    fn value(&mut self, reference: Reference<'_>, written: &str, at: At) -> Option<Value<'static>> {
        if self.bytes > MOST_BYTES {
            return None;
        }

        let message = match self.look_up(reference, written) {
            Ok(value) => {
                self.bytes += bytes(&value);
                if self.bytes <= MOST_BYTES {
                    return Some(value);
                }
                format!("with {written}, the variables expand to more than 64 MiB")
            }
            Err(Unset::Because(why)) => why,
            Err(Unset::Reported) => return None,
        };

        self.mistakes.push(Mistake { at, written: written.to_owned(), message });
        // A mistake in a variable that others repeat would be found again exponentially often.
        self.bytes += MOST_BYTES / 1_000;
        None
    }

    fn look_up(
        &mut self,
        reference: Reference<'_>,
        written: &str,
    ) -> Result<Value<'static>, Unset> {
        self.uses_cluster |=
            matches!(reference, Reference::ClusterName | Reference::ClusterLabel(_));

        match (reference, self.cluster) {
            (Reference::Var(path), _) => self.var(path),
            (Reference::Environment, _) => Ok(string(&self.variables.environment)),
            (Reference::Env(name), _) => {
                self.variables.of_process.get(name).map(|value| string(value)).ok_or_else(|| {
                    Unset::Because(format!(
                        "the environment variable {name} is not set; export it before the command"
                    ))
                })
            }
            (Reference::ClusterName | Reference::ClusterLabel(_), ClusterVariables::LeftAlone) => {
                Ok(string(written))
            }
            (Reference::ClusterName | Reference::ClusterLabel(_), ClusterVariables::None) => {
                Err(Unset::Because(format!(
                    "{written} cannot be used for this value, which is the same for all clusters; \
                     it works in paths of manifests and values, in their content, and in patches \
                     and images"
                )))
            }
            (Reference::ClusterName, ClusterVariables::Known { name, .. }) => Ok(string(name)),
            (Reference::ClusterLabel(key), ClusterVariables::Known { name, label }) => {
                label(key).map(|value| string(&value)).ok_or_else(|| {
                    Unset::Because(format!(
                        "cluster {name} has no label {key}; add it in `clusters`"
                    ))
                })
            }
        }
    }

    fn var(&mut self, path: &str) -> Result<Value<'static>, Unset> {
        let keys: Vec<_> = path.split('.').collect();
        let name = keys[0];
        self.used.push(name.to_owned());

        let variables = self.variables;
        let Some(variable) = variables.declared.get(name) else {
            let advice = super::suggestion(name, variables.declared.keys().map(String::as_str));
            let advice = advice
                .unwrap_or_else(|| format!("add it to `vars`, or give it with --var {name}=VALUE"));
            return Err(Unset::Because(format!("there is no variable {name}; {advice}")));
        };

        if self.open.iter().any(|open| open == path) || self.open.len() >= DEEPEST {
            let chain = self.open.join(" → ");
            return Err(Unset::Because(format!(
                "the variable {path} is part of its own value: {chain} → {path}"
            )));
        }

        let node = match variable.value.get(&keys[1..]) {
            Some(node) if !node.is_null() => node,
            _ if keys.len() == 1 => {
                return Err(Unset::Because(format!(
                    "the variable {name} has no value; give it with --var {name}=VALUE"
                )));
            }
            _ => {
                return Err(Unset::Because(format!(
                    "the variable {name} has no value for {path}; add one in `vars`"
                )));
            }
        };
        if variable.is_literal {
            return Ok(node.value.clone());
        }

        self.open.push(path.to_owned());
        let substituted = self.substitute(node);
        self.open.pop();
        substituted.map(|node| node.value).ok_or(Unset::Reported)
    }
}

fn string(text: &str) -> Value<'static> {
    Value::String(text.to_owned().into())
}

fn bytes(value: &Value<'_>) -> usize {
    BYTES_OF_NODE
        + match value {
            Value::Null | Value::Bool(_) => 0,
            Value::Number(text) | Value::String(text) => text.len(),
            Value::List(items) => items.iter().map(|item| bytes(&item.value)).sum(),
            Value::Map(map) => {
                map.iter().map(|entry| entry.key.len() + bytes(&entry.node.value)).sum()
            }
        }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use switchyard_planner::document::{read_as_kubectl, to_json};

    use super::*;

    fn parsed(text: &str) -> Node<'static> {
        read_as_kubectl(text, 0, false).unwrap().remove(0)
    }

    fn variables(text: &str) -> Variables {
        let Value::Map(map) = parsed(text).value else { panic!("{text}") };
        let declared = map
            .0
            .into_iter()
            .map(|entry| (entry.key.into(), Variable { value: entry.node, is_literal: false }));
        let of_process = [("HOME".to_owned(), "/root".to_owned())].into();
        Variables { environment: "prod".into(), declared: declared.collect(), of_process }
    }

    fn substituted(variables: &Variables, node: &Node<'static>) -> Result<String, String> {
        let label = |key: &str| (key == "a.example/region").then(|| "eu".to_owned());
        let mut scope =
            Scope::new(variables, ClusterVariables::Known { name: "east", label: &label });
        scope
            .substitute(node)
            .map(|node| to_json(&node))
            .ok_or_else(|| scope.mistakes[0].message.clone())
    }

    #[test]
    fn variables_are_replaced_and_other_text_is_left_alone() {
        let variables = variables(
            "{count: 3, db: {host: '${{ environment }}.db'}, tag: null, a: '${{ vars.b }}', b: \
             'x${{vars.a}}'}",
        );
        let of = |text: &str| substituted(&variables, &Node::string(At::START, text.to_owned()));
        for (text, wanted) in [
            ("${{ vars.count }}", "3"),
            ("${{vars.count}}x", r#""3x""#),
            ("${{ vars.db }}", r#"{"host":"prod.db"}"#),
            ("${{ vars.db.host }}${{ env.HOME }}", r#""prod.db/root""#),
            ("${{ cluster.name }}-${{ cluster.labels.a.example/region }}", r#""east-eu""#),
            (
                "${{ github.sha }} {{ $labels.a }} ${{ vars.a || 1 }} ${{",
                r#""${{ github.sha }} {{ $labels.a }} ${{ vars.a || 1 }} ${{""#,
            ),
            ("${{ ${{ environment }} }}", r#""${{ prod }}""#),
            ("$${{ vars.nothing }} $${{ other }}", r#""${{ vars.nothing }} $${{ other }}""#),
        ] {
            assert_eq!(of(text).as_deref(), Ok(wanted), "{text}");
        }
        for (text, wanted) in [
            ("${{ vars.tag }}", "--var tag="),
            ("${{ vars.coutn }}", "did you mean `count`"),
            ("${{ vars.db.port }}", "no value for db.port"),
            ("x${{ vars.db }}", "is a map"),
            ("${{ vars.a }}", "a → b → a"),
            ("${{ env.NONE }}", "NONE is not set"),
            ("${{ cluster.labels.zone }}", "east has no label zone"),
        ] {
            assert!(of(text).unwrap_err().contains(wanted), "{text}: {:?}", of(text));
        }
        assert!(
            substituted(&variables, &parsed("${{ vars.count }}: a"))
                .unwrap_err()
                .contains("only values")
        );
    }

    #[test]
    fn variables_that_repeat_each_other_end() {
        for first in ["x".repeat(100_000), "${{ vars.none }}".to_owned()] {
            let levels = (1..30).map(|level| {
                format!("v{level}: '{}'\n", format!("${{{{ vars.v{} }}}}", level - 1).repeat(9))
            });
            let variables = variables(&format!("v0: '{first}'\n{}", levels.collect::<String>()));
            assert!(substituted(&variables, &parsed("${{ vars.v29 }}")).is_err());
        }
    }

    proptest! {
        #[test]
        fn no_value_adds_a_key_or_is_read_again(
            value in r#"([a:"'\n{}\[\],#&* -]|\$\{\{ vars\.v \}\}|\PC){0,30}"#
        ) {
            let variable =
                Variable { value: Node::string(At::START, value.clone()), is_literal: true };
            let variables =
                Variables { declared: [("v".to_owned(), variable)].into(), ..Variables::default() };

            let json =
                substituted(&variables, &parsed("a: ${{ vars.v }}\nb: <${{ vars.v }}>")).unwrap();

            let read: serde_json::Value = serde_json::from_str(&json).unwrap();
            prop_assert_eq!(read, serde_json::json!({"a": value, "b": format!("<{value}>")}));
        }
    }
}
