//! How one program of Switchyard reaches another: the address, and where a token may go.

use std::{net::IpAddr, time::Duration};

use http::Uri;
use tonic::transport::Endpoint;

/// A mistake in an address.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The text, which is shown without credentials, is not an address.
    #[error("`{0}` is not an address such as localhost:7002 or https://executor.example:7002")]
    Malformed(String),
    /// The address begins with `http://`, although TLS is configured.
    #[error("{0} is plaintext; with TLS flags, use https://")]
    PlaintextWithTlsFlags(String),
}

/// Completes an address. Plans hold secrets, so beyond loopback they travel in plaintext only if
/// the address says `http://`.
pub fn url(address: &str, has_tls_flags: bool) -> Result<Uri, Error> {
    let invalid = || Error::Malformed(switchyard_proto::without_userinfo(address));
    let url: Uri = address.parse().map_err(|_| invalid())?;
    if address.contains('@') {
        return Err(invalid());
    }

    let host = url.host().ok_or_else(invalid)?;
    let is_loopback = host == "localhost" || is_loopback_ip(host);
    match url.scheme_str() {
        None if is_loopback && !has_tls_flags => {
            format!("http://{address}").parse().map_err(|_| invalid())
        }
        None => format!("https://{address}").parse().map_err(|_| invalid()),
        Some("http") if has_tls_flags => Err(Error::PlaintextWithTlsFlags(address.to_owned())),
        Some("http" | "https") => Ok(url),
        Some(_) => Err(invalid()),
    }
}

/// Returns where to connect with a token, and where else if that fails; `None` if the token would
/// leave this machine in plaintext. In plaintext, `localhost` is not looked up, because a resolver
/// may answer with another machine.
pub fn targets_for_token(url: &Uri) -> Option<(Uri, Option<Uri>)> {
    let host = url.host().unwrap_or_default();
    if url.scheme_str() == Some("https") || is_loopback_ip(host) {
        return Some((url.clone(), None));
    }
    if !host.eq_ignore_ascii_case("localhost") {
        return None;
    }

    let at = |ip: &str| format!("http://{ip}:{}", url.port_u16().unwrap_or(80)).parse().ok();
    Some((at("127.0.0.1")?, at("[::1]")))
}

/// Returns an endpoint without TLS settings. A run can be silent for minutes, and only pings tell
/// that from a dead network.
pub fn endpoint(url: Uri) -> Endpoint {
    Endpoint::from(url)
        .connect_timeout(Duration::from_secs(10))
        .http2_keep_alive_interval(Duration::from_secs(30))
        .keep_alive_timeout(Duration::from_secs(10))
}

fn is_loopback_ip(host: &str) -> bool {
    host.trim_matches(['[', ']']).parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}
