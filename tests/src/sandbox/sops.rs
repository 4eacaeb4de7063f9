//! The programs that encrypt and decrypt files.

use std::{
    path::{Path, PathBuf},
    sync::OnceLock,
};

use anyhow::anyhow;

use super::conda;

/// Returns `sops` and `age-keygen` from conda-forge.
pub fn programs() -> anyhow::Result<[&'static Path; 2]> {
    static FOUND: OnceLock<Result<[PathBuf; 2], String>> = OnceLock::new();
    match FOUND
        .get_or_init(|| conda::sops().map_err(|error| format!("there is no sops: {error:#}")))
    {
        Ok([sops, keygen]) => Ok([sops, keygen]),
        Err(error) => Err(anyhow!("{error}")),
    }
}
