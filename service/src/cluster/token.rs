//! The bearer token of a kubeconfig's user. kube sends a token file as it is, and so fails on its
//! final line break.

use std::{path::PathBuf, sync::Arc, time::Duration};

use http::{HeaderValue, Request, header::AUTHORIZATION};
use kube::{
    client::{AuthError, ConfigExt, middleware::AuthLayer},
    config::AuthInfo,
};
use parking_lot::Mutex;
use secrecy::ExposeSecret;
use tokio::time::Instant;

/// How long the content of a token file is used before the file is read again.
const REREAD: Duration = Duration::from_secs(10);

/// Adds a token to requests, if there is one.
#[derive(Clone, Default)]
pub struct Bearer(Option<TokenSource>);

#[derive(Clone)]
enum TokenSource {
    Inline(HeaderValue),
    /// The path of a token file, with its last usable content and the time when it was last read.
    File(Arc<(PathBuf, Mutex<(HeaderValue, Instant)>)>),
}

/// Reports whether the connection to the server uses TLS.
pub fn is_encrypted(config: &kube::Config) -> bool {
    config.cluster_url.scheme_str() == Some("https")
}

/// Returns the credentials for an API server. Like kubectl, it sends none without TLS.
pub fn for_api_server(config: &kube::Config) -> Result<(Bearer, Option<AuthLayer>), kube::Error> {
    if is_encrypted(config) { credentials(config) } else { Ok((Bearer::default(), None)) }
}

/// Returns what authenticates requests: a bearer token, or else kube's layer for other credentials.
fn credentials(config: &kube::Config) -> Result<(Bearer, Option<AuthLayer>), kube::Error> {
    let user = &config.auth_info;
    let has_other =
        user.auth_provider.is_some() || (user.username.is_some() && user.password.is_some());
    match if has_other { None } else { source(user).map_err(kube::Error::Auth)? } {
        Some(source) => Ok((Bearer(Some(source)), None)),
        None => Ok((Bearer::default(), config.auth_layer()?)),
    }
}

fn source(user: &AuthInfo) -> Result<Option<TokenSource>, AuthError> {
    match (&user.token, user.token_file.as_ref().map(PathBuf::from)) {
        (Some(token), _) => Ok(Some(TokenSource::Inline(header(token.expose_secret())?))),
        (None, Some(path)) => Ok(Bearer::from_file(path)?.0),
        (None, None) => Ok(None),
    }
}

fn read(path: &std::path::Path) -> Result<HeaderValue, AuthError> {
    match crate::file::text(path).map_err(|error| unreadable(path, error))?.trim() {
        // A file that is rewritten in place is empty for a moment.
        "" => Err(unreadable(path, std::io::Error::other("it is empty"))),
        token => header(token),
    }
}

fn unreadable(path: &std::path::Path, error: std::io::Error) -> AuthError {
    AuthError::ReadTokenFile(error, path.to_owned())
}

fn header(token: &str) -> Result<HeaderValue, AuthError> {
    let mut value =
        HeaderValue::try_from(format!("Bearer {token}")).map_err(AuthError::InvalidBearerToken)?;
    value.set_sensitive(true);
    Ok(value)
}

impl Bearer {
    /// Reads the token from a file, which is read again from time to time.
    pub fn from_file(path: PathBuf) -> Result<Self, AuthError> {
        let last = Mutex::new((read(&path)?, Instant::now()));
        Ok(Self(Some(TokenSource::File(Arc::new((path, last))))))
    }

    /// Returns the request with the current token. If its file can no longer be read, the last
    /// token stays in use.
    pub fn add_to<B>(&self, mut request: Request<B>) -> Request<B> {
        let value = match &self.0 {
            None => return request,
            Some(TokenSource::Inline(value)) => value.clone(),
            Some(TokenSource::File(file)) => {
                let mut last = file.1.lock();
                if last.1.elapsed() >= REREAD {
                    *last = (read(&file.0).unwrap_or_else(|_| last.0.clone()), Instant::now());
                }
                last.0.clone()
            }
        };
        request.headers_mut().insert(AUTHORIZATION, value);
        request
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn token_file_is_trimmed_and_read_again_and_its_last_token_outlasts_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let user =
            AuthInfo { token_file: file.path().to_str().map(str::to_owned), ..AuthInfo::default() };
        assert!(source(&user).is_err_and(|error| error.to_string().contains("it is empty")));
        std::fs::write(file.path(), "first\n").unwrap();
        let bearer = Bearer(source(&user).unwrap());
        for (content, sent) in
            [("first\n", "first"), (" second\r\n", "second"), ("", "second"), ("a\nb", "second")]
        {
            std::fs::write(file.path(), content).unwrap();
            tokio::time::advance(REREAD).await;
            assert_eq!(
                bearer.add_to(Request::new(())).headers()[AUTHORIZATION],
                format!("Bearer {sent}")
            );
        }
    }

    #[test]
    fn token_goes_to_an_api_server_only_over_tls() {
        for (url, is_sent) in [("https://127.0.0.1:1", true), ("http://127.0.0.1:1", false)] {
            let mut config = kube::Config::new(url.parse().unwrap());
            config.auth_info.token = Some("canary".to_owned().into());

            let (bearer, other) = for_api_server(&config).unwrap();
            let request = bearer.add_to(Request::new(()));
            assert_eq!(request.headers().contains_key(AUTHORIZATION), is_sent, "{url}");
            assert!(other.is_none());
        }
    }

    #[test]
    fn token_that_no_header_can_carry_is_an_error() {
        let user = AuthInfo { token: Some("a\nb".to_owned().into()), ..AuthInfo::default() };
        assert!(matches!(source(&user), Err(AuthError::InvalidBearerToken(_))));
    }
}
