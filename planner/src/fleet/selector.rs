//! Label selectors, as kubectl reads them.

pub(super) struct Selector<'a>(Vec<Requirement<'a>>);

struct Requirement<'a> {
    key: &'a str,
    /// `None` for any value.
    values: Option<Vec<&'a str>>,
    is_negated: bool,
}

/// Reports whether a text can be the key or the value of a label.
pub(super) fn is_word(text: &str) -> bool {
    text.chars().all(is_of_word)
}

fn is_of_word(c: char) -> bool {
    c.is_ascii_alphanumeric() || "-_./".contains(c)
}

impl<'a> Selector<'a> {
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        let mut is_in_set = false;
        let parts = text.split(|c| {
            is_in_set = c == '(' || (is_in_set && c != ')');
            c == ',' && !is_in_set
        });
        parts.map(|part| Requirement::parse(part.trim())).collect::<Option<_>>().map(Self)
    }

    /// `label` returns the value of a key.
    pub(super) fn matches<'v>(&self, label: impl Fn(&str) -> Option<&'v str>) -> bool {
        self.0.iter().all(|Requirement { key, values, is_negated }| {
            let has_label = label(key)
                .is_some_and(|value| values.as_ref().is_none_or(|all| all.contains(&value)));
            has_label != *is_negated
        })
    }

    /// Returns each value that it names, after its key.
    pub(super) fn values(&self) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.0.iter().flat_map(|Requirement { key, values, .. }| {
            values.iter().flatten().map(move |value| (*key, *value))
        })
    }

    /// Returns a key, and the values of which every selected cluster has one; `None` if the
    /// selector asks for no value.
    pub(super) fn required(&self) -> Option<(&'a str, &[&'a str])> {
        let mut positive = self.0.iter().filter(|requirement| !requirement.is_negated);
        positive.find_map(|requirement| Some((requirement.key, requirement.values.as_deref()?)))
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &'a str> {
        self.0.iter().map(|requirement| requirement.key)
    }
}

impl<'a> Requirement<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let (key, rest) = text.split_at(text.find(|c| !is_of_word(c)).unwrap_or(text.len()));
        let rest = rest.trim_start();
        let operator = ["!=", "==", "=", "!", "in", "notin", ""]
            .into_iter()
            .find(|operator| rest.starts_with(operator))?;
        let operand = rest[operator.len()..].trim_start();
        let (key, values) = match operator {
            "" if operand.is_empty() => (key, None),
            "!" if key.is_empty() => (operand, None),
            "=" | "==" | "!=" => (key, Some(vec![operand])),
            "in" | "notin" => (
                key,
                Some(
                    operand
                        .strip_prefix('(')?
                        .strip_suffix(')')?
                        .split(',')
                        .map(str::trim)
                        .collect(),
                ),
            ),
            _ => return None,
        };
        let is_valid =
            !key.is_empty() && values.iter().flatten().chain([&key]).all(|word| is_word(word));
        is_valid.then_some(Self {
            key,
            values,
            is_negated: matches!(operator, "!" | "!=" | "notin"),
        })
    }
}
