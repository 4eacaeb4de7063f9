//! Finds the user's kubeconfig and the folder for the command's state.

use std::{
    env,
    ffi::OsString,
    fs::DirBuilder,
    io,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};

use super::error::ReadError;

/// The executor's name for the cluster in whose pod it runs.
pub(crate) const IN_CLUSTER: &str = "in-cluster";

pub(crate) fn find_kubeconfig(flag: Option<&Path>) -> Result<Option<PathBuf>, ReadError> {
    if let Some(path) = flag {
        // Unlike one in KUBECONFIG, this file must exist.
        path.metadata()
            .map_err(|source| ReadError::Unreadable { path: path.to_owned(), source })?;
        return Ok(Some(path.to_owned()));
    }
    let variable = env::var_os("KUBECONFIG").filter(|paths| !paths.is_empty()).map(PathBuf::from);
    Ok(variable.or_else(|| Some(env::home_dir()?.join(".kube/config"))))
}

/// Returns the folder of the default store, where the command keeps other state too. Only its user
/// may enter it.
pub(crate) fn state_folder() -> io::Result<PathBuf> {
    let folder = state_path()
        .ok_or_else(|| io::Error::other("neither XDG_STATE_HOME nor HOME is an absolute path"))?;
    DirBuilder::new().recursive(true).mode(0o700).create(&folder).map(|()| folder)
}

/// Returns the path of that folder, which need not exist.
pub(crate) fn state_path() -> Option<PathBuf> {
    folder(env::var_os("XDG_STATE_HOME"), env::var_os("HOME"))
}

/// Follows the XDG Base Directory Specification, which ignores relative paths.
fn folder(state_home: Option<OsString>, home: Option<OsString>) -> Option<PathBuf> {
    let absolute =
        |path: Option<OsString>| path.map(PathBuf::from).filter(|path| path.is_absolute());
    Some(
        absolute(state_home)
            .or_else(|| Some(absolute(home)?.join(".local/state")))?
            .join("switchyard"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_folder_is_found_as_xdg_specifies() {
        for (state_home, home, expected) in [
            (Some("/state"), Some("/me"), Some("/state/switchyard")),
            (None, Some("/me"), Some("/me/.local/state/switchyard")),
            (Some(""), Some("/me"), Some("/me/.local/state/switchyard")),
            (Some("relative"), Some(""), None),
            (None, None, None),
        ] {
            assert_eq!(
                folder(state_home.map(Into::into), home.map(Into::into)),
                expected.map(PathBuf::from)
            );
        }
    }
}
