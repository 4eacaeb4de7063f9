//! Private folders, and the removal of those that a killed service left behind.
//!
//! Each folder is locked with `flock` while it is in use. The kernel releases the lock however the
//! process ends, so a folder that can be locked is abandoned. This also works for containers that
//! share a volume, where process ids mean nothing.

use std::{
    env,
    fs::{self, File, OpenOptions, Permissions, TryLockError},
    io::{self, Write as _},
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _},
    path::Path,
};

use bytes::Bytes;
use rustix::{fs::OFlags, process::geteuid};
use tempfile::TempDir;

/// Prefix of the names of all such folders.
const PREFIX: &str = "switchyard-private-";
/// Number of attempts to create a folder, since another process may remove it before it is locked.
const TRIES: usize = 8;

/// Folder that no other user can read. It is removed when the value is dropped.
#[derive(Debug)]
pub struct Folder {
    folder: TempDir,
    /// Held, never read.
    _lock: File,
}

impl Folder {
    /// Creates one below the folder for temporary files, with these files in it, by name.
    pub fn new(files: &[(String, Bytes)]) -> io::Result<Self> {
        for _ in 0..TRIES {
            let mode = Permissions::from_mode(0o700);
            let folder = tempfile::Builder::new().prefix(PREFIX).permissions(mode).tempdir()?;
            let Some(lock) = lock(folder.path())? else { continue };
            let new = Self { folder, _lock: lock };
            for (name, content) in files {
                new.file(name)?.write_all(content)?;
            }
            return Ok(new);
        }
        Err(io::Error::other("private folders are removed as fast as they are created"))
    }

    /// Returns its path.
    pub fn path(&self) -> &Path {
        self.folder.path()
    }

    /// Creates a file in it.
    pub(super) fn file(&self, name: &str) -> io::Result<File> {
        OpenOptions::new().write(true).create_new(true).mode(0o600).open(self.path().join(name))
    }

    /// Opens a file in it for reading.
    pub(super) fn open(&self, name: &str) -> io::Result<File> {
        File::open(self.path().join(name))
    }

    /// Removes it on a blocking thread, because helm's caches are many files. If a call is dropped
    /// midway, dropping the folder removes it.
    pub(super) async fn remove(self) {
        let removed = tokio::task::spawn_blocking(move || self.folder.close()).await;
        if !matches!(removed, Ok(Ok(()))) {
            tracing::error!("cannot remove a private folder of helm; it may hold credentials");
        }
    }
}

/// Locks a new folder. Until then it looks abandoned, so this returns none if a sweep has taken or
/// removed it.
fn lock(folder: &Path) -> io::Result<Option<File>> {
    let lock = match File::open(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    match lock.try_lock() {
        Err(TryLockError::WouldBlock) => return Ok(None),
        // Where folders cannot be locked, they cannot be swept either.
        Ok(()) | Err(TryLockError::Error(_)) => {}
    }
    // A sweep may have removed the folder before it was locked.
    let is_there = fs::metadata(folder)
        .is_ok_and(|there| lock.metadata().is_ok_and(|ours| ours.ino() == there.ino()));
    Ok(is_there.then_some(lock))
}

/// Removes the folders of services that no longer run.
pub fn sweep() {
    let Ok(entries) = fs::read_dir(env::temp_dir()) else { return };
    let ours = entries
        .flatten()
        .filter(|entry| entry.file_name().as_encoded_bytes().starts_with(PREFIX.as_bytes()));
    let swept = ours.filter(|entry| sweep_one(&entry.path()).is_ok_and(|swept| swept)).count();
    if swept > 0 {
        tracing::warn!(
            swept,
            "removed private folders of helm that a killed service had left behind"
        );
    }
}

/// Removes a folder, if it is ours and nobody has it locked.
fn sweep_one(path: &Path) -> io::Result<bool> {
    let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW;
    let lock = OpenOptions::new().read(true).custom_flags(flags.bits() as i32).open(path)?;
    let about = lock.metadata()?;
    if about.uid() != geteuid().as_raw()
        || about.mode() & 0o777 != 0o700
        || lock.try_lock().is_err()
    {
        return Ok(false);
    }
    // The lock is held until the folder is gone, so that nobody uses the folder as their new one.
    fs::remove_dir_all(path).map(|()| true)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn folder_in_use_is_left_and_one_of_a_dead_process_is_removed() {
        let used = Folder::new(&[("kubeconfig".into(), "secret".into())]).unwrap();
        assert!(!sweep_one(used.path()).unwrap());
        assert_eq!(fs::read_to_string(used.path().join("kubeconfig")).unwrap(), "secret");
        // Out of the reach of the sweeps that other tests start.
        let place = tempfile::tempdir().unwrap();
        let moved = place.path().join("moved");
        fs::rename(used.path(), &moved).unwrap();
        // As the kernel does when a process ends. Closing the file would leave the lock to a child
        // that another test is starting.
        used._lock.unlock().unwrap();
        assert!(sweep_one(&moved).unwrap());
        assert!(!moved.exists());
    }

    #[test]
    fn new_folder_that_a_sweep_has_taken_or_removed_is_no_error() {
        let place = tempfile::tempdir().unwrap();
        let new = place.path().join("new");
        fs::create_dir(&new).unwrap();
        let sweep = File::open(&new).unwrap();
        sweep.lock().unwrap();
        assert!(lock(&new).unwrap().is_none());
        fs::remove_dir(&new).unwrap();
        assert!(lock(&new).unwrap().is_none());
    }

    #[test]
    fn folder_of_somebody_else_is_left() {
        let place = tempfile::tempdir().unwrap();
        let open = place.path().join("open");
        fs::create_dir(&open).unwrap();
        fs::set_permissions(&open, Permissions::from_mode(0o755)).unwrap();
        assert!(!sweep_one(&open).unwrap());
        let target = place.path().join("target");
        fs::create_dir(&target).unwrap();
        fs::set_permissions(&target, Permissions::from_mode(0o700)).unwrap();
        let link = place.path().join("link");
        symlink(&target, &link).unwrap();
        sweep_one(&link).unwrap_err();
        assert!(open.exists() && target.exists());
    }
}
