//! Reads a URL and the `PG*` variables as libpq does.

use std::{collections::BTreeMap, str::FromStr};

use itertools::Itertools as _;
use percent_encoding::percent_decode_str;

use super::error::SettingError;

/// The parameters that are understood, each with its variable.
const KNOWN: [(&str, &str); 38] = [
    ("host", "PGHOST"),
    ("hostaddr", "PGHOSTADDR"),
    ("port", "PGPORT"),
    ("dbname", "PGDATABASE"),
    ("user", "PGUSER"),
    ("password", "PGPASSWORD"),
    ("passfile", "PGPASSFILE"),
    ("sslmode", "PGSSLMODE"),
    ("sslrootcert", "PGSSLROOTCERT"),
    ("sslcert", "PGSSLCERT"),
    ("sslkey", "PGSSLKEY"),
    ("sslsni", "PGSSLSNI"),
    ("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION"),
    ("ssl_max_protocol_version", "PGSSLMAXPROTOCOLVERSION"),
    ("sslnegotiation", "PGSSLNEGOTIATION"),
    ("channel_binding", "PGCHANNELBINDING"),
    ("gssencmode", "PGGSSENCMODE"),
    ("connect_timeout", "PGCONNECT_TIMEOUT"),
    ("target_session_attrs", "PGTARGETSESSIONATTRS"),
    ("application_name", "PGAPPNAME"),
    ("fallback_application_name", ""),
    ("options", "PGOPTIONS"),
    ("keepalives", ""),
    ("keepalives_idle", ""),
    ("keepalives_interval", ""),
    ("keepalives_count", ""),
    ("tcp_user_timeout", ""),
    // Accepted only with a value that asks for an ordinary connection.
    ("replication", ""),
    ("min_protocol_version", ""),
    // Without effect: text is always UTF-8, hosts are tried in their order, and neither
    // compression, GSSAPI, encrypted keys nor later versions of the protocol are used.
    ("client_encoding", ""),
    ("load_balance_hosts", ""),
    ("sslcompression", ""),
    ("krbsrvname", ""),
    ("gsslib", ""),
    ("gssdelegation", ""),
    ("sslpassword", ""),
    ("sslkeylogfile", ""),
    ("max_protocol_version", ""),
];

/// Parameters with which libpq may refuse a server that would be accepted without them.
const REFUSED: [(&str, &str); 6] = [
    ("sslcrl", "PGSSLCRL"),
    ("sslcrldir", "PGSSLCRLDIR"),
    ("sslcertmode", "PGSSLCERTMODE"),
    ("require_auth", "PGREQUIREAUTH"),
    ("requirepeer", "PGREQUIREPEER"),
    ("service", "PGSERVICE"),
];

/// The parameters of a connection, by their names in libpq.
pub(super) struct Parameters(BTreeMap<&'static str, String>);

fn decode(text: &str) -> Result<String, SettingError> {
    let decoded =
        percent_decode_str(text).decode_utf8().ok().filter(|decoded| !decoded.contains('\0'));
    decoded.map(String::from).ok_or(SettingError::Malformed)
}

impl Parameters {
    /// Reads what follows `postgres://`. `variable` gives what the URL leaves out.
    pub(super) fn parse(
        rest: &str,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, SettingError> {
        let (address, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (authority, database) = address.split_once('/').unwrap_or((address, ""));
        let (login, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        // Such a URL may parse, but with a part of the password as a name, which errors show.
        if [hosts, database, query].iter().any(|part| part.contains('#'))
            || (login.contains('@') && login.contains('#'))
            || database.contains(['@', '='])
            || hosts.contains('=')
        {
            return Err(SettingError::Malformed);
        }
        let split: Option<(Vec<_>, Vec<_>)> = hosts.split(',').map(host_and_port).collect();
        let (hosts, ports) = split
            .map(|(hosts, ports)| (hosts.join(","), ports.join(",")))
            .ok_or(SettingError::Malformed)?;
        let mut all = BTreeMap::new();
        for (name, value) in [
            ("user", user),
            ("password", password),
            ("host", &hosts),
            ("port", &ports),
            ("dbname", database),
        ] {
            all.extend(Some((name, decode(value)?)).filter(|_| !value.is_empty()));
        }
        for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
            all.extend([of_query(parameter)?]);
        }
        let is_set = |name: &str| variable(name).filter(|value| !value.is_empty());
        if let Some((_, name)) = REFUSED.iter().find(|(_, name)| is_set(name).is_some()) {
            return Err(SettingError::Unsupported(format!("the variable {name}")));
        }
        let mut defaults: BTreeMap<_, _> =
            KNOWN.iter().filter_map(|(name, its)| Some((*name, is_set(its)?))).collect();
        if is_set("PGREQUIRESSL").is_some_and(|value| value.starts_with('1')) {
            defaults.entry("sslmode").or_insert_with(|| "require".into());
        }
        defaults.extend(all);
        Ok(Self(defaults))
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub(super) fn list(&self, name: &str) -> Vec<&str> {
        self.get(name).into_iter().flat_map(|list| list.split(',')).collect()
    }

    pub(super) fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>, SettingError> {
        self.get(name)
            .map(|value| {
                value.trim().parse().map_err(|_| SettingError::NotANumber(name.to_owned()))
            })
            .transpose()
    }

    pub(super) fn choice<T: Copy>(
        &self,
        name: &str,
        choices: &[(&str, T)],
    ) -> Result<Option<T>, SettingError> {
        let Some(value) = self.0.get(name) else { return Ok(None) };
        let found = choices
            .iter()
            .find(|(word, _)| word.eq_ignore_ascii_case(value))
            .map(|(_, choice)| Some(*choice));
        let mut words = choices.iter().map(|(word, _)| word);
        found.ok_or_else(|| SettingError::NotAChoice {
            name: name.to_owned(),
            choices: words.join(", "),
        })
    }
}

fn host_and_port(text: &str) -> Option<(&str, &str)> {
    let (host, port) = match text.strip_prefix('[').map(|rest| rest.split_once(']')) {
        Some(Some((address, ""))) => (address, ""),
        Some(rest) => (rest?.0, rest?.1.strip_prefix(':')?),
        None => text.split_once(':').unwrap_or((text, "")),
    };
    port.bytes().all(|byte| byte.is_ascii_digit()).then_some((host, port))
}

fn of_query(parameter: &str) -> Result<(&'static str, String), SettingError> {
    let (name, value) = match parameter.split_once('=').ok_or(SettingError::Malformed)? {
        ("ssl", "true") | ("requiressl", "1") => ("sslmode", "require"),
        other => other,
    };
    if REFUSED.iter().any(|(refused, _)| *refused == name) {
        return Err(SettingError::Unsupported(name.to_owned()));
    }
    let names = KNOWN.map(|(name, _)| name);
    let unknown = || SettingError::UnknownParameter { known: names.join(", ") };
    match names.into_iter().find(|known| *known == name).ok_or_else(unknown)? {
        name if value.contains('=') && !name.ends_with("password") => Err(SettingError::Malformed),
        name => Ok((name, decode(value)?)),
    }
}
