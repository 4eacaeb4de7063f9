//! Proxies between a program and the clusters of its own kubeconfig, chosen as Go chooses them.
//!
//! hyper-util's matcher has other rules: it knows no ports in `NO_PROXY`, and sends requests for
//! loopback addresses to the proxy.

use std::net::IpAddr;

use base64::{Engine, prelude::BASE64_STANDARD};
use http::{HeaderValue, Uri};
use hyper_rustls::MaybeHttpsStream;
use hyper_util::{
    client::legacy::connect::proxy::{SocksV5, Tunnel},
    rt::TokioIo,
};
use percent_encoding::percent_decode_str;
use tokio::net::TcpStream;
use tower::{BoxError, ServiceExt, util::BoxCloneSyncService};

/// Opens a connection to a server, directly or through a proxy. The connection is encrypted only if
/// it leads to an `https://` proxy.
pub type Connector = BoxCloneSyncService<Uri, MaybeHttpsStream<TokioIo<TcpStream>>, BoxError>;

/// The URL of a proxy is malformed. The message does not quote the URL, which may have a password.
#[derive(Debug, thiserror::Error)]
#[error("{setting} must be an http://, https:// or socks5:// URL")]
pub struct Error {
    setting: &'static str,
}

/// A proxy. Not `Debug`, because its URL may have a password.
#[derive(Clone)]
pub struct Proxy {
    url: Uri,
    /// The URL with a port and without credentials.
    address: Uri,
}

impl Proxy {
    /// Returns the proxy for `server`: the one in `proxy-url`, or else the one in the environment.
    pub fn of(server: &Uri, proxy_url: Option<&str>) -> Result<Option<Self>, Error> {
        let no_proxy = read_variable(["NO_PROXY", "no_proxy"]).unwrap_or_default();
        let (setting, url) = match (
            proxy_url.filter(|url| !url.is_empty()),
            read_variable(["HTTPS_PROXY", "https_proxy"]),
        ) {
            (Some(url), _) => ("`proxy-url`", url.to_owned()),
            (None, Some(url))
                if server.scheme_str() == Some("https") && !is_exempt(server, &no_proxy) =>
            {
                ("HTTPS_PROXY", if url.contains("://") { url } else { format!("http://{url}") })
            }
            _ => return Ok(None),
        };

        Self::parse(&url).map(Some).ok_or(Error { setting })
    }

    fn parse(url: &str) -> Option<Self> {
        let url: Uri = url.parse().ok()?;
        let (scheme, port) = match url.scheme_str()? {
            "http" => ("http", 80),
            "https" => ("https", 443),
            "socks5" | "socks5h" => ("http", 1080),
            _ => return None,
        };
        let address = format!("{scheme}://{}:{}", url.host()?, url.port_u16().unwrap_or(port))
            .parse()
            .ok()?;
        Some(Self { url, address })
    }

    /// Returns the URL, with its credentials.
    pub fn url(&self) -> String {
        self.url.to_string()
    }

    fn credentials(&self) -> Option<(String, String)> {
        let (both, _) = self.url.authority()?.as_str().rsplit_once('@')?;
        let (user, password) = both.split_once(':').unwrap_or((both, ""));
        Some((percent_decode(user), percent_decode(password)))
    }

    /// Returns a connector that reaches this proxy with `to_proxy`, and the server through it.
    pub(super) fn connector(&self, to_proxy: Connector) -> Connector {
        let address = self.address.clone();
        let through = if matches!(self.url.scheme_str(), Some("http" | "https")) {
            let mut tunnel = Tunnel::new(address, to_proxy);
            if let Some((user, password)) = self.credentials()
                && let Ok(header) = HeaderValue::try_from(basic_auth(&user, &password))
            {
                tunnel = tunnel.with_auth(header);
            }
            Connector::new(tunnel.map_err(BoxError::from))
        } else {
            let mut socks = SocksV5::new(address, to_proxy);
            if let Some((user, password)) = self.credentials() {
                socks = socks.with_auth(user, password);
            }
            Connector::new(socks.map_err(BoxError::from))
        };

        Connector::new(through.map_request(with_port).map_err(blame_proxy))
    }
}

/// Returns the value of the first of these environment variables that is set and not empty.
fn read_variable(names: [&str; 2]) -> Option<String> {
    names.into_iter().find_map(|name| std::env::var(name).ok().filter(|value| !value.is_empty()))
}

fn percent_decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

fn basic_auth(user: &str, password: &str) -> String {
    format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}")))
}

/// Returns an error without sources that blames the proxy. Only the innermost cause of an error is
/// reported, and it must not read as if the API server had refused the connection.
fn blame_proxy(error: BoxError) -> BoxError {
    let mut cause: &dyn std::error::Error = &*error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    BoxError::from(format!("no connection through its proxy: {cause}"))
}

/// Adds port 80 to a plain HTTP address without a port. Otherwise hyper would ask the proxy for
/// port 443.
fn with_port(server: Uri) -> Uri {
    match (server.scheme_str(), server.host(), server.port_u16()) {
        (Some("http"), Some(host), None) => {
            format!("http://{host}:80").parse().unwrap_or_else(|_| server.clone())
        }
        _ => server,
    }
}

/// Reports whether an HTTPS server is reached directly: it is on loopback, or `no_proxy` lists it.
fn is_exempt(server: &Uri, no_proxy: &str) -> bool {
    let host = server.host().unwrap_or_default().trim_matches(['[', ']']).to_ascii_lowercase();
    let ip = host.parse::<IpAddr>().ok().map(|ip| ip.to_canonical());

    host == "localhost"
        || ip.is_some_and(|ip| ip.is_loopback())
        || no_proxy
            .to_ascii_lowercase()
            .split(',')
            .map(str::trim)
            .filter(|entry| !entry.is_empty())
            .any(|entry| matches_entry(entry, server, &host, ip))
}

/// Reports whether an entry of `NO_PROXY` covers a server. `host` is the server's host in lower
/// case, and `ip` is that host as an address, if it is one.
fn matches_entry(entry: &str, server: &Uri, host: &str, ip: Option<IpAddr>) -> bool {
    if let Some((network, bits)) = entry.split_once('/') {
        return ip
            .zip(network.parse().ok())
            .zip(bits.parse().ok())
            .is_some_and(|((a, b), n)| share_prefix(a, b, n));
    }

    let (name, port) = match entry.rsplit_once(':') {
        Some((name, port)) if entry.parse::<IpAddr>().is_err() && !entry.ends_with(']') => {
            (name, Some(port))
        }
        _ => (entry, None),
    };
    let name = name.trim_matches(['[', ']']);

    let is_named = match (ip, name.strip_prefix("*.").or_else(|| name.strip_prefix('.'))) {
        (Some(ip), _) => name.parse::<IpAddr>().is_ok_and(|listed| listed == ip),
        (None, Some(domain)) => host.ends_with(&format!(".{domain}")),
        (None, None) => host == name || host.ends_with(&format!(".{name}")),
    };
    entry == "*"
        || (is_named
            && port.is_none_or(|port| port.parse() == Ok(server.port_u16().unwrap_or(443))))
}

fn share_prefix(a: IpAddr, b: IpAddr, bits: u32) -> bool {
    match (a, b) {
        (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros() >= bits,
        (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros() >= bits,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_proxy_is_read_as_go_reads_it() {
        for (server, no_proxy, exempt) in [
            ("localhost", "", true),
            ("127.0.0.2:6443", "", true),
            ("[::1]", "", true),
            ("a.test", "", false),
            ("a.test", "*", true),
            ("a.test", "b.test, A.test", true),
            ("x.a.test", "a.test", true),
            ("xa.test", "a.test", false),
            ("a.test", ".a.test", false),
            ("x.a.test", "*.a.test", true),
            ("a.test", "a.test:443", true),
            ("a.test:6443", "a.test:443", false),
            ("192.0.2.1", "192.0.2.0/24", true),
            ("192.0.2.129", "192.0.2.0/25", false),
            ("192.0.2.1", "2.1", false),
            ("[2001:db8::1]", "2001:db8::1", true),
            ("[2001:db8::1]:6443", "[2001:db8::1]:6443", true),
            ("[2001:db8::1]", "2001:db8::/32", true),
        ] {
            assert_eq!(
                is_exempt(&format!("https://{server}").parse().unwrap(), no_proxy),
                exempt,
                "{server} {no_proxy}"
            );
        }
    }

    #[test]
    fn unsupported_proxy_is_refused_without_its_password() {
        let error = Proxy::of(&Uri::from_static("https://a.test"), Some("ftp://u:canary@p.test"))
            .err()
            .unwrap();
        assert_eq!(error.to_string(), "`proxy-url` must be an http://, https:// or socks5:// URL");
    }
}
