//! Views of a text: with escapes resolved and encodings decoded. Each byte keeps its place in the
//! original text. In whatever notation a value was quoted, it appears literally in one of the
//! views.

/// Maximum depth of quotes within quotes: JSON in a JSON string in a log line.
const DEPTH: usize = 3;
/// Minimum length of runs that are decoded, in characters: base64 of four bytes without padding.
const SHORTEST: usize = 6;

/// One view of a text.
#[derive(Default)]
pub(super) struct View {
    pub(super) bytes: Vec<u8>,
    /// For each byte, the range in the original text that it stands for.
    places: Vec<(u32, u32)>,
}

impl View {
    fn of(text: &str) -> Self {
        let places = (0..text.len() as u32).map(|at| (at, at + 1)).collect();
        Self { bytes: text.as_bytes().to_vec(), places }
    }

    /// Returns the range in the original text for `length` bytes from `at` on.
    pub(super) fn range(&self, at: usize, length: usize) -> (usize, usize) {
        (self.places[at].0 as usize, self.places[at + length - 1].1 as usize)
    }

    /// Returns how many bytes of the original text `length` bytes from `at` on stand for.
    pub(super) fn span(&self, at: usize, length: usize) -> usize {
        let (start, end) = self.range(at, length);
        end - start
    }

    fn push(&mut self, bytes: &[u8], place: (u32, u32)) {
        self.bytes.extend_from_slice(bytes);
        self.places.resize(self.bytes.len(), place);
    }

    fn push_char(&mut self, c: char, place: (u32, u32)) {
        self.push(c.encode_utf8(&mut [0; 4]).as_bytes(), place);
    }

    /// Returns the view with every escape replaced that `resolve` recognizes; `None` if there is no
    /// such escape. `resolve` is called at each byte, and returns the replacement and the number of
    /// bytes that it replaces.
    fn resolved(&self, resolve: impl Fn(&[u8]) -> Option<(Resolved, usize)>) -> Option<Self> {
        let mut view = Self::default();
        let mut changed = false;
        let mut at = 0;
        while at < self.bytes.len() {
            let (start, end) = self.places[at];
            match resolve(&self.bytes[at..]) {
                Some((resolved, length)) => {
                    let place = (start, self.places[at + length - 1].1);
                    match resolved {
                        Resolved::Char(c) => view.push_char(c, place),
                        Resolved::Byte(byte) => view.push(&[byte], place),
                        Resolved::Nothing => {}
                    }
                    changed = true;
                    at += length;
                }
                None => {
                    view.push(&self.bytes[at..=at], (start, end));
                    at += 1;
                }
            }
        }
        changed.then_some(view)
    }
}

enum Resolved {
    Char(char),
    Byte(u8),
    Nothing,
}

/// Calls `visit` with each known view of a text. The views are made one by one, since each takes
/// nine times the memory of the text.
pub(super) fn each(text: &str, mut visit: impl FnMut(&View)) {
    let mut views = vec![View::of(text)];
    for depth in 0..DEPTH {
        match views[depth].resolved(backslash) {
            Some(view) => views.push(view),
            None => break,
        }
    }

    for level in &views {
        visit(level);
        let others: [Resolve; 8] =
            [quotes, double_quotes, percent, form, entity, indentation, fold, yaml];
        let others = others.into_iter().filter_map(|resolve| level.resolved(resolve));
        for view in others.chain(base64(level)).chain(hex(level)) {
            visit(&view);
            // Text in other quotes or encodings may have escapes of its own.
            view.resolved(backslash).iter().for_each(&mut visit);
        }
    }
}

type Resolve = fn(&[u8]) -> Option<(Resolved, usize)>;

/// Resolves escapes with a backslash, as in JSON, Go, YAML and shells.
fn backslash(text: &[u8]) -> Option<(Resolved, usize)> {
    let (b'\\', rest) = text.split_first()? else { return None };
    match *rest.first()? {
        b'n' => short_escape('\n'),
        b'r' => short_escape('\r'),
        b't' => short_escape('\t'),
        b'a' => short_escape('\u{7}'),
        b'b' => short_escape('\u{8}'),
        b'f' => short_escape('\u{c}'),
        b'v' => short_escape('\u{b}'),
        b'e' | b'E' => short_escape('\u{1b}'),
        b'x' => Some((Resolved::Byte(u8::try_from(number(rest.get(1..3)?, 16)?).ok()?), 4)),
        b'u' => unicode(rest),
        b'U' => Some((Resolved::Char(char::from_u32(number(rest.get(1..9)?, 16)?)?), 10)),
        b'0'..=b'7' => {
            let length =
                rest.iter().take(3).take_while(|byte| (b'0'..=b'7').contains(byte)).count();
            Some((Resolved::Byte(u8::try_from(number(&rest[..length], 8)?).ok()?), 1 + length))
        }
        // A folded line: the line break and the indentation after it are not part of the value.
        b'\n' | b'\r' => {
            let blank = rest.iter().take_while(|byte| byte.is_ascii_whitespace()).count();
            Some((Resolved::Nothing, 1 + blank))
        }
        byte if byte.is_ascii_punctuation() || byte == b' ' => short_escape(char::from(byte)),
        _ => None,
    }
}

/// Resolves a backslash and one further byte to `c`.
fn short_escape(c: char) -> Option<(Resolved, usize)> {
    Some((Resolved::Char(c), 2))
}

/// Resolves `uXXXX`, or a surrogate pair.
fn unicode(rest: &[u8]) -> Option<(Resolved, usize)> {
    let first = number(rest.get(1..5)?, 16)?;
    if let Some(c) = char::from_u32(first) {
        return Some((Resolved::Char(c), 6));
    }

    let second = number(rest.get(5..)?.strip_prefix(b"\\u")?.get(..4)?, 16)?;
    let pair = [u16::try_from(first).ok()?, u16::try_from(second).ok()?];
    let c = char::decode_utf16(pair).next()?.ok()?;
    Some((Resolved::Char(c), 12))
}

/// Resolves single quotes in single quotes: doubled (YAML, SQL), or outside of the string for a
/// moment (shells).
fn quotes(text: &[u8]) -> Option<(Resolved, usize)> {
    let spelling = ["'\\''", "'\"'\"'", "''"]
        .into_iter()
        .find(|spelling| text.starts_with(spelling.as_bytes()))?;
    Some((Resolved::Char('\''), spelling.len()))
}

/// Resolves doubled double quotes (CSV).
fn double_quotes(text: &[u8]) -> Option<(Resolved, usize)> {
    text.starts_with(b"\"\"").then_some((Resolved::Char('"'), 2))
}

/// Resolves `%26`, as in URLs.
fn percent(text: &[u8]) -> Option<(Resolved, usize)> {
    let (b'%', rest) = text.split_first()? else { return None };
    Some((Resolved::Byte(u8::try_from(number(rest.get(..2)?, 16)?).ok()?), 3))
}

/// Resolves `%26` and a plus for a space, as in forms.
fn form(text: &[u8]) -> Option<(Resolved, usize)> {
    percent(text).or_else(|| text.starts_with(b"+").then_some((Resolved::Char(' '), 1)))
}

/// Resolves escapes with another meaning in YAML: `\xe9` is a byte in Go and a character in YAML.
fn yaml(text: &[u8]) -> Option<(Resolved, usize)> {
    let escapes =
        [(b"\\_", '\u{a0}'), (b"\\N", '\u{85}'), (b"\\L", '\u{2028}'), (b"\\P", '\u{2029}')];
    if let Some((escape, c)) = escapes.into_iter().find(|(escape, _)| text.starts_with(*escape)) {
        return Some((Resolved::Char(c), escape.len()));
    }
    match backslash(text)? {
        (Resolved::Byte(byte), length) => Some((Resolved::Char(char::from(byte)), length)),
        other => Some(other),
    }
}

/// Resolves `&amp;`, as in the error pages of proxies.
fn entity(text: &[u8]) -> Option<(Resolved, usize)> {
    let named = [("&amp;", '&'), ("&lt;", '<'), ("&gt;", '>'), ("&quot;", '"'), ("&apos;", '\'')];
    if let Some((name, c)) = named.into_iter().find(|(name, _)| text.starts_with(name.as_bytes())) {
        return Some((Resolved::Char(c), name.len()));
    }

    let digits = text.strip_prefix(b"&#")?;
    let end = digits.iter().take(9).position(|byte| *byte == b';')?;
    let code = match digits[..end].split_first()? {
        (b'x' | b'X', hex) => number(hex, 16)?,
        _ => number(&digits[..end], 10)?,
    };
    Some((Resolved::Char(char::from_u32(code)?), 3 + end))
}

/// Removes the indentation of a line, which a YAML block adds to the lines of its value.
fn indentation(text: &[u8]) -> Option<(Resolved, usize)> {
    let (_, length) = fold(text)?;
    (length > 1).then_some((Resolved::Char('\n'), length))
}

/// Replaces a line break between words by the space that it stands for.
fn fold(text: &[u8]) -> Option<(Resolved, usize)> {
    let (b'\n', rest) = text.split_first()? else { return None };
    let blank = rest.iter().take_while(|byte| matches!(byte, b' ' | b'\t')).count();
    Some((Resolved::Char(' '), 1 + blank))
}

fn number(digits: &[u8], radix: u32) -> Option<u32> {
    let text = std::str::from_utf8(digits).ok()?;
    if text.starts_with('+') { None } else { u32::from_str_radix(text, radix).ok() }
}

/// Decodes runs of base64 in either alphabet, including wrapped lines. It is unknown where a run
/// begins within its group of four, so there are four views of it.
fn base64(view: &View) -> Vec<View> {
    let runs = runs(view, |byte| sextet(byte).is_some());
    if runs.is_empty() {
        return Vec::new();
    }
    (0..4).map(|offset| decode_base64(view, &runs, offset)).collect()
}

/// Decodes each run, skipping its first `offset` characters.
fn decode_base64(view: &View, runs: &[Vec<usize>], offset: usize) -> View {
    let mut decoded = View::default();
    for run in runs {
        let run = run.get(offset..).unwrap_or_default();
        for (ix, pair) in run.windows(2).enumerate() {
            let Some(high) = sextet(view.bytes[pair[0]]) else { continue };
            let Some(low) = sextet(view.bytes[pair[1]]) else { continue };
            let place = (view.places[pair[0]].0, view.places[pair[1]].1);
            match ix % 4 {
                0 => decoded.push(&[high << 2 | low >> 4], place),
                1 => decoded.push(&[high << 4 | low >> 2], place),
                2 => decoded.push(&[high << 6 | low], place),
                _ => {}
            }
        }

        let padding = run.last().map_or(0, |last| {
            view.bytes[last + 1..].iter().take_while(|byte| **byte == b'=').count()
        });
        if let (Some(last), Some(place)) = (run.last(), decoded.places.last_mut()) {
            let end = view.places[last + padding].1;
            place.1 = end;
            decoded.push(&[0], (end, end));
        }
    }
    decoded
}

fn sextet(byte: u8) -> Option<u8> {
    Some(match byte {
        b'A'..=b'Z' => byte - b'A',
        b'a'..=b'z' => byte - b'a' + 26,
        b'0'..=b'9' => byte - b'0' + 52,
        b'+' | b'-' => 62,
        b'/' | b'_' => 63,
        _ => return None,
    })
}

/// Decodes runs of hexadecimal digits.
fn hex(view: &View) -> Option<View> {
    let runs = runs(view, |byte| byte.is_ascii_hexdigit());
    let mut decoded = View::default();
    for run in runs.iter().flat_map(|run| [&run[..], &run[1..]]) {
        for pair in run.chunks_exact(2) {
            let digits = [view.bytes[pair[0]], view.bytes[pair[1]]];
            let byte =
                number(&digits, 16).and_then(|byte| u8::try_from(byte).ok()).unwrap_or_default();
            decoded.push(&[byte], (view.places[pair[0]].0, view.places[pair[1]].1));
        }
        if let Some(&(_, end)) = decoded.places.last() {
            decoded.push(&[0], (end, end));
        }
    }
    (!runs.is_empty()).then_some(decoded)
}

/// Returns the positions of the bytes of each run that is long enough. A line break and the
/// indentation after it neither belong to a run nor end it.
fn runs(view: &View, belongs_to_run: impl Fn(u8) -> bool) -> Vec<Vec<usize>> {
    let mut runs = Vec::new();
    let mut run = Vec::new();
    let mut at = 0;
    while at < view.bytes.len() {
        if belongs_to_run(view.bytes[at]) {
            run.push(at);
            at += 1;
            continue;
        }

        let blank = view.bytes[at..].iter().take_while(|byte| byte.is_ascii_whitespace()).count();
        if blank > 0 && matches!(view.bytes[at], b'\n' | b'\r') {
            at += blank;
            continue;
        }

        if run.len() >= SHORTEST {
            runs.push(std::mem::take(&mut run));
        }
        run.clear();
        at += 1;
    }

    if run.len() >= SHORTEST {
        runs.push(run);
    }
    runs
}
