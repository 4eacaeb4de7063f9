//! Decodes the bytes of a file into text.

use std::borrow::Cow;

/// Reason why a file is not text. The message never repeats the content, which may be secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line} {what}; save the file as UTF-8")]
pub struct Error {
    /// The line of the first byte that cannot be decoded, counted from 1.
    pub line: usize,
    what: &'static str,
}

impl Error {
    fn after(text: &[u8], what: &'static str) -> Self {
        Self { line: 1 + text.iter().filter(|&&byte| byte == b'\n').count(), what }
    }
}

/// Decodes UTF-8 or UTF-16 of either byte order, and removes the byte order mark. Line ends stay as
/// they are.
///
/// Without a byte order mark, UTF-16 is recognised as in YAML: by the zero byte of a first
/// character that is ASCII. Code pages such as Windows-1252 are refused, because a wrong guess
/// would change values without notice.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, Error> {
    let text = match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => {
            return Err(Error::after(&[], "is UTF-32"));
        }
        [0xef, 0xbb, 0xbf, rest @ ..] => utf8(rest),
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [1..=0x7f, 0, ..] => utf16(bytes, u16::from_le_bytes),
        [0, 1..=0x7f, ..] => utf16(bytes, u16::from_be_bytes),
        _ => utf8(bytes),
    }?;
    // Windows PowerShell's `>>` appends UTF-16 to a file in UTF-8, and the result is still valid
    // UTF-8.
    match text.find('\0') {
        Some(at) => Err(Error::after(
            &text.as_bytes()[..at],
            "has a zero byte, so the file is binary or mixes encodings",
        )),
        None => Ok(text),
    }
}

fn utf8(bytes: &[u8]) -> Result<Cow<'_, str>, Error> {
    let text = std::str::from_utf8(bytes);
    text.map(Cow::Borrowed)
        .map_err(|error| Error::after(&bytes[..error.valid_up_to()], "is not valid UTF-8"))
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<Cow<'_, str>, Error> {
    let invalid = |text: &str| Error::after(text.as_bytes(), "is not valid UTF-16");
    let (pairs, rest) = bytes.as_chunks::<2>();
    let mut text = String::with_capacity(pairs.len());
    for character in char::decode_utf16(pairs.iter().copied().map(unit)) {
        let character = character.map_err(|_| invalid(&text))?;
        text.push(character);
    }
    if rest.is_empty() { Ok(Cow::Owned(text)) } else { Err(invalid(&text)) }
}
