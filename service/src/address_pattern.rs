//! Allow lists of adapters: those that may register with the planner, and those that may receive
//! the executor's credentials.

use std::str::FromStr;

use wildmatch::WildMatch;

/// Pattern for addresses of adapters, such as `mesh-adapter.meshery.svc:10000`. `*` in the host
/// stands for any characters, and `*` as the port for any port.
#[derive(Clone, Debug)]
pub struct AddressPattern {
    host: WildMatch,
    /// None: any.
    port: Option<u16>,
}

impl FromStr for AddressPattern {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (host, port) = text
            .rsplit_once(':')
            .ok_or("the port is missing: write HOST:PORT, with `*` as PORT for any port")?;
        let port = match port {
            "*" => None,
            port => match port.parse() {
                Ok(port) if port > 0 => Some(port),
                _ => return Err("PORT must be a number from 1 to 65535, or `*`"),
            },
        };
        let host = normal(host);
        if !host.chars().all(|c| c == '*' || is_of_a_host(c)) || host.is_empty() {
            return Err("HOST must be a name or an IP address; `*` in it stands for any \
                        characters");
        }
        Ok(Self { host: WildMatch::new(&host), port })
    }
}

impl AddressPattern {
    /// Reports whether the pattern matches the adapter at `host` and `port`.
    pub fn matches(&self, host: &str, port: u16) -> bool {
        let host = normal(host);
        // A host with a `?` or an `@` in it would be dialled under another name than the one
        // compared here.
        host.chars().all(is_of_a_host)
            && self.port.is_none_or(|own| own == port)
            && self.host.matches(&host)
    }
}

fn is_of_a_host(c: char) -> bool {
    c.is_ascii_alphanumeric() || ['.', '-', '_', ':'].contains(&c)
}

/// Returns a host in the form in which hosts are compared: lower case, without the brackets of an
/// IPv6 address and the dot of the root.
pub fn normal(host: &str) -> String {
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matches(pattern: &str, host: &str, port: u16) -> bool {
        pattern.parse::<AddressPattern>().unwrap().matches(host, port)
    }

    #[test]
    fn addresses_are_matched_by_host_and_port_apart() {
        assert!(matches("mesh.meshery.svc:10000", "Mesh.meshery.svc.", 10000));
        assert!(matches("*.meshery.svc:*", "mesh.meshery.svc", 1));
        assert!(matches("[::1]:*", "::1", 10000) && matches("::1:10000", "[::1]", 10000));
        assert!(!matches("mesh:10000", "mesh", 10001));
        assert!(!matches("mesh:10000", "mesh.evil.example", 10000));
        assert!(!matches("*.svc:10000", "mesh.svc.evil.example", 10000));
    }

    #[test]
    fn host_that_is_dialled_under_another_name_matches_nothing() {
        for host in [
            "evil.example?.mesh.svc",
            "evil.example#.mesh.svc",
            "evil.example\\.mesh.svc",
            "x@y.mesh.svc",
            "*.svc",
        ] {
            assert!(!matches("*.svc:*", host, 10000), "{host}");
            assert!(!matches("*:*", host, 10000), "{host}");
        }
    }

    #[test]
    fn pattern_that_names_no_address_is_refused() {
        for text in ["mesh", "mesh:", "mesh:0", "mesh:x", ":10000", "http://mesh:10000", "a b:1"] {
            assert!(text.parse::<AddressPattern>().is_err(), "{text}");
        }
    }
}
