//! libpq's password file. Nothing of it is logged: any field of a malformed line may be a password.

use std::{fs, os::unix::fs::PermissionsExt as _, path::Path};

use switchyard_service::file::lossy_text;

/// Reports whether others than its owner have access to the file. libpq ignores it then.
pub(super) fn is_exposed(file: &Path) -> bool {
    fs::metadata(file)
        .is_ok_and(|metadata| metadata.is_file() && metadata.permissions().mode() & 0o077 != 0)
}

/// Returns the password of the first line that matches host, port, database and user.
pub(super) fn password(file: &Path, wanted: [&str; 4]) -> Option<String> {
    if is_exposed(file) {
        tracing::warn!(file = %file.display(), "the password file is ignored, because others have \
                                                access to it; give it mode 0600");
        return None;
    }
    if !file.is_file() {
        return None;
    }
    let text = lossy_text(file).ok()?;
    text.lines().filter(|line| !line.starts_with('#')).find_map(|mut line| {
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
