//! A strict JSON reader (RFC 8259). It is iterative, borrows from the text and records the position
//! of every value.
//!
//! serde_json is not used, because it keeps the last of two equal keys, recurses, and gives
//! visitors no positions.

use std::borrow::Cow;

use super::{
    build::{Builder, Result},
    limits::Limits,
    tree::{Node, Value},
};
use crate::{
    budget::Budget,
    problem::Problem,
    text::{At, Text, printable_except},
};

/// Reports whether a byte needs no special handling in a string.
fn is_plain(byte: u8) -> bool {
    const PLAIN: [bool; 256] = printable_except(b"\"\\");
    PLAIN[usize::from(byte)]
}

/// Reports whether a comment begins at a position. A text that fails there must not be read as
/// YAML, where the comment would become a part of the next key or value.
pub(super) fn is_comment(text: &str, at: At) -> bool {
    matches!(text.as_bytes().get(at.offset()..), Some([b'/', b'/' | b'*', ..]))
}

/// Reads one JSON document.
pub(super) fn read<'t>(
    text: Text<'t>,
    limits: &Limits,
    budget: &Budget,
) -> (Option<Node<'t>>, Vec<Problem>) {
    let source = text.as_str();
    let mut reader = JsonReader {
        text: source,
        bytes: source.as_bytes(),
        // Some editors on Windows write a byte-order mark at the start.
        pos: if source.starts_with('\u{feff}') { 3 } else { 0 },
        builder: Builder::new(limits, budget, source.len()),
    };
    let node = reader.document();
    let mut problems = reader.builder.problems;
    match node {
        Ok(node) => (Some(node), problems),
        Err(problem) => {
            problems.push(*problem);
            (None, problems)
        }
    }
}

struct JsonReader<'t, 'l> {
    text: &'t str,
    bytes: &'t [u8],
    pos: usize,
    builder: Builder<'t, 'l>,
}

impl<'t> JsonReader<'t, '_> {
    fn document(&mut self) -> Result<Node<'t>> {
        loop {
            // A value is due here.
            self.blanks();
            let at = At::new(self.pos);
            let mut node = match self.peek() {
                Some(b'{') => {
                    self.pos += 1;
                    self.builder.open(at, true)?;
                    self.blanks();
                    if self.peek() == Some(b'}') {
                        self.pos += 1;
                        self.builder.close()
                    } else {
                        self.key()?;
                        continue;
                    }
                }
                Some(b'[') => {
                    self.pos += 1;
                    self.builder.open(at, false)?;
                    self.blanks();
                    if self.peek() == Some(b']') {
                        self.pos += 1;
                        self.builder.close()
                    } else {
                        continue;
                    }
                }
                Some(b'"') => Node::new(at, Value::String(self.string()?)),
                Some(b'-' | b'0'..=b'9') => Node::new(at, Value::Number(self.number()?)),
                Some(b't') => self.word("true", at, Value::Bool(true))?,
                Some(b'f') => self.word("false", at, Value::Bool(false))?,
                Some(b'n') => self.word("null", at, Value::Null)?,
                Some(_) => return Err(self.wrong("expected a value")),
                None => return Err(self.wrong("the text ends where a value was expected")),
            };
            // A value is complete here, and may complete the map or list around it.
            loop {
                let Some(map) = self.builder.inside_map() else {
                    self.blanks();
                    return if self.pos == self.bytes.len() {
                        Ok(node)
                    } else {
                        Err(self.wrong("there is more text after the end of the document"))
                    };
                };
                self.builder.push(node)?;
                self.blanks();
                match (self.peek(), map) {
                    (Some(b','), true) => {
                        self.pos += 1;
                        self.blanks();
                        self.key()?;
                        break;
                    }
                    (Some(b','), false) => {
                        self.pos += 1;
                        break;
                    }
                    (Some(b'}'), true) | (Some(b']'), false) => {
                        self.pos += 1;
                        node = self.builder.close();
                    }
                    (None, _) => {
                        return Err(
                            self.wrong("the text ends inside a map or list; a bracket is missing")
                        );
                    }
                    (_, true) => return Err(self.wrong("expected `,` or `}`")),
                    (_, false) => return Err(self.wrong("expected `,` or `]`")),
                }
            }
        }
    }

    fn key(&mut self) -> Result<()> {
        let at = At::new(self.pos);
        if self.peek() != Some(b'"') {
            return Err(self.wrong("expected a key in double quotes"));
        }
        let key = self.string()?;
        self.builder.key(key, at)?;
        self.blanks();
        if self.peek() != Some(b':') {
            return Err(self.wrong("expected `:`"));
        }
        self.pos += 1;
        Ok(())
    }

    fn string(&mut self) -> Result<Cow<'t, str>> {
        let start = self.pos + 1;
        self.pos = start;
        // The text up to the last escape, if there is one.
        let mut unescaped = String::new();
        loop {
            let Some(length) = self.bytes[self.pos..].iter().position(|&byte| !is_plain(byte))
            else {
                self.pos = start - 1;
                return Err(self.wrong("this string is not closed; a double quote is missing"));
            };
            let plain = &self.text[self.pos..self.pos + length];
            self.pos += length;

            match self.bytes[self.pos] {
                b'"' => {
                    self.pos += 1;
                    return Ok(if unescaped.is_empty() {
                        Cow::Borrowed(plain)
                    } else {
                        Cow::Owned(unescaped + plain)
                    });
                }
                b'\\' => {
                    unescaped.push_str(plain);
                    unescaped.push(self.escape()?);
                }
                _ => {
                    return Err(self.wrong(
                        "a line break or control character inside a string must be escaped",
                    ));
                }
            }
        }
    }

    fn escape(&mut self) -> Result<char> {
        let c = match self.bytes.get(self.pos + 1) {
            Some(b'"') => '"',
            Some(b'\\') => '\\',
            Some(b'/') => '/',
            Some(b'b') => '\u{8}',
            Some(b'f') => '\u{c}',
            Some(b'n') => '\n',
            Some(b'r') => '\r',
            Some(b't') => '\t',
            Some(b'u') => {
                let first = self.hex(self.pos + 2)?;
                let code = match first {
                    0xd800..=0xdbff => {
                        let second = match self.bytes.get(self.pos + 6..self.pos + 8) {
                            Some(b"\\u") => self.hex(self.pos + 8)?,
                            _ => 0,
                        };
                        if !(0xdc00..=0xdfff).contains(&second) {
                            return Err(self.wrong("half of a surrogate pair is missing"));
                        }
                        self.pos += 6;
                        0x10000 + ((first - 0xd800) << 10) + (second - 0xdc00)
                    }
                    code => code,
                };
                let c = char::from_u32(code)
                    .ok_or_else(|| self.wrong("half of a surrogate pair is missing"))?;
                self.pos += 6;
                return Ok(c);
            }
            _ => return Err(self.wrong("unknown escape in a string")),
        };
        self.pos += 2;
        Ok(c)
    }

    fn hex(&self, start: usize) -> Result<u32> {
        let digits = self
            .bytes
            .get(start..start + 4)
            .filter(|digits| digits.iter().all(u8::is_ascii_hexdigit));
        digits
            .and_then(|digits| std::str::from_utf8(digits).ok())
            .and_then(|digits| u32::from_str_radix(digits, 16).ok())
            .ok_or_else(|| self.wrong("`\\u` needs four hex digits"))
    }

    fn number(&mut self) -> Result<Cow<'t, str>> {
        let start = self.pos;
        if self.peek() == Some(b'-') {
            self.pos += 1;
        }
        match self.peek() {
            Some(b'0') => self.pos += 1,
            Some(b'1'..=b'9') => self.digits(),
            _ => return Err(self.wrong("expected a digit")),
        }
        if self.peek() == Some(b'.') {
            self.pos += 1;
            self.some_digits()?;
        }
        if let Some(b'e' | b'E') = self.peek() {
            self.pos += 1;
            if let Some(b'+' | b'-') = self.peek() {
                self.pos += 1;
            }
            self.some_digits()?;
        }
        if let Some(b'0'..=b'9') = self.peek() {
            return Err(self.wrong("a number cannot start with 0"));
        }
        Ok(Cow::Borrowed(&self.text[start..self.pos]))
    }

    fn some_digits(&mut self) -> Result<()> {
        if !matches!(self.peek(), Some(b'0'..=b'9')) {
            return Err(self.wrong("expected a digit"));
        }
        self.digits();
        Ok(())
    }

    fn digits(&mut self) {
        while let Some(b'0'..=b'9') = self.peek() {
            self.pos += 1;
        }
    }

    fn word(&mut self, word: &str, at: At, value: Value<'t>) -> Result<Node<'t>> {
        if !self.bytes[self.pos..].starts_with(word.as_bytes()) {
            return Err(self.wrong("expected a value; a string needs double quotes"));
        }
        self.pos += word.len();
        Ok(Node::new(at, value))
    }

    fn blanks(&mut self) {
        while let Some(b' ' | b'\t' | b'\r' | b'\n') = self.peek() {
            self.pos += 1;
        }
    }

    fn peek(&self) -> Option<u8> {
        self.bytes.get(self.pos).copied()
    }

    fn wrong(&self, what: &str) -> Box<Problem> {
        let at = At::new(self.pos);
        let what = if is_comment(self.text, at) {
            "comments are not allowed; remove this one"
        } else {
            what
        };
        self.builder.syntax(at, format!("not valid JSON: {what}"))
    }
}

#[cfg(test)]
mod tests {
    use super::{super::write::to_json, *};
    use crate::problem::{ProblemCode, settle};

    fn parse(text: &str) -> std::result::Result<String, Vec<Problem>> {
        let (node, problems) = read(Text::new(text), &Limits::default(), &Budget::unlimited());
        match node {
            Some(node) if problems.is_empty() => Ok(to_json(&node)),
            _ => Err(problems),
        }
    }

    #[test]
    fn what_is_read_is_written_back() {
        for text in [
            r#"{"a":[1,-0,2.50,1e400,18446744073709551616],"b":{"c":null,"d":true,"e":false},"f":""}"#,
            "[]",
            "{}",
            r#"[[],{},[[]],"a\"b\\c\n\u0001"]"#,
            "\"ß😀\"",
        ] {
            assert_eq!(parse(text).as_deref(), Ok(text));
        }
        assert!(parse(" \u{feff}[1]").is_err());
        assert_eq!(parse("\u{feff} [ 1 , 2 ] \n").as_deref(), Ok("[1,2]"));
        assert_eq!(parse(r#""\ud83d\ude00\/\u00df""#).as_deref(), Ok("\"😀/ß\""));
        assert_eq!(parse(r#""\b\f\n\r\t""#).as_deref(), Ok(r#""\u0008\u000c\n\r\t""#));
        assert_eq!(parse("[1e+5,1E-5]").as_deref(), Ok("[1e+5,1E-5]"));
    }

    #[test]
    fn what_is_not_json_is_refused() {
        for text in [
            "",
            "{",
            "[",
            "[1",
            "[1,",
            "[1,]",
            "{\"a\"",
            "{\"a\":",
            "{\"a\":1",
            "{\"a\":1,",
            "{\"a\":1,}",
            "{a:1}",
            "01",
            "1.",
            ".5",
            "+1",
            "1e",
            "-",
            "tru",
            "nul",
            "\"a",
            "\"a\nb\"",
            "\"\\x\"",
            "\"\\u12\"",
            "\"\\ud800\"",
            "\"\\ud800\\u0041\"",
            "\"\\udc00\"",
            "[1}",
            "{\"a\":1]",
            "1 2",
            "'a'",
            "NaN",
        ] {
            let problems = parse(text).expect_err(text);
            assert_eq!(problems.len(), 1, "{text}");
            assert_eq!(problems[0].code, ProblemCode::Syntax, "{text}");
        }
    }

    #[test]
    fn a_key_given_twice_is_reported_with_both_places() {
        let text = "{\"a\": {\"x\": 1,\n \"y\": 2,\n \"x\": 3}}";
        let mut problems = parse(text).expect_err("a duplicate key");
        settle(&mut problems, Some(Text::new(text)));
        assert_eq!(problems.len(), 1);
        assert_eq!(problems[0].field, "a.x");
        assert!(
            problems[0]
                .to_string()
                .ends_with("(first at line 1, column 8; again at line 3, column 2)")
        );
    }

    #[test]
    fn duplicates_are_found_in_large_maps_too() {
        let keys: Vec<_> = (0..100).map(|i| format!("\"k{}\":1", i % 98)).collect();
        let problems = parse(&format!("{{{}}}", keys.join(","))).expect_err("duplicates");
        let fields: Vec<_> = problems.iter().map(|problem| problem.field.as_str()).collect();
        assert_eq!(fields, ["k0", "k1"]);
    }

    #[test]
    fn a_comment_is_named_with_its_line() {
        for (text, place) in [
            ("// mine\n{\n  \"components\": []\n}\n", "line 1, column 1"),
            ("\r\n/* a\r\n b */ // c\r\n[1]", "line 2, column 1"),
            ("{\n  // mine\n  \"a\": 1\n}", "line 2, column 3"),
            ("{\"a\": 1, /* b */ \"c\": 2}", "line 1, column 10"),
            ("{\"a\":\n1 // b\n}", "line 2, column 3"),
            ("{\"a\": /* b */ 1}", "line 1, column 7"),
            ("{}\n// end", "line 2, column 1"),
        ] {
            let (node, mut problems) = crate::document::read(Text::new(text), &Limits::default());
            settle(&mut problems, Some(Text::new(text)));
            assert!(node.is_none() && problems.len() == 1, "{text}");
            let message = problems[0].to_string();
            assert!(
                message.contains("comments are not allowed") && message.contains(place),
                "{message}"
            );
        }
        for text in [r#"{"a": "//b /* c */"}"#, "{a: http://b}", "// a: b\nc: d\n"] {
            let (node, problems) = crate::document::read(Text::new(text), &Limits::default());
            assert!(node.is_some() && problems.is_empty(), "{text}");
        }
    }

    #[test]
    fn a_syntax_error_says_where_it_is() {
        let problems =
            parse(r#"{"components": [{"a": 1}, {"b": [true, x]}]}"#).expect_err("no JSON");
        assert_eq!(problems[0].field, "components[1].b[1]");
        assert_eq!(problems[0].at, At::new(39));
    }
}
