//! The bearer token of `--token-file`.

use std::{
    fmt,
    fs::File,
    io::{self, Read as _},
    path::PathBuf,
    sync::{Arc, OnceLock},
};

use http::HeaderValue;
use switchyard_service::encoding;

use crate::error::{Error, Result};

/// No token is this large, and the file may be endless.
const MAX_BYTES: u64 = 64 << 10;

#[derive(Clone, Debug)]
pub(crate) struct TokenFile {
    path: PathBuf,
    /// The token of a pipe, which can be read only once.
    piped: Arc<OnceLock<HeaderValue>>,
}

impl TokenFile {
    pub(crate) fn new(path: PathBuf) -> Self {
        Self { path, piped: Arc::default() }
    }

    /// Returns the `authorization` header. A regular file is read each time, because tokens are
    /// rotated.
    pub(crate) fn header(&self) -> Result<HeaderValue> {
        if let Some(header) = self.piped.get() {
            return Ok(header.clone());
        }
        let unusable =
            |why: &dyn fmt::Display| Error::Usage(format!("--token-file {}: {why}", self.shown()));
        let (content, is_regular) =
            self.read().map_err(|error| unusable(&format!("cannot read the file: {error}")))?;
        let header = header(&content).map_err(|why| unusable(&why))?;
        Ok(if is_regular { header } else { self.piped.get_or_init(|| header).clone() })
    }

    fn read(&self) -> io::Result<(Vec<u8>, bool)> {
        let file = File::open(&self.path)?;
        let mut content = Vec::new();
        let is_regular = file.metadata()?.is_file();
        file.take(MAX_BYTES + 1).read_to_end(&mut content)?;
        Ok((content, is_regular))
    }

    /// Returns the path, unless a JSON Web Token was given in its place.
    fn shown(&self) -> String {
        let path = self.path.display().to_string();
        if path.starts_with("eyJ") { "(this looks like a token, not a path)".into() } else { path }
    }
}

/// The errors never quote the content.
fn header(content: &[u8]) -> Result<HeaderValue, &'static str> {
    const NO_TOKEN: &str = "the file has spaces or characters that no token has; it must hold \
                            only the token, without `Bearer`";
    if content.len() as u64 > MAX_BYTES {
        return Err("the file is larger than 64 KiB; it must hold only the token");
    }
    let text = encoding::decode(content).map_err(|_| NO_TOKEN)?;
    let token = text.trim_ascii().as_bytes();
    if token.is_empty() {
        return Err("the file is empty; `kubectl create token SERVICEACCOUNT` prints a token");
    }
    if token.contains(&b'\n') {
        return Err("the file has several lines; it must hold only the token");
    }
    if !token.iter().all(u8::is_ascii_graphic) {
        return Err(NO_TOKEN);
    }
    let mut header =
        HeaderValue::from_bytes(&[b"Bearer ".as_slice(), token].concat()).map_err(|_| NO_TOKEN)?;
    header.set_sensitive(true);
    Ok(header)
}

#[cfg(test)]
mod tests {
    use std::{fs, io::Write as _, os::fd::AsRawFd as _};

    use super::*;

    #[test]
    fn file_is_trimmed_and_read_for_each_call() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let token = TokenFile::new(file.path().into());
        for (content, expected) in
            [("first\n", "Bearer first"), ("\u{feff} second\r\n\n", "Bearer second")]
        {
            fs::write(&file, content).unwrap();
            let header = token.header().unwrap();
            assert_eq!(header, expected);
            assert!(header.is_sensitive());
        }
    }

    #[test]
    fn pipe_serves_every_call() {
        let (reader, mut writer) = io::pipe().unwrap();
        writer.write_all(b"hunter2\n").unwrap();
        drop(writer);
        let token = TokenFile::new(format!("/dev/fd/{}", reader.as_raw_fd()).into());
        assert_eq!(token.clone().header().unwrap(), "Bearer hunter2");
        assert_eq!(token.header().unwrap(), "Bearer hunter2");
        assert!(!format!("{token:?}").contains("hunter2"));
    }

    #[test]
    fn unusable_file_is_explained_without_its_content() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let said = |path: PathBuf| TokenFile::new(path).header().unwrap_err().to_string();
        for (content, expected) in [
            (" \n", "is empty"),
            ("hunter2\nhunter2", "several lines"),
            ("Bearer hunter2", "without `Bearer`"),
            ("hunter2\0é", "characters that no token has"),
            ("hunter2".repeat(10_000).as_str(), "larger than"),
        ] {
            fs::write(&file, content).unwrap();
            let said = said(file.path().into());
            assert!(said.contains(expected) && !said.contains("hunter2"), "{said}");
        }
        assert!(said("missing".into()).starts_with("--token-file missing: cannot read"));
        assert!(!said("eyJhunter2.a.b".into()).contains("hunter2"));
    }
}
