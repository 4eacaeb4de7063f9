//! Temporary folders that are removed at the end, even if the process was killed.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use tempfile::TempDir;

use super::guardian::Guardian;

/// If this variable is set, the folders (with logs, certificates and audit logs) are kept and their
/// paths printed.
const KEEP: &str = "SWITCHYARD_SANDBOX_KEEP";

/// A temporary folder that is removed when this value is dropped, or when the process ends.
#[derive(Debug)]
pub struct Folder(TempDir);

impl Folder {
    /// Creates a folder with `purpose` in its name.
    pub fn new(purpose: &str) -> anyhow::Result<Self> {
        let mut dir = tempfile::Builder::new()
            .prefix(&format!("switchyard-{purpose}-"))
            .tempdir()
            .context("failed to create a temporary folder")?;
        if std::env::var_os(KEEP).is_some() {
            dir.disable_cleanup(true);
            super::report(&format!("sandbox: keeping folder {}", dir.path().display()));
        } else {
            Guardian::get()?.adopt_dir(dir.path())?;
        }
        Ok(Self(dir))
    }

    /// Returns the path of the folder.
    pub fn path(&self) -> &Path {
        self.0.path()
    }

    /// Writes a file into the folder, readable by this user only, and returns its path.
    pub fn write(&self, name: &str, text: &str) -> anyhow::Result<PathBuf> {
        use std::{io::Write as _, os::unix::fs::OpenOptionsExt as _};
        let path = self.0.path().join(name);
        let mut options = std::fs::File::options();
        options.create(true).write(true).truncate(true).mode(0o600);
        options
            .open(&path)
            .and_then(|mut file| file.write_all(text.as_bytes()))
            .with_context(|| format!("failed to write {}", path.display()))?;
        Ok(path)
    }
}
