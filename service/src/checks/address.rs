//! Where the queries of checks are sent.

use switchyard_proto::v1;

use crate::http_url;

/// Maximum length of an address, in bytes.
const MAX_ADDRESS: usize = 1024;

/// The place of a Prometheus, to which the path of its API is added.
#[derive(Debug, PartialEq, Eq)]
pub enum Address {
    /// The path of a Service's proxy on the API server of each cluster.
    Proxy(String),
    /// A URL without a final slash.
    Url(String),
}

/// A mistake in an address. The messages do not quote the address, which may have a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    /// Both `service` and `url` are set, or neither.
    #[error(
        "`prometheus` needs either `service` or `url`, as in {{service: \
         \"monitoring/prometheus:9090\"}}"
    )]
    NotOneForm,
    /// `service` is malformed.
    #[error(
        "`service` must be NAMESPACE/NAME:PORT, such as monitoring/prometheus:9090; `https:` may \
         stand before the name, and a path after the port"
    )]
    Service,
    /// `url` is malformed.
    #[error(
        "`url` must begin with http:// or https:// and have no query, such as \
         https://metrics.example/prometheus"
    )]
    Url,
    /// `url` contains a user or a password.
    #[error("`url` must have no credentials; put them into the file of --prometheus-config")]
    Credentials,
    /// The port in `url` is invalid.
    #[error("the port in `url` must be a number up to 65535, such as 9090")]
    Port,
    /// `url` includes the path of the API.
    #[error("`url` must end before /api/v1, which is added to it")]
    ApiPath,
}

impl Address {
    /// Checks the address in a fleet or a strategy.
    pub fn of(v1::Prometheus { service, url }: &v1::Prometheus) -> Result<Self, AddressError> {
        match (service.is_empty(), url.is_empty()) {
            (false, true) => Self::proxy_path(service).map(Self::Proxy),
            (true, false) => Self::base_url(url).map(Self::Url),
            _ => Err(AddressError::NotOneForm),
        }
    }

    /// Every part is checked, since `..` or `?` in one would lead the executor's credentials to
    /// another path of the API server.
    fn proxy_path(service: &str) -> Result<String, AddressError> {
        let segments: Vec<_> = service.trim_end_matches('/').split('/').collect();
        let [namespace, target, path @ ..] = &segments[..] else {
            return Err(AddressError::Service);
        };
        let (name, port) = target
            .strip_prefix("https:")
            .unwrap_or(target)
            .split_once(':')
            .ok_or(AddressError::Service)?;
        let is_plain = |segment: &&str| {
            let has_plain_bytes =
                segment.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
            has_plain_bytes && !["", ".", ".."].contains(segment)
        };
        if service.len() > MAX_ADDRESS || ![*namespace, name, port].iter().chain(path).all(is_plain)
        {
            return Err(AddressError::Service);
        }
        let path: String = path.iter().flat_map(|segment| ["/", segment]).collect();
        Ok(format!("/api/v1/namespaces/{namespace}/services/{target}/proxy{path}"))
    }

    /// Returns the form in which URLs are compared.
    pub fn base_url(url: &str) -> Result<String, AddressError> {
        match http_url::parse(url) {
            Ok(_) if !url.contains(['?', '#', ' ']) && url.len() <= MAX_ADDRESS => {}
            Ok(_) | Err(http_url::Error::Malformed) => return Err(AddressError::Url),
            Err(http_url::Error::Credentials) => return Err(AddressError::Credentials),
            Err(http_url::Error::Port) => return Err(AddressError::Port),
        }

        let base = url.trim_end_matches('/');
        if base.ends_with("/api/v1/query") || base.ends_with("/api/v1") {
            return Err(AddressError::ApiPath);
        }
        Ok(base.to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn service_cannot_leave_its_proxy() {
        assert_eq!(
            Address::proxy_path("m/p:9090").unwrap(),
            "/api/v1/namespaces/m/services/p:9090/proxy"
        );
        assert_eq!(
            Address::proxy_path("m/https:p:web/a/b/").unwrap(),
            "/api/v1/namespaces/m/services/https:p:web/proxy/a/b"
        );
        for service in [
            "p:9090",
            "m/p",
            "m/p:",
            "/p:1",
            "../p:1",
            "m/p:1/..",
            "m/p:1/%2e%2e",
            "m/p:1/x?y",
            "m/p:1//x",
            "m/a:b:c",
        ] {
            assert!(Address::proxy_path(service).is_err(), "{service}");
        }
    }

    #[test]
    fn url_has_no_credentials_and_no_query() {
        assert_eq!(
            Address::base_url("https://m.test:1/prometheus/").unwrap(),
            "https://m.test:1/prometheus"
        );
        for url in [
            "m.test",
            "m.test:1",
            "ftp://m.test",
            "http://u:p@m.test",
            "http://m.test:9o90",
            "http://m.test:90900/a",
            "http://m.test?a",
            "http://m.test#a",
            "http://m.test/api/v1",
        ] {
            assert!(Address::base_url(url).is_err(), "{url}");
        }
    }
}
