//! The two programs as separate processes: built by cargo, started with flags, stopped with
//! SIGTERM.

use std::{
    collections::BTreeMap,
    env,
    ffi::{OsStr, OsString},
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::{Command, ExitStatus, Stdio},
    sync::OnceLock,
    time::{Duration, Instant},
};

use anyhow::{Context as _, anyhow, bail};

use crate::sandbox::{Folder, Process, START, suite, tools};

/// Limit for the stop, longer than the programs' default for a drain.
const STOP: Duration = Duration::from_secs(120);

/// What a program logs when its start is complete.
const SERVES: &str = r#""message":"listening""#;

/// One of the two programs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Program {
    /// The planner.
    Planner,
    /// The executor.
    Executor,
}

impl Program {
    /// Returns the name of the package and its program.
    pub fn name(self) -> &'static str {
        match self {
            Self::Planner => "switchyard-planner",
            Self::Executor => "switchyard-executor",
        }
    }

    /// Builds both programs with cargo, in the profile of this crate, and returns the program's
    /// path. If its [`variable`](Self::variable) is set, nothing is built.
    pub async fn path(self) -> anyhow::Result<PathBuf> {
        match tools::path_in(&self.variable()) {
            Some(path) => Ok(path),
            None => built(self.name(), HELPERS).await,
        }
    }

    /// Returns the name of the variable that can hold the path of a finished build.
    pub fn variable(self) -> String {
        tools::variable(self.name().trim_start_matches("switchyard-"))
    }

    /// Prepares a start on a free port.
    pub fn prepare(self) -> Preparation {
        Preparation { program: Some(self), arguments: Vec::new(), environment: Vec::new() }
    }
}

/// Prepares a start of `switchyard serve` on a free port, with this folder as its home.
pub fn serve(home: &Path) -> Preparation {
    let preparation = Preparation { program: None, arguments: Vec::new(), environment: Vec::new() };
    preparation.env("HOME", home).env("XDG_STATE_HOME", "")
}

/// Name of the bare loop that Switchyard is compared with.
const BASELINE: &str = "floor";

/// Name of the Rust client in `tests/clients`.
const EXAMPLE: &str = "client";

/// Name of the command.
const COMMAND: &str = "switchyard";

/// Cargo's arguments for these. They are built along with the programs, since a second build could
/// select other features.
const HELPERS: &[&str] =
    &["--bin", BASELINE, "--example", EXAMPLE, "-p", "switchyard-cli", "--bin", COMMAND];

/// The same without the programs that only tests and benchmarks need.
const ONLY_COMMAND: &[&str] = &["-p", "switchyard-cli", "--bin", COMMAND];

/// Paths of executables, by name for programs and by main source file for tests.
type Executables = BTreeMap<String, PathBuf>;

/// Returns the path of the Rust client, which is built with the programs.
pub async fn example() -> anyhow::Result<PathBuf> {
    built(EXAMPLE, HELPERS).await
}

/// Returns the path of the `switchyard` command, which is built with the programs unless
/// `SWITCHYARD_SANDBOX_CLI` names one.
pub async fn command() -> anyhow::Result<PathBuf> {
    match tools::path_in(&tools::variable("cli")) {
        Some(path) => Ok(path),
        None => built(COMMAND, HELPERS).await,
    }
}

/// Returns the path of the bare loop, which is built with the programs.
pub async fn baseline() -> anyhow::Result<PathBuf> {
    built(BASELINE, HELPERS).await
}

/// Builds planner, executor and the command, for a process that calls neither [`example`] nor
/// [`baseline`]. Returns the path of the command.
pub async fn build_product() -> anyhow::Result<PathBuf> {
    for program in [Program::Planner, Program::Executor] {
        if tools::path_in(&program.variable()).is_none() {
            built(program.name(), ONLY_COMMAND).await?;
        }
    }
    match tools::path_in(&tools::variable("cli")) {
        Some(path) => Ok(path),
        None => built(COMMAND, ONLY_COMMAND).await,
    }
}

/// Returns the test binary whose main source file is `source`, a path in the workspace.
pub fn test_binary(source: &str) -> anyhow::Result<&'static Path> {
    suite::wait();
    let found = test_binaries()?.iter().find(|(path, _)| path.ends_with(source));
    Ok(found.with_context(|| format!("cargo built no test binary from {source}"))?.1)
}

/// Runs all cargo builds that the tests need.
pub(crate) fn build_for_tests() -> anyhow::Result<()> {
    // Instructions are counted only in the profile of the tests.
    if cfg!(debug_assertions) {
        test_binaries()?;
    }
    programs(HELPERS).map(drop)
}

async fn built(name: &'static str, helpers: &'static [&str]) -> anyhow::Result<PathBuf> {
    tokio::task::spawn_blocking(move || {
        suite::wait();
        programs(helpers)?
            .get(name)
            .cloned()
            .with_context(|| format!("cargo did not build the program {name}"))
    })
    .await?
}

/// Arguments and environment for starting a program.
#[derive(Debug, Clone)]
pub struct Preparation {
    /// `None` is `switchyard serve`, which is both.
    program: Option<Program>,
    arguments: Vec<OsString>,
    environment: Vec<(String, OsString)>,
}

impl Preparation {
    /// Adds an argument.
    #[must_use]
    pub fn arg(mut self, argument: impl AsRef<OsStr>) -> Self {
        self.arguments.push(argument.as_ref().to_owned());
        self
    }

    /// Sets an environment variable. `SWITCHYARD_*`, `OTEL_*` and `KUBECONFIG` are not inherited.
    #[must_use]
    pub fn env(mut self, key: &str, value: impl AsRef<OsStr>) -> Self {
        self.environment.push((key.to_owned(), value.as_ref().to_owned()));
        self
    }

    /// Makes the program send its traces to `otlp` (a URL), every 200 ms so that tests need not
    /// wait long.
    #[must_use]
    pub fn traced(self, otlp: &str) -> Self {
        self.env("OTEL_EXPORTER_OTLP_ENDPOINT", otlp).env("OTEL_BSP_SCHEDULE_DELAY", "200")
    }

    /// Starts the program and waits until it has written its address. Calls can be sent from then
    /// on, but it may not have read its files or opened its store yet: see
    /// [`start_serving`](Self::start_serving).
    pub async fn start(self) -> anyhow::Result<Running> {
        let Self { program, arguments, environment } = self;
        let name = program.map_or(COMMAND, Program::name);
        let folder = Folder::new(name.trim_start_matches("switchyard-"))?;
        let port_file = folder.path().join("address");
        let mut command = Command::new(match program {
            Some(program) => program.path().await?,
            None => command().await?,
        });
        if program.is_none() {
            command.arg("serve");
        }
        for (key, _) in env::vars_os() {
            let text = key.to_string_lossy();
            if text.starts_with("SWITCHYARD_") || text.starts_with("OTEL_") || text == "KUBECONFIG"
            {
                command.env_remove(&key);
            }
        }
        if program != Some(Program::Executor) && cfg!(debug_assertions) {
            // More than the default, for unoptimised code on a busy machine.
            command.env("SWITCHYARD_MAX_PLANNING_TIME", "2m");
        }
        command
            .args(["--listen", "127.0.0.1:0", "--port-file"])
            .arg(&port_file)
            .args(arguments)
            .envs(environment);
        let mut process = Process::start(name, &command, &folder.path().join("log"))?;
        let deadline = Instant::now() + START;
        let address = loop {
            if let Some(address) =
                fs::read_to_string(&port_file).ok().and_then(|text| text.trim().parse().ok())
            {
                break address;
            }
            process.check_running()?;
            if Instant::now() >= deadline {
                bail!("{name} did not write its address within {START:?}:\n{}", process.log_tail());
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        };
        Ok(Running { process, address, _folder: folder })
    }

    /// Starts the program and waits until it has logged that it serves.
    pub async fn start_serving(self) -> anyhow::Result<Running> {
        let mut running = self.start().await?;
        let deadline = Instant::now() + START;
        while !running.log().contains(SERVES) {
            running.process.check_running()?;
            if Instant::now() >= deadline {
                bail!(
                    "{} did not serve within {START:?}:\n{}",
                    running.process.name(),
                    running.process.log_tail()
                );
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        Ok(running)
    }
}

/// A program that runs until [`stop`](Self::stop), or until this value is dropped.
#[derive(Debug)]
pub struct Running {
    process: Process,
    address: SocketAddr,
    _folder: Folder,
}

impl Running {
    /// Returns the address it listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns its URL.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Returns its standard output and error so far.
    pub fn log(&self) -> String {
        self.process.log()
    }

    /// Returns the process, to send signals or to read its memory use.
    pub fn process(&mut self) -> &mut Process {
        &mut self.process
    }

    /// Stops it with SIGTERM. Returns its exit status and its log, which is removed with it.
    pub async fn stop(mut self) -> (ExitStatus, String) {
        let status = self.process.stop(STOP).await;
        (status, self.process.log())
    }
}

/// Returns a cargo command for this workspace, to be run from a test.
pub fn cargo(subcommand: &str) -> Command {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap_or(Path::new("/"));
    let mut command = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.arg(subcommand).current_dir(root);
    // With the variables that cargo sets for a test about its own crate, build scripts would run
    // again, and their dependents would be rebuilt, each time that cargo runs from a test and not
    // from a terminal.
    let inherited = [
        "CARGO_PKG_",
        "CARGO_MANIFEST_",
        "CARGO_BIN_",
        "CARGO_CRATE_",
        "CARGO_PRIMARY_",
        "OUT_DIR",
    ];
    for (name, _) in env::vars_os() {
        if inherited.iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            command.env_remove(name);
        }
    }
    command
}

/// Builds both programs and `helpers` on the first call.
fn programs(helpers: &[&str]) -> anyhow::Result<&'static Executables> {
    static BUILT: OnceLock<anyhow::Result<Executables>> = OnceLock::new();
    let mut command = cargo("build");
    // With this crate's library, cargo selects the same features and profiles as for the caller.
    // Without it, it would build a quarter of the dependencies again.
    command.args(["-p", "switchyard-tests", "--lib"]).args(helpers);
    for program in [Program::Planner, Program::Executor] {
        command.args(["-p", program.name(), "--bin", program.name()]);
    }
    BUILT.get_or_init(|| build(command)).as_ref().map_err(|error| anyhow!("{error:#}"))
}

/// Builds the test binaries on the first call.
fn test_binaries() -> anyhow::Result<&'static Executables> {
    static BUILT: OnceLock<anyhow::Result<Executables>> = OnceLock::new();
    let mut command = cargo("test");
    // The whole workspace, as in `cargo test`. With a part of it, dependencies would get other
    // features and be built again.
    command.args(["--no-run", "--workspace"]);
    BUILT.get_or_init(|| build(command)).as_ref().map_err(|error| anyhow!("{error:#}"))
}

/// Runs cargo, which shows its progress on standard error.
fn build(mut command: Command) -> anyhow::Result<Executables> {
    command.arg("--message-format=json-render-diagnostics");
    if !cfg!(debug_assertions) {
        // `cargo compare` is built in this profile, and measures the programs as they are released.
        command.arg("--profile=dist");
    }
    let output = command
        .stdin(Stdio::null())
        .stderr(Stdio::inherit())
        .output()
        .context("failed to run cargo, which builds the programs under test")?;
    if !output.status.success() {
        bail!("cargo failed to build the programs under test ({})", output.status);
    }
    // One JSON document per line; only those about programs have an `executable` that is not null.
    let artifacts = output.stdout.split(|&byte| byte == b'\n').filter_map(|line| {
        let message: serde_json::Value = serde_json::from_slice(line).ok()?;
        let key = if message["profile"]["test"] == true { "src_path" } else { "name" };
        let name = message["target"][key].as_str()?.to_owned();
        Some((name, PathBuf::from(message["executable"].as_str()?)))
    });
    Ok(artifacts.collect())
}
