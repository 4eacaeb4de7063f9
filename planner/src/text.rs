//! The text of a document, and positions in it.

/// Position in a document: a byte offset in text, or the number of the value in structured input.
/// Problems are sorted by it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct At(u32);

impl At {
    /// The start of the document.
    pub const START: Self = Self(0);
    /// The start of the fleet file. Its values are merged into the design, so its positions come
    /// after those of any design.
    pub(crate) const FLEET: Self = Self(0xff00_0000);
    /// The start of the files with patches, after the largest fleet.
    pub(crate) const PATCHES: Self = Self(0xff80_0000);

    /// Creates a position. Documents of 4 GiB or more are not supported; an offset beyond that is
    /// cut to the largest position.
    pub fn new(offset: usize) -> Self {
        Self(u32::try_from(offset).unwrap_or(u32::MAX))
    }

    /// Returns the offset in bytes.
    pub fn offset(self) -> usize {
        self.0 as usize
    }
}

/// Line and column, as an editor shows them. Both count from 1; columns count characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[display("line {line}, column {column}")]
pub struct Place {
    /// The line.
    pub line: usize,
    /// The column.
    pub column: usize,
}

/// The text of a document.
#[derive(Clone, Copy)]
pub struct Text<'t>(&'t str);

impl<'t> Text<'t> {
    /// The text of a document.
    pub fn new(text: &'t str) -> Self {
        Self(text)
    }

    pub(crate) fn as_str(self) -> &'t str {
        self.0
    }

    pub(crate) fn len(self) -> usize {
        self.0.len()
    }

    /// Reports whether the text contains `part`.
    pub fn contains(&self, part: &str) -> bool {
        self.0.contains(part)
    }

    pub(crate) fn looks_like_json(self) -> bool {
        let mut rest = self.0.trim_start_matches('\u{feff}').trim_start();
        // JSON has no comments, but people write them, and only its reader can say so.
        while let Some((_, after)) = [("//", "\n"), ("/*", "*/")]
            .into_iter()
            .find_map(|(start, end)| rest.strip_prefix(start)?.split_once(end))
        {
            rest = after.trim_start();
        }
        rest.starts_with(['{', '['])
    }

    /// Returns a finder of lines and columns. It reads the text once, so positions must be looked
    /// up in ascending order.
    pub fn places(self) -> Places<'t> {
        Places { text: self.0, seen: 0, line: 1, column: 1 }
    }
}

/// Converts ascending positions into lines and columns in one pass.
pub struct Places<'t> {
    text: &'t str,
    seen: usize,
    line: usize,
    column: usize,
}

impl Places<'_> {
    /// Returns the line and column of `at`.
    pub fn find(&mut self, at: At) -> Place {
        let end = at.offset().min(self.text.len());
        if let Some(passed) = self.text.as_bytes().get(self.seen..end) {
            for &byte in passed {
                match byte {
                    b'\n' => {
                        self.line += 1;
                        self.column = 1;
                    }
                    // Continuation bytes of UTF-8 do not start a character.
                    0x80..=0xbf => {}
                    _ => self.column += 1,
                }
            }
            self.seen = end;
        }
        Place { line: self.line, column: self.column }
    }
}

/// Returns a table of the bytes from the space upwards, without these.
pub(crate) const fn printable_except(others: &[u8]) -> [bool; 256] {
    let mut table = [true; 256];
    let mut byte = 0;
    while byte < 0x20 {
        table[byte] = false;
        byte += 1;
    }
    without(table, others)
}

/// Removes bytes from a table of bytes.
pub(crate) const fn without(mut table: [bool; 256], mut bytes: &[u8]) -> [bool; 256] {
    while let [byte, rest @ ..] = bytes {
        table[*byte as usize] = false;
        bytes = rest;
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_count_lines_and_characters_from_one() {
        let mut places = Text::new("a\nß: x\r\n  y").places();
        let found: Vec<_> =
            [0, 2, 6, 11].map(|at| places.find(At::new(at))).map(|p| (p.line, p.column)).into();
        assert_eq!(found, [(1, 1), (2, 1), (2, 4), (3, 3)]);
    }
}
