//! Decides which requests the console answers, and for whom.
//!
//! Any page on the web can make a browser send requests to loopback, and any user of the machine
//! can connect there. So a request must name the console as its host, must not come from another
//! site, and must prove who sends it.

use std::net::SocketAddr;

use http::{
    HeaderMap, HeaderValue, Method, StatusCode,
    header::{AUTHORIZATION, COOKIE, HOST, ORIGIN},
};
use itertools::Itertools as _;
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};

/// How a request proves who sends it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Login {
    /// The person who has started the console opens a URL with a one-time code, and gets a cookie.
    Code,
    /// Each request has a bearer token, which the executor checks.
    Token,
}

pub(super) struct Guard {
    address: SocketAddr,
    /// The origin under which a proxy serves the console.
    proxy: Option<String>,
    login: Login,
    code: Mutex<String>,
    /// The value of the cookie.
    session: String,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Admission {
    /// The request has used the code up. Holds the value of its `Set-Cookie`.
    WithCode { cookie: String },
    /// The request has the cookie.
    Owner,
    /// Holds the request's `Authorization`.
    Bearer(HeaderValue),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Denial {
    OtherHost,
    OtherSite,
    NoCode,
    NoToken,
}

impl Guard {
    pub(super) fn new(address: SocketAddr, proxy: Option<String>, login: Login) -> Self {
        Self { address, proxy, login, code: Mutex::new(secret()), session: secret() }
    }

    pub(super) fn url(&self) -> String {
        let origin = self.proxy.clone().unwrap_or_else(|| format!("http://{}", self.address));
        match self.login {
            Login::Token => format!("{origin}/"),
            Login::Code => {
                let code = self.code.lock();
                format!("{origin}/?code={code}")
            }
        }
    }

    /// `code` is the one in the request's URL; it may be empty.
    pub(super) fn admit(
        &self,
        method: &Method,
        headers: &HeaderMap,
        code: &str,
    ) -> Result<Admission, Denial> {
        let origin = only(headers, HOST.as_str()).and_then(|host| self.origin_at(host));
        let origin = origin.ok_or(Denial::OtherHost)?;
        if !is_from(&origin, method, headers) {
            return Err(Denial::OtherSite);
        }

        match self.login {
            Login::Token => bearer_token(headers).map(Admission::Bearer).ok_or(Denial::NoToken),
            Login::Code if self.has_cookie(headers) => Ok(Admission::Owner),
            Login::Code if method == Method::GET && self.use_up(code) => {
                let pair = format!("{}={}", self.cookie_name(), self.session);
                Ok(Admission::WithCode { cookie: pair + "; Path=/; HttpOnly; SameSite=Lax" })
            }
            Login::Code => Err(Denial::NoCode),
        }
    }

    /// Returns the origin of the console's pages if it is reached under this `Host`. Any other name
    /// may be that of a site which has pointed its DNS record at the console.
    fn origin_at(&self, host: &str) -> Option<String> {
        let host = host.to_ascii_lowercase();
        let port = self.address.port();
        let own = [self.address.to_string(), format!("localhost:{port}")];
        let is_own = own.contains(&host) || own.contains(&format!("{host}:80"));

        match &self.proxy {
            // Some proxies pass the browser's Host on, and others name their upstream.
            Some(proxy) => {
                let is_of_proxy = proxy.split_once("://").is_some_and(|(_, name)| name == host);
                let is_loopback = host == format!("127.0.0.1:{port}");
                if is_of_proxy || is_own || is_loopback { Some(proxy.clone()) } else { None }
            }
            None if is_own => Some(format!("http://{host}")),
            None => None,
        }
    }

    /// Has the port, since a browser keeps one set of cookies for all ports of a host.
    fn cookie_name(&self) -> String {
        format!("switchyard-{}", self.address.port())
    }

    fn has_cookie(&self, headers: &HeaderMap) -> bool {
        let own_name = self.cookie_name();
        let lines = headers.get_all(COOKIE).iter().filter_map(|line| line.to_str().ok());
        let mut cookies =
            lines.flat_map(|line| line.split(';')).filter_map(|pair| pair.trim().split_once('='));
        cookies.any(|(name, value)| name == own_name && is_same(value, &self.session))
    }

    /// Replaces the code if it is `given`, so that one from a history or a log opens nothing.
    fn use_up(&self, given: &str) -> bool {
        let mut code = self.code.lock();
        let is_right = is_same(given, &code);
        if is_right {
            *code = secret();
        }
        is_right
    }
}

impl Denial {
    pub(super) fn status(self) -> StatusCode {
        match self {
            Self::OtherHost | Self::OtherSite => StatusCode::FORBIDDEN,
            Self::NoCode | Self::NoToken => StatusCode::UNAUTHORIZED,
        }
    }

    pub(super) fn text(self) -> &'static str {
        match self {
            Self::OtherHost => {
                "The console does not answer under this host name. Open the URL that it has \
                 printed; through a tunnel, use the same port."
            }
            Self::OtherSite => "The console takes requests only from its own pages.",
            Self::NoCode => {
                "This browser has no valid code. Open the URL that the console has printed last; \
                 each one works once."
            }
            Self::NoToken => {
                "The request has no bearer token. Open the console through its proxy, which has \
                 to set the header Authorization."
            }
        }
    }
}

/// Reports whether a request comes from a page of `origin`, or only opens a page.
fn is_from(origin: &str, method: &Method, headers: &HeaderMap) -> bool {
    let is_reading = method == Method::GET;
    let origin_fits = if headers.contains_key(ORIGIN) {
        only(headers, ORIGIN.as_str()) == Some(origin)
    } else {
        is_reading
    };

    // A link in a chat may open a page. No other site may load one as a frame, image or script.
    let opens_a_page = is_reading && only(headers, "sec-fetch-dest") == Some("document");
    let site = headers.get("sec-fetch-site");
    origin_fits && (opens_a_page || site.is_none_or(|site| site == "same-origin" || site == "none"))
}

fn bearer_token(headers: &HeaderMap) -> Option<HeaderValue> {
    let (scheme, token) = only(headers, AUTHORIZATION.as_str())?.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("bearer") || token.trim().is_empty() {
        return None;
    }

    let mut header = HeaderValue::try_from(format!("Bearer {}", token.trim())).ok()?;
    header.set_sensitive(true);
    Some(header)
}

/// Returns the value of a header that stands exactly once.
fn only<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let value = headers.get_all(name).iter().exactly_one().ok()?;
    value.to_str().ok()
}

fn secret() -> String {
    uuid::Uuid::new_v4().simple().to_string()
}

/// Compares digests, so that the time taken says nothing about how much of a guess was right.
fn is_same(given: &str, secret: &str) -> bool {
    Sha256::digest(given) == Sha256::digest(secret)
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN_HOST: &str = "host: 127.0.0.1:7003";

    fn guard(proxy: Option<&str>, login: Login) -> Guard {
        Guard::new("127.0.0.1:7003".parse().unwrap(), proxy.map(String::from), login)
    }

    fn headers(lines: &[&str]) -> HeaderMap {
        let pairs = lines.iter().map(|line| line.split_once(": ").unwrap());
        pairs.map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect()
    }

    fn code_of(guard: &Guard) -> String {
        guard.url().split_once("code=").unwrap().1.to_owned()
    }

    #[test]
    fn code_works_once_and_its_cookie_stays_valid() {
        let guard = guard(None, Login::Code);
        let code = code_of(&guard);
        let open = |lines: &[&str], code| guard.admit(&Method::GET, &headers(lines), code);

        assert_eq!(open(&[OWN_HOST], ""), Err(Denial::NoCode));
        assert_eq!(open(&[OWN_HOST], "0123"), Err(Denial::NoCode));
        assert_eq!(open(&["host: site.example:7003"], &code), Err(Denial::OtherHost));
        let Ok(Admission::WithCode { cookie }) = open(&[OWN_HOST], &code) else { panic!() };

        assert_eq!(open(&[OWN_HOST], &code), Err(Denial::NoCode));
        let cookie = format!("cookie: other=1; {}", cookie.split_once(';').unwrap().0);
        assert_eq!(open(&[OWN_HOST, &cookie], ""), Ok(Admission::Owner));
        assert_eq!(open(&[OWN_HOST, "cookie: switchyard-7003="], ""), Err(Denial::NoCode));
        assert_eq!(open(&[OWN_HOST, "authorization: Bearer any"], ""), Err(Denial::NoCode));
        let next = code_of(&guard);
        assert!(matches!(open(&[OWN_HOST], &next), Ok(Admission::WithCode { .. })));
    }

    #[test]
    fn cookie_does_not_help_another_host_or_site() {
        use Denial::{OtherHost, OtherSite};
        let guard = guard(None, Login::Code);
        let cookie = format!("cookie: switchyard-7003={}", guard.session);
        let own_origin = "origin: http://127.0.0.1:7003";

        for (method, lines, denial) in [
            ("GET", &["host: LOCALHOST:7003"][..], None),
            ("GET", &[], Some(OtherHost)),
            ("GET", &["host: 127.0.0.1:7004"], Some(OtherHost)),
            ("GET", &["host: localhost.example:7003"], Some(OtherHost)),
            ("GET", &[OWN_HOST, "host: site.example"], Some(OtherHost)),
            ("GET", &[OWN_HOST, "origin: http://127.0.0.1:8080"], Some(OtherSite)),
            ("GET", &[OWN_HOST, "sec-fetch-site: cross-site", "sec-fetch-dest: document"], None),
            (
                "GET",
                &[OWN_HOST, "sec-fetch-site: same-site", "sec-fetch-dest: iframe"],
                Some(OtherSite),
            ),
            ("POST", &[OWN_HOST, own_origin, "sec-fetch-site: same-origin"], None),
            ("POST", &[OWN_HOST], Some(OtherSite)),
            ("POST", &[OWN_HOST, "origin: null"], Some(OtherSite)),
            (
                "POST",
                &[OWN_HOST, own_origin, "sec-fetch-site: same-site", "sec-fetch-dest: document"],
                Some(OtherSite),
            ),
        ] {
            let all = headers(&[lines, &[&cookie]].concat());
            let admitted = guard.admit(&method.parse().unwrap(), &all, "");
            assert_eq!(admitted.err(), denial, "{method} {lines:?}");
        }
    }

    #[test]
    fn behind_a_proxy_only_a_bearer_token_counts() {
        let guard = guard(Some("https://console.example"), Login::Token);
        let host = "host: console.example";
        let origin = "origin: https://console.example";
        let token = "authorization: bearer abc";
        let bearer = || Ok(Admission::Bearer(HeaderValue::from_static("Bearer abc")));

        for (lines, expected) in [
            ([host, origin, token], bearer()),
            ([OWN_HOST, origin, token], bearer()),
            ([host, origin, "x-forwarded-user: admin"], Err(Denial::NoToken)),
            ([host, origin, "authorization: Basic abc"], Err(Denial::NoToken)),
            ([host, "origin: http://console.example", token], Err(Denial::OtherSite)),
            (["host: other.example", origin, token], Err(Denial::OtherHost)),
        ] {
            assert_eq!(guard.admit(&Method::POST, &headers(&lines), ""), expected, "{lines:?}");
        }
        assert_eq!(guard.url(), "https://console.example/");
    }
}
