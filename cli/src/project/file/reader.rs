//! Reads the values of a project's file with their variables, and collects their problems.

use std::{fmt::Display, time::Duration};

use switchyard_planner::document::{
    At, Entry, Map, Node, Value,
    form::{self, NEEDS_QUOTES, Setting},
};
use switchyard_proto::v1::Problem;

use super::variables::{ClusterVariables, Mistake, Scope, Trace, Variables};
use crate::input::source_map::SourceMap;

const MAX_PROBLEMS: usize = 100;

pub(super) struct ProjectReader<'a> {
    pub(super) map: &'a SourceMap,
    pub(super) scope: Scope<'a>,
    pub(super) problems: Vec<Problem>,
}

/// The value of a key.
#[derive(Clone, Copy)]
pub(super) struct MappingField<'n> {
    pub(super) key: &'n str,
    pub(super) node: &'n Node<'static>,
}

/// Returns `None` if the key is absent.
pub(super) fn field<'n>(map: &'n Map<'static>, key: &'n str) -> Option<MappingField<'n>> {
    map.get(key).map(|node| MappingField { key, node })
}

/// Reports whether a key is free for the user, who may keep anchors there.
pub(super) fn is_extension(key: &str) -> bool {
    key.starts_with("x-")
}

impl<'a> ProjectReader<'a> {
    pub(super) fn new(
        map: &'a SourceMap,
        variables: &'a Variables,
        cluster: ClusterVariables<'a>,
    ) -> Self {
        Self { map, scope: Scope::new(variables, cluster), problems: Vec::new() }
    }

    /// Returns the entries of a map that have one of these keys, and reports any other key as a
    /// problem. `what` names the map in messages.
    pub(super) fn fields(
        &mut self,
        node: &Node<'static>,
        what: &str,
        keys: &[&[&str]],
    ) -> Option<Map<'static>> {
        let keys = keys.concat();
        let Some(map) = node.as_map() else {
            return self.refuse(node.at, form::wrong_type(what, node, "a map"));
        };

        let mut accepted = Map::default();
        for entry in map.iter() {
            let key = &*entry.key;
            if is_extension(key) {
                continue;
            }

            if !keys.contains(&key) {
                let advice = super::suggestion(key, keys.iter().copied());
                let advice = advice.unwrap_or_else(|| format!("its keys are {}", keys.join(", ")));
                self.add(self.map.problem(
                    "UNKNOWN_KEY",
                    self.map.start_of_key(key, entry.node.at),
                    format!("{what} cannot have the key `{key}`; {advice}"),
                ));
            } else if entry.node.is_null() {
                // A file that was cut short must not widen a selection, or drop a need.
                self.report(
                    self.map.start_of_key(key, entry.node.at),
                    Setting::new(key, &entry.node).without_value(),
                );
            } else {
                accepted.0.push(entry.clone());
            }
        }
        Some(accepted)
    }

    /// Returns a value with its variables replaced.
    pub(super) fn resolve(&mut self, node: &Node<'static>) -> Option<Node<'static>> {
        let resolved = self.scope.substitute(node);
        for Mistake { at, written, message } in std::mem::take(&mut self.scope.mistakes) {
            self.add(self.map.problem("VARIABLE_INVALID", self.map.find(&written, at), message));
        }
        resolved
    }

    /// Returns the variables that `read` uses, beside its result.
    pub(super) fn traced<T>(&mut self, read: impl FnOnce(&mut Self) -> T) -> (T, Trace) {
        let earlier = std::mem::take(&mut self.scope.trace);
        let result = read(self);
        let trace = self.scope.trace.clone();
        self.scope.trace = earlier;
        self.scope.trace.add(&trace);
        (result, trace)
    }

    pub(super) fn text(&mut self, field: MappingField<'_>) -> Option<String> {
        let node = self.resolve(field.node)?;
        self.plain_text(MappingField { node: &node, ..field })
    }

    /// Returns the text of a value whose variables have been replaced already.
    pub(super) fn plain_text(&mut self, field: MappingField<'_>) -> Option<String> {
        let text = self.accept(field.node.at, Setting::new(field.key, field.node).text())?;
        if text.is_empty() {
            let why = format!("`{}` is empty; give it a value, or remove it", field.key);
            return self.refuse(field.node.at, why);
        }
        Some(text.to_owned())
    }

    /// Reads a version, which may be written as a number. The version 1.10 stays as it is written.
    pub(super) fn version(&mut self, field: MappingField<'_>) -> Option<String> {
        if matches!(field.node.value, Value::Number(_))
            && !self.map.written(field.node.at).is_empty()
        {
            return Some(self.map.written(field.node.at));
        }
        match self.resolve(field.node)? {
            Node { value: Value::Number(number), .. } => Some(number.into_owned()),
            node => self.plain_text(MappingField { node: &node, ..field }),
        }
    }

    /// Returns the items of a list, with their variables replaced. A single value counts as a list
    /// with one item.
    pub(super) fn items(&mut self, field: Option<MappingField<'_>>) -> Vec<Node<'static>> {
        match field.and_then(|field| self.resolve(field.node)) {
            Some(Node { value: Value::List(items), .. }) => items,
            other => other.into_iter().collect(),
        }
    }

    /// Returns the strings of a list, each with its position.
    pub(super) fn texts(&mut self, field: Option<MappingField<'_>>) -> Vec<(String, At)> {
        let key = field.map_or("", |field| field.key);
        let items = self.items(field);
        items
            .iter()
            .filter_map(|node| Some((self.plain_text(MappingField { key, node })?, node.at)))
            .collect()
    }

    pub(super) fn flag(&mut self, field: MappingField<'_>) -> Option<bool> {
        let node = self.resolve(field.node)?;
        // `--var` and the process's environment give a boolean as text.
        if node.value != field.node.value
            && let Some(Ok(flag)) = node.as_str().map(str::parse)
        {
            return Some(flag);
        }
        self.accept(node.at, Setting::new(field.key, &node).flag())
    }

    pub(super) fn number(&mut self, field: MappingField<'_>, most: u32) -> Option<u32> {
        let node = self.resolve(field.node)?;
        let text = match &node.value {
            Value::Number(text) => text,
            Value::String(text) if node.value != field.node.value => text,
            _ => "",
        };
        let number = text.parse().ok().filter(|number| *number <= most);
        number.or_else(|| {
            self.refuse(node.at, format!("`{}` must be a whole number from 0 to {most}", field.key))
        })
    }

    pub(super) fn duration(
        &mut self,
        field: MappingField<'_>,
        longest: Duration,
    ) -> Option<Duration> {
        let node = self.resolve(field.node)?;
        let above_zero = Duration::from_nanos(1)..=longest;
        self.accept(node.at, Setting::new(field.key, &node).duration(above_zero))
    }

    pub(super) fn choice<T: Copy>(
        &mut self,
        field: MappingField<'_>,
        choices: &[(&str, T)],
    ) -> Option<T> {
        let node = self.resolve(field.node)?;
        self.accept(field.node.at, Setting::new(field.key, &node).choice(choices))
    }

    pub(super) fn wrong<T>(
        &mut self,
        MappingField { key, node }: MappingField<'_>,
        wanted: &str,
    ) -> Option<T> {
        self.refuse(node.at, Setting::new(key, node).wrong(wanted))
    }

    fn accept<T>(&mut self, at: At, read: Result<T, form::SettingMistake>) -> Option<T> {
        read.map_or_else(|why| self.refuse(at, why), Some)
    }

    /// Reports a problem after which there is no value.
    pub(super) fn refuse<T>(&mut self, at: At, message: impl Display) -> Option<T> {
        self.report(at, message);
        None
    }

    /// Adds a `PROJECT_INVALID` problem.
    pub(super) fn report(&mut self, at: At, message: impl Display) {
        self.add(self.map.problem("PROJECT_INVALID", at, message.to_string()));
    }

    /// Adds a problem unless it is known already, since a default or a variable is read more than
    /// once.
    pub(super) fn add(&mut self, problem: Problem) {
        if self.problems.len() < MAX_PROBLEMS && !self.problems.contains(&problem) {
            self.problems.push(problem);
        }
    }

    /// Returns what was read, unless that has problems.
    pub(super) fn finish<T>(mut self, read: Option<T>) -> Result<T, Vec<Problem>> {
        self.problems.sort_by_key(|problem| {
            (problem.files.clone(), problem.at.first().map(|at| (at.line, at.column)))
        });
        match read {
            Some(read) if self.problems.is_empty() => Ok(read),
            _ => Err(self.problems),
        }
    }
}

/// Refuses a selector whose `!` YAML has taken for a tag: `! canary` would be read as `canary`, its
/// opposite.
pub(super) fn check_quotes(reader: &mut ProjectReader<'_>, node: &Node<'static>) {
    for item in node.as_list().unwrap_or_default() {
        check_quotes(reader, item);
    }
    for Entry { key, node } in node.as_map().into_iter().flat_map(Map::iter) {
        if key == "patches" {
            check_quotes(reader, node);
        }
        if matches!(&**key, "select" | "labelSelector") && reader.map.is_unquoted_selector(node.at)
        {
            reader.report(node.at, NEEDS_QUOTES);
        }
    }
}
