//! A real Prometheus on loopback, which scrapes nothing.

use std::{
    env,
    path::{Path, PathBuf},
    process::Command,
    sync::OnceLock,
    time::Instant,
};

use anyhow::{anyhow, bail};

use super::{
    conda,
    folder::Folder,
    http,
    ports::{self, ATTEMPTS, is_clash},
    process::{POLL, Process, START},
};
use crate::prerequisites::Prerequisite;

/// A running Prometheus. It ends when this value is dropped.
#[derive(Debug)]
#[non_exhaustive]
pub struct Prometheus {
    process: Process,
    url: String,
    _folder: Folder,
}

impl Prometheus {
    /// Returns the program: that of conda-forge, or else the one on `PATH`.
    pub fn program() -> anyhow::Result<&'static Path> {
        static FOUND: OnceLock<Result<PathBuf, String>> = OnceLock::new();
        let find = || {
            conda::prometheus().or_else(|error| {
                let path = env::var_os("PATH").unwrap_or_default();
                let installed =
                    env::split_paths(&path).map(|folder| folder.join("prometheus")).find(|file| file.is_file());
                installed.ok_or_else(|| format!("there is no Prometheus: {error:#}"))
            })
        };
        FOUND.get_or_init(find).as_deref().map_err(|error| anyhow!("{error}"))
    }

    /// Starts it, and waits until it answers. Where there is none, the test is reported as skipped.
    pub async fn start() -> anyhow::Result<Option<Self>> {
        if !Prerequisite::Prometheus.is_met() {
            Prerequisite::Prometheus.skip();
            return Ok(None);
        }
        for _ in 1..ATTEMPTS {
            match Self::try_start().await {
                Err(error) if is_clash(&error) => {}
                result => return result.map(Some),
            }
        }
        Self::try_start().await.map(Some)
    }

    async fn try_start() -> anyhow::Result<Self> {
        let [port] = ports::free()?;
        let folder = Folder::new("prometheus")?;
        let mut command = Command::new(Self::program()?);
        command.arg("--config.file").arg(folder.write("config.yaml", "{}")?);
        command.arg("--storage.tsdb.path").arg(folder.path().join("data"));
        command.arg(format!("--web.listen-address=127.0.0.1:{port}"));
        let process = Process::start("prometheus", &command, &folder.path().join("prometheus.log"))?;
        let mut prometheus = Self { process, url: format!("http://127.0.0.1:{port}"), _folder: folder };
        let deadline = Instant::now() + START;
        while http::get(&format!("{}/-/ready", prometheus.url)).await.is_err() {
            prometheus.process.check_running()?;
            if Instant::now() >= deadline {
                bail!("Prometheus did not answer within {START:?}:\n{}", prometheus.process.log_tail());
            }
            tokio::time::sleep(POLL).await;
        }
        Ok(prometheus)
    }

    /// Returns the URL below which it has its API.
    pub fn url(&self) -> &str {
        &self.url
    }
}
