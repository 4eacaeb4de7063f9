//! A headless Chromium, driven through its DevTools protocol.

use std::{
    collections::HashMap,
    fs::File,
    os::unix::fs::MetadataExt as _,
    path::Path,
    process::Command,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::{Context as _, bail, ensure};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::unix::pipe,
    sync::oneshot,
    time::{Instant, sleep, timeout},
};
use tokio_util::task::AbortOnDropHandle;

use crate::sandbox::{Folder, Process};

/// Limit for a call, and for a condition. Only what hangs should reach it.
const LIMIT: Duration = Duration::from_secs(120);

/// Returns the flags for a Chromium that reaches only loopback, with its profile in `folder`.
pub fn flags(folder: &Path) -> anyhow::Result<Vec<String>> {
    let fixed = "--headless --disable-gpu --disable-quic --no-first-run --disable-sync \
                 --disable-background-networking --no-proxy-server --disable-component-update";
    let mut flags: Vec<_> = fixed.split(' ').map(String::from).collect();
    flags.push("--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1".into());
    flags.push(format!("--user-data-dir={}/profile", folder.display()));

    // Chromium does not start as root with its sandbox.
    if folder.metadata()?.uid() == 0 {
        flags.push("--no-sandbox".into());
    }
    Ok(flags)
}

/// A browser, which ends when it is dropped.
#[derive(Debug)]
pub struct Browser {
    requests: tokio::sync::Mutex<pipe::Sender>,
    received: Arc<Mutex<Received>>,
    next_id: AtomicU64,
    _reading: AbortOnDropHandle<()>,
    process: Process,
    _folder: Folder,
}

#[derive(Debug, Default)]
struct Received {
    awaited: HashMap<u64, oneshot::Sender<Value>>,
    /// Uncaught exceptions, and what a Content-Security-Policy has blocked.
    errors: Vec<String>,
}

/// A page of a [`Browser`].
#[derive(Debug)]
pub struct Tab<'a> {
    browser: &'a Browser,
    session: String,
}

impl Browser {
    /// Starts this program.
    pub fn start(chromium: &Path) -> anyhow::Result<Self> {
        let folder = Folder::new("browser")?;
        let made =
            Command::new("mkfifo").args(["in", "out"]).current_dir(folder.path()).status()?;
        ensure!(made.success(), "mkfifo has failed");
        // Opening a FIFO for both directions does not wait for its other end.
        let open = |name| File::options().read(true).write(true).open(folder.path().join(name));
        let requests = pipe::Sender::from_file(open("in")?)?;
        let responses = pipe::Receiver::from_file(open("out")?)?;

        let mut command = Command::new("/bin/sh");
        command.args(["-c", r#"exec "$0" "$@" 3<in 4>out"#]).arg(chromium);
        command.args(flags(folder.path())?).arg("--remote-debugging-pipe");
        command.current_dir(folder.path());

        let received = Arc::<Mutex<Received>>::default();
        Ok(Self {
            requests: requests.into(),
            _reading: AbortOnDropHandle::new(tokio::spawn(read(responses, received.clone()))),
            received,
            next_id: AtomicU64::new(1),
            process: Process::start("chromium", &command, &folder.path().join("log"))?,
            _folder: folder,
        })
    }

    /// Opens a URL in a new tab, which hides the tab before it.
    pub async fn open(&self, url: &str) -> anyhow::Result<Tab<'_>> {
        let target = self.call(None, "Target.createTarget", json!({"url": "about:blank"})).await?;
        let attach = json!({"targetId": target["targetId"], "flatten": true});
        let attached = self.call(None, "Target.attachToTarget", attach).await?;
        let session = attached["sessionId"].as_str().context("there is no session")?.to_owned();

        let tab = Tab { browser: self, session };
        tab.call("Runtime.enable", json!({})).await?;
        tab.call("Log.enable", json!({})).await?;
        tab.go(url).await?;
        Ok(tab)
    }

    /// Returns the uncaught exceptions of all tabs, and what their policies have blocked.
    pub fn errors(&self) -> Vec<String> {
        lock(&self.received).errors.clone()
    }

    async fn call(
        &self,
        session: Option<&str>,
        method: &str,
        params: Value,
    ) -> anyhow::Result<Value> {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let mut request = json!({"id": id, "method": method, "params": params});
        if let Some(session) = session {
            request["sessionId"] = session.into();
        }

        let (sender, receiver) = oneshot::channel();
        lock(&self.received).awaited.insert(id, sender);
        self.requests.lock().await.write_all(format!("{request}\0").as_bytes()).await?;

        let silence = || format!("{method} got no response:\n{}", self.process.log_tail());
        let mut response = timeout(LIMIT, receiver).await.with_context(silence)??;
        ensure!(response["error"].is_null(), "{method}: {}", response["error"]);
        Ok(response["result"].take())
    }
}

impl Tab<'_> {
    /// Calls a method of the DevTools protocol for this tab.
    pub async fn call(&self, method: &str, params: Value) -> anyhow::Result<Value> {
        self.browser.call(Some(&self.session), method, params).await
    }

    /// Loads a URL, and waits until its scripts have run.
    pub async fn go(&self, url: &str) -> anyhow::Result<()> {
        self.evaluate("window.isOld = true").await?;
        self.call("Page.navigate", json!({"url": url})).await?;
        self.until("!window.isOld && document.readyState === 'complete'").await
    }

    /// Returns the value of a JavaScript expression, or of its promise.
    pub async fn evaluate(&self, expression: &str) -> anyhow::Result<Value> {
        let params = json!({"expression": expression, "returnByValue": true, "awaitPromise": true});
        let mut evaluated = self.call("Runtime.evaluate", params).await?;
        let thrown = &evaluated["exceptionDetails"];
        ensure!(thrown.is_null(), "{expression}: {}", thrown["exception"]["description"]);
        Ok(evaluated["result"]["value"].take())
    }

    /// Waits until an expression is true. It may fail meanwhile, as it does while a page loads.
    pub async fn until(&self, condition: &str) -> anyhow::Result<()> {
        let deadline = Instant::now() + LIMIT;
        let expression = format!("Boolean({condition})");
        loop {
            let value = self.evaluate(&expression).await;
            if matches!(value, Ok(Value::Bool(true))) {
                return Ok(());
            }
            if Instant::now() > deadline {
                bail!("`{condition}` stays {value:?} in\n{}", self.text("body").await?);
            }
            sleep(Duration::from_millis(50)).await;
        }
    }

    /// Returns the visible text of the first element that a selector finds; empty if it finds none.
    pub async fn text(&self, selector: &str) -> anyhow::Result<String> {
        Ok(self.evaluate(&text_of(selector)).await?.as_str().unwrap_or_default().to_owned())
    }

    /// Waits until the [`text`](Self::text) of an element has `wanted`.
    pub async fn until_text(&self, selector: &str, wanted: &str) -> anyhow::Result<()> {
        self.until(&format!("{}.includes({})", text_of(selector), json!(wanted))).await
    }

    /// Gives an element the focus, and presses Enter.
    pub async fn press(&self, selector: &str) -> anyhow::Result<()> {
        self.evaluate(&format!("document.querySelector({}).focus()", json!(selector))).await?;
        for kind in ["keyDown", "keyUp"] {
            let key =
                json!({"type": kind, "key": "Enter", "windowsVirtualKeyCode": 13, "text": "\r"});
            self.call("Input.dispatchKeyEvent", key).await?;
        }
        Ok(())
    }

    /// Gives a field the focus, and types into it.
    pub async fn type_into(&self, selector: &str, text: &str) -> anyhow::Result<()> {
        self.evaluate(&format!("document.querySelector({}).focus()", json!(selector))).await?;
        self.call("Input.insertText", json!({"text": text})).await.map(drop)
    }
}

/// Returns an expression for the visible text of an element, with single spaces.
fn text_of(selector: &str) -> String {
    let element = format!("document.querySelector({})", json!(selector));
    format!(r"({element}?.checkVisibility() ? {element}.innerText.replace(/\s+/g, ' ') : '')")
}

async fn read(responses: pipe::Receiver, received: Arc<Mutex<Received>>) {
    let mut messages = BufReader::new(responses).split(0);
    while let Ok(Some(bytes)) = messages.next_segment().await {
        let message: Value = serde_json::from_slice(&bytes).unwrap_or_default();
        let mut received = lock(&received);

        if let Some(sender) = message["id"].as_u64().and_then(|id| received.awaited.remove(&id)) {
            sender.send(message).ok();
        } else if message["method"] == "Runtime.exceptionThrown"
            || message["params"]["entry"]["source"] == "security"
        {
            received.errors.push(message["params"].to_string());
        }
    }
}

fn lock(received: &Mutex<Received>) -> MutexGuard<'_, Received> {
    received.lock().unwrap_or_else(PoisonError::into_inner)
}
