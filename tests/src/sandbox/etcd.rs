//! etcd, the database of all API servers of a control plane.

use std::{fs, process::Command, time::Instant};

use anyhow::{Context as _, bail};

use super::{
    folder::Folder,
    http,
    ports::{self, ATTEMPTS, is_clash},
    process::{POLL, Process, START},
    tools::{Tool, Toolbox, are_pinned, version_of},
};

/// A running etcd with its data in a temporary folder.
#[derive(Debug)]
pub struct Etcd {
    process: Process,
    url: String,
    traced: bool,
}

impl Etcd {
    /// Starts etcd and waits until it answers. Spans are sent to `otlp`, given as `host:port`, from
    /// etcd 3.5 on.
    pub async fn start(
        tools: &Toolbox,
        folder: &Folder,
        otlp: Option<&str>,
    ) -> anyhow::Result<Self> {
        for _ in 1..ATTEMPTS {
            match Self::try_start(tools, folder, otlp).await {
                Err(error) if is_clash(&error) => {}
                result => return result,
            }
        }
        Self::try_start(tools, folder, otlp).await
    }

    async fn try_start(
        tools: &Toolbox,
        folder: &Folder,
        otlp: Option<&str>,
    ) -> anyhow::Result<Self> {
        let [client, peer] = ports::free()?;
        let url = format!("http://127.0.0.1:{client}");
        let peer = format!("http://127.0.0.1:{peer}");
        let data = folder.path().join("etcd");
        // Data of an earlier attempt, which found a port taken, would name that attempt's ports.
        fs::remove_dir_all(&data).ok();
        let path = tools.path(Tool::Etcd)?;
        let mut command = Command::new(path);
        command.arg("--data-dir").arg(data).args([
            format!("--listen-client-urls={url}"),
            format!("--advertise-client-urls={url}"),
            format!("--listen-peer-urls={peer}"),
            format!("--initial-advertise-peer-urls={peer}"),
            format!("--initial-cluster=default={peer}"),
            // The data need not survive a crash of the machine.
            "--unsafe-no-fsync".to_owned(),
            "--log-level=warn".to_owned(),
        ]);
        let version = otlp.and_then(|_| version_of(Tool::Etcd, path));
        let otlp = otlp.filter(|_| version.is_none_or(|version| version >= (3, 5)));
        if let Some(otlp) = otlp {
            // Before 3.6 these flags were experimental, with a prefix.
            let prefix = match version {
                Some(version) if version < (3, 6) => "--experimental-",
                _ => "--",
            };
            command.args([
                format!("{prefix}enable-distributed-tracing=true"),
                format!("{prefix}distributed-tracing-address={otlp}"),
                // Only requests that are part of a sampled trace.
                format!("{prefix}distributed-tracing-sampling-rate=0"),
            ]);
        }
        if !are_pinned() {
            // Fewer garbage collections leave more of the processor to the tests. Measurements use
            // Go's default.
            command.env("GOGC", "400");
        }
        let log = folder.path().join("etcd.log");
        fs::write(&log, "").context("failed to clear etcd's log")?;
        let mut etcd =
            Self { process: Process::start("etcd", &command, &log)?, url, traced: otlp.is_some() };
        etcd.ready().await?;
        Ok(etcd)
    }

    async fn ready(&mut self) -> anyhow::Result<()> {
        let health = format!("{}/health", self.url);
        let deadline = Instant::now() + START;
        loop {
            self.process.check_running()?;
            if http::get(&health).await.is_ok() {
                return Ok(());
            }
            if Instant::now() >= deadline {
                bail!("etcd did not answer within {START:?}:\n{}", self.process.log_tail());
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Reports whether it sends spans.
    pub fn is_traced(&self) -> bool {
        self.traced
    }

    /// Returns the URL for clients.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns the process, to inspect or to disturb it.
    pub fn process(&mut self) -> &mut Process {
        &mut self.process
    }

    /// Returns the process id.
    pub fn pid(&self) -> u32 {
        self.process.id()
    }
}
