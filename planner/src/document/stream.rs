//! Reads a text with any number of documents: YAML documents between `---`, or JSON values one
//! after the other.
//!
//! The text is split first, as kubectl does it. Each document then gets the fastest reader that
//! supports it, and a mistake in one does not hide those in the others.

use std::ops::Range;

use super::{
    Doubt, Entry, Limits, Node, Value, dialect, read_within, scalar,
    yaml::{self, Dialect, Format},
};
use crate::{
    budget::{Budget, Spent},
    problem::{Problem, ProblemCode, Problems},
    text::{At, Text},
};

/// The documents that were read so far, without the empty ones.
#[derive(Default)]
pub(crate) struct Stream<'t> {
    pub(crate) documents: Vec<Node<'t>>,
    pub(crate) problems: Problems,
    pub(crate) doubts: Vec<Doubt>,
    /// Whether this is just what [`read_within`] returns for the whole text.
    pub(crate) is_whole: bool,
    /// The format of the documents that are read next.
    pub(crate) format: Format,
    /// Reading stops once there are more documents than this, for a caller that refuses them.
    pub(crate) most_documents: Option<usize>,
}

type ParsedDocument<'t> = (Option<Node<'t>>, Vec<Problem>, Option<Doubt>);

/// Memory of a document and its first values. Readers draw from the budget only once in a thousand
/// values.
fn uncharged(values: usize) -> usize {
    (4 + values.min(1_024)) * size_of::<Entry<'static>>()
}

impl<'t> Stream<'t> {
    /// Reads the documents in a range of `text`. Those for which `is_manifest` holds are read as
    /// kubectl reads them.
    pub(crate) fn read(
        &mut self,
        text: &'t str,
        range: Range<usize>,
        is_manifest: fn(&Node<'_>) -> bool,
        limits: &Limits,
        budget: &Budget,
    ) -> Result<(), Spent> {
        for (offset, part) in yaml_documents(&text[range.clone()]) {
            if self.most_documents.is_some_and(|most| self.documents.len() > most) {
                break;
            }

            let start = range.start + offset;
            let before = budget.checkpoint();
            let looks_like_json = Text::new(part).looks_like_json();
            let is_flow = looks_like_json && !starts_as_json(part);
            let read = if is_flow {
                as_yaml(part, Dialect::Design, limits, budget)
            } else {
                read_within(Text::new(part), limits, budget)
            };
            if read.0.is_none() && looks_like_json && !is_flow && json_values(part).nth(1).is_some()
            {
                budget.rewind(before);
                for (offset, value) in json_values(part) {
                    self.add(
                        read_within(Text::new(value), limits, budget),
                        start + offset,
                        budget,
                    )?;
                }
                self.is_whole = false;
                continue;
            }
            let is_yaml = !looks_like_json || is_flow || read.2.is_some();
            let differs = match &read.0 {
                Some(node) => {
                    is_manifest(node)
                        && (!read.1.is_empty() || has_word(node, part) || has_sign(part))
                }
                None => dialect::may_have_attached_comment(part),
            };
            let mut read = read;
            let may_repeat_keys = self.format == Format::Helm && !read.1.is_empty();
            if differs && (is_yaml || may_repeat_keys) {
                budget.rewind(before);
                let (node, problems, _) =
                    as_yaml(part, Dialect::Kubectl(self.format), limits, budget);
                if read.0.is_some() || node.as_ref().is_some_and(is_manifest) {
                    read = (node, problems, read.2);
                }
            }
            self.is_whole = start == 0 && part.len() == range.len() && !is_flow;
            self.add(read, start, budget)?;
        }
        Ok(())
    }

    /// Reads all documents of `text` in the stream's format.
    pub(crate) fn read_all(
        &mut self,
        text: &'t str,
        limits: &Limits,
        budget: &Budget,
    ) -> Result<(), Spent> {
        self.read(text, 0..text.len(), |_| true, limits, budget)
    }

    /// Returns copies of the documents, or else the problems, with each position `moved`. `read` is
    /// the result of reading them.
    pub(crate) fn into_owned(
        self,
        read: Result<(), Spent>,
        moved: &dyn Fn(At) -> At,
    ) -> Result<Vec<Node<'static>>, Vec<Problem>> {
        let mut problems = self.problems.into_parts().0;
        if let Err(why) = read {
            problems.push(Problem::new(ProblemCode::LimitExceeded, "", At::START, why.to_string()));
        }
        if problems.is_empty() {
            return Ok(self.documents.iter().map(|document| document.owned(moved)).collect());
        }
        Err(problems
            .into_iter()
            .map(|found| Problem { at: moved(found.at), earlier: None, ..found })
            .collect())
    }

    /// Adds a document whose positions count from `start`.
    fn add(
        &mut self,
        (node, problems, doubt): ParsedDocument<'t>,
        start: usize,
        budget: &Budget,
    ) -> Result<(), Spent> {
        let moved = |at: At| At::new(start + at.offset());
        for mut problem in problems {
            problem.at = moved(problem.at);
            problem.earlier.iter_mut().for_each(|earlier| earlier.at = moved(earlier.at));
            self.problems.push(problem);
        }
        if let Some(doubt) = doubt {
            budget.spend(2 * size_of::<Doubt>() + doubt.field.len() + doubt.message.len())?;
            self.doubts.push(Doubt { at: moved(doubt.at), ..doubt });
        }
        let Some(mut node) = node.filter(|node| !node.is_null()) else { return budget.check() };
        let values = if start == 0 { 0 } else { shift(&mut node, start) };
        self.documents.push(node);
        budget.spend(uncharged(values))
    }
}

fn as_yaml<'t>(
    text: &'t str,
    dialect: Dialect,
    limits: &Limits,
    budget: &Budget,
) -> ParsedDocument<'t> {
    let (node, problems) = yaml::read(Text::new(text), dialect, limits, budget);
    (node, problems, None)
}

/// Moves all positions in a tree, and returns the number of its values.
fn shift(node: &mut Node<'_>, by: usize) -> usize {
    node.at = At::new(node.at.offset() + by);
    1 + match &mut node.value {
        Value::List(list) => list.iter_mut().map(|item| shift(item, by)).sum::<usize>(),
        Value::Map(map) => map.0.iter_mut().map(|entry| shift(&mut entry.node, by)).sum::<usize>(),
        _ => 0,
    }
}

/// Reports whether a tree may have a word that is a boolean only to kubectl.
fn has_word(node: &Node<'_>, source: &str) -> bool {
    match &node.value {
        Value::String(text) => {
            scalar::word(text).is_some()
                && !matches!(source.as_bytes().get(node.at.offset()), Some(b'"' | b'\''))
        }
        Value::List(list) => list.iter().any(|item| has_word(item, source)),
        Value::Map(map) => map
            .iter()
            .any(|entry| scalar::word(&entry.key).is_some() || has_word(&entry.node, source)),
        _ => false,
    }
}

/// Reports whether a text may have a merge key, or end in a block scalar without a line break.
fn has_sign(source: &str) -> bool {
    let mut merges = memchr::memmem::find_iter(source.as_bytes(), "<<");
    merges.any(|at| source[at + 2..].trim_start_matches([' ', '"', '\'']).starts_with(':'))
        || (!source.ends_with('\n') && source.contains(['|', '>']))
}

/// Reports whether the first key of a text that starts with a bracket has double quotes, unlike
/// most YAML in flow style.
fn starts_as_json(text: &str) -> bool {
    let mut content =
        text.chars().filter(|c| !c.is_whitespace() && !matches!(c, '\u{feff}' | '{' | '['));
    !content.next().is_some_and(char::is_alphabetic)
}

/// Splits a text at the lines that start a YAML document. Returns the parts with their offsets.
fn yaml_documents(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let is_comment =
        |line: &str| line.trim_ascii().is_empty() || line.trim_ascii().starts_with('#');
    let mut markers = memchr::memmem::find_iter(text.as_bytes(), "---").filter(move |&at| {
        (at == 0 || text.as_bytes()[at - 1] == b'\n')
            && text.as_bytes().get(at + 3).is_none_or(u8::is_ascii_whitespace)
    });
    let mut next = Some(0_usize);
    std::iter::from_fn(move || {
        let start = next.take()?;
        let mut end = markers.next();
        // A directive belongs to the document after it.
        let first = |end: usize| text[start..end].lines().find(|line| !is_comment(line));
        if end.and_then(first).is_some_and(|line| line.starts_with('%')) {
            end = markers.next();
        }
        let Some(end) = end else { return Some((start, &text[start..])) };
        let rest = text[end + 3..].split_inclusive('\n').next().unwrap_or_default();
        next = Some(if is_comment(rest) { end + 3 + rest.len() } else { end });
        Some((start, &text[start..end]))
    })
}

/// Splits a text before each JSON object that follows a complete value. Returns the parts with
/// their offsets.
fn json_values(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut next = Some(0_usize);
    std::iter::from_fn(move || {
        let start = next.take()?;
        let mut depth = 0_usize;
        let mut in_string = false;
        let mut escaped = false;
        let mut is_complete = false;
        for (at, byte) in (start..).zip(text[start..].bytes()) {
            match byte {
                _ if escaped => escaped = false,
                b'\\' if in_string => escaped = true,
                b'"' => in_string = !in_string,
                _ if in_string => {}
                b'{' if is_complete => {
                    next = Some(at);
                    break;
                }
                b'{' | b'[' => depth += 1,
                b'}' | b']' => {
                    depth = depth.saturating_sub(1);
                    is_complete = depth == 0;
                }
                _ => {}
            }
        }
        Some((start, &text[start..next.unwrap_or(text.len())]))
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::document::to_json;

    fn read(text: &str) -> Stream<'_> {
        let mut stream = Stream::default();
        stream
            .read(text, 0..text.len(), |_| true, &Limits::default(), &Budget::unlimited())
            .expect("no limit");
        stream
    }

    #[test]
    fn merge_key_with_a_tag_is_merged() {
        for key in ["!!merge <<", "!!merge '<<'", "! <<"] {
            let text = format!("kind: A\napiVersion: v1\nmode: own\n{key}: {{mode: merged}}\n");

            let documents = crate::document::read_as_kubectl(&text, 0, Format::Manifest).unwrap();

            let map = documents[0].as_map().unwrap();
            assert_eq!(map.get("mode").unwrap().as_str(), Some("merged"), "{key}");
            assert!(map.get("<<").is_none(), "{key}");
        }
    }

    #[test]
    fn own_key_wins_over_a_later_merge_only_in_settings() {
        let text = "kind: A\napiVersion: v1\nmode: own\n<<: {mode: merged}\n";
        let mode = |format| {
            let documents = crate::document::read_as_kubectl(text, 0, format).unwrap();
            let map = documents[0].as_map().unwrap();
            map.get("mode").unwrap().as_str().unwrap().to_owned()
        };

        let modes = [Format::Manifest, Format::Helm, Format::Settings].map(mode);
        assert_eq!(modes, ["merged", "merged", "own"]);
    }

    #[test]
    fn documents_are_found_in_every_spelling() {
        for text in [
            "a: 1\n---\nb: 2",
            "---\n# c\n---\n\na: 1\n--- # c\nb: 2\n---",
            "a: 1\r\n---\r\nb: 2\r\n",
            "--- {a: 1}\n--- {b: 2}\n",
            "{a: 1}\n---\n{\n  b: 2,\n}\n",
            "%YAML 1.1\n---\na: 1\n...\n---\nb: 2\n...\n",
            "{\"a\": 1}{\"b\": 2}",
            "{\"a\": 1}\n{\"b\": 2}\n",
            "{\"a\": 1}\n---\nnull\n---\n{\"b\": 2}\n",
        ] {
            let stream = read(text);
            assert!(
                stream.problems.is_empty() && stream.doubts.is_empty(),
                "{text:?}: {:?}",
                stream.problems
            );
            let found: Vec<_> = stream.documents.iter().map(to_json).collect();
            assert_eq!(found, [r#"{"a":1}"#, r#"{"b":2}"#], "{text:?}");
            let second = stream.documents[1].get(&["b"]).expect("the key");
            assert_eq!(Some(second.at.offset()), text.find('2'), "{text:?}");
        }
    }

    #[test]
    fn markers_and_brackets_in_values_split_nothing() {
        let found = |text| read(text).documents.iter().map(to_json).collect::<Vec<_>>();
        assert_eq!(
            found("a: |\n  ---\n  x\nb: --- c\n---d: 1\n"),
            [r#"{"a":"---\nx\n","b":"--- c","---d":1}"#]
        );
        assert_eq!(found(r#"{"a": "}{\"}{"} {}"#), [r#"{"a":"}{\"}{"}"#, "{}"]);
    }

    proptest! {
        #![
            proptest_config(
                ProptestConfig { failure_persistence: None, ..ProptestConfig::default() }
            )
        ]

        #[test]
        fn positions_stay_inside_any_text(text in "(---|\n|\n---\n\
                                                   |\r|%| |#|a: \
                                                   |ä|\\{|\\}|\"|\\\\|\\.\\.\\.|no){0,16}") {
            let stream = read(&text);
            let problems = stream.problems.kept().iter().map(|problem| problem.at);
            for at in problems.chain(stream.documents.iter().map(|node| node.at)) {
                prop_assert!(at.offset() <= text.len());
            }
        }
    }
}
