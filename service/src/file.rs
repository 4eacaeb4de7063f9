//! Reads the files that flags and settings name: with a limit on their size, and in the encodings
//! that editors and shells save. No error quotes the content, which may be secret.

use std::{
    fs::File,
    io::{self, Read as _},
    path::Path,
};

use serde::de::DeserializeOwned;

use crate::encoding;

/// Far more than a file of settings has. Without a limit, a path such as `/dev/zero` would use up
/// the memory.
const MAX_SETTINGS: usize = 64 << 20;

/// Returns the content of a file or a pipe, if it has at most `limit` bytes.
pub fn bytes(path: &Path, limit: usize) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    let enough_to_tell = limit as u64 + 1;
    let mut content = Vec::with_capacity(file.metadata()?.len().min(enough_to_tell) as usize);
    file.take(enough_to_tell).read_to_end(&mut content)?;
    if content.len() > limit {
        let message = format!(
            "it is larger than {} MiB; check that the path names the right file",
            limit >> 20
        );
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
    }
    Ok(content)
}

/// Returns the text of a file of settings.
pub fn text(path: &Path) -> io::Result<String> {
    let content = bytes(path, MAX_SETTINGS)?;
    let text = encoding::decode(&content)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    Ok(text.into_owned())
}

/// Returns the text of a file of keys or certificates. Such a file is not refused for bytes that
/// are no text, because only its ASCII counts, and bundles of certificates have comments in all
/// kinds of encodings.
pub fn lossy_text(path: &Path) -> io::Result<String> {
    let content = bytes(path, MAX_SETTINGS)?;
    let (text, _, _) = encoding_rs::UTF_8.decode(&content);
    Ok(text.into_owned())
}

/// Returns the YAML documents of a text. Empty ones, such as that after a final `---`, are left
/// out.
pub fn documents<T: DeserializeOwned>(
    text: &str,
    options: serde_saphyr::Options,
) -> Result<Vec<T>, Box<serde_saphyr::Error>> {
    let documents: Vec<Option<T>> = serde_saphyr::from_multiple_with_options(text, options)?;
    Ok(documents.into_iter().flatten().collect())
}

/// Returns the position of a parse error, without quoting the file.
pub fn unparsed(error: &serde_saphyr::Error) -> String {
    match error.location() {
        Some(at) => format!("it does not parse at line {}, column {}", at.line(), at.column()),
        None => "it does not parse".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file_with(content: &[u8]) -> tempfile::NamedTempFile {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, content).unwrap();
        file
    }

    #[test]
    fn text_is_the_same_however_it_was_saved() {
        let utf16 = |to_bytes: fn(u16) -> [u8; 2]| {
            "\u{feff}a: ü\n".encode_utf16().flat_map(to_bytes).collect()
        };
        for content in ["\u{feff}a: ü\n".into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]
        {
            let content: Vec<u8> = content;
            let file = file_with(&content);
            assert_eq!(text(file.path()).unwrap(), "a: ü\n");
            assert_eq!(lossy_text(file.path()).unwrap(), "a: ü\n");
        }
    }

    #[test]
    fn code_page_is_refused_unless_only_ascii_counts() {
        let file = file_with(b"key\n# f\xfcr\n");
        assert_eq!(
            text(file.path()).unwrap_err().to_string(),
            "line 2 is not valid UTF-8; save the file as UTF-8"
        );
        assert!(lossy_text(file.path()).unwrap().starts_with("key\n"));
    }

    #[test]
    fn endless_file_is_refused() {
        let error = bytes(Path::new("/dev/zero"), 1 << 20).unwrap_err();
        assert!(error.to_string().starts_with("it is larger than 1 MiB"), "{error}");
        assert_eq!(bytes(file_with(&[7; 1 << 20]).path(), 1 << 20).unwrap().len(), 1 << 20);
    }

    #[test]
    fn empty_documents_are_left_out() {
        let lists: Vec<Vec<u8>> = documents(
            "---\n- 1\n---\n# nothing\n---\n- 2\n---\r\n",
            serde_saphyr::Options::default(),
        )
        .unwrap();
        assert_eq!(lists, [[1], [2]]);
    }
}
