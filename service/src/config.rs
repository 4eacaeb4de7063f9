//! Flags that both programs have, and the types of their values.
//!
//! Every flag has an environment variable `SWITCHYARD_<FLAG>`; the command line takes precedence. A
//! flag that cannot be honoured is refused with an error, never ignored.

use std::{fmt, net::SocketAddr, path::PathBuf, str::FromStr, time::Duration};

use clap::ValueEnum;
use http::HeaderValue;
use tracing_subscriber::{EnvFilter, filter::ParseError};

/// The default of `--max-held-bytes`.
pub const MAX_HELD_BYTES: ByteSize = ByteSize(1 << 30);

/// Name, version and defaults that differ between the programs.
#[derive(Clone, Copy)]
pub struct Program {
    /// The name of the binary, which is also its `service.name`.
    pub name: &'static str,
    /// The version, as in `env!("CARGO_PKG_VERSION")`. After a space, it may name the commit.
    pub version: &'static str,
    /// The default of `--listen`.
    pub listen: &'static str,
}

/// The flags common to the planner and the executor. Flatten it into the program's own `Args`.
#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "Serving")]
pub struct ServeArgs {
    /// Address and port to listen on. Port 0 selects a free port.
    // The default differs between the programs; `program::parse_from` sets it.
    #[arg(long, env = "SWITCHYARD_LISTEN", value_name = "ADDR:PORT", value_parser = address)]
    pub listen: SocketAddr,

    /// File that receives the actual address and port once the port is open. Default: none.
    #[arg(long, env = "SWITCHYARD_PORT_FILE", value_name = "PATH")]
    pub port_file: Option<PathBuf>,

    /// PEM file with the server's certificate chain, reloaded when it changes. Default: none, which
    /// means plaintext.
    #[arg(long, env = "SWITCHYARD_TLS_CERT", value_name = "PATH", requires = "tls_key")]
    pub tls_cert: Option<PathBuf>,

    /// PEM file with the private key of --tls-cert, reloaded when it changes. Default: none.
    #[arg(long, env = "SWITCHYARD_TLS_KEY", value_name = "PATH", requires = "tls_cert")]
    pub tls_key: Option<PathBuf>,

    /// PEM file with the certificate authorities for client certificates. If set, clients must
    /// present a certificate (mutual TLS). Reloaded when it changes. Default: none.
    #[arg(long, env = "SWITCHYARD_TLS_CLIENT_CA", value_name = "PATH", requires = "tls_cert")]
    pub(crate) tls_client_ca: Option<PathBuf>,

    /// Serves everybody who can connect, on any address, even without TLS or authentication.
    /// Anybody who reaches such an executor can deploy with its credentials. It does not turn off
    /// TLS or --auth-cluster.
    #[arg(long, env = "SWITCHYARD_INSECURE_LISTEN")]
    pub insecure_listen: bool,

    /// Time for running calls to end after the first SIGTERM or SIGINT, such as 30s or 2m.
    // The default is the time that Kubernetes gives a pod between SIGTERM and SIGKILL.
    #[arg(
        long,
        env = "SWITCHYARD_GRACE_PERIOD",
        value_name = "DURATION",
        default_value = "30s",
        value_parser = humantime::parse_duration,
    )]
    grace_period: Duration,

    /// Format of log lines. Default: text on a terminal, json otherwise.
    #[arg(long, env = "SWITCHYARD_LOG_FORMAT", value_name = "FORMAT")]
    pub log_format: Option<LogFormat>,

    /// Log filter: a level, or directives such as `info,switchyard_executor=debug`.
    #[arg(
        long,
        env = "SWITCHYARD_LOG",
        value_name = "FILTER",
        default_value = "info",
        value_parser = log_filter,
    )]
    log: String,

    /// Address and port that serve /metrics for Prometheus, in plaintext. Port 0 selects a free
    /// port. Default: off.
    #[arg(
        long,
        env = "SWITCHYARD_METRICS_LISTEN",
        value_name = "ADDR:PORT",
        value_parser = address,
    )]
    pub(crate) metrics_listen: Option<SocketAddr>,

    /// Maximum size of a received message, in bytes or with a unit such as 16MiB.
    #[arg(long, env = "SWITCHYARD_MAX_MESSAGE_BYTES", value_name = "BYTES", default_value_t)]
    pub max_message_bytes: ByteSize,

    /// Memory for the data of all requests together, in bytes or with a unit such as 512MiB. A
    /// request that does not fit is refused and can be retried. One request can use at most half of
    /// it. The process needs up to twice as much memory.
    #[arg(
        long,
        env = "SWITCHYARD_MAX_HELD_BYTES",
        value_name = "BYTES",
        default_value_t = MAX_HELD_BYTES,
    )]
    pub max_held_bytes: ByteSize,

    /// Origins of web pages that may call with gRPC-Web, such as `https://deploy.example.com`,
    /// comma-separated. Such a page can call every method, and so deploy. Browsers need TLS for
    /// HTTP/2. Default: none, and gRPC-Web is refused.
    #[arg(
        long,
        env = "SWITCHYARD_GRPC_WEB_ORIGINS",
        value_name = "ORIGIN",
        value_delimiter = ',',
        value_parser = origin,
    )]
    pub(crate) grpc_web_origins: Vec<HeaderValue>,

    /// Maximum number of open connections. Default: half of the process's limit for open files, at
    /// most 4096.
    #[arg(
        long,
        env = "SWITCHYARD_MAX_CONNECTIONS",
        value_name = "N",
        value_parser = clap::value_parser!(u16).range(1..),
    )]
    pub max_connections: Option<u16>,

    /// Maximum number of open connections from one address (for IPv6, one /64). Default: half of
    /// --max-connections.
    #[arg(
        long,
        env = "SWITCHYARD_MAX_CONNECTIONS_PER_PEER",
        value_name = "N",
        value_parser = clap::value_parser!(u16).range(1..),
    )]
    pub(crate) max_connections_per_peer: Option<u16>,

    /// Time without open calls after which a connection is closed; 0s: no limit.
    #[arg(
        long,
        env = "SWITCHYARD_MAX_CONNECTION_IDLE",
        value_name = "DURATION",
        default_value = "30m",
        value_parser = humantime::parse_duration,
    )]
    pub(crate) max_connection_idle: Duration,

    /// Age at which a connection is closed; open calls can still end. 0s: no limit.
    #[arg(
        long,
        env = "SWITCHYARD_MAX_CONNECTION_AGE",
        value_name = "DURATION",
        default_value = "2h",
        value_parser = humantime::parse_duration,
    )]
    pub(crate) max_connection_age: Duration,
}

impl ServeArgs {
    /// Returns the maximum size of a message in bytes, as tonic's generated servers expect it.
    pub fn max_message_bytes(&self) -> usize {
        self.max_message_bytes.bytes()
    }

    /// Returns the log filter, which was checked when the flag was parsed.
    pub fn log_filter(&self) -> EnvFilter {
        EnvFilter::new(&self.log)
    }

    /// Returns the time limit for a drain.
    pub fn grace_period(&self) -> Duration {
        self.grace_period
    }

    /// Checks that the flags are permitted together.
    ///
    /// # Errors
    ///
    /// If an address that is not loopback is not permitted by the other flags.
    pub fn check(&self) -> Result<(), Error> {
        self.check_address(self.listen)
    }

    /// Refuses an `address` that is not loopback if there is neither TLS nor `--insecure-listen`.
    pub(crate) fn check_address(&self, address: SocketAddr) -> Result<(), Error> {
        let guarded = self.tls_cert.is_some() || self.insecure_listen;
        if guarded || is_loopback(address) { Ok(()) } else { Err(Error::OpenToAll { address }) }
    }
}

pub(crate) fn is_loopback(address: SocketAddr) -> bool {
    address.ip().to_canonical().is_loopback()
}

/// Reason why a combination of valid flags is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// Plans and tokens would cross the network in plaintext.
    #[error(
        "--listen {address} is not loopback: give --tls-cert and --tls-key, and to an executor \
         also --auth-cluster or --tls-client-ca; or give --insecure-listen for plaintext"
    )]
    OpenToAll {
        /// The requested address.
        address: SocketAddr,
    },
    /// Anybody on the network could deploy.
    #[error(
        "--listen {address} is not loopback, and a server certificate keeps no caller out: give \
         --auth-cluster or --tls-client-ca, or --insecure-listen to let everybody deploy"
    )]
    Unauthenticated {
        /// The requested address.
        address: SocketAddr,
    },
    /// Any user of the machine could deploy.
    #[error(
        "this system cannot tell which user connects ({why}): give --auth-cluster or \
         --tls-client-ca, or --insecure-listen to let every user of the machine deploy"
    )]
    UsersUnknown {
        /// The error of the operating system.
        why: String,
    },
}

/// Format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// For people.
    Text,
    /// One JSON object per line.
    Json,
}

/// A number of bytes. Default 16 MiB: larger than any known design, and small enough for several at
/// once to fit into memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ByteSize(pub u64);

impl ByteSize {
    /// Returns the number of bytes.
    pub fn bytes(self) -> usize {
        usize::try_from(self.0).unwrap_or(usize::MAX)
    }
}

const UNITS: [(&str, u64); 7] = [
    ("KiB", 1 << 10),
    ("MiB", 1 << 20),
    ("GiB", 1 << 30),
    ("kB", 1_000),
    ("MB", 1_000_000),
    ("GB", 1_000_000_000),
    ("B", 1),
];

impl Default for ByteSize {
    fn default() -> Self {
        Self(16 << 20)
    }
}

impl FromStr for ByteSize {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (number, unit) = UNITS
            .iter()
            .find_map(|(suffix, unit)| Some((text.strip_suffix(suffix)?.trim_end(), *unit)))
            .unwrap_or((text, 1));
        let number: u64 = number
            .parse()
            .map_err(|_| "expected a whole number of bytes, or one with a unit such as 16MiB")?;
        match number.checked_mul(unit) {
            None => Err("the number is too large"),
            Some(0) => Err("expected at least one byte"),
            Some(bytes) => Ok(Self(bytes)),
        }
    }
}

impl fmt::Display for ByteSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let binary = UNITS[..3]
            .iter()
            .rev()
            .find(|(_, unit)| self.0 >= *unit && self.0.is_multiple_of(*unit));
        match binary {
            Some((suffix, unit)) => write!(f, "{}{suffix}", self.0 / unit),
            None => self.0.fmt(f),
        }
    }
}

/// Parses an IP address and a port. Host names are refused, because they can have several
/// addresses.
fn address(text: &str) -> Result<SocketAddr, &'static str> {
    text.parse()
        .map_err(|_| "expected an IP address and a port, such as 127.0.0.1:7001 or [::1]:7001")
}

/// Checks a log filter, because `EnvFilter::new` would silently skip invalid directives.
fn log_filter(text: &str) -> Result<String, ParseError> {
    EnvFilter::try_new(text)?;
    Ok(text.to_owned())
}

/// Parses the origin of a web page as browsers send it. Refuses `*`, because every page that may
/// call can deploy.
fn origin(text: &str) -> Result<HeaderValue, &'static str> {
    let wrong =
        "expected the origin of a web page without a path, such as https://deploy.example.com";
    let url = crate::http_url::parse(text).map_err(|_| wrong)?;
    let origin = url.origin().ascii_serialization();
    if url.as_str() != format!("{origin}/") || text.ends_with('/') {
        return Err(wrong);
    }
    HeaderValue::try_from(origin).map_err(|_| wrong)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read_with_and_without_unit() {
        let read = |text: &str| text.parse::<ByteSize>().map(|size| size.0);
        assert_eq!(read("4096"), Ok(4096));
        assert_eq!(read("16MiB"), Ok(16 << 20));
        assert_eq!(read("2 kB"), Ok(2_000));
        assert!(read("0").is_err());
        assert!(read("many").is_err());
        assert!(read("99999999999999999999").is_err());
        assert!(read("18446744073709551615GiB").is_err());
    }

    #[test]
    fn origins_are_those_that_browsers_send() {
        for text in ["https://deploy.example.com", "http://localhost:3000", "https://[::1]:8443"] {
            assert_eq!(origin(text).unwrap(), text);
        }
        for text in [
            "*",
            "",
            "null",
            "deploy.example.com",
            "https://a.example/",
            "https://a.example/b",
            "ftp://a.example",
        ] {
            assert!(origin(text).is_err(), "{text}");
        }
    }

    #[test]
    fn origin_is_kept_as_a_browser_sends_it() {
        assert_eq!(origin("https://Deploy.Example.com:443").unwrap(), "https://deploy.example.com");
    }

    #[test]
    fn sizes_print_as_they_are_read() {
        for text in ["16MiB", "3KiB", "1025", "7GiB"] {
            assert_eq!(text.parse::<ByteSize>().unwrap().to_string(), text);
        }
    }
}
