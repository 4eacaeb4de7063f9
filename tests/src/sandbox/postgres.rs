//! PostgreSQL in a temporary folder, reachable through a Unix socket, and on request on loopback.

use std::{
    env, fs,
    net::SocketAddr,
    os::unix::{
        fs::{PermissionsExt as _, chown},
        process::CommandExt as _,
    },
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::{
        OnceLock,
        atomic::{AtomicU32, Ordering},
    },
    time::Instant,
};

use anyhow::{Context as _, bail, ensure};
use rustix::process::{Signal, geteuid};
use tokio::sync::OnceCell;

use super::{
    Folder, conda,
    guardian::Guardian,
    ports,
    process::{POLL, Process, START},
    suite, tools,
};
use crate::prerequisites::Prerequisite;

/// The programs that are used, which must be in one folder.
pub(super) const PROGRAMS: [&str; 4] = ["initdb", "postgres", "pg_dump", "psql"];

const USER: &str = "switchyard";

/// Id of the user `nobody`, and of its group. PostgreSQL refuses to run as root.
const NOBODY: u32 = 65534;

/// A PostgreSQL server. It ends when this value is dropped, or when this process ends.
#[derive(Debug)]
pub struct Postgres {
    programs: &'static Path,
    server: Option<Process>,
    databases: AtomicU32,
    is_durable: bool,
    is_shared: bool,
    /// Set if it listens on loopback.
    port: Option<u16>,
    folder: Folder,
}

impl Postgres {
    /// The password in every [URL](Self::url). The server checks it.
    pub const PASSWORD: &str = "sandbox-database-password";

    /// Returns the server that all tests of this process share, each with its own
    /// [database](Self::database). A test that stops the server, changes its settings or counts its
    /// connections has to [start](Self::start) its own.
    pub async fn shared() -> anyhow::Result<Option<&'static Self>> {
        static SHARED: OnceCell<Postgres> = OnceCell::const_new();
        let Some(programs) = Self::programs_or_skip().await? else { return Ok(None) };
        let start = async || {
            let mut postgres = Self::start_with(programs).await?;
            postgres.is_shared = true;
            // A static is never dropped, and after SIGKILL the server would leave its shared memory
            // behind.
            Guardian::get()?
                .quit_first(postgres.server.as_ref().context("PostgreSQL was not started")?.id())?;
            anyhow::Ok(postgres)
        };
        SHARED.get_or_try_init(start).await.map(Some)
    }

    /// Starts an empty server. If PostgreSQL cannot be had, says so and returns `None`, or fails if
    /// `CI` is set.
    pub async fn start() -> anyhow::Result<Option<Self>> {
        let Some(programs) = Self::programs_or_skip().await? else { return Ok(None) };
        Self::start_with(programs).await.map(Some)
    }

    async fn programs_or_skip() -> anyhow::Result<Option<&'static Path>> {
        let found = tokio::task::spawn_blocking(|| {
            suite::wait();
            Self::programs()
        });
        let programs = found.await?.ok();
        if programs.is_none() {
            Prerequisite::Postgres.skip();
        }
        Ok(programs)
    }

    async fn start_with(programs: &'static Path) -> anyhow::Result<Self> {
        let folder = Folder::new("postgres")?;
        let password = folder.write("password", Self::PASSWORD)?;
        for path in [folder.path(), &password] {
            chown(path, unprivileged(), unprivileged())?;
        }
        let mut postgres = Self {
            programs,
            server: None,
            databases: AtomicU32::new(0),
            is_durable: false,
            is_shared: false,
            port: None,
            folder,
        };
        let mut initdb = postgres.command("initdb");
        initdb.args(["--pgdata=data", "--username", USER, "--auth=password", "--pwfile=password"]);
        initdb.args(["--encoding=UTF8", "--no-locale", "--no-sync"]);
        if let Some(user) = unprivileged() {
            initdb.uid(user).gid(user);
        }
        output(initdb).await?;
        postgres.restart().await?;
        Ok(postgres)
    }

    /// Returns the folder of PostgreSQL's programs: an installed one, or else conda-forge's.
    pub fn programs() -> anyhow::Result<&'static Path> {
        static FOUND: OnceLock<anyhow::Result<PathBuf>> = OnceLock::new();
        match FOUND.get_or_init(|| installed().map_or_else(conda::postgres, Ok)) {
            Ok(folder) => Ok(folder),
            Err(error) => bail!(
                "PostgreSQL is not installed, and could not be had from conda-forge: {error:#}"
            ),
        }
    }

    /// Creates an empty database and returns its URL.
    pub async fn database(&self) -> anyhow::Result<String> {
        let name = format!("runs_{}", self.databases.fetch_add(1, Ordering::Relaxed));
        self.sql(&self.url("postgres"), &format!("CREATE DATABASE {name}")).await?;
        Ok(self.url(&name))
    }

    /// Returns the URL of the database with this name, whether or not it exists.
    pub fn url(&self, database: &str) -> String {
        let password = Self::PASSWORD;
        // The parameter `host` replaces the host, which a URL with a user must have.
        let socket = self.folder.path().display();
        format!(
            "postgres://{USER}:{password}@localhost:{}/{database}?host={socket}",
            self.port.unwrap_or(5432)
        )
    }

    /// Restarts the server so that it also listens on loopback. Earlier URLs no longer lead to it.
    pub async fn listen(&mut self) -> anyhow::Result<SocketAddr> {
        let port = *self.port.insert(ports::free::<1>()?[0]);
        self.restart().await?;
        Ok(([127, 0, 0, 1], port).into())
    }

    /// Returns the URL of the same database at another address, such as that of a relay.
    pub fn url_at(url: &str, address: SocketAddr) -> String {
        let database = url.split(['/', '?']).nth(3).unwrap_or_default();
        format!("postgres://{USER}:{}@{address}/{database}", Self::PASSWORD)
    }

    /// Writes a file into the server's data folder, such as `server.crt` or `pg_hba.conf`.
    pub fn write(&self, name: &str, text: &str) -> anyhow::Result<()> {
        let path = self.folder.write(&format!("data/{name}"), text)?;
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600))?;
        Ok(chown(path, unprivileged(), unprivileged())?)
    }

    /// Changes a setting of the running server, and waits until it has read its files again.
    pub async fn set(&self, name: &str, value: &str) -> anyhow::Result<()> {
        ensure!(!self.is_shared, "{name} would change for all tests: start a server for this one");
        let url = self.url("postgres");
        let deadline = Instant::now() + START;
        self.sql(&url, &format!("ALTER SYSTEM SET {name} = '{value}'")).await?;
        let before = self.sql(&url, "SELECT pg_conf_load_time()").await?;
        self.sql(&url, "SELECT pg_reload_conf()").await?;
        while self.sql(&url, "SELECT pg_conf_load_time()").await? == before {
            ensure!(
                Instant::now() < deadline,
                "PostgreSQL did not read its settings within {START:?}"
            );
        }
        Ok(())
    }

    /// Replaces all tables of the database at `url` by those of a [dump](Self::dump).
    pub async fn restore(&self, url: &str, dump: &str) -> anyhow::Result<()> {
        let script = format!("DROP SCHEMA public CASCADE; CREATE SCHEMA public;\n{dump}");
        let file = self.folder.write(&format!("{}.sql", uuid::Uuid::new_v4()), &script)?;
        let mut psql = self.command("psql");
        psql.args([
            "--no-psqlrc",
            "--set=ON_ERROR_STOP=1",
            "--single-transaction",
            "--dbname",
            url,
            "--file",
        ])
        .arg(file);
        output(psql).await.map(drop)
    }

    /// Runs SQL in the database at `url`. Returns a line for each row, with `|` between the
    /// columns.
    pub async fn sql(&self, url: &str, sql: &str) -> anyhow::Result<String> {
        let mut psql = self.command("psql");
        psql.args([
            "--no-psqlrc",
            "--no-align",
            "--tuples-only",
            "--quiet",
            "--dbname",
            url,
            "--command",
            sql,
        ]);
        Ok(output(psql).await?.trim_end().to_owned())
    }

    /// Returns the database at `url` as SQL, in which binary values are hexadecimal.
    pub async fn dump(&self, url: &str) -> anyhow::Result<String> {
        let mut dump = self.command("pg_dump");
        dump.args(["--no-owner", "--inserts", "--dbname", url]);
        output(dump).await
    }

    /// Shuts the server down, which closes all connections. The data stay.
    pub async fn stop(&mut self) -> anyhow::Result<()> {
        if let Some(mut server) = self.server.take() {
            // With SIGTERM it would wait for its clients to disconnect.
            server.signal(Signal::INT);
            server
                .wait(START)
                .await
                .with_context(|| format!("PostgreSQL did not stop:\n{}", server.log_tail()))?;
        }
        Ok(())
    }

    /// Restarts the server so that commits wait for the disk, which tests do not need and
    /// measurements do.
    pub async fn make_durable(&mut self) -> anyhow::Result<()> {
        self.is_durable = true;
        self.restart().await
    }

    /// Stops the server if it runs, starts it, and waits until it accepts connections.
    pub async fn restart(&mut self) -> anyhow::Result<()> {
        self.stop().await?;
        let mut command = self.command("postgres");
        command.args(["-D", "data", "-k"]).arg(self.folder.path());
        command.arg(if self.is_durable { "--fsync=on" } else { "--fsync=off" });
        // Enough for the executors of all tests that share a server.
        command.arg("--max_connections=500");
        // With mmap, a killed server leaves nothing in /dev/shm.
        command.args(["--listen_addresses=", "--dynamic_shared_memory_type=mmap"]);
        command.args(self.port.iter().flat_map(|port| {
            ["--listen_addresses=127.0.0.1".to_owned(), format!("--port={port}")]
        }));
        let url = self.url("postgres");
        let log = self.folder.path().join("log");
        self.server = Some(Process::start_as(unprivileged(), "postgres", &command, &log)?);
        let deadline = Instant::now() + START;
        loop {
            let connected = self.sql(&url, "SELECT 1").await;
            let server = self.server.as_mut().context("PostgreSQL was not started")?;
            match connected {
                Ok(_) => return Ok(()),
                Err(error) if Instant::now() >= deadline => {
                    bail!(
                        "PostgreSQL accepted no connection within {START:?} ({error}):\n{}",
                        server.log_tail()
                    )
                }
                Err(_) => server.check_running()?,
            }
            tokio::time::sleep(POLL).await;
        }
    }

    fn command(&self, program: &str) -> Command {
        let mut command = Command::new(self.programs.join(program));
        // Variables such as PGHOSTADDR would lead to another server.
        for (name, _) in
            env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"PG"))
        {
            command.env_remove(name);
        }
        command.current_dir(self.folder.path()).env("HOME", self.folder.path());
        command
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        // After SIGQUIT, unlike SIGKILL, the server waits for its children and frees its shared
        // memory.
        let Some(server) = &mut self.server else { return };
        server.signal(Signal::QUIT);
        let deadline = Instant::now() + START;
        while server.exited().is_none() && Instant::now() < deadline {
            std::thread::sleep(POLL);
        }
    }
}

/// Returns the user to run PostgreSQL as, if that cannot be the user of this process.
pub(super) fn unprivileged() -> Option<u32> {
    geteuid().is_root().then_some(NOBODY)
}

/// Looks in the folder that the user names, or else on `PATH` and where Debian keeps each version.
fn installed() -> Option<PathBuf> {
    if let Some(named) = tools::path_in(&tools::variable("postgres")) {
        return named.parent().map(Path::to_owned);
    }
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let mut versions: Vec<PathBuf> = versions.map(|version| version.path().join("bin")).collect();
    versions.sort();
    let path = env::var_os("PATH").unwrap_or_default();
    let mut folders = env::split_paths(&path).chain(versions.into_iter().rev());
    folders.find(|folder| PROGRAMS.iter().all(|program| folder.join(program).is_file()))
}

async fn output(mut command: Command) -> anyhow::Result<String> {
    let program = command.get_program().display().to_string();
    let output = tokio::task::spawn_blocking(move || command.stdin(Stdio::null()).output()).await?;
    let output = output.with_context(|| format!("failed to run {program}"))?;
    ensure!(
        output.status.success(),
        "{program} failed: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8(output.stdout)?)
}
