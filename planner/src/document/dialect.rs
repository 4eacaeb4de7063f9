//! Refuses YAML that Go reads differently from YAML 1.2, or not at all.
//!
//! Go's reader (`sigs.k8s.io/yaml`) follows YAML 1.1. Where the two versions read one text as
//! different values, the meaning is ambiguous and the text is refused. Text that Go refuses is
//! refused too, because nothing else could read the design.

use granit_parser::{ErrorKind, Parser};

/// A scalar inside `[…]` or `{…}`.
#[derive(Clone, Copy)]
pub(super) struct Flow {
    pub(super) key: bool,
    /// Whether it is unquoted.
    pub(super) plain: bool,
    pub(super) tagged: bool,
    pub(super) anchored: bool,
}

/// Characters between words that may be on different lines.
const BLANKS: [char; 4] = [' ', '\t', '\r', '\n'];

impl Flow {
    /// Returns the reason why the scalar at `source[start..end]` is refused, if it is.
    pub(super) fn objection(self, source: &str, start: usize, end: usize) -> Option<&'static str> {
        let before = source.get(..start)?;
        let rest = source.get(end..)?;
        let written = source.get(start..end)?;
        if self.plain && self.tagged && written.is_empty() {
            return Some("inside brackets, a tag needs a value");
        }
        if self.plain && (written.starts_with(':') || written.contains('?')) {
            return Some("inside brackets, text that starts with `:` or contains `?` needs quotes");
        }
        let behind = rest.trim_start_matches(BLANKS);
        let after = behind.strip_prefix(':')?;
        if self.plain && after.starts_with([',', '[', ']', '{', '}']) {
            return Some("inside brackets, the colon after a key must be followed by a space");
        }
        let ahead = before.trim_end_matches(BLANKS);
        if !self.key || ahead.ends_with('?') {
            return None;
        }
        // From the tag or anchor of the key, if it has one, to its colon.
        let first = if self.tagged || self.anchored { ahead.len() } else { start };
        if source.get(first..end + rest.len() - behind.len())?.contains(['\r', '\n']) {
            return Some("inside brackets, a key and its colon must be on the same line");
        }
        None
    }
}

/// Returns the first mistake before a document's content, with its offset.
pub(super) fn prologue(source: &str) -> Option<(usize, &'static str)> {
    const BOM: char = '\u{feff}';
    let content = source.strip_prefix(BOM).unwrap_or(source);
    let mut offset = source.len() - content.len();
    for line in content.split_inclusive(['\r', '\n']) {
        let mut words = line.split_ascii_whitespace();
        match (words.next(), words.next()) {
            (None, _) | (Some("%YAML"), Some("1.1" | "1.2")) => {}
            (Some(word), _) if word.starts_with('#') => {}
            _ if line.starts_with('%') => {
                return Some((offset, "the only supported directive is `%YAML 1.1`"));
            }
            (Some("..."), _) if line.starts_with("...") => {
                return Some((offset, "`...` ends a document, but none has started"));
            }
            _ if line.starts_with(BOM) => {
                return Some((offset, "a byte-order mark must be at the start of the text"));
            }
            _ => return None,
        }
        offset += line.len();
    }
    None
}

/// Reports whether Go accepts an anchor with this name, followed by `rest`.
pub(super) fn is_anchor(name: &str, rest: &str) -> bool {
    let known = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    name.bytes().all(known)
        && (rest.is_empty() || rest.starts_with([' ', '\t', '\r', '\n', ',', ']', '}']))
}

/// Reports whether a text may have a comment without a space before it, as in `"x"# note`.
pub(super) fn may_have_attached_comment(source: &str) -> bool {
    memchr::memchr_iter(b'#', source.as_bytes())
        .any(|at| source[..at].ends_with(['"', '\'', ']', '}', '|', '>', '-', '+']))
}

/// Returns the text with spaces in place of such comments, which Go accepts and the parser does
/// not; `None` if it has none.
pub(super) fn without_attached_comments(source: &str) -> Option<String> {
    /// Bytes that are parsed at most. The parser stops at each such comment, and has to start
    /// again.
    const EFFORT: usize = 4 << 20;
    let first = |text: &str| {
        let error = Parser::new_from_str(text).find_map(Result::err)?;
        if !matches!(error.kind(), ErrorKind::CommentNotSeparated) {
            return None;
        }

        let at = error.marker().byte_offset()?;
        let start = at + text.get(at..)?.find('#')?;
        Some(start..text[start..].find(['\r', '\n']).map_or(text.len(), |length| start + length))
    };
    let mut copy: Option<String> = None;
    for _ in 0..=EFFORT / source.len().max(1 << 10) {
        let text = copy.as_deref().or(may_have_attached_comment(source).then_some(source));
        let Some(comment) = text.and_then(first) else { break };
        copy.get_or_insert_with(|| source.into())
            .replace_range(comment.clone(), &" ".repeat(comment.len()));
    }
    copy
}

#[cfg(test)]
mod tests {
    use super::*;

    fn objection(source: &str, scalar: &str, flow: Flow) -> bool {
        let start = source.find(scalar).expect("the scalar");
        flow.objection(source, start, start + scalar.len()).is_some()
    }

    #[test]
    fn what_is_read_in_two_ways_in_brackets_is_refused() {
        let key = Flow { key: true, plain: true, tagged: false, anchored: false };
        let value = Flow { key: false, ..key };
        let quoted = Flow { plain: false, ..key };
        for (source, scalar, flow) in [
            ("{a:, b: 1}", "a", key),
            ("{a :}", "a", key),
            ("{:a: 1}", ":a", key),
            ("[a?b]", "a?b", value),
            ("{a\n: 1}", "a", key),
            ("{\"a\nb\": 1}", "\"a\nb\"", quoted),
            ("{!\n a: 1}", "a", Flow { tagged: true, ..key }),
        ] {
            assert!(objection(source, scalar, flow), "{source}");
        }
        for (source, scalar, flow) in [
            ("{a: 1}", "a", key),
            ("{a: b:c}", "b:c", value),
            ("{\"a\":[1]}", "\"a\"", quoted),
            ("{\"a?\": 1}", "\"a?\"", quoted),
            ("{? a\n: 1}", "a", key),
            ("{\n a: 1}", "a", key),
            ("{&x a: 1}", "a", Flow { anchored: true, ..key }),
            ("[a\n, b]", "a", value),
        ] {
            assert!(!objection(source, scalar, flow), "{source}");
        }
        let source = "[!x , 1]";
        assert!(Flow { tagged: true, ..value }.objection(source, 4, 4).is_some());
    }

    #[test]
    fn what_stands_before_a_document_is_looked_at() {
        for fine in ["", "a: 1", "# c\n\n%YAML 1.1\n---\n%FOO\n", "---\n...\n", "....\n", " %x"] {
            assert_eq!(prologue(fine), None, "{fine:?}");
        }
        assert_eq!(prologue("# c\n%FOO\n---\n").map(|(offset, _)| offset), Some(4));
        assert_eq!(prologue("\n...\na: 1\n").map(|(offset, _)| offset), Some(1));
        for wrong in ["%YAML1.1\n---\n", "%TAG ! x\n---\n", "# c\n\u{feff}a: b\n", "\r%FOO\r---\r"]
        {
            assert!(prologue(wrong).is_some(), "{wrong:?}");
        }
        assert_eq!(prologue("\u{feff}a: b\n"), None);
    }

    #[test]
    fn names_of_anchors_end_where_go_ends_them() {
        assert!(
            is_anchor("a-b_1", "")
                && is_anchor("a", " x")
                && is_anchor("a", "\nx")
                && is_anchor("a", ", b]")
        );
        assert!(!is_anchor("a:", " x") && !is_anchor("a", "[1]") && !is_anchor("é", ""));
    }
}
