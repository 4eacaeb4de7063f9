//! Passes the values of an earlier deployment to helm again, with the types that they had.
//!
//! helm reads a number of `--set` as an integer, and one in a file as a float, which a template
//! prints as `1e+06`. So the integers are set again on top of the file.

use serde_json::Value;
use switchyard_service::helm::read_yaml;

use super::{Argument, Values, is_within, until};

/// The values of an earlier deployment.
#[derive(Clone, Default)]
pub(in crate::chart) struct ReusedValues(Values);

impl ReusedValues {
    pub(in crate::chart) fn arguments(&self) -> impl Iterator<Item = &Argument> {
        self.0.files.iter().chain(self.0.settings())
    }
}

impl Values {
    /// Returns the earlier values in `json` as arguments that go beneath these values and the
    /// `overrides`.
    pub(in crate::chart) fn reuse(
        &self,
        json: &str,
        integer_keys: &[String],
        overrides: &[Argument],
    ) -> ReusedValues {
        let file = Argument::values("the values of the last deployment", json.to_owned().into());
        let mut reused = Self { files: vec![file], settings: Vec::new() };
        if integer_keys.is_empty() {
            return ReusedValues(reused);
        }

        let earlier: Value = serde_json::from_str(json).unwrap_or_default();
        let texts = self.files.iter().chain(overrides).map(Argument::content);
        let files: Vec<Value> =
            texts.filter_map(|text| read_yaml(str::from_utf8(text).ok()?)).collect();

        for key in integer_keys {
            let path = path_of(key);
            let is_replaced = files.iter().any(|file| file.is_object() && replaces(file, &path))
                || self.settings.iter().any(|(set, _)| is_within(key, set) || is_within(set, key));
            let number = path.iter().try_fold(&earlier, child).and_then(Value::as_i64);
            if !is_replaced && let Some(number) = number {
                reused.add_plain("--set", key.clone(), &number.to_string());
            }
        }
        ReusedValues(reused)
    }

    /// Returns the keys whose values helm reads as integers.
    pub(in crate::chart) fn integer_keys(
        &self,
        ReusedValues(reused): &ReusedValues,
    ) -> Vec<String> {
        let is_integer = |key: &str, argument: &Argument| {
            let value = argument.text.strip_prefix(&format!("--set={key}="));
            value.is_some_and(|value| value.parse::<i64>().is_ok())
        };

        let settings = reused.settings.iter().chain(&self.settings);
        let integers = settings.filter(|(key, argument)| is_integer(key, argument));
        integers.map(|(key, _)| key.clone()).collect()
    }
}

/// Splits a key such as `a.b[0]` into its names and positions.
fn path_of(key: &str) -> Vec<String> {
    let mut path = Vec::new();
    let mut rest = key;
    while !rest.is_empty() {
        let (part, _, after) = until(rest, &['.', '[', ']']);
        path.extend(Some(part).filter(|part| !part.is_empty()));
        rest = after;
    }
    path
}

fn child(parent: &Value, part: impl AsRef<str>) -> Option<&Value> {
    match parent {
        Value::Array(items) => items.get(part.as_ref().parse::<usize>().ok()?),
        _ => parent.get(part.as_ref()),
    }
}

/// Reports whether merging `values` changes what is at the path. Only maps are merged key by key.
fn replaces(values: &Value, path: &[String]) -> bool {
    match (values, path) {
        (Value::Object(map), [first, rest @ ..]) => {
            map.get(first).is_some_and(|value| replaces(value, rest))
        }
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integer_is_set_again_unless_a_newer_value_replaces_it() {
        let earlier = r#"{"a":{"b.c":1,"d":2},"list":[3],"ports":[4],"set":5,"text":"x"}"#;
        let keys = [r"a.b\.c", "a.d", "list[0]", "ports[0]", "set", "text"].map(String::from);
        let mut given = Values::default();
        given.files.push(Argument::values("empty", "".into()));
        given.add_plain("--set", "set".into(), "6");
        let overrides = [Argument::values("east", "{a: {d: 7}, list: [8]}".into())];

        let reused = given.reuse(earlier, &keys, &overrides);

        let texts: Vec<_> = reused.arguments().map(Argument::text).collect();
        assert_eq!(texts, ["--values=", r"--set=a.b\.c=1", "--set=ports[0]=4"]);
        assert_eq!(given.integer_keys(&reused), [r"a.b\.c", "ports[0]", "set"]);
    }
}
