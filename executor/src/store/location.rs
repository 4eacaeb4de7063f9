//! Reads the URL of a store. No error repeats any of it: in a URL with a mistake, the password can be anywhere.

use std::{fmt, path::PathBuf};

use sqlx::postgres::PgConnectOptions;

use super::Error;

/// The parameters that sqlx knows. It would ignore others, and log their values.
const PARAMETERS: [&str; 13] = [
    "host",
    "hostaddr",
    "port",
    "dbname",
    "user",
    "password",
    "sslmode",
    "sslrootcert",
    "sslcert",
    "sslkey",
    "application_name",
    "options",
    "statement-cache-capacity",
];

/// Where a database is. It is displayed without user and password.
pub(super) enum Location {
    Sqlite(PathBuf),
    Postgres(Box<PgConnectOptions>),
}

impl Location {
    pub(super) fn parse(url: &str) -> Result<Self, Error> {
        let location = match url.trim().split_once("://") {
            Some(("sqlite", path)) => sqlite(path),
            Some(("postgres" | "postgresql", rest)) => postgres(rest),
            _ => Err("write sqlite://PATH or postgres://USER:PASSWORD@HOST:PORT/DATABASE".into()),
        };
        location.map_err(|advice| Error::Config(format!("the URL of the store is not valid: {advice}")))
    }
}

impl fmt::Display for Location {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Sqlite(path) => write!(formatter, "sqlite://{}", path.display()),
            Self::Postgres(options) => {
                let database = options.get_database().unwrap_or_default();
                match options.get_socket() {
                    Some(socket) => write!(formatter, "postgres:///{database}?host={}", socket.display()),
                    None => write!(formatter, "postgres://{}:{}/{database}", options.get_host(), options.get_port()),
                }
            }
        }
    }
}

fn sqlite(path: &str) -> Result<Location, String> {
    let (first, last) = (path.split('/').next().unwrap_or(path), path.rsplit('/').next().unwrap_or(path));
    if first == "~" {
        return Err("a shell does not expand the ~ in it; write $HOME".into());
    }
    let is_file = !last.is_empty() && !last.contains('?') && !first.contains(':');
    // SQLite gives some relative names a meaning of their own.
    let absolute = std::path::absolute(path).ok().filter(|_| is_file);
    let advice = "sqlite:// takes the path of a file and nothing else, as in sqlite:///var/lib/switchyard/runs.db";
    absolute.map(Location::Sqlite).ok_or_else(|| advice.into())
}

fn postgres(rest: &str) -> Result<Location, String> {
    let malformed = || {
        "write postgres://USER:PASSWORD@HOST:PORT/DATABASE?sslmode=MODE, with special characters in the password \
         percent-encoded (%2F for /, %3F for ?, %23 for #, %40 for @, %26 for &)"
            .to_owned()
    };
    let (address, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (authority, database) = address.split_once('/').unwrap_or((address, ""));
    let host = authority.rsplit('@').next().unwrap_or(authority);
    // Such a URL may parse, but with a part of the password as a name, which errors show.
    if rest.contains('#') || database.contains(['@', '=']) || host.contains('=') {
        return Err(malformed());
    }
    for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
        let (name, value) = parameter.split_once('=').ok_or_else(malformed)?;
        if !PARAMETERS.contains(&name) {
            return Err(format!("it has an unknown parameter; the known ones are {}", PARAMETERS.join(", ")));
        }
        if value.contains('=') && !matches!(name, "password" | "options") {
            return Err(malformed());
        }
    }
    let options: PgConnectOptions = format!("postgres://{rest}").parse().map_err(|_| malformed())?;
    // PgBouncer refuses this setting, and nothing here is a float.
    let options = options.extra_float_digits(None);
    let name = options.get_application_name().unwrap_or("switchyard").to_owned();
    Ok(Location::Postgres(Box::new(options.application_name(&name))))
}
