//! A fast YAML reader for designs and manifests written by programs: block maps and lists of
//! scalars.
//!
//! It supports only the part of YAML that nearly all large documents use. At anything else,
//! including a mistake, it gives up without a message and [`super::yaml`] reads the text from the
//! start, so that all problems are reported there. A tree that this reader returns is identical to
//! the one that the other reader builds, positions included.

use std::borrow::Cow;

use super::{
    build::Builder,
    limits::Limits,
    scalar,
    tree::{Node, Value},
};
use crate::{
    budget::Budget,
    problem::Problem,
    text::{At, Text, printable_except, without},
};

/// Reads a document in plain block style. Returns `None` if it contains anything else.
pub(super) fn read<'t>(text: Text<'t>, limits: &Limits, budget: &Budget) -> Option<Node<'t>> {
    let text = text.as_str();
    let builder = Builder::new(limits, budget, text.len());
    let mut reader = BlockYamlReader {
        text,
        bytes: text.as_bytes(),
        pos: 0,
        builder,
        open: Vec::new(),
        due: None,
        root: None,
    };
    reader.document().ok()?;
    if reader.builder.problems.is_empty() { reader.root } else { None }
}

/// The text contains something unsupported, or a mistake.
struct Other;

impl From<Box<Problem>> for Other {
    fn from(_: Box<Problem>) -> Self {
        Self
    }
}

type Result<T> = std::result::Result<T, Other>;

struct BlockYamlReader<'t, 'l> {
    text: &'t str,
    bytes: &'t [u8],
    pos: usize,
    builder: Builder<'t, 'l>,
    /// The maps and lists that are not yet complete, outermost first.
    open: Vec<OpenBlock>,
    /// Set while the last key or dash of the innermost one has no value: the position of the null
    /// if none follows.
    due: Option<At>,
    root: Option<Node<'t>>,
}

/// A block map or list, and the column of its keys or dashes.
#[derive(Clone, Copy, PartialEq)]
struct OpenBlock {
    column: usize,
    map: bool,
}

impl<'t> BlockYamlReader<'t, '_> {
    fn document(&mut self) -> Result<()> {
        while let Some(column) = self.next_line()? {
            while let Some(&OpenBlock { column: innermost, map }) = self.open.last() {
                // A list may start in the column of its key, and ends at a line without a dash.
                if column > innermost || (column == innermost && (map || self.at_dash())) {
                    break;
                }
                self.end()?;
            }
            self.line(column)?;
        }
        while !self.open.is_empty() {
            self.end()?;
        }
        Ok(())
    }

    /// Moves to the next line with content and returns its column, or `None` at the end of the
    /// text.
    fn next_line(&mut self) -> Result<Option<usize>> {
        loop {
            let start = self.pos;
            self.blanks();
            let column = self.pos - start;
            if !self.line_ends(start)? {
                let marker = column == 0
                    && [b"---", b"..."].iter().any(|m| self.bytes[start..].starts_with(*m));
                return if marker { Err(Other) } else { Ok(Some(column)) };
            }
            if self.pos == self.bytes.len() {
                return Ok(None);
            }
        }
    }

    /// Reads a line from its first content, in `column`, to its end.
    fn line(&mut self, mut column: usize) -> Result<()> {
        loop {
            let start = self.pos;
            if self.at_dash() {
                self.pos += 1;
                self.blanks();
                let in_column_of_key = self.open.last() == Some(&OpenBlock { column, map: true });
                // The other reader gives such a list the position after its first dash.
                self.begin(
                    if in_column_of_key { self.pos } else { start },
                    OpenBlock { column, map: false },
                )?;
                self.due = Some(At::new(self.pos));
                if self.peek() == Some(b'#') {
                    return Err(Other);
                }
                if self.line_ends(start)? {
                    return Ok(());
                }
                column += self.pos - start;
                continue;
            }
            let Scalar { text, plain } = match self.peek() {
                Some(b'{' | b'[' | b'|' | b'>') => return self.value(column),
                _ => self.scalar()?,
            };
            if !self.at_colon() {
                return self.scalar_value(start, column, text, plain);
            }
            // The other reader searches at most 1,024 characters for the colon of a key.
            if self.pos - start > 1_000 || (plain && text == "<<") {
                return Err(Other);
            }
            // Keys that are numbers, booleans or null are left to the other reader.
            if plain && !matches!(scalar::plain(Cow::Borrowed(&text)), Some(Value::String(_))) {
                return Err(Other);
            }
            self.begin(start, OpenBlock { column, map: true })?;
            self.builder.key(text, At::new(start))?;
            self.due = Some(At::new(self.pos));
            self.pos += 1;
            self.blanks();
            return if self.line_ends(start)? { Ok(()) } else { self.value(usize::MAX) };
        }
    }

    /// Continues the innermost open map or list if it is the wanted one, or opens the wanted one if
    /// a value is due. The key or dash is at `start`.
    fn begin(&mut self, start: usize, wanted: OpenBlock) -> Result<()> {
        match self.open.last() {
            Some(&innermost) if innermost == wanted => return self.fill(),
            Some(innermost) => {
                let within = wanted.column > innermost.column
                    || (wanted.column == innermost.column && innermost.map && !wanted.map);
                if !within || self.due.take().is_none() {
                    return Err(Other);
                }
            }
            None if self.root.is_some() => return Err(Other),
            None => {}
        }
        self.builder.open(At::new(start), wanted.map)?;
        self.open.push(wanted);
        Ok(())
    }

    /// Ends the innermost map or list.
    fn end(&mut self) -> Result<()> {
        self.fill()?;
        let node = self.builder.close();
        self.open.pop();
        if self.open.is_empty() {
            self.root = Some(node);
        } else {
            self.builder.push(node)?;
        }
        Ok(())
    }

    /// Adds null if a value is due.
    fn fill(&mut self) -> Result<()> {
        match self.due.take() {
            Some(at) => Ok(self.builder.push(Node::new(at, Value::Null))?),
            None => Ok(()),
        }
    }

    /// Reads the value that is due, to the end of its last line. A value on a line of its own must
    /// be indented more than what it belongs to; one on the line of its key may be in any column.
    fn value(&mut self, column: usize) -> Result<()> {
        let start = self.pos;
        let node = match (self.peek(), self.bytes.get(start + 1)) {
            (Some(b'{'), Some(b'}')) => self.nothing(true)?,
            (Some(b'['), Some(b']')) => self.nothing(false)?,
            (Some(b'|' | b'>'), _) => return self.block_scalar(column),
            _ => {
                let Scalar { text, plain } = self.scalar()?;
                return self.scalar_value(start, column, text, plain);
            }
        };
        self.take(column, node)?;
        if self.line_ends(start)? { Ok(()) } else { Err(Other) }
    }

    /// Reads an empty map or list in brackets.
    fn nothing(&mut self, map: bool) -> Result<Node<'t>> {
        self.builder.open(At::new(self.pos), map)?;
        self.pos += 2;
        Ok(self.builder.close())
    }

    fn scalar_value(
        &mut self,
        start: usize,
        column: usize,
        mut text: Cow<'t, str>,
        plain: bool,
    ) -> Result<()> {
        if plain {
            self.plain_lines(&mut text)?;
        }
        let value = if plain { scalar::plain(text).ok_or(Other)? } else { Value::String(text) };
        self.take(column, Node::new(At::new(start), value))?;
        // If a second colon follows, it is refused here.
        if self.line_ends(start)? { Ok(()) } else { Err(Other) }
    }

    /// Adds the value that is due.
    fn take(&mut self, column: usize, node: Node<'t>) -> Result<()> {
        let within = self.open.last().is_some_and(|innermost| column > innermost.column);
        if !within || self.due.take().is_none() {
            return Err(Other);
        }
        Ok(self.builder.push(node)?)
    }

    /// Reads a block scalar after `|`, `|-`, `>` or `>-`.
    fn block_scalar(&mut self, column: usize) -> Result<()> {
        let header = self.pos;
        let folds = self.peek() == Some(b'>');
        self.pos += 1;
        let clipped = self.peek() == Some(b'-');
        self.pos += usize::from(clipped);
        if !self.line_ends(header)? {
            return Err(Other);
        }
        let first = self.pos;
        self.blanks();
        let indent = self.pos - first;
        let at = At::new(self.pos);
        if indent <= self.open.last().ok_or(Other)?.column || is_blank(self.peek()) {
            return Err(Other);
        }
        let mut out = String::new();
        let mut breaks = 0;
        let mut may_fold = false;
        self.pos = first;
        while self.pos < self.bytes.len() {
            let start = self.pos;
            self.blanks();
            match (self.peek(), self.pos - start) {
                (Some(b'\n'), 0) => breaks += 1,
                // Only spaces.
                (None | Some(b'\n' | b'\r'), _) => return Err(Other),
                (_, spaces) if spaces < indent => {
                    self.pos = start;
                    break;
                }
                _ => {
                    self.pos = self.run(&TEXT_OR_TAB);
                    if self.peek() != Some(b'\n') {
                        return Err(Other);
                    }
                    let line = &self.text[start + indent..self.pos];
                    // Line breaks before and after a line that is indented further are kept.
                    let is_foldable = folds && !line.starts_with([' ', '\t']);
                    if may_fold && is_foldable {
                        fold(&mut out, breaks - 1);
                    } else {
                        out.extend(std::iter::repeat_n('\n', breaks));
                    }
                    out.push_str(line);
                    breaks = 1;
                    may_fold = is_foldable;
                }
            }
            self.pos += 1;
        }
        if !clipped {
            out.push('\n');
        }
        self.take(column, Node::new(at, Value::String(Cow::Owned(out))))
    }

    fn scalar(&mut self) -> Result<Scalar<'t>> {
        match self.peek() {
            Some(quote @ (b'"' | b'\'')) => Ok(Scalar { text: self.quoted(quote)?, plain: false }),
            _ => Ok(Scalar { text: Cow::Borrowed(self.plain()?), plain: true }),
        }
    }

    /// Reads a quoted scalar.
    fn quoted(&mut self, quote: u8) -> Result<Cow<'t, str>> {
        self.pos += 1;
        let start = self.pos;
        // What comes before `from` is in `out`.
        let mut out = String::new();
        let mut from = start;
        let mut is_one_line = true;
        loop {
            self.pos = self.run(&QUOTED);
            let part = &self.text[from..self.pos];
            match (quote, self.peek().ok_or(Other)?, self.bytes.get(self.pos + 1)) {
                // Two single quotes are an escaped one, not the end.
                (b'\'', b'\'', Some(b'\'')) => {
                    out.extend([part, "'"]);
                    self.pos += 2;
                }
                // A key has one line.
                (_, byte, next) if byte == quote && (is_one_line || next != Some(&b':')) => {
                    self.pos += 1;
                    return Ok(if from == start {
                        Cow::Borrowed(part)
                    } else {
                        Cow::Owned(out + part)
                    });
                }
                (b'"', b'\\', Some(b'\n')) => {
                    out.push_str(part);
                    self.pos += 1;
                    out.extend(std::iter::repeat_n('\n', self.continuation(2).ok_or(Other)?));
                    is_one_line = false;
                }
                (b'"', b'\\', _) => {
                    out.push_str(part);
                    out.push(self.escape().ok_or(Other)?);
                }
                (_, b'\n', _) => {
                    out.push_str(part.trim_end_matches(' '));
                    fold(&mut out, self.continuation(2).ok_or(Other)?);
                    is_one_line = false;
                }
                (b'"', b'\'', _) | (b'\'', b'"' | b'\\', _) => {
                    self.pos += 1;
                    continue;
                }
                _ => return Err(Other),
            }
            from = self.pos;
        }
    }

    /// Reads one of the usual escapes, from its backslash.
    fn escape(&mut self) -> Option<char> {
        self.pos += 2;
        match *self.bytes.get(self.pos - 1)? {
            b'n' => Some('\n'),
            b'r' => Some('\r'),
            b't' => Some('\t'),
            same @ (b' ' | b'"' | b'\\') => Some(same.into()),
            b'u' => {
                let mut digits = self.text.get(self.pos..self.pos + 4)?.chars();
                self.pos += 4;
                char::from_u32(
                    digits.try_fold(0, |code, digit| Some(16 * code + digit.to_digit(16)?))?,
                )
            }
            _ => None,
        }
    }

    /// Moves from the end of a line to the content of the next, if that is indented at least `by`
    /// more than the innermost map or list. Returns the number of empty lines in between.
    fn continuation(&mut self, by: usize) -> Option<usize> {
        let least = self.open.last()?.column + by;
        let before = self.pos;
        self.blanks();
        let mut empty = 0;
        while self.peek() == Some(b'\n') {
            self.pos += 1;
            let start = self.pos;
            self.blanks();
            if self.pos - start >= least && !is_blank(self.peek()) {
                return Some(empty);
            }
            empty += 1;
        }
        self.pos = before;
        None
    }

    /// Reads the first line of an unquoted scalar.
    fn plain(&mut self) -> Result<&'t str> {
        let next = self.bytes.get(self.pos + 1).copied();
        match self.bytes[self.pos] {
            b'-' | b':' if !is_blank(next) => self.plain_line(),
            b'-' | b'?' | b':' | b',' | b'[' | b']' | b'{' | b'}' | b'#' | b'&' | b'*' | b'!'
            | b'|' | b'>' | b'\'' | b'"' | b'%' | b'@' | b'`' => Err(Other),
            _ => self.plain_line(),
        }
    }

    /// Reads unquoted text, up to the end of its line, a colon or a comment.
    fn plain_line(&mut self) -> Result<&'t str> {
        let start = self.pos;
        loop {
            self.pos = self.run(&PLAIN);
            match self.peek() {
                Some(b':') if self.at_colon() => break,
                Some(b'#') if self.bytes[self.pos - 1] == b' ' => break,
                Some(b':' | b'#') => self.pos += 1,
                None | Some(b'\n' | b'\r') => break,
                _ => return Err(Other),
            }
        }
        let text = self.text[start..self.pos].trim_end_matches(' ');
        if self.at_colon() && self.pos != start + text.len() {
            return Err(Other);
        }
        self.pos = start + text.len();
        Ok(text)
    }

    /// Adds the further lines of an unquoted value to its first.
    fn plain_lines(&mut self, text: &mut Cow<'t, str>) -> Result<()> {
        loop {
            let end = self.pos;
            let Some(empty_lines) = self.continuation(1) else { return Ok(()) };
            // A comment ends the value.
            if self.peek() == Some(b'#') {
                self.pos = end;
                return Ok(());
            }

            fold(text.to_mut(), empty_lines);
            text.to_mut().push_str(self.plain_line()?);
        }
    }

    /// Moves past the end of the line. Returns false, having skipped only spaces, if there is more
    /// on it. `start` is where the line, or the part of it being read, starts.
    fn line_ends(&mut self, start: usize) -> Result<bool> {
        self.blanks();
        if self.peek() == Some(b'#') && (self.pos == start || self.bytes[self.pos - 1] == b' ') {
            self.pos = self.run(&TEXT);
        }
        match (self.peek(), self.bytes.get(self.pos + 1)) {
            (None, _) => {}
            (Some(b'\n'), _) => self.pos += 1,
            (Some(b'\r'), Some(b'\n')) => self.pos += 2,
            (Some(byte), _) if !TEXT[usize::from(byte)] && self.run(&TEXT) == self.pos => {
                return Err(Other);
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Reports whether the next character is a dash that starts a list item.
    fn at_dash(&self) -> bool {
        self.peek() == Some(b'-') && is_blank(self.bytes.get(self.pos + 1).copied())
    }

    /// Reports whether the next character is a colon that ends a key.
    fn at_colon(&self) -> bool {
        self.peek() == Some(b':') && is_blank(self.bytes.get(self.pos + 1).copied())
    }

    fn blanks(&mut self) {
        while self.peek() == Some(b' ') {
            self.pos += 1;
        }
    }

    /// Returns the end of the run of bytes of a class that starts here.
    fn run(&self, class: &[bool; 256]) -> usize {
        let mut end = self.pos;
        loop {
            let rest = &self.bytes[end..];
            end += rest.iter().position(|&byte| !class[usize::from(byte)]).unwrap_or(rest.len());
            // Characters such as `µ` start with the same byte as control characters, and belong to
            // every class.
            let [0xc2, 0xa0..=0xbf, ..] = self.bytes[end..] else { return end };
            end += 2;
        }
    }

    fn peek(&self) -> Option<u8> {
        self.bytes.get(self.pos).copied()
    }
}

struct Scalar<'t> {
    text: Cow<'t, str>,
    plain: bool,
}

/// Adds what a line break becomes if `empty` empty lines follow it.
fn fold(out: &mut String, empty: usize) {
    match empty {
        0 => out.push(' '),
        _ => out.extend(std::iter::repeat_n('\n', empty)),
    }
}

fn is_blank(byte: Option<u8>) -> bool {
    matches!(byte, None | Some(b' ' | b'\n' | b'\r' | b'\t'))
}

/// Bytes of a line that need no special handling. Excluded are tabs, and first bytes of characters
/// that are special in YAML: control characters beyond ASCII and the byte-order mark.
const TEXT: [bool; 256] = printable_except(&[0x7f, 0xc2, 0xef]);

/// Bytes of a line that do not end a plain scalar.
const PLAIN: [bool; 256] = without(TEXT, b":#");

/// Bytes of a line that need no special handling between quotes.
const QUOTED: [bool; 256] = without(TEXT, b"\"'\\");

/// Bytes of a line of a block scalar.
const TEXT_OR_TAB: [bool; 256] = {
    let mut text = TEXT;
    text[b'\t' as usize] = true;
    text
};

#[cfg(test)]
mod tests {
    use super::{super::yaml, *};
    use proptest::prelude::*;

    /// Writes the tree with the position of every value.
    fn dump(node: &Node<'_>, out: &mut String) {
        use std::fmt::Write as _;
        let _ = write!(out, "{:?}", node.at);
        match &node.value {
            Value::Null => out.push('~'),
            Value::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
            Value::Number(text) => out.push_str(text),
            Value::String(text) => out.push_str(&format!("{text:?}")),
            Value::List(list) => {
                out.push('[');
                list.iter().for_each(|node| dump(node, out));
                out.push(']');
            }
            Value::Map(map) => {
                out.push('{');
                map.iter().for_each(|entry| {
                    out.push_str(&format!("{:?}:", entry.key));
                    dump(&entry.node, out);
                });
                out.push('}');
            }
        }
    }

    /// Reports whether this reader supports the text. If so, it must build the same tree as the
    /// other one.
    fn agree(text: &str) -> bool {
        let limits = Limits::default();
        let budget = Budget::unlimited();
        let Some(here) = read(Text::new(text), &limits, &budget) else { return false };
        let (there, problems) =
            yaml::read(Text::new(text), yaml::Dialect::Design, &limits, &budget);
        let dumped = |node: &Node<'_>| {
            let mut out = String::new();
            dump(node, &mut out);
            out
        };
        assert!(problems.is_empty(), "refused by the other reader: {problems:?}\n{text}");
        assert_eq!(dumped(&here), dumped(&there.expect("a tree")), "{text}");
        true
    }

    #[test]
    fn both_readers_build_the_same_tree() {
        for text in [
            "a:\nb: 1\n",
            "a:",
            "a: b",
            "- a\n- b",
            "a:   # c\nb:\n  - x\n  -\n  - \nc:\n- y\n-\n- z: 1\n  w:\n",
            "- - a\n  - b\n-\n  k: v\n- -\n- - -\n",
            "'a': \"b\"\n\"c\": d\ne: 'it''s'\nf: ''\ng: \"\"\nh: '\\d'\n",
            "- -   a\n  -   b\n",
            "a: |\n  x\n\n  y: z\n   # no comment\n# a comment\nb: |-\n   z\n\n\n\
             c: |  # comment\n x\n",
            "- |\n x\n- |-\n  y\n- a: |\n    z\n",
            "a:\n- |\n x\n",
            "a:\n  |\n  x\nb: 1\n",
            "a:\n  b:\n\n# c\nc: {}\nd: []\n",
            "- {}\n- []\n",
            "a: x\r\nb:\r\n- c\r\n# d\r\n",
            "a: -1\nb: -c\nc: x:y\nd: x#y\ne: x # y\nf: http://a/b?c=d&e#f\ng: a, b\n",
            "a:\n  text on a line of its own\nb:\n  'c'\n",
            "ä: ß→😀\nb: x\u{2028}y\n",
            "  a: 1\n  b: 2\n",
            "a: ~\nb: null\nc: yes\nd: true\ne: 0644\nf: 1_000\ng: 2026-11-29\n",
            "a:\n    b:\n        c: 1\n    d: 2\ne:\n- f:\n    - g\n  h: i\n",
            "a: b  \nc:  \nd:  e  # f\n",
            "\n\n# x\n  # y\na: 1\n\n   \nb: 2\n   # z\n",
            "-a: 1\n--b: 2\na-: 3\n",
            "a:\n-\n-\nb:\n",
            "- a:\n- b:\n  c:\n",
            "a: =\nb: <\nc: .\nd: $(x)\ne: (f)\n",
            "a: b \n c\n\n  \n  - d 'e' # f\ng: 1\n  2\nh:\n- i\n  [j]\n  # k\n",
            "a:\n  b\n  c\nd: e\n  :f\ng: :h:i\n:j: 'k'\n:l: 1\n",
            "a: \"b \n  c\n\n  # d\n  \"\ne: 'f''\n  ''g: \"\\'\n",
            "a: \"\\n\\t\\\"\\\\\\u00e4 \\ \n  b \\\n  \\ c\\\n\n  d\"\n\"\\n\": 1\n",
            "a: >\n  b\n  c\n\n  d\n   e\n  f\n  \tg\nh: >-\n i \n j\n\n",
            "a: |\n  b\tc\n  \td\n",
            "µ: ©\u{a0}\nb: '°'\nc: |\n  ±\n",
        ] {
            assert!(agree(text), "not read here: {text:?}");
        }
    }

    #[test]
    fn what_is_unusual_is_left_to_the_other_reader() {
        for text in [
            "",
            "# nothing\n",
            "a",
            "\u{feff}a: 1\n",
            "--- \na: 1\n",
            "a: 1\n---\nb: 1\n",
            "a: 1\n...\n",
            "%YAML 1.2\n",
            "a: 1\na: 2\n",
            "a: &x 1\nb: *x\n",
            "<<: 1\n",
            "a: !!str 1\n",
            "a: [1]\n",
            "a: {b: c}\n",
            "a: >+\n  b\n",
            "a: |+\n  b\n",
            "a: |2\n   b\n",
            "a: b\n  c: d\n",
            "a: b # c\n  d\n",
            "a: b\n  # c\n  d\n",
            "a: b\r\n  c\r\n",
            "a: \"b\nc\"\n",
            "- \"a\n  b\": c\n",
            "a: \"\\q\"\n",
            "a: \"\\ud83d\\ude00\"\n",
            "a: \"\\u+123\"\n",
            "a: \"\\",
            "a: |\n  b\n\tc\n",
            "a: 'b\n",
            "a: b: c\n",
            "a:\tb\n",
            "a: b\tc\n",
            "a: 1\n b: 2\n",
            "a:\n  b: 1\n c: 2\n",
            "- a\nb: 1\n",
            "a: 1\n- b\n",
            "? a\n: b\n",
            "a: @b\n",
            "a: `b\n",
            "a: %b\n",
            "a: .inf\n",
            "a: - b\n",
            "a: \"b\" c\n",
            "a: {} b\n",
            "a: \u{85}\n",
            "a: \u{7}\n",
            "a\n: b\n",
            "\"a\" : b\n",
            "a : b\n",
            "a: |\n b",
            "a: |\n\n b\n",
            "a: |\n  b\n   \n  c\n",
            " - a\n- b\n",
            "a:\nb\n",
            "1: a\n",
            "true: a\n",
            "~: a\n",
        ] {
            assert!(
                read(Text::new(text), &Limits::default(), &Budget::unlimited()).is_none(),
                "{text:?}"
            );
        }
    }

    #[test]
    fn limits_are_left_to_the_other_reader() {
        let limits = Limits { depth: 3, keys: 2, key_bytes: 3, ..Limits::default() };
        for (text, read_here) in [
            ("a:\n  b:\n    c: 1\n", true),
            ("a:\n  b:\n    c:\n      d: 1\n", false),
            ("a: 1\nb: 2\nc: 3\n", false),
            ("abcd: 1\n", false),
        ] {
            assert_eq!(
                read(Text::new(text), &limits, &Budget::unlimited()).is_some(),
                read_here,
                "{text}"
            );
        }
    }

    fn agree_on_designs(folder: &str) {
        let folder = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join(folder);
        let mut here = 0;
        let mut all = 0;
        for file in std::fs::read_dir(folder).expect("the folder is there") {
            let text = std::fs::read_to_string(file.expect("a file").path()).expect("text");
            here += usize::from(agree(&text));
            all += 1;
        }
        eprintln!("{here} of {all} designs are read here");
        assert!(here > 0);
    }

    #[test]
    fn both_readers_agree_on_every_design() {
        agree_on_designs("tests/designs");
    }

    #[test]
    #[ignore = "needs the public corpus, in the folder that SWITCHYARD_CORPUS names"]
    fn both_readers_agree_on_every_design_of_the_corpus() {
        let corpus = std::env::var("SWITCHYARD_CORPUS")
            .expect("SWITCHYARD_CORPUS names the folder of the corpus");
        agree_on_designs(&format!("{corpus}/designs"));
    }

    #[test]
    #[ignore = "needs the public corpus, in the folder that SWITCHYARD_CORPUS names"]
    fn large_manifests_of_the_corpus_are_read_here() {
        let corpus = std::env::var("SWITCHYARD_CORPUS")
            .expect("SWITCHYARD_CORPUS names the folder of the corpus");
        let mut paths = vec![std::path::Path::new(&corpus).join("manifests")];
        let mut large = 0;
        while let Some(path) = paths.pop() {
            if let Ok(entries) = std::fs::read_dir(&path) {
                paths.extend(entries.map(|entry| entry.expect("a file").path()));
                continue;
            }
            for document in std::fs::read_to_string(&path).expect("text").split_inclusive("\n---\n")
            {
                let is_large = document.len() > 50_000;
                assert!(
                    agree(document.trim_end_matches("---\n")) || !is_large,
                    "not read here: {}",
                    path.display()
                );
                large += usize::from(is_large);
            }
        }
        assert!(large > 0);
    }

    proptest! {
        #![
            proptest_config(
                ProptestConfig { failure_persistence: None, ..ProptestConfig::default() }
            )
        ]

        #[test]
        fn any_lines_are_read_as_over_there_or_not_at_all(
            lines in prop::collection::vec(
                " {0,4}(- {1,3}){0,2}(([a-m]|[n-p] |'q'|\"r\"): {0,2})?(x|y \
                 z|'u''v'|\"w\"|\\||\\|-|\\{\\}|\\[\\]|1|~|:|-|ä)?( {0,2}# s)?\r?",
                0..7,
            ),
        ) {
            agree(&lines.join("\n"));
            agree(&(lines.join("\n") + "\n"));
        }

        #[test]
        fn any_scalar_of_several_lines_is_read_as_over_there_or_not_at_all(
            before in prop::sample::select(
                &["a: ", "- ", "a:\n- ", "a:\n  ", "- a: ", "a:\n b: ", "- - "][..]
            ),
            text in r#"([ab1µ]| |[ab] [ab]|\n {2,5}|\n {4}|\n {4}|\n\n {4}|\\[n \\"]|''|[-:#'"\\\t\n]){0,8}"#,
            after in prop::sample::select(
                &["", "\n", "\nc: 1\n", "\n- c\n", " # c\n", ": c\n", "\n\n # c\n"][..]
            ),
        ) {
            for (open, close) in [
                ("x", ""),
                ("'", "'"),
                ("\"", "\""),
                ("|\n    x", ""),
                (">\n    x", ""),
                (">-\n  ", ""),
            ] {
                agree(&[before, open, &text, close, after].concat());
            }
        }

        #[test]
        fn any_text_is_read_as_over_there_or_not_at_all(
            text in "([ab'\"#:|>\\\\&-]|[ab]: |- |  |\n|\n  |\n- |: \n|\\{\\}|\r\n|1|~|ä| #|\n# b\n\
                     ){0,24}",
        ) {
            agree(&text);
        }
    }
}
