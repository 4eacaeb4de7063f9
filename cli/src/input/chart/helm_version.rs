//! Remembers the version of helm between commands. Asking for it takes as long as rendering a small
//! chart.

use std::{
    env, fs,
    io::Write as _,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use crate::input::home;

const FILE: &str = "helm-version";
/// helm has more than 40 MB. A smaller file is a script or a shim, which may start another version
/// each time.
const SMALLEST_HELM: u64 = 30_000_000;

/// The place for the version of one build of helm.
pub(super) struct RememberedVersion {
    file: PathBuf,
    /// Changes if the program is replaced or written to.
    identity: String,
}

impl RememberedVersion {
    /// Returns `None` if the program may not be helm itself.
    pub(super) fn of(program: &Path) -> Option<Self> {
        let path = locate(program)?.canonicalize().ok()?;
        let metadata = path.metadata().ok()?;
        // The shims of version managers are links to the manager's own program.
        if !path.file_name()?.to_str()?.starts_with("helm") || metadata.len() < SMALLEST_HELM {
            return None;
        }

        let numbers = [metadata.dev(), metadata.ino(), metadata.len()];
        let times = [metadata.mtime(), metadata.ctime(), metadata.ctime_nsec()];
        let file = home::state_folder().ok()?.join(FILE);
        Some(Self { file, identity: format!("{path:?} {numbers:?} {times:?}\n") })
    }

    pub(super) fn read(&self) -> Option<String> {
        Some(fs::read_to_string(&self.file).ok()?.strip_prefix(&self.identity)?.to_owned())
    }

    /// Replaces the file at once, since other commands may be reading it.
    pub(super) fn write(&self, version: &str) -> Option<()> {
        let mut draft = tempfile::NamedTempFile::new_in(self.file.parent()?).ok()?;
        write!(draft, "{}{version}", self.identity).ok()?;
        draft.persist(&self.file).ok().map(drop)
    }
}

/// Returns the file that is started for a path or a name.
fn locate(program: &Path) -> Option<PathBuf> {
    if program.components().count() > 1 {
        return Some(program.to_owned());
    }

    let is_executable = |path: &PathBuf| {
        path.is_file() && rustix::fs::access(path, rustix::fs::Access::EXEC_OK).is_ok()
    };
    env::split_paths(&env::var_os("PATH")?).map(|folder| folder.join(program)).find(is_executable)
}
