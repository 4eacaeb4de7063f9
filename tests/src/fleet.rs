//! Several executors on one store, behind a TCP balancer.

use std::{
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::ExitStatus,
    time::{Duration, Instant},
};

use anyhow::{Context as _, ensure};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use rustix::process::Signal;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use uuid::Uuid;

use crate::{
    programs::{Preparation, Program, Running},
    relay::Relay,
    sandbox::{Folder, START},
};

mod watcher;

pub use watcher::Watcher;

/// What an executor logs when it becomes the owner of a run.
const OWNS: [&str; 2] = ["run started", "run resumed"];

/// A file with one random key, for `--store-key-file`.
#[derive(Debug)]
pub struct KeyFile {
    path: PathBuf,
    _folder: Folder,
}

impl KeyFile {
    /// Creates the file.
    pub fn random() -> anyhow::Result<Self> {
        let folder = Folder::new("key")?;
        let key =
            Sha256::digest([Uuid::new_v4().into_bytes(), Uuid::new_v4().into_bytes()].concat());
        Ok(Self {
            path: folder.write("key", &format!("{}\n", STANDARD.encode(key)))?,
            _folder: folder,
        })
    }

    /// Returns its path.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

/// Returns an executor on the store at `url`.
pub fn executor(url: &str, key: &KeyFile) -> Preparation {
    Program::Executor.prepare().env("SWITCHYARD_STORE", url).arg("--store-key-file").arg(key.path())
}

/// Shortens an executor's claims and Leases: it relies on them for `seconds`, and they expire a
/// second later. Leases are renewed every second, which leaves a busy API server most of that time.
/// A release build of the executor keeps its own times.
pub fn with_term(executor: Preparation, seconds: u64) -> Preparation {
    executor
        .env("SWITCHYARD_TEST_LEASE_HELD_FOR", seconds.to_string())
        .env("SWITCHYARD_TEST_LEASE_RENEWAL", "1")
}

/// Executors with equal flags, numbered from 0. The balancer gives new connections to those that
/// are in service.
#[derive(Debug)]
pub struct Fleet {
    preparation: Preparation,
    members: Vec<Member>,
    balancer: Relay,
}

#[derive(Debug)]
struct Member {
    running: Running,
    in_service: bool,
}

impl Fleet {
    /// Starts `count` executors at the same time, and waits until they serve.
    pub async fn start(count: usize, preparation: Preparation) -> anyhow::Result<Self> {
        let started =
            futures::future::try_join_all((0..count).map(|_| preparation.clone().start_serving()))
                .await?;
        let balancer = Relay::balancing(started.iter().map(Running::address).collect()).await?;
        let members =
            started.into_iter().map(|running| Member { running, in_service: true }).collect();
        Ok(Self { preparation, members, balancer })
    }

    /// Returns the balancer's URL.
    pub fn url(&self) -> String {
        format!("http://{}", self.balancer.address())
    }

    /// Returns the executors, in the order of their numbers.
    pub fn members(&self) -> impl Iterator<Item = &Running> {
        self.members.iter().map(|member| &member.running)
    }

    /// Returns one executor.
    pub fn member(&mut self, number: usize) -> &mut Running {
        &mut self.members[number].running
    }

    /// Waits until an executor in service has logged that it owns the run, and returns the last one
    /// to have done so.
    pub async fn owner(&self, run_id: &str) -> anyhow::Result<usize> {
        let deadline = Instant::now() + START;
        loop {
            let in_service =
                self.members.iter().enumerate().filter(|(_, member)| member.in_service);
            let owners =
                in_service.filter_map(|(number, member)| Some((member.epoch(run_id)?, number)));
            if let Some((_, number)) = owners.max() {
                return Ok(number);
            }
            ensure!(
                Instant::now() < deadline,
                "no executor has logged one of {OWNS:?} for {run_id} within {START:?}"
            );
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Kills an executor with SIGKILL.
    pub fn kill(&mut self, number: usize) {
        self.set_in_service(number, false);
        self.member(number).process().kill();
    }

    /// Stops an executor with SIGSTOP, and waits until it stands still. Its connections stay open.
    pub async fn pause(&mut self, number: usize) -> anyhow::Result<()> {
        self.set_in_service(number, false);
        let process = self.member(number).process();
        process.signal(Signal::STOP);
        let stat = format!("/proc/{}/stat", process.id());
        let deadline = Instant::now() + START;
        while !fs::read_to_string(&stat)?.contains(") T ") {
            ensure!(Instant::now() < deadline, "executor {number} did not stop within {START:?}");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        Ok(())
    }

    /// Continues a paused executor with SIGCONT.
    pub fn resume(&mut self, number: usize) {
        self.member(number).process().signal(Signal::CONT);
        self.set_in_service(number, true);
    }

    /// Sends SIGTERM to an executor, and waits until it has ended by itself.
    pub async fn drain(&mut self, number: usize) -> anyhow::Result<ExitStatus> {
        self.set_in_service(number, false);
        let process = self.member(number).process();
        process.signal(Signal::TERM);
        process
            .wait(START)
            .await
            .with_context(|| format!("executor {number} did not end:\n{}", process.log_tail()))
    }

    /// Replaces an executor by a new one, with another address and an empty log. If the old one
    /// still runs, it is killed.
    pub async fn restart(&mut self, number: usize) -> anyhow::Result<()> {
        self.kill(number);
        self.members[number].running = self.preparation.clone().start_serving().await?;
        self.set_in_service(number, true);
        Ok(())
    }

    /// Sets a variable for the executors that are started from now on.
    pub fn set_env(&mut self, name: &str, value: &str) {
        self.preparation = self.preparation.clone().env(name, value);
    }

    fn set_in_service(&mut self, number: usize, in_service: bool) {
        self.members[number].in_service = in_service;
        let in_service = self.members.iter().filter(|member| member.in_service);
        let targets: Vec<SocketAddr> = in_service.map(|member| member.running.address()).collect();
        self.balancer.set_targets(targets);
    }
}

impl Member {
    /// Returns the epoch with which it last became the owner of a run.
    fn epoch(&self, run_id: &str) -> Option<u64> {
        let log = self.running.log();
        let line = log
            .lines()
            .rev()
            .find(|line| line.contains(run_id) && OWNS.iter().any(|owns| line.contains(owns)))?;
        serde_json::from_str::<Value>(line).ok()?["epoch"].as_u64()
    }
}
