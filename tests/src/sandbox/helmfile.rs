//! The program that judges the values and the order of projects.

use std::{
    path::{Path, PathBuf},
    sync::OnceLock,
};

use anyhow::anyhow;

use super::conda;

/// Returns `helmfile` from conda-forge.
pub fn program() -> anyhow::Result<&'static Path> {
    static FOUND: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    let found = FOUND.get_or_init(|| {
        conda::helmfile().map_err(|error| format!("there is no helmfile: {error:#}"))
    });
    found.as_deref().map_err(|error| anyhow!("{error}"))
}
