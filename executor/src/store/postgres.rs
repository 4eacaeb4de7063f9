//! Connects to PostgreSQL as psql does with the same URL: which host, with which password, and with
//! or without TLS.

mod error;
mod handshake;
mod passfile;
mod tls;
mod url;

use std::{
    env,
    error::Error as _,
    fmt, io,
    net::IpAddr,
    path::{Path, PathBuf},
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use itertools::Itertools as _;
use tokio::time::timeout;
use tokio_postgres::{
    Client, Config,
    config::{ChannelBinding, SslMode},
};
use tokio_postgres_rustls::MakeRustlsConnect;
use tokio_util::task::AbortOnDropHandle;

pub(super) use self::error::SettingError;
use self::{tls::Tls, url::Parameters};

/// Default time limit for one of several hosts: two can be silent before a claim is lost.
const PER_HOST: Duration = Duration::from_secs(3);
/// Time limit for each step of closing a connection.
const CLOSING: Duration = Duration::from_secs(1);
/// Where builds of PostgreSQL put their socket.
const SOCKETS: [&str; 2] = ["/var/run/postgresql", "/tmp"];

/// Makes the server end what an executor has left behind, whose locks would prevent a takeover.
/// They are not sent with the login, which PgBouncer refuses, and those that the server does not
/// know are left out.
const SETTINGS: &str = "SELECT set_config(name, wanted, false) FROM (VALUES ('statement_timeout', \
                        '15s'), ('idle_in_transaction_session_timeout', '10s'), \
                        ('idle_session_timeout', '60s'), ('tcp_keepalives_idle', '10'), \
                        ('tcp_keepalives_interval', '5'), ('tcp_keepalives_count', '3'), \
                        ('tcp_user_timeout', '25s')) AS settings (name, wanted) WHERE \
                        current_setting(name, true) IS NOT NULL";

/// The hosts of a database, and how to log in there. It is displayed without user and password.
pub(super) struct PostgresServer {
    hosts: Vec<Host>,
    /// Position of the host that is tried first. It moves on when that one fails.
    first: AtomicUsize,
    config: Config,
    tls: Tls,
    passfile: Option<PathBuf>,
    per_host: Duration,
    /// A query that is true on a host that `target_session_attrs` accepts.
    target: Option<&'static str>,
}

struct Host {
    /// A name, an address, or the folder of a socket.
    name: String,
    address: Option<IpAddr>,
    port: u16,
}

pub(super) struct PostgresConnection {
    pub(super) client: Client,
    /// Position of its host.
    pub(super) host: usize,
    tls: MakeRustlsConnect,
    io: AbortOnDropHandle<Result<(), tokio_postgres::Error>>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error(transparent)]
    Driver(#[from] tokio_postgres::Error),
    /// What is wrong with a file for TLS.
    #[error("{0}")]
    File(SettingError),
    #[error(
        "the server asks for a password, and the password file is ignored, because others have \
         access to it"
    )]
    PasswordFileIgnored,
    #[error("no connection was made within {0:?} (connect_timeout)")]
    Timeout(Duration),
    #[error("the server is a standby or read-only, which target_session_attrs rules out")]
    NotTheTarget,
}

impl PostgresServer {
    /// Reads what follows `postgres://`.
    pub(super) fn parse(rest: &str) -> Result<Self, SettingError> {
        let parameters = Parameters::parse(rest, |name| env::var(name).ok())?;
        parameters.choice("gssencmode", &[("disable", ()), ("prefer", ())])?;
        parameters.choice("replication", &[("false", ()), ("off", ()), ("no", ()), ("0", ())])?;
        parameters.choice("min_protocol_version", &[("3.0", ())])?;
        let targets = [
            ("any", None),
            ("read-write", Some("SELECT current_setting('transaction_read_only') = 'off'")),
            ("primary", Some("SELECT NOT pg_is_in_recovery()")),
        ];
        let hosts = hosts(&parameters)?;
        let per_host = match parameters.number::<i64>("connect_timeout")? {
            Some(seconds @ 1..) => Duration::from_secs(seconds.unsigned_abs()),
            _ if hosts.len() > 1 => PER_HOST,
            _ => Duration::MAX,
        };
        Ok(Self {
            hosts,
            first: AtomicUsize::new(0),
            config: config(&parameters)?,
            tls: Tls::of(&parameters)?,
            passfile: parameters
                .get("passfile")
                .map(PathBuf::from)
                .or_else(|| Some(env::home_dir()?.join(".pgpass"))),
            per_host,
            target: parameters.choice("target_session_attrs", &targets)?.flatten(),
        })
    }

    /// Tries the hosts in turn, for at most about `limit` in all.
    pub(super) async fn connect(&self, limit: Duration) -> Result<PostgresConnection, Error> {
        let first = self.first.load(Ordering::Relaxed);
        let count = self.hosts.len();
        let limit = self.per_host.min(limit / count.min(3) as u32);
        let mut last = Error::NotTheTarget;
        for host in (first..count).chain(0..first) {
            match timeout(limit, self.connect_to(host)).await.unwrap_or(Err(Error::Timeout(limit)))
            {
                Ok(connection) => return Ok(connection),
                Err(error) if error.is_refusal() => return Err(error),
                Err(error) => last = error,
            }
            self.pass_over(host);
        }
        Err(last)
    }

    /// Makes the next connection begin with the host after this one.
    pub(super) fn pass_over(&self, host: usize) {
        self.first
            .compare_exchange(
                host,
                (host + 1) % self.hosts.len(),
                Ordering::Relaxed,
                Ordering::Relaxed,
            )
            .ok();
    }

    async fn connect_to(&self, host: usize) -> Result<PostgresConnection, Error> {
        let (first, second) = if self.hosts[host].is_socket() {
            (SslMode::Disable, None)
        } else {
            self.tls.attempts()
        };
        // libpq also goes on in plaintext after a failed handshake. It might have encrypted where
        // ours fails, so that is an error.
        let connection = match (self.log_in(host, first).await, second) {
            (Err(error), Some(second)) if error.code() == "28000" => {
                self.log_in(host, second).await.or(Err(error))?
            }
            (connection, _) => connection?,
        };
        connection.client.batch_execute(SETTINGS).await?;
        match self.target {
            Some(query) if !connection.client.query_typed_one(query, &[]).await?.try_get(0)? => {
                Err(Error::NotTheTarget)
            }
            _ => Ok(connection),
        }
    }

    async fn log_in(&self, host: usize, mode: SslMode) -> Result<PostgresConnection, Error> {
        let Host { name, address, port } = &self.hosts[host];
        let mut config = self.config.clone();
        config.host(name).port(*port).ssl_mode(mode);
        if let Some(address) = address {
            config.hostaddr(*address);
        }
        if let (None, Some(file)) = (config.get_password(), &self.passfile) {
            let [database, user] =
                [self.config.get_dbname(), self.config.get_user()].map(Option::unwrap_or_default);
            let mut names = [name.as_str()]
                .into_iter()
                .chain(SOCKETS.contains(&name.as_str()).then_some("localhost"));
            if let Some(password) = names.find_map(|name| {
                passfile::password(file, [name, &port.to_string(), database, user])
            }) {
                config.password(password);
            }
        }
        let tls = MakeRustlsConnect::new(self.tls.config(mode).map_err(Error::File)?);
        let (client, io) = config.connect(tls.clone()).await.map_err(|error| {
            // The driver has no code for this error.
            let lacks_password =
                error.source().is_some_and(|cause| cause.to_string() == "password missing");
            if lacks_password && self.passfile.as_deref().is_some_and(passfile::is_exposed) {
                Error::PasswordFileIgnored
            } else {
                Error::Driver(error)
            }
        })?;
        Ok(PostgresConnection { client, host, tls, io: AbortOnDropHandle::new(tokio::spawn(io)) })
    }
}

fn config(parameters: &Parameters) -> Result<Config, SettingError> {
    let mut config = Config::new();
    let user = parameters
        .get("user")
        .map(String::from)
        .or_else(|| whoami::username().ok())
        .ok_or(SettingError::NoUser)?;
    let name = parameters.get("application_name").or(parameters.get("fallback_application_name"));
    let bindings = [
        ("disable", ChannelBinding::Disable),
        ("prefer", ChannelBinding::Prefer),
        ("require", ChannelBinding::Require),
    ];
    let number = |name, default| {
        Ok::<_, SettingError>(
            parameters.number::<u32>(name)?.filter(|number| *number > 0).unwrap_or(default),
        )
    };
    config
        .dbname(parameters.get("dbname").unwrap_or(&user))
        .user(user)
        .application_name(name.unwrap_or("switchyard"))
        .channel_binding(
            parameters.choice("channel_binding", &bindings)?.unwrap_or(ChannelBinding::Prefer),
        )
        .keepalives(parameters.number::<i32>("keepalives")? != Some(0))
        .keepalives_idle(Duration::from_secs(number("keepalives_idle", 10)?.into()))
        .keepalives_interval(Duration::from_secs(number("keepalives_interval", 5)?.into()))
        .keepalives_retries(number("keepalives_count", 3)?)
        .tcp_user_timeout(Duration::from_millis(number("tcp_user_timeout", 25_000)?.into()));
    parameters.get("password").into_iter().for_each(|password| _ = config.password(password));
    parameters.get("options").into_iter().for_each(|options| _ = config.options(options));
    Ok(config)
}

fn hosts(parameters: &Parameters) -> Result<Vec<Host>, SettingError> {
    let [names, addresses, ports] = ["host", "hostaddr", "port"].map(|name| parameters.list(name));
    let count = names.len().max(addresses.len()).max(1);
    if [&names, &addresses].iter().any(|list| ![0, count].contains(&list.len()))
        || ![0, 1, count].contains(&ports.len())
    {
        return Err(SettingError::ListLengths);
    }
    let host = |position: usize| {
        let [name, address, port] = [&names, &addresses, &ports].map(|all| {
            all.get(position).or(all.first()).copied().filter(|setting| !setting.is_empty())
        });
        let port: u16 = port.map_or(Ok(5432), str::parse).map_err(|_| SettingError::Malformed)?;
        let socket = || {
            SOCKETS
                .into_iter()
                .find(|directory| Path::new(directory).join(format!(".s.PGSQL.{port}")).exists())
        };
        Ok(Host {
            name: name.or(address).or_else(socket).unwrap_or("localhost").to_owned(),
            address: address.map(str::parse).transpose().map_err(|_| SettingError::HostAddress)?,
            port,
        })
    };
    (0..count).map(host).collect()
}

impl Host {
    fn is_socket(&self) -> bool {
        self.name.starts_with('/') && self.address.is_none()
    }
}

impl fmt::Display for PostgresServer {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let database = self.config.get_dbname().unwrap_or_default();
        let with_port = |Host { name, port, .. }: &Host| {
            if name.contains(':') { format!("[{name}]:{port}") } else { format!("{name}:{port}") }
        };
        match &self.hosts[..] {
            [only] if only.is_socket() => {
                write!(formatter, "postgres:///{database}?host={}", only.name)
            }
            all => {
                write!(formatter, "postgres://{}/{database}", all.iter().map(with_port).join(","))
            }
        }
    }
}

impl PostgresConnection {
    /// Cancels the statement in progress. A server that waits for a lock or a standby does not
    /// notice a closed socket.
    pub(super) async fn cancel(&self) {
        timeout(CLOSING, self.client.cancel_token().cancel_query(self.tls.clone())).await.ok();
    }

    pub(super) async fn close(self) {
        drop(self.client);
        timeout(CLOSING, self.io).await.ok();
    }
}

/// Returns the SQLSTATE that PostgreSQL itself has for an error. PgBouncer reports all its own
/// errors as violations of the protocol, so a wrong password would look like an outage, and be
/// tried again for ever.
fn code<'a>(reported: &'a str, message: &str) -> &'a str {
    match reported {
        "08P01"
            if message.contains("authentication failed") || message.starts_with("no such user") =>
        {
            "28P01"
        }
        "08P01" if message.starts_with("no such database") => "3D000",
        other => other,
    }
}

impl Error {
    /// Returns the SQLSTATE; empty if the error is not the server's.
    pub(super) fn code(&self) -> &str {
        match self {
            Self::Driver(error) => {
                error.as_db_error().map_or("", |error| code(error.code().code(), error.message()))
            }
            _ => "",
        }
    }

    /// Returns why the TLS handshake has failed, if that is known more plainly than rustls says it.
    pub(super) fn cause_in_handshake(&self) -> Option<&'static str> {
        handshake::explain(self.of_rustls()?)
    }

    fn of_rustls(&self) -> Option<&rustls::Error> {
        self.source()?.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref()
    }

    pub(super) fn is_about_tls(&self) -> bool {
        matches!(self, Self::File(_)) || self.of_rustls().is_some()
    }

    /// Reports whether the driver has given up because the server lacks what the URL asks for, or
    /// asks for what the URL lacks.
    pub(super) fn is_mismatch(&self) -> bool {
        self.code().is_empty() && self.source().is_some_and(|cause| !cause.is::<io::Error>())
    }

    /// Reports whether a host has refused the login, after which libpq tries no other.
    fn is_refusal(&self) -> bool {
        self.code().starts_with("28")
    }
}
