//! libpq's password file. Nothing of it is logged: any field of a malformed line may be a password.

use std::{fs, os::unix::fs::PermissionsExt as _, path::Path};

/// Returns the password of the first line that matches host, port, database and user.
pub(super) fn password(file: &Path, wanted: [&str; 4]) -> Option<String> {
    if fs::metadata(file).ok().filter(fs::Metadata::is_file)?.permissions().mode() & 0o077 != 0 {
        tracing::warn!(file = %file.display(), "the password file is ignored, because others have access to it; give it mode 0600");
        return None;
    }
    let text = fs::read(file).ok()?;
    String::from_utf8_lossy(&text).lines().filter(|line| !line.starts_with('#')).find_map(|mut line| {
        for wanted in wanted {
            let (text, rest) = field(line);
            line = rest.filter(|_| text == wanted || line.starts_with("*:"))?;
        }
        Some(field(line).0)
    })
}

/// Returns the first field without its escapes, and what follows its colon.
fn field(line: &str) -> (String, Option<&str>) {
    let mut text = String::new();
    let mut rest = line.chars();
    loop {
        match rest.next() {
            None => return (text, None),
            Some(':') => return (text, Some(rest.as_str())),
            Some('\\') => text.push(rest.next().unwrap_or('\\')),
            Some(other) => text.push(other),
        }
    }
}
