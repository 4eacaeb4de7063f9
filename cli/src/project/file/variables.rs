//! Replaces variables in the scalars of a parsed file. Pure.

use std::{
    cell::Cell,
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
};

use switchyard_executor::embedded::is_secret_variable;
use switchyard_planner::document::{At, Entry, Map, Node, Value, to_json};

use super::references::{CLOSE, LONGEST, OPEN, Piece, Reference, pieces, reference_at};

/// Maximum size of all that the variables of one scope expand to, in bytes. Variables that repeat
/// each other grow exponentially.
const MOST_BYTES: usize = 64 << 20;
/// The same for all scopes of a command, which has one for each deployment and cluster.
const MOST_BYTES_IN_ALL: usize = 1 << 30;
/// Maximum number of variables of which each uses the next.
const DEEPEST: usize = 100;
/// The value of a variable that has none, in a project that is only looked at.
const PLACEHOLDER: &str = "unset";

/// The variables of a project in one environment.
#[derive(Clone, Default)]
pub(super) struct Variables {
    pub(super) environment: String,
    pub(super) declared: HashMap<String, Node<'static>>,
    /// The variables of the process.
    pub(super) of_process: HashMap<String, String>,
    /// The paths of the variables whose values come from outside the files.
    pub(super) from_outside: BTreeSet<String>,
    /// The paths of those that are text only because nothing gives them a type.
    pub(super) untyped: HashSet<String>,
    /// Why an input has no value.
    pub(super) unset: HashMap<String, String>,
    /// Whether a variable without a value gets a placeholder, and is no mistake.
    pub(super) has_placeholders: bool,
    /// Number of bytes that all scopes have expanded to.
    pub(super) expanded: Cell<usize>,
}

/// The variables that some values have used.
#[derive(Clone, Default)]
pub(super) struct Trace {
    /// Their names, without the keys within them. Those of the process begin with `env.`.
    pub(super) used: BTreeSet<String>,
    /// The value of each reference that depends on `--var` or on the process, as JSON.
    pub(super) from_outside: BTreeMap<String, String>,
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
    pub(super) trace: Trace,
    pub(super) mistakes: Vec<Mistake>,
    /// Texts that nearly are variables.
    pub(super) misspellings: Vec<Mistake>,
    /// Values from outside that are empty, or the text `false`.
    pub(super) odd_values: Vec<Mistake>,
    /// The values of the variables whose names mark them as secret.
    pub(super) secret_values: BTreeSet<String>,
    /// Whether the reference that is being read has met a value from outside.
    is_from_outside: bool,
    /// The variables whose values are being read.
    open: Vec<String>,
    bytes: usize,
}

/// Why a variable has no value.
enum Unset {
    /// The command was not given it.
    Missing(String),
    Because(String),
    /// Its value has a mistake of its own.
    Reported,
}

impl Variables {
    /// Returns the first variable in a text that can only be meant for this project. Workflows have
    /// `${{ env.NAME }}` and `${{ vars.NAME }}` too.
    pub(super) fn first_in<'t>(&self, text: &'t str) -> Option<&'t str> {
        pieces(text).into_iter().find_map(|piece| match piece {
            Piece::Variable { reference: Reference::Var(path), .. } if !self.has(path) => None,
            Piece::Variable { reference: Reference::Env(_), .. } | Piece::Text(_) => None,
            Piece::Variable { written, .. } => Some(written),
        })
    }

    /// Reports whether a text begins with the name of a variable.
    fn has(&self, text: &str) -> bool {
        self.declared.contains_key(leading_name(text))
    }

    /// Returns a part of a text that is no variable, but looks like one of this project.
    pub(super) fn misspelling_in<'t>(&self, text: &'t str) -> Option<&'t str> {
        text.match_indices('{').find_map(|(brace, _)| {
            let has_dollar = text[..brace].ends_with('$');
            let start = brace - usize::from(has_dollar);
            let is_variable =
                text[start..].starts_with(OPEN) && reference_at(text, start).is_some();
            if is_variable || text[..brace].ends_with('{') {
                return None;
            }

            let rest = &text[brace..];
            let length = rest[..rest.floor_char_boundary(LONGEST)].find('}')?;
            let inner = rest[..length].trim_start_matches('{').trim_start();
            let has_delimiters = text[start..].starts_with(OPEN);
            let is_near = match inner.split_once('.') {
                Some(("vars", path)) => self.has(path),
                Some(("var", path)) => has_delimiters && self.has(path),
                Some(("cluster", _)) => has_delimiters,
                _ => has_delimiters && (leading_name(inner) == "environment" || self.has(inner)),
            };
            let end = brace + length + if rest[length..].starts_with(CLOSE) { 2 } else { 1 };
            is_near.then(|| &text[start..end])
        })
    }

    /// Reports whether the value at a path comes from outside, in whole or in part.
    fn is_from_outside(&self, path: &str) -> bool {
        let parents = path.match_indices('.').map(|(end, _)| &path[..end]);
        let within = format!("{path}.");
        parents.chain([path]).any(|whole| self.from_outside.contains(whole))
            || self
                .from_outside
                .range(within.clone()..)
                .next()
                .is_some_and(|part| part.starts_with(&within))
    }
}

fn leading_name(text: &str) -> &str {
    text.split(|c: char| !c.is_ascii_alphanumeric() && !"_-".contains(c)).next().unwrap_or_default()
}

impl Trace {
    pub(super) fn add(&mut self, other: &Self) {
        self.used.extend(other.used.iter().cloned());
        self.from_outside.extend(other.from_outside.clone());
    }
}

impl<'a> Scope<'a> {
    pub(super) fn new(variables: &'a Variables, cluster: ClusterVariables<'a>) -> Self {
        Self {
            variables,
            cluster,
            uses_cluster: false,
            trace: Trace::default(),
            mistakes: Vec::new(),
            misspellings: Vec::new(),
            odd_values: Vec::new(),
            secret_values: BTreeSet::new(),
            is_from_outside: false,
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

    /// Returns what a text would become, without noting its variables or its mistakes.
    pub(super) fn try_substitute(&mut self, text: &str) -> Option<String> {
        let mut scope = Scope::new(self.variables, self.cluster);
        let value = scope.scalar(text, At::START);
        self.uses_cluster |= scope.uses_cluster;
        match value? {
            Value::String(text) | Value::Number(text) => Some(text.into_owned()),
            Value::Null | Value::Bool(_) | Value::List(_) | Value::Map(_) => None,
        }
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
        if let Some(written) = self.variables.misspelling_in(text) {
            let message = format!(
                "{written} is no variable, and would stay this text; the forms are ${{{{ vars.NAME \
                 }}}}, ${{{{ env.NAME }}}}, ${{{{ environment }}}}, ${{{{ cluster.name }}}} and \
                 ${{{{ cluster.labels.KEY }}}}, without functions or operators"
            );
            self.misspellings.push(Mistake { at, written: written.to_owned(), message });
        }

        let pieces = pieces(text);
        if let [Piece::Variable { reference, written }] = pieces[..] {
            let value = self.value(reference, written, at)?;
            if matches!(&value, Value::String(text) if text.eq_ignore_ascii_case("false")) {
                let why = "is the text `false`, which counts as true in a template; declare it in \
                           `inputs` with `type: boolean`";
                self.note_if_untyped(reference, written, at, why);
            }
            return Some(value);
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

        self.is_from_outside &= !self.open.is_empty();
        let message = match self.look_up(reference, written) {
            Ok(value) => match self.charge(&value) {
                Ok(()) => return Some(self.noted(value, reference, written, at)),
                Err(limit) => format!("with {written}, the variables expand to more than {limit}"),
            },
            Err(Unset::Missing(_)) if self.variables.has_placeholders => {
                return Some(string(PLACEHOLDER));
            }
            Err(Unset::Missing(why) | Unset::Because(why)) => why,
            Err(Unset::Reported) => return None,
        };

        self.mistakes.push(Mistake { at, written: written.to_owned(), message });
        // A mistake in a variable that others repeat would be found again exponentially often.
        self.bytes += MOST_BYTES / 1_000;
        None
    }

    /// Counts the size of a value. The error is the limit that it exceeds.
    fn charge(&mut self, value: &Value<'_>) -> Result<(), &'static str> {
        let size = value.bytes();
        self.bytes += size;
        self.variables.expanded.set(self.variables.expanded.get() + size);

        if self.bytes > MOST_BYTES {
            Err("64 MiB")
        } else if self.variables.expanded.get() > MOST_BYTES_IN_ALL {
            Err("1 GiB over all deployments and clusters")
        } else {
            Ok(())
        }
    }

    /// Notes what is to be known of the value of a reference, and returns the value.
    fn noted(
        &mut self,
        value: Value<'static>,
        reference: Reference<'_>,
        written: &str,
        at: At,
    ) -> Value<'static> {
        if matches!(&value, Value::String(text) if text.is_empty()) {
            let why = "is empty. In CI, this usually means that the secret is not set for this \
                       job. If it may be empty, declare it in `inputs` with `default: \"\"`";
            self.note_if_untyped(reference, written, at, why);
        }

        if let (Reference::Var(name) | Reference::Env(name), Value::String(text)) =
            (reference, &value)
            && is_secret_variable(name, text)
        {
            self.secret_values.insert(text.to_string());
        }

        let node = Node::new(at, value);
        if self.open.is_empty() && self.is_from_outside {
            self.trace
                .from_outside
                .insert(written.replace(char::is_whitespace, ""), to_json(&node));
        }
        node.value
    }

    fn note_if_untyped(&mut self, reference: Reference<'_>, written: &str, at: At, why: &str) {
        let is_untyped = match reference {
            Reference::Env(_) => true,
            Reference::Var(path) => self.variables.untyped.contains(path),
            Reference::Environment | Reference::ClusterName | Reference::ClusterLabel(_) => false,
        };
        if is_untyped {
            let message = format!("{written} {why}");
            self.odd_values.push(Mistake { at, written: written.to_owned(), message });
        }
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
                self.is_from_outside = true;
                self.trace.used.insert(format!("env.{name}"));
                self.variables.of_process.get(name).map(|value| string(value)).ok_or_else(|| {
                    Unset::Missing(format!(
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
        let variables = self.variables;
        self.trace.used.insert(name.to_owned());
        self.is_from_outside |= variables.is_from_outside(path);

        let Some(variable) = variables.declared.get(name) else {
            let advice = super::suggestion(name, variables.declared.keys().map(String::as_str));
            let advice = advice
                .unwrap_or_else(|| format!("add it to `vars`, or give it with --var {name}=VALUE"));
            return Err(Unset::Missing(format!("there is no variable {name}; {advice}")));
        };

        if self.open.len() >= DEEPEST {
            return Err(Unset::Because(format!(
                "more than {DEEPEST} variables use one another here; give {path} a plain value"
            )));
        }
        if self.open.iter().any(|open| open == path) {
            let chain = self.open.join(" → ");
            return Err(Unset::Because(format!(
                "the variable {path} is part of its own value: {chain} → {path}"
            )));
        }

        let node = match variable.get(&keys[1..]) {
            Some(node) if !node.is_null() => node,
            _ if keys.len() == 1 => {
                return Err(Unset::Missing(variables.unset.get(name).cloned().unwrap_or_else(
                    || format!("the variable {name} has no value; give it with --var {name}=VALUE"),
                )));
            }
            _ => {
                return Err(Unset::Missing(format!(
                    "the variable {name} has no value for {path}; add one in `vars`"
                )));
            }
        };

        self.open.push(path.to_owned());
        let substituted = self.substitute(node);
        self.open.pop();
        substituted.map(|node| node.value).ok_or(Unset::Reported)
    }
}

fn string(text: &str) -> Value<'static> {
    Value::String(text.to_owned().into())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use switchyard_planner::document::read_as_kubectl;

    use super::*;
    use crate::project::file::references::literal;

    fn parsed(text: &str) -> Node<'static> {
        read_as_kubectl(text, 0, Default::default()).unwrap().remove(0)
    }

    fn variables(text: &str) -> Variables {
        let Value::Map(map) = parsed(text).value else { panic!("{text}") };
        let declared = map.0.into_iter().map(|entry| (entry.key.into(), entry.node));
        let of_process = [("HOME".to_owned(), "/root".to_owned())].into();
        let declared = declared.collect();
        Variables { environment: "prod".into(), declared, of_process, ..Variables::default() }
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

    #[test]
    fn only_text_that_nearly_is_a_variable_of_the_project_is_a_misspelling() {
        let variables = variables("{tag: 1}");
        for written in [
            "${{ vars.tag | lower }}",
            "${{ var.tag }}",
            "${{ tag }}",
            "{{ vars.tag }}",
            "${vars.tag}",
            "${{ cluster.label.region }}",
            "${{ environment.name }}",
        ] {
            assert_eq!(variables.misspelling_in(&format!("a {written} b")), Some(written));
        }
        for text in [
            "${{ vars.tag }} $${{ vars.tag }}",
            "${{ vars.other || 1 }} ${{ github.sha }}",
            "${var.tag} ${tag} {{ cluster.name }} {{ tag }} {",
        ] {
            assert_eq!(variables.misspelling_in(text), None, "{text}");
        }
    }

    #[test]
    fn long_chain_of_variables_is_no_cycle() {
        let levels = (1..=40).map(|level| format!("v{level}: ${{{{ vars.v{} }}}}\n", level - 1));
        let variables = variables(&format!("v0: 7\n{}", levels.collect::<String>()));
        assert_eq!(substituted(&variables, &parsed("${{ vars.v40 }}")).as_deref(), Ok("7"));
    }

    proptest! {
        #[test]
        fn no_value_adds_a_key_or_is_read_again(
            value in r#"([a:"'\n{}\[\],#&* $-]|\$\{\{ vars\.v \}\}|\PC){0,30}"#
        ) {
            let variable = literal(Node::string(At::START, value.clone()));
            let variables =
                Variables { declared: [("v".to_owned(), variable)].into(), ..Variables::default() };

            let json =
                substituted(&variables, &parsed("a: ${{ vars.v }}\nb: <${{ vars.v }}>")).unwrap();

            let read: serde_json::Value = serde_json::from_str(&json).unwrap();
            prop_assert_eq!(read, serde_json::json!({"a": value, "b": format!("<{value}>")}));
        }
    }
}
