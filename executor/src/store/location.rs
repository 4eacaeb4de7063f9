//! Reads the URL of a store. No error repeats any of it: in a URL with a mistake, the password can
//! be anywhere.

use std::{fmt, path::PathBuf};

use super::{
    Error, Result,
    postgres::{PostgresServer, SettingError},
};

/// Where a database is. It is displayed without user and password.
#[derive(derive_more::Display)]
pub(super) enum Location {
    #[display("sqlite://{}", _0.display())]
    Sqlite(PathBuf),
    Postgres(Box<PostgresServer>),
}

#[derive(Debug, thiserror::Error)]
enum UrlError {
    #[error("write sqlite://PATH or postgres://USER:PASSWORD@HOST:PORT/DATABASE")]
    Scheme,
    #[error("a shell does not expand the ~ in it; write $HOME")]
    Tilde,
    #[error(
        "sqlite:// takes the path of a file and nothing else, as in \
         sqlite:///var/lib/switchyard/runs.db"
    )]
    NotAFile,
    #[error(transparent)]
    Postgres(#[from] SettingError),
}

impl Location {
    pub(super) fn parse(url: &str) -> Result<Self> {
        let location = match url.trim().split_once("://") {
            Some(("sqlite", path)) => sqlite(path),
            Some(("postgres" | "postgresql", rest)) => PostgresServer::parse(rest)
                .map(|server| Self::Postgres(Box::new(server)))
                .map_err(UrlError::from),
            _ => Err(UrlError::Scheme),
        };
        location
            .map_err(|advice| Error::Config(format!("the URL of the store is not valid: {advice}")))
    }

    pub(super) fn is_sqlite(&self) -> bool {
        matches!(self, Self::Sqlite(_))
    }

    /// Returns the error for a stored value that is missing or makes no sense.
    pub(super) fn damaged(&self, what: impl fmt::Display) -> Error {
        Error::Unreadable(format!(
            "the store {self} is damaged: {what}; restore it from a backup, or use a new one"
        ))
    }
}

fn sqlite(path: &str) -> Result<Location, UrlError> {
    let first = path.split('/').next().unwrap_or(path);
    let last = path.rsplit('/').next().unwrap_or(path);
    if first == "~" {
        return Err(UrlError::Tilde);
    }
    let is_file = !last.is_empty() && !last.contains('?') && !first.contains(':');
    // SQLite gives some relative names a meaning of their own.
    let absolute = std::path::absolute(path).ok().filter(|_| is_file);
    absolute.map(Location::Sqlite).ok_or(UrlError::NotAFile)
}
