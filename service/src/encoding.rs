//! Decodes the bytes of a file into text.

use std::borrow::Cow;

/// Reason why a file is not text. The messages never repeat the content, which may be secret. Lines
/// are counted from 1.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The line cannot be decoded.
    #[error("line {line} is not valid {encoding}; save the file as UTF-8")]
    Malformed {
        /// The first such line.
        line: usize,
        /// The name of the file's encoding.
        encoding: &'static str,
    },
    /// The line contains a zero byte. Windows PowerShell's `>>` causes this when it appends UTF-16
    /// to a file in UTF-8.
    #[error(
        "line {line} has a zero byte, so the file is binary, mixes encodings, or is UTF-32 or \
         UTF-16 without a byte order mark; save the file as UTF-8"
    )]
    ZeroByte {
        /// The first such line.
        line: usize,
    },
}

impl Error {
    /// Returns the number of the line that the error is about.
    pub fn line(&self) -> usize {
        let (Self::Malformed { line, .. } | Self::ZeroByte { line }) = self;
        *line
    }
}

/// Decodes UTF-8, or UTF-16 with a byte order mark, and removes the mark. Line ends stay as they
/// are. Code pages such as Windows-1252 are refused, because a wrong guess would change values
/// without notice.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, Error> {
    let (text, encoding, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    let line_at = |offset: usize| 1 + text[..offset].matches('\n').count();

    if let Some(offset) = text.find('\0') {
        return Err(Error::ZeroByte { line: line_at(offset) });
    }
    if is_malformed {
        let offset = text.find(char::REPLACEMENT_CHARACTER).unwrap_or_default();
        return Err(Error::Malformed { line: line_at(offset), encoding: encoding.name() });
    }
    Ok(text)
}
