//! The store of the executor in this process, and where it is by default.

use std::{
    fs::{DirBuilder, File},
    io,
    os::unix::fs::DirBuilderExt as _,
    path::Path,
};

use switchyard_executor::embedded::Settings;

use crate::input::home::state_path;

/// Says what a command on another machine needs to go on with a rollout in this store. The URL of a
/// database may hold a password, and is not shown.
pub(crate) fn what_to_keep(settings: &Settings) -> Option<String> {
    let Some(file) = settings.store.as_ref()?.strip_prefix("sqlite://") else {
        let advice = "the rollout stays open in the database. The command that goes on with it, \
                      such as a later CI job, needs the same --store and the same key in \
                      --store-key-file";
        return Some(advice.into());
    };
    let file = std::path::absolute(file).unwrap_or_else(|_| file.into());
    let key = if settings.store_key_file.is_some() {
        "That job also needs the same key in --store-key-file"
    } else {
        "One of them is the key, so keep them secret"
    };
    Some(format!(
        "the rollout stays open, and only the store on this machine has it. If a later CI job is \
         to go on with it, the files {}* must survive. {key}. With --store postgres://… or \
         --executor, jobs need not pass files on",
        file.display()
    ))
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum DefaultStoreError {
    #[error("neither XDG_STATE_HOME nor HOME is an absolute path")]
    NoHome,
    #[error("the path {} is not UTF-8", .0.display())]
    NotUtf8(std::path::PathBuf),
    #[error("cannot write {path}: {kind}")]
    Unwritable { path: String, kind: io::ErrorKind },
}

/// Creates the folder for default stores, and returns the URL of the store with this file name.
pub(crate) fn default_url(file_name: &str) -> Result<String, DefaultStoreError> {
    let folder = state_path().ok_or(DefaultStoreError::NoHome)?;
    let file = folder.join(file_name);
    let path = file.to_str().ok_or_else(|| DefaultStoreError::NotUtf8(file.clone()))?;
    prepare(&folder, &file).map_err(|error| DefaultStoreError::Unwritable {
        path: path.to_owned(),
        kind: error.kind(),
    })?;
    Ok(format!("sqlite://{path}"))
}

fn prepare(folder: &Path, file: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    // SQLite also creates files beside the database.
    tempfile::tempfile_in(folder)?;
    match File::options().write(true).open(file) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;

    #[test]
    fn advice_names_the_files_of_a_store_and_never_a_url() {
        for (store, key_file, wanted) in [
            (
                "sqlite:///state/runs.db",
                None,
                "the files /state/runs.db* must survive. One of them is the key",
            ),
            (
                "sqlite:///state/runs.db",
                Some("k"),
                "must survive. That job also needs the same key in --store-key-file",
            ),
            ("postgres://ci:canary@db/runs", Some("k"), "needs the same --store and the same key"),
        ] {
            let mut settings = Settings::default();
            settings.store = Some(store.into());
            settings.store_key_file = key_file.map(PathBuf::from);
            let advice = what_to_keep(&settings).unwrap();
            assert!(advice.contains(wanted) && !advice.contains("canary"), "{advice}");
        }
    }
}
