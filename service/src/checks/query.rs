//! Finds the variables and the ranges of a query in PromQL. Its syntax is left to the server, since
//! servers differ in what they accept.

use std::{collections::BTreeMap, time::Duration};

const OPEN: &str = "${{";
const CLOSE: &str = "}}";

/// A query that can be sent for any cluster.
pub struct Query<'a> {
    text: &'a str,
    variables: Vec<Variable<'a>>,
    /// How far the query reaches back, without its offsets. `None` if a range is no plain duration.
    pub longest_range: Option<Duration>,
}

/// The name or a label of the cluster, in a string of the query.
struct Variable<'a> {
    /// Its place in the query, in bytes.
    start: usize,
    end: usize,
    /// `None` stands for the name.
    label: Option<&'a str>,
    quote: char,
    is_regex: bool,
}

impl<'a> Query<'a> {
    /// The error says what is wrong with a variable.
    pub fn parse(text: &'a str) -> Result<Self, &'static str> {
        let mut query = Self { text, variables: Vec::new(), longest_range: Some(Duration::ZERO) };
        // A subquery reaches back as far as its own range and that of the expression before it
        // together.
        let mut reach_in_parentheses = vec![Duration::ZERO];
        let mut reach_of_operand = Duration::ZERO;
        let mut is_regex = false;
        let mut position = 0;
        while let Some(character) = text[position..].chars().next() {
            let rest = &text[position..];
            let mut length = character.len_utf8();
            match character {
                '#' => length = rest.find('\n').unwrap_or(rest.len()),
                '"' | '\'' | '`' => length = query.read_string(position, character, is_regex)?,
                '$' if rest.starts_with(OPEN) => {
                    return Err("a variable must stand in double quotes, as in cluster=\"${{ \
                                cluster.name }}\"");
                }
                '(' => reach_in_parentheses.push(Duration::ZERO),
                ')' => reach_of_operand = reach_in_parentheses.pop().unwrap_or_default(),
                '[' => match range(rest) {
                    Some(range) => reach_of_operand = reach_of_operand.saturating_add(range),
                    None => query.longest_range = None,
                },
                _ if character.is_whitespace() => {}
                _ => reach_of_operand = Duration::ZERO,
            }
            if let Some(reach) = reach_in_parentheses.last_mut() {
                *reach = reach_of_operand.max(*reach);
            }
            query.longest_range = query.longest_range.map(|longest| longest.max(reach_of_operand));
            if character != '#' && !character.is_whitespace() {
                is_regex = character == '~';
            }
            position += length;
        }
        Ok(query)
    }

    /// Notes the variables of the string that begins at `start`, and returns its length.
    fn read_string(
        &mut self,
        start: usize,
        quote: char,
        is_regex: bool,
    ) -> Result<usize, &'static str> {
        let text = self.text;
        let mut characters = text[start..].char_indices().skip(1);
        while let Some((offset, character)) = characters.next() {
            if character == quote {
                return Ok(offset + 1);
            }
            if character == '\\' && quote != '`' {
                characters.next();
            } else if let Some(rest) = text[start + offset..].strip_prefix(OPEN) {
                if quote == '`' {
                    return Err(
                        "a variable cannot be escaped between backticks; use double quotes",
                    );
                }
                let (name, _) =
                    rest.split_once(CLOSE).ok_or("a variable lacks its closing `}}`")?;
                let start = start + offset;
                let end = start + OPEN.len() + name.len() + CLOSE.len();
                self.variables.push(Variable {
                    start,
                    end,
                    label: label_in(name.trim())?,
                    quote,
                    is_regex,
                });
            }
        }
        Ok(text.len() - start)
    }

    /// Reports whether the query names its cluster, or a label of it.
    pub fn has_variables(&self) -> bool {
        !self.variables.is_empty()
    }

    /// Returns the keys of the labels that the query names.
    pub fn labels(&self) -> impl Iterator<Item = &'a str> {
        self.variables.iter().filter_map(|variable| variable.label)
    }

    /// Returns the text that is sent for a cluster. The error is the key of a label that the
    /// cluster lacks.
    pub fn for_cluster(
        &self,
        name: &str,
        labels: &BTreeMap<String, String>,
    ) -> Result<String, &'a str> {
        let mut sent = String::new();
        let mut position = 0;
        for variable in &self.variables {
            let value = match variable.label {
                Some(key) => labels.get(key).ok_or(key)?,
                None => name,
            };
            sent += &self.text[position..variable.start];
            sent += &variable.escape(value);
            position = variable.end;
        }
        Ok(sent + &self.text[position..])
    }
}

impl Variable<'_> {
    fn escape(&self, value: &str) -> String {
        let mut escaped = String::new();
        for character in value.chars() {
            // The backslash of the regular expression is itself escaped for the string.
            if self.is_regex && r"\.+*?()|[]{}^$".contains(character) {
                escaped += r"\\";
            }
            if character.is_control() {
                escaped += &format!("\\u{:04x}", u32::from(character));
                continue;
            }
            if character == '\\' || character == self.quote {
                escaped.push('\\');
            }
            escaped.push(character);
        }
        escaped
    }
}

/// Returns the label that a variable names. A misspelled variable is an error, since its query
/// would only find no data.
fn label_in(variable: &str) -> Result<Option<&str>, &'static str> {
    if variable == "cluster.name" {
        return Ok(None);
    }
    let is_key = |key: &&str| !key.is_empty() && !key.contains(['"', '\'', '\\', '$']);
    let key = variable.strip_prefix("cluster.labels.").filter(is_key);
    key.map(Some).ok_or(
        "a query can have the variables ${{ cluster.name }} and ${{ cluster.labels.KEY }}, and no \
         others",
    )
}

/// Reads the duration at the beginning of `[5m]` or `[5m:10s]`.
fn range(brackets: &str) -> Option<Duration> {
    duration(brackets[1..].split([']', ':']).next()?)
}

/// A number without a unit means seconds.
pub(super) fn duration(text: &str) -> Option<Duration> {
    let text = text.trim();
    match text.parse() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).ok(),
        Err(_) => humantime::parse_duration(text).ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn longest_range_adds_subqueries_and_ignores_strings_and_offsets() {
        for (query, seconds) in [
            ("up", Some(0)),
            ("rate(a[1m]) / rate(b[ 1h30m ] offset 1d)", Some(5400)),
            ("rate(a[90])", Some(90)),
            (
                "max_over_time((rate(a[1m]) / rate(b[2m])) [5m:10s]) + max_over_time(c[6m:])",
                Some(420),
            ),
            ("rate(a{path=~\"[0-9]\\\"[9h]\", b='[8h]', c=`\\`}[1m]) # not [7h]", Some(60)),
            ("rate(a[$__rate_interval])", None),
            ("rate(a[", None),
            ("))(a[1m]\"é", Some(60)),
        ] {
            assert_eq!(
                Query::parse(query).unwrap().longest_range,
                seconds.map(Duration::from_secs),
                "{query}"
            );
        }
    }

    #[test]
    fn variables_are_escaped_for_their_string() {
        let labels = BTreeMap::from([("region".to_owned(), "eu.1".to_owned())]);
        let sent = |query| Query::parse(query).unwrap().for_cluster("a\"'\\.\n", &labels);
        assert_eq!(sent(r#"up{c="${{cluster.name}}"}"#).unwrap(), r#"up{c="a\"'\\.\u000a"}"#);
        assert_eq!(
            sent(r"up{c!~ '${{ cluster.name }}-.*'}").unwrap(),
            r#"up{c!~ 'a"\'\\\\\\.\u000a-.*'}"#
        );
        let twice = r#"up{r=~"${{ cluster.labels.region }}", s="${{ cluster.labels.region }}"} # ${{ cluster.name }}"#;
        assert_eq!(sent(twice).unwrap(), r#"up{r=~"eu\\.1", s="eu.1"} # ${{ cluster.name }}"#);
        assert_eq!(sent(r#"up{z="${{ cluster.labels.zone }}"}"#), Err("zone"));
    }

    #[test]
    fn variable_that_cannot_be_replaced_safely_is_an_error() {
        for query in [
            "${{ cluster.name }}",
            "`${{ cluster.name }}`",
            "'${{ cluster }}'",
            "'${{ cluster.name'",
            "'${{ cluster.labels. }}'",
        ] {
            assert!(Query::parse(query).is_err(), "{query}");
        }
    }
}
