//! Checks the `http://` and `https://` URLs in flags and settings.

use url::Url;

/// Reason why a text is not a usable URL. The messages do not quote the text, which may be secret,
/// and are meant to follow the name of the setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The text is not a URL, or has another scheme.
    #[error("must be a URL that begins with http:// or https://")]
    Malformed,
    /// The port is not a number, or is too large.
    #[error("must have a port that is a number up to 65535, after http:// or https:// and a host")]
    Port,
    /// The URL contains a user or a password.
    #[error("must have no user or password")]
    Credentials,
}

/// Parses a URL without credentials.
///
/// A text that browsers repair, such as `http:host` or one with a backslash or a line break, is
/// refused: the repaired URL could name another server than the user has meant.
pub fn parse(text: &str) -> Result<Url, Error> {
    let violation = std::cell::Cell::new(None);
    let note_violation = |found| {
        use url::SyntaxViolation::{
            Backslash, C0SpaceIgnored, EmbeddedCredentials, ExpectedDoubleSlash,
            TabOrNewlineIgnored,
        };
        match found {
            EmbeddedCredentials => violation.set(Some(Error::Credentials)),
            Backslash | C0SpaceIgnored | ExpectedDoubleSlash | TabOrNewlineIgnored => {
                violation.set(Some(Error::Malformed));
            }
            _ => {}
        }
    };

    let parsed = Url::options().syntax_violation_callback(Some(&note_violation)).parse(text);
    match (parsed, violation.get()) {
        (_, Some(error)) => Err(error),
        (Ok(url), None) if matches!(url.scheme(), "http" | "https") => Ok(url),
        (Err(url::ParseError::InvalidPort), None) => Err(Error::Port),
        _ => Err(Error::Malformed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_http_url_without_credentials_is_accepted() {
        for (text, expected) in [
            ("http://a.test", Ok("http://a.test/")),
            ("https://[::1]:8443/a@b?c=d|e", Ok("https://[::1]:8443/a@b?c=d|e")),
            ("a.test:9090", Err(Error::Malformed)),
            ("ftp://a.test", Err(Error::Malformed)),
            ("http://", Err(Error::Malformed)),
            ("http:a.test", Err(Error::Malformed)),
            ("http:///path", Err(Error::Malformed)),
            ("http://a.test\\@b.test", Err(Error::Malformed)),
            ("http://a.\ntest", Err(Error::Malformed)),
            ("http://a.test:9o90", Err(Error::Port)),
            ("http://a.test:90900", Err(Error::Port)),
            ("http://user@a.test", Err(Error::Credentials)),
            ("http://:password@a.test", Err(Error::Credentials)),
        ] {
            assert_eq!(parse(text).map(String::from), expected.map(String::from), "{text}");
        }
    }
}
