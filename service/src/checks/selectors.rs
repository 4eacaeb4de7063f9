//! Finds the selectors of a query in PromQL, which say how old the samples behind its result are.

use std::{collections::BTreeSet, ops::Range, time::Duration};

use super::query::duration;

/// The label that each series in the result of [`Selectors::age_query`] has.
pub const AGE_LABEL: &str = "switchyard_selector";
/// A selector that reaches further back than this, and than the check's `after`, is taken for a
/// baseline, such as the average of a week.
const LONGEST_WINDOW: Duration = Duration::from_secs(3600);
/// Number of selectors whose samples are asked for their age. It limits the length of the URL.
const MOST_ASKED: usize = 10;
/// Keywords that a list of labels may follow.
const GROUPINGS: [&str; 6] = ["by", "without", "on", "ignoring", "group_left", "group_right"];
const OTHER_KEYWORDS: [&str; 7] = ["and", "or", "unless", "bool", "atan2", "inf", "nan"];

/// The selectors of a query. Any text can be read, since its syntax is left to the server.
pub struct Selectors<'a>(Vec<Selector<'a>>);

#[derive(Default)]
struct Selector<'a> {
    /// The name of the metric and the matchers.
    text: &'a str,
    /// `None` for an instant selector, which takes the last sample of each series.
    range: Option<Duration>,
    /// Sum of the ranges of the subqueries around it.
    subqueries: Duration,
    offset: Duration,
}

struct SelectorReader<'a> {
    rest: &'a str,
    found: Vec<Selector<'a>>,
    /// For each open parenthesis, the number of selectors before it.
    parentheses: Vec<usize>,
    /// The selectors of the last operand, to which a range or an offset applies.
    operand: Range<usize>,
}

impl<'a> Selectors<'a> {
    /// Finds the selectors of a query.
    pub fn of(query: &'a str) -> Self {
        let mut reader = SelectorReader {
            rest: skip_blanks(query),
            found: Vec::new(),
            parentheses: Vec::new(),
            operand: 0..0,
        };
        while let Some(first) = reader.rest.chars().next() {
            reader.read_token(first);
            reader.rest = skip_blanks(reader.rest);
        }
        Self(reader.found)
    }

    /// Returns the name and the matchers of each selector.
    pub fn texts(&self) -> impl Iterator<Item = &'a str> {
        self.0.iter().map(|selector| selector.text)
    }

    /// Returns how far the query reaches back, with the offset that all its selectors have.
    pub fn reach(&self) -> Duration {
        self.latest().map(Selector::reach).max().unwrap_or_default()
    }

    /// Returns how far the query of a check with this `after` reaches back, without its baselines;
    /// `None` if it has nothing else.
    pub fn window(&self, after: Duration) -> Option<Duration> {
        if self.0.is_empty() {
            return Some(Duration::ZERO);
        }
        self.judged(after).map(Selector::reach).max()
    }

    /// Returns a query for ages in seconds, or `None` if there is no selector to ask. For an
    /// instant selector, that is the age of the oldest sample that it takes. A range has its own
    /// limit, so there it is the age of the newest.
    pub fn age_query(&self, after: Duration) -> Option<String> {
        let ages: BTreeSet<_> = self.judged(after).map(Selector::age_query).collect();
        let labeled = ages.iter().take(MOST_ASKED).enumerate().map(|(number, age)| {
            format!(r#"label_replace({age}, "{AGE_LABEL}", "{number}", "", "")"#)
        });
        labeled.reduce(|all, next| format!("{all} or {next}"))
    }

    /// Leaves out the selectors that have a larger offset than another. They are meant to read the
    /// past, for a comparison.
    fn latest(&self) -> impl Iterator<Item = &Selector<'a>> {
        let least = self.0.iter().map(|selector| selector.offset).min();
        self.0.iter().filter(move |selector| Some(selector.offset) == least)
    }

    fn judged(&self, after: Duration) -> impl Iterator<Item = &Selector<'a>> {
        self.latest().filter(move |selector| selector.reach() <= after.max(LONGEST_WINDOW))
    }
}

impl Selector<'_> {
    fn reach(&self) -> Duration {
        self.range.unwrap_or_default().saturating_add(self.subqueries).saturating_add(self.offset)
    }

    fn age_query(&self) -> String {
        let (aggregation, offset) = match self.range {
            Some(_) => ("min", self.offset),
            None => ("max", self.reach()),
        };
        let offset = match offset.as_millis() {
            0 => String::new(),
            millis => format!(" offset {millis}ms"),
        };
        format!("{aggregation}(time() - timestamp({}{offset}))", self.text)
    }
}

impl<'a> SelectorReader<'a> {
    fn read_token(&mut self, first: char) {
        match first {
            '"' | '\'' | '`' => self.rest = skip_string(self.rest),
            '{' => self.read_selector(self.rest),
            '[' => self.read_range(),
            _ if is_in_word(first) => self.read_word(),
            _ => {
                self.rest = &self.rest[first.len_utf8()..];
                self.take_sign(first);
            }
        }
    }

    fn take_sign(&mut self, sign: char) {
        match sign {
            '(' => self.parentheses.push(self.found.len()),
            ')' => self.operand = self.parentheses.pop().unwrap_or_default()..self.found.len(),
            // A fixed time never gets newer samples. `start()` and `end()` are the present.
            '@' if skip_blanks(self.rest).starts_with(|next: char| next.is_ascii_digit()) => {
                self.add_offset(Duration::MAX);
            }
            '@' => self.rest = skip_past(self.rest, ')'),
            _ => {}
        }
    }

    fn read_word(&mut self) {
        let start = self.rest;
        let (word, rest) = split_word(start);
        let word = word.to_ascii_lowercase();
        let next = skip_blanks(rest);
        let next_word = split_word(next).0;
        self.rest = rest;

        if word == "offset" {
            // A negative offset has no word here, and reads nothing older.
            self.add_offset(duration(next_word).unwrap_or_default());
        } else if GROUPINGS.contains(&word.as_str()) {
            if next.starts_with('(') {
                self.rest = skip_past(next, ')');
            }
        } else {
            let is_number = word.starts_with(|first: char| first.is_ascii_digit() || first == '.');
            let is_function = next.starts_with('(')
                || ["by", "without"].iter().any(|keyword| next_word.eq_ignore_ascii_case(keyword));
            if !is_number && !is_function && !OTHER_KEYWORDS.contains(&word.as_str()) {
                self.read_selector(start);
            }
        }
    }

    /// Reads the matchers, if there are any, of the selector that begins at `start`.
    fn read_selector(&mut self, start: &'a str) {
        let next = skip_blanks(self.rest);
        if next.starts_with('{') {
            self.rest = skip_past(next, '}');
        }

        let text = &start[..start.len() - self.rest.len()];
        self.operand = self.found.len()..self.found.len() + 1;
        self.found.push(Selector { text, ..Selector::default() });
    }

    fn read_range(&mut self) {
        let (inside, rest) = self.rest[1..].split_once(']').unwrap_or_default();
        self.rest = rest;

        let subquery = inside.split_once(':').map(|(range, _)| range);
        let range = duration(subquery.unwrap_or(inside)).unwrap_or(Duration::MAX);
        for selector in &mut self.found[self.operand.clone()] {
            if subquery.is_some() {
                selector.subqueries = selector.subqueries.saturating_add(range);
            } else {
                selector.range = Some(range);
            }
        }
    }

    fn add_offset(&mut self, offset: Duration) {
        for selector in &mut self.found[self.operand.clone()] {
            selector.offset = selector.offset.saturating_add(offset);
        }
    }
}

fn is_in_word(character: char) -> bool {
    character.is_ascii_alphanumeric() || "_:.".contains(character)
}

fn split_word(text: &str) -> (&str, &str) {
    text.split_at(text.find(|character| !is_in_word(character)).unwrap_or(text.len()))
}

/// Skips white space and comments.
fn skip_blanks(text: &str) -> &str {
    let mut rest = text.trim_start();
    while rest.starts_with('#') {
        rest = rest.split_once('\n').unwrap_or_default().1.trim_start();
    }
    rest
}

/// Skips the string that the text begins with.
fn skip_string(text: &str) -> &str {
    let mut characters = text.chars();
    let quote = characters.next();
    while let Some(character) = characters.next() {
        if Some(character) == quote {
            break;
        }
        if character == '\\' && quote != Some('`') {
            characters.next();
        }
    }
    characters.as_str()
}

/// Returns what follows the first `end` that is in no string and in no comment.
fn skip_past(text: &str, end: char) -> &str {
    let mut rest = text;
    while let Some(character) = rest.chars().next() {
        rest = match character {
            '"' | '\'' | '`' => skip_string(rest),
            '#' => skip_blanks(rest),
            _ => &rest[character.len_utf8()..],
        };
        if character == end {
            break;
        }
    }
    rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn functions_keywords_labels_and_numbers_are_no_selectors() {
        for (query, wanted) in [
            ("vector(1e-3) > Inf", vec![]),
            ("sum by (a, b) (rate(x[5m])) / ON (a) group_left y:z", vec!["x", "y:z"]),
            ("sum(x) without (a) > bool 0.5 or {b='}'} # z", vec!["x", "{b='}'}"]),
            (r#"label_replace(x {a="\"}"}, "b", "$1", "c", "(d)")"#, vec![r#"x {a="\"}"}"#]),
            ("x offset 5m unless y @ end()", vec!["x", "y"]),
            ("))é[x{\"", vec![]),
        ] {
            assert_eq!(Vec::from_iter(Selectors::of(query).texts()), wanted, "{query}");
        }
    }

    #[test]
    fn window_has_ranges_subqueries_and_a_common_offset_but_no_baseline() {
        for (query, after, seconds) in [
            ("vector(1)", 0, Some(0)),
            ("up", 0, Some(0)),
            ("rate(a[1m]) / rate(b[2m])", 10, Some(120)),
            ("rate(a[1m] offset 30s)", 0, Some(90)),
            ("rate(a[1m]) / rate(a[5m] offset 10m)", 0, Some(60)),
            ("max_over_time((rate(a[1m]) / b)[5m:10s] offset 1m)", 0, Some(420)),
            ("rate(a[1m]) / rate(a[7d])", 60, Some(60)),
            ("rate(a[2h])", 7200, Some(7200)),
            ("rate(a[2h])", 60, None),
            ("a @ 1700000000", 60, None),
        ] {
            let window = Selectors::of(query).window(Duration::from_secs(after));
            assert_eq!(window, seconds.map(Duration::from_secs), "{query}");
        }
    }

    #[test]
    fn age_is_asked_once_of_each_selector_that_is_judged() {
        let ages = |query| Selectors::of(query).age_query(Duration::ZERO);
        let wanted = [
            r#"label_replace(max(time() - timestamp(b offset 60000ms)), "switchyard_selector", "0", "", "")"#,
            r#"label_replace(min(time() - timestamp(a{c="d"})), "switchyard_selector", "1", "", "")"#,
        ];
        let query =
            r#"rate(a{c="d"}[1m]) + rate(a{c="d"}[2m]) + max_over_time(b[1m:]) - e offset 1d"#;
        assert_eq!(ages(query), Some(wanted.join(" or ")));
        assert_eq!(ages("vector(1)"), None);
    }
}
