//! Downloads manifests, values and charts. The command does that itself, so that no password in a
//! URL becomes an argument of helm.

use std::{error::Error as _, path::Path, time::Duration};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use percent_encoding::percent_decode_str;
use reqwest::{StatusCode, Url, redirect};
use switchyard_proto::{presentable, userinfo, without_userinfo};
pub(crate) use switchyard_service::http_client::TlsOptions;
use switchyard_service::{cluster::proxy, http_client, http_url, status::chain};

use crate::limits::MAX_BYTES;

const MOST_REDIRECTS: usize = 10;
/// Time for which a server may be silent.
const SILENCE: Duration = Duration::from_secs(60);

/// A download failed.
#[derive(Debug, thiserror::Error)]
#[error("cannot download {url}: {cause}")]
pub(crate) struct Error {
    /// The URL without its credentials and the values in its query.
    url: String,
    cause: DownloadFailure,
}

#[derive(Debug, thiserror::Error)]
enum DownloadFailure {
    #[error("the address {0}")]
    Url(#[from] http_url::Error),
    #[error("{}{}", flag_prefix(.0), chain(.0))]
    Tls(#[from] http_client::Error),
    #[error(transparent)]
    Proxy(#[from] proxy::Error),
    #[error("the server has responded with {0}")]
    Status(StatusCode),
    #[error("the server redirects to {0}, which is not https")]
    InsecureRedirect(String),
    #[error("the server redirects more than {MOST_REDIRECTS} times")]
    TooManyRedirects,
    #[error("the server has sent nothing for {} s", SILENCE.as_secs())]
    Silent,
    #[error("it exceeds 256 MiB")]
    TooLarge,
    #[error("{}", .0.source().map_or_else(|| .0.to_string(), chain))]
    Transfer(reqwest::Error),
}

impl From<reqwest::Error> for DownloadFailure {
    fn from(error: reqwest::Error) -> Self {
        if error.is_timeout() { Self::Silent } else { Self::Transfer(error.without_url()) }
    }
}

fn flag_prefix(error: &http_client::Error) -> &'static str {
    match error {
        http_client::Error::Authority(_) => "--ca-file cannot be used: ",
        http_client::Error::Certificate(_) => "--cert-file cannot be used: ",
        http_client::Error::Key(_) => "--key-file cannot be used: ",
        http_client::Error::Setup(_) => "",
    }
}

/// A user and a password for a server.
#[derive(Clone)]
pub(crate) struct Login {
    pub(crate) user: String,
    pub(crate) password: String,
}

impl Login {
    pub(crate) fn in_url(url: &str) -> Option<Self> {
        let given = userinfo(url)?;
        let (user, password) = given.split_once(':').unwrap_or((given, ""));
        let decode = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
        Some(Self { user: decode(user), password: decode(password) })
    }

    /// Returns both in base64, as for basic authentication.
    pub(crate) fn encoded(&self) -> String {
        STANDARD.encode(format!("{}:{}", self.user, self.password))
    }
}

/// Returns an argument if it is a URL that [`get`] takes.
pub(crate) fn url_in(argument: &Path) -> Option<&str> {
    argument.to_str().filter(|text| text.starts_with("https://") || text.starts_with("http://"))
}

/// Returns the body at a URL. The `login`, or the one in the URL, goes only to the server that the
/// URL names.
pub(crate) async fn get(
    url: &str,
    login: Option<&Login>,
    tls: &TlsOptions,
) -> Result<Bytes, Error> {
    let login = login.cloned().or_else(|| Login::in_url(url));
    let downloaded = download(&without_userinfo(url), login, tls).await;
    downloaded.map_err(|cause| Error { url: presentable(url), cause })
}

async fn download(
    url: &str,
    login: Option<Login>,
    tls: &TlsOptions,
) -> Result<Bytes, DownloadFailure> {
    let url = http_url::parse(url)?;
    http_client::proxy_for(&url)?;
    let client = http_client::builder(&url, tls)?
        .proxy(http_client::environment_proxy())
        .redirect(redirect::Policy::custom(|attempt| {
            match check_redirect(attempt.previous(), attempt.url()) {
                Ok(()) => attempt.follow(),
                Err(cause) => attempt.error(cause),
            }
        }))
        .read_timeout(SILENCE)
        .build()?;

    let mut request = client.get(url);
    if let Some(Login { user, password }) = login {
        request = request.basic_auth(user, Some(password));
    }
    let mut response = request.send().await?;
    if !response.status().is_success() {
        return Err(DownloadFailure::Status(response.status()));
    }

    let mut content = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        content.extend_from_slice(&chunk);
        if content.len() > MAX_BYTES {
            return Err(DownloadFailure::TooLarge);
        }
    }
    Ok(content.into())
}

fn check_redirect(previous: &[Url], next: &Url) -> Result<(), DownloadFailure> {
    if next.scheme() != "https" && previous.iter().any(|url| url.scheme() != next.scheme()) {
        return Err(DownloadFailure::InsecureRedirect(presentable(next.as_str())));
    }
    if previous.len() > MOST_REDIRECTS {
        return Err(DownloadFailure::TooManyRedirects);
    }
    http_client::proxy_for(next)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::TcpListener,
    };

    use super::*;

    /// Starts a server that redirects `/to/TARGET` to `TARGET` and `/loop` to itself, and responds
    /// to any other request with that request's head. Returns its address.
    async fn server() -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let mut head = String::new();
                while !head.ends_with("\r\n\r\n") {
                    head.push(stream.read_u8().await.unwrap().into());
                }

                let path = head.split(' ').nth(1).unwrap();
                let target = path.strip_prefix("/to/").or((path == "/loop").then_some(path));
                let status = target.map_or("200 OK".into(), |to| format!("302 \r\nlocation: {to}"));
                let response = format!("HTTP/1.1 {status}\r\nconnection: close\r\n\r\n{head}");
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        });
        address
    }

    async fn last_request(url: &str) -> Result<String, Error> {
        let body = get(url, None, &TlsOptions::default()).await?;
        Ok(String::from_utf8(body.into()).unwrap())
    }

    #[tokio::test]
    async fn login_and_previous_url_do_not_reach_another_server() {
        let first = server().await;
        let other = server().await;

        let same_server = last_request(&format!("http://u:p@{first}/to//file")).await.unwrap();
        assert!(same_server.contains("authorization: Basic dTpw\r\n"), "{same_server}");

        for path in ["/file", "/to//file"] {
            let url = format!("http://u:p@{first}/to/http://{other}{path}");
            let request = last_request(&url).await.unwrap();
            assert!(request.starts_with("GET /file "), "{request}");
            assert!(!request.contains("authorization") && !request.contains(&first), "{request}");
        }
    }

    #[tokio::test]
    async fn failure_names_its_cause_and_no_secret() {
        let address = server().await;
        for (url, expected) in [
            (format!("{address}/loop"), ": the server redirects more than 10 times"),
            (format!("{address}/to/ftp://a.test/?key=planted"), "which is not https"),
            ("127.0.0.1:1/?key=planted".into(), "Connection refused"),
            ("127.0.0.1:port/".into(), "a number up to 65535"),
        ] {
            let error = last_request(&format!("http://u:planted@{url}")).await.unwrap_err();
            let message = error.to_string();
            assert!(message.contains(expected) && !message.contains("planted"), "{message}");
        }
    }

    #[test]
    fn redirect_does_not_leave_tls() {
        let plain = Url::parse("http://localhost/").unwrap();
        let encrypted = Url::parse("https://localhost/").unwrap();
        assert!(check_redirect(std::slice::from_ref(&plain), &encrypted).is_ok());

        let refusal = check_redirect(&[plain.clone(), encrypted], &plain);
        assert!(matches!(refusal, Err(DownloadFailure::InsecureRedirect(_))), "{refusal:?}");
    }
}
