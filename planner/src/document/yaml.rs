//! A YAML reader based on the events of granit-parser. It is iterative, borrows from the text and
//! records the position of every value.

use std::{borrow::Cow, collections::HashMap};

use base64::{Engine, engine::general_purpose::STANDARD};
use granit_parser::{ErrorKind, Event, Marker, Parser, ScalarStyle, Tag};

use super::{
    build::{Builder, Repeats, Result},
    dialect::{self, Flow},
    limits::Limits,
    scalar,
    tree::{Entry, Map, Node, Value},
};
use crate::{
    budget::Budget,
    problem::{Problem, ProblemCode},
    text::{At, Text},
};

/// What a file is, as far as that changes how its YAML is read.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Format {
    /// Manifests, which are read as kubectl reads them.
    #[default]
    Manifest,
    /// The values or the output of a chart. The last value of a repeated key counts.
    Helm,
    /// A project or a fleet. A map's own keys take precedence over `<<`, as YAML specifies.
    Settings,
}

/// The rules for what designs and manifests read differently.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Dialect {
    Design,
    /// `yes`, `no`, `on` and `off` are booleans, and a key may be repeated with the same value, as
    /// Helm charts often do. `<<` overwrites the keys before it and may be repeated, a comment
    /// needs no space before it, and the last line has a line break. See [`Format`] for the
    /// differences in Helm and settings files.
    Kubectl(Format),
}

/// Reads a text with a single YAML document. Empty documents are skipped.
pub(super) fn read<'t>(
    text: Text<'t>,
    dialect: Dialect,
    limits: &Limits,
    budget: &Budget,
) -> (Option<Node<'t>>, Vec<Problem>) {
    let mut reader = YamlReader {
        dialect,
        limits,
        budget,
        builder: Builder::new(limits, budget, text.len()),
        open: Vec::new(),
        anchors: HashMap::new(),
        aliased_values: 0,
        document: None,
    };
    reader.builder.repeats = match dialect {
        Dialect::Design => Repeats::Refused,
        Dialect::Kubectl(Format::Manifest | Format::Settings) => Repeats::IfEqual,
        Dialect::Kubectl(Format::Helm) => Repeats::LastCounts,
    };
    let end = match dialect {
        Dialect::Kubectl(_)
            if let Some(copy) = dialect::without_attached_comments(text.as_str()) =>
        {
            reader.run(&copy, |text| Cow::Owned(text.into_owned()))
        }
        Dialect::Kubectl(_) | Dialect::Design => reader.run(text.as_str(), |text| text),
    };
    let mut problems = reader.builder.problems;
    match end {
        Ok(()) => {
            let empty = Node::new(At::START, Value::Null);
            (Some(reader.document.unwrap_or(empty)), problems)
        }
        Err(mut problem) => {
            super::cause::explain(text.as_str(), &mut problem);
            problems.push(*problem);
            (None, problems)
        }
    }
}

struct YamlReader<'t, 'l> {
    dialect: Dialect,
    limits: &'l Limits,
    budget: &'l Budget,
    builder: Builder<'t, 'l>,
    /// The open maps and lists, outermost first.
    open: Vec<OpenCollection>,
    anchors: HashMap<usize, Anchored<'t>>,
    aliased_values: usize,
    document: Option<Node<'t>>,
}

struct OpenCollection {
    /// 0 for none.
    anchor: usize,
    /// Number of its merge keys `<<`.
    merges: usize,
    /// Whether it is in flow style, or inside a value that is.
    flow: bool,
}

struct Anchored<'t> {
    node: Node<'t>,
    size: Size,
}

/// The extent of a tree.
#[derive(Default, Clone, Copy)]
struct Size {
    values: usize,
    bytes: usize,
    height: usize,
}

/// The merge key.
const MERGE: &str = "<<";
/// Start of the numbered keys that stand for further merge keys of a map, since a tree has each key
/// once.
const FURTHER_MERGE: &str = "<< <<";

impl<'t> YamlReader<'t, '_> {
    /// `keep` makes a part of `source` last as long as the tree.
    fn run<'s>(&mut self, source: &'s str, keep: fn(Cow<'s, str>) -> Cow<'t, str>) -> Result<()> {
        // The builder checks the depth itself and has the better message. The parser's limits are a
        // safety net.
        let options = granit_parser::options! {
            emit_comments: false,
            // Both as in Go's reader. kubectl ends each line with a line break before that reader
            // gets it.
            block_scalar_eof_without_line_feed: self.dialect == Dialect::Design,
            bom_inside_document_as_content: true,
            // Needed to check their names.
            emit_anchor_events: true,
            flow_nesting_limit: self.limits.depth + 1,
            block_nesting_limit: self.limits.depth + 1,
        };
        if let Some((offset, what)) = dialect::prologue(source) {
            return Err(self.wrong(At::new(offset), what));
        }
        for next in Parser::new_from_str_with_options(source, options) {
            let (event, span) = next.map_err(|error| self.refused(error.kind(), error.marker()))?;
            let at = at(&span.start);
            match event {
                Event::Scalar(text, style, anchor, tag) => {
                    let key = self.builder.key_is_due();
                    let mut text = keep(text);
                    if key && is_merge_key(&text, style, tag.as_deref()) {
                        // If the map also has an ordinary key `<<`, the two are not distinguished.
                        let merges =
                            &mut self.open.last_mut().expect("a key is inside a map").merges;
                        if *merges > 0 && self.dialect != Dialect::Design {
                            text = format!("{FURTHER_MERGE}{merges}").into();
                        }
                        *merges += 1;
                    }
                    if self.in_brackets() {
                        let end = self::at(&span.end).offset();
                        let plain = style == ScalarStyle::Plain;
                        let flow =
                            Flow { key, plain, tagged: tag.is_some(), anchored: anchor != 0 };
                        if let Some(what) = flow.objection(source, at.offset(), end) {
                            return Err(self.wrong(at, what));
                        }
                    }
                    let node = Node::new(at, self.scalar(text, style, tag.as_deref(), at)?);
                    if !key {
                        self.finished(node, anchor)?;
                        continue;
                    }
                    self.remember(&node, anchor)?;
                    self.key(node.value, at)?;
                }
                Event::Alias(anchor) => {
                    let key = self.builder.key_is_due();
                    let node = self.alias(anchor, at)?;
                    match (key, node.value) {
                        // Keeps the position of the anchor, so that the original spelling is found
                        // there if the field expects text.
                        (false, value @ (Value::Number(_) | Value::Bool(_))) => {
                            self.finished(Node::new(node.at, value), 0)?;
                        }
                        (false, value) => self.finished(Node::new(at, value), 0)?,
                        (true, value) => self.key(value, at)?,
                    }
                }
                Event::SequenceStart(_, anchor, _) => self.open(source, at, false, anchor)?,
                Event::MappingStart(_, anchor, _) => self.open(source, at, true, anchor)?,
                Event::Anchor(_, name) => {
                    let rest = source.get(self::at(&span.end).offset()..).unwrap_or_default();
                    if !dialect::is_anchor(&name, rest) {
                        let what = "an anchor name has only letters, digits, `-` and `_`, and a \
                                    space after it";
                        return Err(self.wrong(at, what));
                    }
                }
                Event::SequenceEnd | Event::MappingEnd => {
                    let node = self.builder.close();
                    let OpenCollection { anchor, merges, .. } =
                        self.open.pop().expect("events of a parser are balanced");
                    let node = if merges > 0 { self.merged(node)? } else { node };
                    self.finished(node, anchor)?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn key(&mut self, value: Value<'t>, at: At) -> Result<()> {
        let key = scalar::key(value).ok_or_else(|| self.wrong(at, "a key must be a string"))?;
        self.builder.key(key, at)
    }

    fn in_brackets(&self) -> bool {
        self.open.last().is_some_and(|open| open.flow)
    }

    fn open(&mut self, source: &str, at: At, map: bool, anchor: usize) -> Result<()> {
        if self.builder.key_is_due() {
            return Err(self.wrong(at, "a key must be a string, not a map or a list"));
        }
        self.builder.open(at, map)?;
        let flow =
            self.in_brackets() || matches!(source.as_bytes().get(at.offset()), Some(b'{' | b'['));
        self.open.push(OpenCollection { anchor, merges: 0, flow });
        Ok(())
    }

    fn scalar(
        &self,
        text: Cow<'t, str>,
        style: ScalarStyle,
        tag: Option<&Tag>,
        at: At,
    ) -> Result<Value<'t>> {
        // As in Go's reader, quotes make a string, and so does any tag except those of numbers,
        // booleans and null.
        let tag = tag.map(full);
        let core =
            tag.as_deref().map(|tag| tag.strip_prefix("tag:yaml.org,2002:").unwrap_or_default());
        let plain = match core {
            Some("binary") => {
                return match STANDARD
                    .decode(text.as_bytes())
                    .ok()
                    .and_then(|bytes| String::from_utf8(bytes).ok())
                {
                    Some(text) => Ok(Value::String(text.into())),
                    None => Err(self.wrong(at, "a value tagged as binary must be text in base64")),
                };
            }
            Some(tag) => matches!(tag, "int" | "float" | "bool" | "null" | "timestamp"),
            None => style == ScalarStyle::Plain,
        };
        if !plain {
            return Ok(Value::String(text));
        }
        if let (Some(value), Dialect::Kubectl(_), None) = (scalar::word(&text), self.dialect, core)
        {
            return Ok(Value::Bool(value));
        }
        let infinite = "infinity and NaN cannot be sent to Kubernetes; put the value in quotes if \
                        it is meant as text";
        let value = scalar::plain(text).ok_or_else(|| self.wrong(at, infinite))?;
        if core.is_none_or(|tag| is_of_type(&value, tag)) {
            Ok(value)
        } else {
            Err(self.wrong(at, "the value does not have the type of its tag"))
        }
    }

    fn finished(&mut self, node: Node<'t>, anchor: usize) -> Result<()> {
        self.remember(&node, anchor)?;
        if self.builder.inside_map().is_some() {
            return self.builder.push(node);
        }
        if node.is_null() {
            return Ok(());
        }
        if self.document.is_some() {
            let message = "a second YAML document starts here; a design is one document, and \
                           manifests need `---` between them";
            return Err(Box::new(Problem::new(ProblemCode::NotADesign, "", node.at, message)));
        }
        self.document = Some(node);
        Ok(())
    }

    /// Stores the value of an anchor; 0 means no anchor.
    fn remember(&mut self, node: &Node<'t>, anchor: usize) -> Result<()> {
        if anchor != 0 {
            let size = self.size(node);
            self.pay(size, node.at)?;
            self.anchors.insert(anchor, Anchored { node: node.clone(), size });
        }
        Ok(())
    }

    fn alias(&mut self, anchor: usize, at: At) -> Result<Node<'t>> {
        let Some(Anchored { size, .. }) = self.anchors.get(&anchor) else {
            return Err(self.wrong(at, "an alias cannot be used inside its own anchor"));
        };
        let size = *size;
        if self.builder.depth() + size.height > self.limits.depth {
            let message = format!(
                "with aliases expanded, maps and lists are nested more than {} levels deep",
                self.limits.depth
            );
            return Err(self.builder.limit(at, message));
        }
        self.pay(size, at)?;
        Ok(self.anchors[&anchor].node.clone())
    }

    /// Counts a copy of a tree against the limits for aliases.
    fn pay(&mut self, size: Size, at: At) -> Result<()> {
        self.aliased_values += size.values;
        let Limits { aliased_values, expanded_bytes, .. } = *self.limits;
        let fits =
            self.aliased_values <= aliased_values && self.budget.expand(size.bytes, expanded_bytes);
        if fits && self.budget.spend(size.values * size_of::<Entry<'t>>()).is_ok() {
            return Ok(());
        }
        let message = format!(
            "YAML aliases add more than {aliased_values} values or {expanded_bytes} bytes to the \
             document; write the values out instead"
        );
        Err(self.builder.limit(at, message))
    }

    fn size(&self, node: &Node<'_>) -> Size {
        let mut size = Size::default();
        let mut todo = vec![(node, 0)];
        while let Some((node, depth)) = todo.pop() {
            size.values += 1;
            match &node.value {
                Value::String(text) | Value::Number(text) => size.bytes += text.len(),
                Value::List(list) => {
                    size.height = size.height.max(depth + 1);
                    todo.extend(list.iter().map(|node| (node, depth + 1)));
                }
                Value::Map(map) => {
                    size.height = size.height.max(depth + 1);
                    for entry in map.iter() {
                        size.bytes += entry.key.len();
                        todo.push((&entry.node, depth + 1));
                    }
                }
                Value::Null | Value::Bool(_) => {}
            }
            // Already over the limit, so the rest need not be counted.
            if size.values > self.limits.aliased_values {
                break;
            }
        }
        size
    }

    /// Merges the maps under `<<` into the map that contains it. Its own entries take precedence,
    /// then those of the first map. For kubectl, only the entries after `<<` take precedence.
    fn merged(&self, node: Node<'t>) -> Result<Node<'t>> {
        let Value::Map(Map(written)) = node.value else { return Ok(node) };
        let is_merge =
            |entry: &Entry<'_>| entry.key == MERGE || entry.key.starts_with(FURTHER_MERGE);
        let (merges, mut map): (Vec<_>, Vec<_>) =
            written.into_iter().enumerate().partition(|(_, entry)| is_merge(entry));
        let mut held: HashMap<Cow<'t, str>, usize> =
            map.iter().enumerate().map(|(index, (_, entry))| (entry.key.clone(), index)).collect();
        let overwrites = matches!(self.dialect, Dialect::Kubectl(Format::Manifest | Format::Helm));

        for (place, Entry { node: merge, .. }) in merges {
            let sources = match merge.value {
                Value::List(list) => list,
                value => vec![Node::new(merge.at, value)],
            };
            for source in sources {
                let Value::Map(Map(entries)) = source.value else {
                    return Err(self.wrong(source.at, "`<<` takes a map or a list of maps"));
                };
                if map.len() + entries.len() > self.limits.keys {
                    let message =
                        format!("with `<<` merged, a map has more than {} keys", self.limits.keys);
                    return Err(self.builder.limit(source.at, message));
                }
                for entry in entries {
                    match *held.entry(entry.key.clone()).or_insert(map.len()) {
                        index if index == map.len() => map.push((place, entry)),
                        index if overwrites && map[index].0 < place => map[index] = (place, entry),
                        _ => {}
                    }
                }
            }
        }
        Ok(Node::map(node.at, Map(map.into_iter().map(|(_, entry)| entry).collect())))
    }

    fn wrong(&self, at: At, what: &str) -> Box<Problem> {
        self.builder.syntax(at, format!("cannot be read as YAML: {what}"))
    }

    /// Converts an error of the parser. Its messages contain nothing of the document except single
    /// characters.
    fn refused(&self, kind: &ErrorKind, marker: &Marker) -> Box<Problem> {
        match kind {
            ErrorKind::RecursionLimitExceeded => self.builder.too_deep(at(marker)),
            ErrorKind::UnknownAnchor => self.wrong(
                at(marker),
                "this alias has no anchor before it; put text that starts with `*` in quotes",
            ),
            kind => self.wrong(at(marker), &kind.to_string()),
        }
    }
}

/// Reports whether Go's reader takes a key for the merge key. yq writes it as `!!merge <<`.
fn is_merge_key(text: &str, style: ScalarStyle, tag: Option<&Tag>) -> bool {
    if text != MERGE {
        return false;
    }

    match tag {
        Some(tag) => matches!(full(tag).as_str(), "!" | "tag:yaml.org,2002:merge"),
        None => style == ScalarStyle::Plain,
    }
}

/// Reports whether a value has the type of a standard YAML tag. Dates are text here.
fn is_of_type(value: &Value<'_>, tag: &str) -> bool {
    match (tag, value) {
        ("int", Value::Number(text)) => text.parse::<i64>().is_ok() || text.parse::<u64>().is_ok(),
        ("float", Value::Number(_)) | ("bool", Value::Bool(_)) | ("null", Value::Null) => true,
        _ => false,
    }
}

/// Returns the full name of a tag.
fn full(tag: &Tag) -> String {
    let (handle, suffix) = tag.parts();
    [handle, suffix].concat()
}

fn at(marker: &Marker) -> At {
    At::new(marker.byte_offset().unwrap_or_default())
}
