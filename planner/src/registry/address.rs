//! The address of a registrant's adapter, if it has one.

use std::{fmt, net::Ipv6Addr};

use crate::document::{Node, Value};

/// Address of a registrant's adapter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Address {
    /// There is no adapter, so components are applied directly.
    None,
    /// The adapter's host and port.
    At {
        /// Host name or IP address, IPv6 without brackets.
        host: String,
        /// The port.
        port: u16,
    },
    /// There is a port, but the address is invalid.
    Unusable {
        /// The address as given, without credentials.
        given: String,
        /// The host as given, without credentials; may be empty.
        host: String,
        /// The reason why the address is invalid.
        why: &'static str,
    },
}

/// A port as written in a registry.
#[derive(Debug)]
pub enum Port {
    /// Missing or `null`.
    Absent,
    /// A number, as it was written.
    Number(String),
    /// Text.
    Text(String),
    /// Any other value.
    Other,
}

impl Port {
    /// Reads the value of a port in a document.
    pub(super) fn of(node: Option<&Node<'_>>) -> Self {
        match node.map(|node| &node.value) {
            None | Some(Value::Null) => Self::Absent,
            Some(Value::Number(text)) => Self::Number(text.to_string()),
            Some(Value::String(text)) => Self::Text(text.to_string()),
            Some(_) => Self::Other,
        }
    }
}

impl Address {
    /// Returns the size of its texts in bytes.
    pub fn bytes(&self) -> usize {
        match self {
            Self::None => 0,
            Self::At { host, .. } => host.len(),
            Self::Unusable { given, host, .. } => given.len() + host.len(),
        }
    }

    /// Returns the address of a registrant, or the reason why it is invalid.
    pub fn new(host: &str, port: &Port) -> Self {
        let number = match port {
            Port::Absent => return Self::None,
            Port::Number(text) => number(text),
            Port::Text(text) => {
                text.bytes().all(|b| b.is_ascii_digit()).then(|| number(text)).flatten()
            }
            Port::Other => None,
        };

        let port_number = match number.map(u16::try_from) {
            None => return Self::unusable(host, port, "the port is not a number"),
            Some(Ok(0)) => return Self::unusable(host, port, "port 0 is not a valid port"),
            Some(Err(_)) => return Self::unusable(host, port, "the port is above 65535"),
            Some(Ok(number)) => number,
        };

        match host_name(host) {
            Ok(host) => Self::At { host, port: port_number },
            Err(why) => Self::unusable(host, port, why),
        }
    }

    fn unusable(host: &str, port: &Port, why: &'static str) -> Self {
        let host = without_credentials(host);
        Self::Unusable { given: shown(&host, port), host, why }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => f.write_str("none"),
            Self::At { host, port } if host.contains(':') => write!(f, "[{host}]:{port}"),
            Self::At { host, port } => write!(f, "{host}:{port}"),
            Self::Unusable { given, .. } => f.write_str(given),
        }
    }
}

/// Reads a whole number, which may be written like `10099.0` or `1e4`. Very large numbers are cut
/// to one that is still too large for a port.
fn number(text: &str) -> Option<u64> {
    let value: f64 = text.parse().ok().filter(|value: &f64| value.is_finite())?;
    // Negative numbers are treated like text.
    (value.fract() == 0.0 && value >= 0.0).then_some(value.min(1e9) as u64)
}

fn host_name(host: &str) -> Result<String, &'static str> {
    if host.is_empty() {
        return Err("there is a port but no host");
    }
    if host.contains(char::is_whitespace) {
        return Err("the host contains spaces");
    }
    if host.contains("://") {
        return Err("the host contains a scheme; write only the host name");
    }
    if host.contains('@') {
        return Err("the host contains credentials; write only the host name");
    }

    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    if bare.parse::<Ipv6Addr>().is_ok() {
        return Ok(bare.to_owned());
    }

    if host.contains(':') {
        return Err("the host contains a port; write only the host name");
    }
    if host.len() > 253
        || !host.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'.' | b'_'))
    {
        return Err("the host is neither a valid name nor an IP address");
    }
    Ok(host.to_owned())
}

fn without_credentials(host: &str) -> String {
    let host: String = host.chars().take(253).filter(|c| !c.is_control()).collect();
    match host.rsplit_once('@') {
        Some((_, host)) => format!("***@{host}"),
        None => host,
    }
}

fn shown(host: &str, port: &Port) -> String {
    let port: String = match port {
        Port::Absent => String::new(),
        Port::Number(text) | Port::Text(text) => {
            text.chars().take(32).filter(|c| !c.is_control()).collect()
        }
        Port::Other => "?".into(),
    };
    format!("{host}:{port}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_needs_a_valid_host_and_port() {
        let number = |text: &str| Port::Number(text.into());
        let text = |text: &str| Port::Text(text.into());
        let table = [
            ("mesh", Port::Absent, "none"),
            ("", Port::Absent, "none"),
            ("mesh", number("10099"), "mesh:10099"),
            ("mesh", number("10099.0"), "mesh:10099"),
            ("mesh", text("10099"), "mesh:10099"),
            ("10.0.0.1", number("1"), "10.0.0.1:1"),
            ("::1", number("65535"), "[::1]:65535"),
            ("[::1]", number("65535"), "[::1]:65535"),
            ("my_adapter.svc", number("80"), "my_adapter.svc:80"),
        ];
        for (host, port, expected) in table {
            let address = Address::new(host, &port);
            assert!(!matches!(address, Address::Unusable { .. }), "{host} {port:?}");
            assert_eq!(address.to_string(), expected);
        }
        let unusable = [
            ("", number("80")),
            ("mesh", number("0")),
            ("mesh", number("65536")),
            ("mesh", number("1e99")),
            ("mesh", number("-1")),
            ("mesh", number("80.5")),
            ("mesh", text("http")),
            ("mesh", text("")),
            ("mesh", text(" 80")),
            ("mesh", text("0")),
            ("mesh", Port::Other),
            ("my mesh", number("80")),
            (" mesh", number("80")),
            ("http://mesh", number("80")),
            ("mesh:80", number("80")),
            ("mesh/path", number("80")),
        ];
        for (host, port) in unusable {
            assert!(
                matches!(Address::new(host, &port), Address::Unusable { .. }),
                "{host} {port:?}"
            );
        }
    }

    #[test]
    fn credentials_in_a_host_are_not_shown() {
        let address = Address::new("user:canary@mesh", &Port::Number("80".into()));
        assert!(!format!("{address} {address:?}").contains("canary"));
    }
}
