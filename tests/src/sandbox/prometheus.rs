//! A real Prometheus on loopback.

use std::{
    env,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::Command,
    sync::OnceLock,
    time::Instant,
};

use anyhow::{anyhow, bail};
use serde_json::{Value, json};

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
                let installed = env::split_paths(&path)
                    .map(|folder| folder.join("prometheus"))
                    .find(|file| file.is_file());
                installed.ok_or_else(|| format!("there is no Prometheus: {error:#}"))
            })
        };
        FOUND.get_or_init(find).as_deref().map_err(|error| anyhow!("{error}"))
    }

    /// Starts one that scrapes nothing, and waits until it answers. Where there is none, the test
    /// is reported as skipped.
    pub async fn start() -> anyhow::Result<Option<Self>> {
        if !Prerequisite::Prometheus.is_met() {
            Prerequisite::Prometheus.skip();
            return Ok(None);
        }
        Self::with_config(&json!({})).await.map(Some)
    }

    /// Starts one that scrapes this address every second, and waits until it answers.
    pub async fn scraping(target: SocketAddr) -> anyhow::Result<Self> {
        let job = json!({
            "job_name": "target",
            "scrape_interval": "1s",
            "static_configs": [{"targets": [target]}],
        });
        Self::with_config(&json!({"scrape_configs": [job]})).await
    }

    /// Starts one that scrapes this address with its default settings, and so once a minute.
    pub async fn with_defaults(target: SocketAddr) -> anyhow::Result<Self> {
        let job = json!({"job_name": "target", "static_configs": [{"targets": [target]}]});
        Self::with_config(&json!({"scrape_configs": [job]})).await
    }

    async fn with_config(config: &Value) -> anyhow::Result<Self> {
        for _ in 1..ATTEMPTS {
            match Self::try_start(config).await {
                Err(error) if is_clash(&error) => {}
                result => return result,
            }
        }
        Self::try_start(config).await
    }

    async fn try_start(config: &Value) -> anyhow::Result<Self> {
        let [port] = ports::free()?;
        let folder = Folder::new("prometheus")?;
        let mut command = Command::new(Self::program()?);
        command.arg("--config.file").arg(folder.write("config.yaml", &config.to_string())?);
        command.arg("--storage.tsdb.path").arg(folder.path().join("data"));
        command.arg(format!("--web.listen-address=127.0.0.1:{port}"));
        let process =
            Process::start("prometheus", &command, &folder.path().join("prometheus.log"))?;
        let mut prometheus =
            Self { process, url: format!("http://127.0.0.1:{port}"), _folder: folder };
        let deadline = Instant::now() + START;
        while http::get(&format!("{}/-/ready", prometheus.url)).await.is_err() {
            prometheus.process.check_running()?;
            if Instant::now() >= deadline {
                bail!(
                    "Prometheus did not answer within {START:?}:\n{}",
                    prometheus.process.log_tail()
                );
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
