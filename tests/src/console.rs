//! Starts `switchyard console`, and sends it requests as a browser or a proxy would.

use std::{path::Path, process::Command, time::Duration};

use anyhow::{Context as _, ensure};
use http::{HeaderMap, StatusCode, header};
use http_body_util::Full;
use tokio::time::{Instant, sleep};

use crate::sandbox::{Process, http::exchange, process::START};

/// Starts a command that serves a console, and returns it with the URL that it has printed.
pub async fn start(command: &Command, log: &Path) -> anyhow::Result<(Process, String)> {
    let mut process = Process::start("console", command, log)?;
    let url = printed_url(&mut process).await?;
    Ok((process, url))
}

/// Waits until a process has printed the URL of its console, and returns the latest.
pub async fn printed_url(process: &mut Process) -> anyhow::Result<String> {
    let deadline = Instant::now() + START;
    loop {
        if let Some(url) = url_in(&process.log()) {
            return Ok(url);
        }
        process.check_running()?;
        ensure!(Instant::now() < deadline, "no URL was printed:\n{}", process.log_tail());
        sleep(Duration::from_millis(10)).await;
    }
}

/// Returns the last line of an output that is a URL.
pub fn url_in(output: &str) -> Option<String> {
    let mut lines = output.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));
    lines.rfind(|line| line.starts_with("http")).map(String::from)
}

/// Somebody who sends requests to a console.
#[derive(Debug, Clone)]
pub struct Visitor {
    /// The scheme and the address of the console.
    pub origin: String,
    headers: Vec<(&'static str, String)>,
}

/// A response of a console.
#[derive(Debug)]
pub struct Reply {
    /// Its status.
    pub status: StatusCode,
    /// Its headers.
    pub headers: HeaderMap,
    /// Its body.
    pub body: String,
}

impl Visitor {
    /// Returns a visitor of the console of this URL who has no credentials.
    pub fn stranger(url: &str) -> Self {
        let origin: Vec<_> = url.split('/').take(3).collect();
        Self { origin: origin.join("/"), headers: Vec::new() }
    }

    /// Uses the code of a URL up, and keeps the cookie.
    pub async fn sign_in(url: &str) -> anyhow::Result<Self> {
        let stranger = Self::stranger(url);
        let reply = stranger.get(&url[stranger.origin.len()..]).await?;
        let cookie = reply.headers.get(header::SET_COOKIE).context(reply.body)?.to_str()?;
        Ok(stranger.with("cookie", cookie.split(';').next().unwrap_or_default()))
    }

    /// Returns a visitor whose requests have this value of a header.
    pub fn with(&self, name: &'static str, value: &str) -> Self {
        let mut visitor = self.clone();
        visitor.headers.retain(|(other, _)| *other != name);
        visitor.headers.push((name, value.to_owned()));
        visitor
    }

    /// Asks for a page.
    pub async fn get(&self, path: &str) -> anyhow::Result<Reply> {
        self.send("GET", path, "").await
    }

    /// Sends a form. It has the console's own `Origin`, unless the visitor has another.
    pub async fn post(&self, path: &str, form: &str) -> anyhow::Result<Reply> {
        if self.headers.iter().any(|(name, _)| *name == "origin") {
            self.send("POST", path, form).await
        } else {
            self.with("origin", &self.origin).send("POST", path, form).await
        }
    }

    async fn send(&self, method: &str, path: &str, body: &str) -> anyhow::Result<Reply> {
        let mut request = http::Request::builder().method(method).uri(self.origin.clone() + path);
        for (name, value) in &self.headers {
            request = request.header(*name, value);
        }

        let (parts, body) =
            exchange(request.body(Full::from(body.to_owned()))?).await?.into_parts();
        let body = String::from_utf8(body.into())?;
        Ok(Reply { status: parts.status, headers: parts.headers, body })
    }
}

impl Reply {
    /// Returns the body without its tags, and with single spaces.
    pub fn text(&self) -> String {
        let texts = self.body.split('<').map(|part| part.split_once('>').map_or(part, |cut| cut.1));
        Vec::from_iter(texts.flat_map(str::split_whitespace)).join(" ")
    }

    /// Returns where the links of the page lead.
    pub fn links(&self) -> Vec<String> {
        let values = self.body.split(" href=\"").skip(1).filter_map(|rest| rest.split_once('"'));
        values.map(|(value, _)| value.replace("&#38;", "&")).collect()
    }
}
