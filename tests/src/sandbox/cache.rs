//! The user's cache of programs, which all working copies share and `cargo clean` leaves alone.

use std::{
    env,
    fs::{self, File},
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use sha2::{Digest as _, Sha256};

use super::report;

/// A folder of the cache, named after the input from which it is filled.
#[derive(Debug)]
pub(crate) struct Entry(PathBuf);

impl Entry {
    /// Returns the entry for the content of `files` and for `settings`.
    pub(crate) fn new(name: &str, files: &[PathBuf], settings: &str) -> anyhow::Result<Self> {
        let mut hash = Sha256::new();
        for path in files {
            hash.update(
                fs::read(path).with_context(|| format!("failed to read {}", path.display()))?,
            );
        }
        hash.update(settings);
        // The XDG specification says to ignore a relative path.
        let named =
            env::var_os("XDG_CACHE_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
        let root = named.or_else(|| Some(env::home_dir()?.join(".cache")));
        let root =
            root.context("there is no home folder to cache programs in: set XDG_CACHE_HOME")?;
        Ok(Self(
            root.join("switchyard").join(format!("{name}-{}", hex::encode(&hash.finalize()[..6]))),
        ))
    }

    /// Moves the entry from the user's cache to the system's, which only root can write and all
    /// users can read.
    pub(crate) fn for_all_users(self) -> Self {
        Self(Path::new("/var/cache/switchyard").join(self.0.file_name().unwrap_or_default()))
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.marker().is_file()
    }

    /// Unless the entry is complete, calls `create` with its path, at which nothing exists then.
    /// One process at a time does so.
    pub(crate) fn fill(
        &self,
        create: impl FnOnce(&Path) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        if self.is_complete() {
            return Ok(());
        }
        let context = || {
            format!(
                "failed to write {} (XDG_CACHE_HOME selects another cache folder)",
                self.0.display()
            )
        };
        self.0.parent().map(fs::create_dir_all).transpose().with_context(context)?;
        // The kernel releases the lock when its holder ends, even if it is killed.
        let lock = File::create(self.0.with_added_extension("lock")).with_context(context)?;
        if lock.try_lock().is_err() {
            report(&format!("sandbox: waiting for another build of {}", self.0.display()));
            lock.lock().with_context(context)?;
        }
        if self.is_complete() {
            return Ok(());
        }
        if self.0.exists() {
            fs::remove_dir_all(&self.0).with_context(context)?;
        }
        create(&self.0)?;
        fs::write(self.marker(), "").with_context(context)
    }

    /// Written last. Renaming a finished folder would not do: environments of conda and Python
    /// contain their own path.
    fn marker(&self) -> PathBuf {
        self.0.join(".complete")
    }
}
