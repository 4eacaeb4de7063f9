//! Runs the helm program for a service: the planner renders charts with it, and the executor
//! installs those that a model registry names.
//!
//! Each call is a child process with a private folder that holds everything it reads and writes.
//! The folder is removed after the call. Of the service's environment helm only gets what its
//! [`Network`] needs. Its time, memory and output are limited. At its time limit helm is asked to
//! end before it is killed, so that it can mark a release as failed: one that stays pending would
//! block every later install. Helm ends with the service. What it leaves behind then is removed
//! when the next service starts.

mod folder;
mod guard;
pub mod message;
pub mod release;
mod version;

use std::{
    env,
    ffi::OsString,
    fs::File,
    io::{self, Read as _},
    os::unix::{
        fs::{MetadataExt as _, PermissionsExt as _},
        process::ExitStatusExt as _,
    },
    path::{Path, PathBuf},
    process::{ExitStatus, Stdio},
};

use bytes::Bytes;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tokio::{
    process::Child,
    sync::Mutex,
    time::{Duration, Instant, sleep_until, timeout_at},
};
use tokio_util::sync::CancellationToken;

pub use self::{
    folder::{Folder, sweep},
    guard::become_helm,
    version::{Action, Major},
};
use crate::program;

/// Memory limit for a call that renders a chart, in bytes.
pub const RENDERING_MEMORY: u64 = 1024 * 1024 * 1024;

/// Largest output of helm, in bytes.
const MAX_OUTPUT: usize = 32 * 1024 * 1024;
/// Number of bytes that are kept of helm's standard error.
const MAX_STDERR: usize = 1024 * 1024;
/// Largest file that helm may write, in bytes. This includes its output.
const MAX_FILE: u64 = 64 * 1024 * 1024;
/// Memory limit for `helm version`, in bytes.
const VERSION_MEMORY: u64 = 512 * 1024 * 1024;
/// Files for helm's output. A pipe would break when the service is gone, and end helm before it
/// could mark a release as failed.
const STDOUT: &str = ".stdout";
const STDERR: &str = ".stderr";
/// Time for helm to end after it was asked to. It then writes one object.
const GRACE: Duration = Duration::from_secs(5);
/// At most 1/`GRACE_SHARE` of a call's time is reserved for this.
const GRACE_SHARE: u32 = 4;
/// Time that helm needs besides its waits, on a busy machine.
const BESIDE_WAITS: Duration = Duration::from_secs(3);
/// Environment variables that helm inherits: the trusted certificate authorities, which Go programs
/// read from there.
const TRUST: [&str; 2] = ["SSL_CERT_FILE", "SSL_CERT_DIR"];
/// Environment variables that helm inherits as well when it fetches a chart. For a cluster, the
/// kubeconfig decides about proxies.
const PROXIES: [&str; 4] = ["HTTPS_PROXY", "https_proxy", "NO_PROXY", "no_proxy"];
/// A proxy that does not exist. Go uses no proxy for loopback addresses and for the hosts in
/// `NO_PROXY`, so these can still be reached.
const DEAD_PROXY: &str = "http://127.0.0.1:1";

/// The helm program.
#[derive(Debug)]
pub struct Helm {
    /// None: it is looked up in `PATH`.
    program: Option<PathBuf>,
    /// The version, once it is known, and the file that reported it.
    version: Mutex<Option<(FileStamp, Version)>>,
}

/// The version of helm.
#[derive(Clone, Debug)]
pub struct Version {
    /// The output of `helm version --short`.
    pub text: String,
    /// The major version.
    pub major: Major,
}

/// Inode and time of the last change of a file, which tell whether it was replaced.
type FileStamp = (u64, i64, i64);

/// One call of helm.
#[derive(Default)]
pub struct HelmCall {
    /// The command, such as `install`.
    pub command: &'static str,
    /// Arguments after the command. Anyone who may list processes can read them, so they hold no
    /// credentials.
    pub arguments: Vec<String>,
    /// Further environment variables.
    pub variables: Vec<(&'static str, String)>,
    /// Whether the command waits for something, and so takes a timeout.
    pub waits: bool,
    /// Files that it reads, by name. `arguments` refer to them with [`HelmCall::file`].
    pub files: Vec<(String, Bytes)>,
    /// Memory limit for its data, in bytes.
    pub memory: u64,
    /// The servers that it connects to.
    pub network: Network,
}

/// The servers that a call of helm connects to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Network {
    /// None beyond this machine.
    #[default]
    Loopback,
    /// The cluster of its kubeconfig, which also decides about proxies.
    Cluster,
    /// The host of a chart. Charts come from `https://`, and a redirect to `http://` is not
    /// followed.
    ChartHost,
}

/// Time limit of a call.
#[derive(Clone, Copy, Debug)]
pub struct Bounds<'a> {
    /// Time at which it is killed, if it has not ended by then.
    pub deadline: Instant,
    /// Ends it early.
    pub stop: &'a CancellationToken,
}

/// Reason why a call failed. `Said` is the type of helm's own words, which may contain secrets.
#[derive(Debug, thiserror::Error)]
pub enum Error<Said = String> {
    /// The program does not exist.
    #[error("helm not found: {0}")]
    Missing(String),
    /// The program is an old helm, or no helm at all.
    #[error("{} is not helm {}.{} or newer", .0.display(), version::OLDEST.0, version::OLDEST.1)]
    TooOld(PathBuf, Said),
    /// The process or its files could not be created.
    #[error("cannot run helm: {0}")]
    NotRun(#[from] io::Error),
    /// helm has reported an error.
    #[error("helm reported an error")]
    Refused(Said),
    /// It has exceeded this time limit.
    #[error("it took longer than {0:.1?}")]
    Late(Duration),
    /// Its output is too large.
    #[error("its output has more than {} MiB", MAX_OUTPUT / (1024 * 1024))]
    TooLong,
    /// It has exceeded this memory limit.
    #[error("it needed more than {} MiB of memory", .0 / (1024 * 1024))]
    Memory(u64),
    /// Another process has killed it with this signal.
    #[error(
        "it was killed by signal {0}, which Switchyard did not send; the machine may have run out \
         of memory"
    )]
    Killed(i32),
    /// [`Bounds::stop`] has ended it.
    #[error("it was stopped")]
    Stopped,
}

impl Error {
    /// Converts helm's own words to another type.
    pub fn convert<Said: From<String>>(self) -> Error<Said> {
        match self {
            Self::Missing(why) => Error::Missing(why),
            Self::TooOld(program, said) => Error::TooOld(program, said.into()),
            Self::NotRun(error) => Error::NotRun(error),
            Self::Refused(said) => Error::Refused(said.into()),
            Self::Late(limit) => Error::Late(limit),
            Self::TooLong => Error::TooLong,
            Self::Memory(limit) => Error::Memory(limit),
            Self::Killed(signal) => Error::Killed(signal),
            Self::Stopped => Error::Stopped,
        }
    }
}

impl Network {
    /// Returns the environment variables for certificates and proxies.
    fn variables(self) -> Vec<(&'static str, OsString)> {
        let (inherited, blocked): (&[&[&str]], &[&str]) = match self {
            Self::Loopback => (&[], &["HTTP_PROXY", "HTTPS_PROXY"]),
            Self::Cluster => (&[&TRUST], &[]),
            Self::ChartHost => (&[&TRUST, &PROXIES], &["HTTP_PROXY"]),
        };

        let inherited = inherited.concat().into_iter();
        let inherited = inherited.filter_map(|name| Some((name, env::var_os(name)?)));
        inherited.chain(blocked.iter().map(|&name| (name, DEAD_PROXY.into()))).collect()
    }
}

impl Bounds<'_> {
    fn left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Returns the time at which a program that still runs is asked to end.
    fn asked(&self) -> Instant {
        self.deadline - (self.left() / GRACE_SHARE).min(GRACE)
    }

    /// Returns the flag that limits each of helm's own waits. The limit is shorter than the call's,
    /// so that helm ends by itself and reports the reason.
    fn flag(&self) -> String {
        let left = self.asked().saturating_duration_since(Instant::now());
        let waits = left.saturating_sub(BESIDE_WAITS).min(left * 4 / 5).max(left / 4);
        format!("--timeout={}ms", waits.as_millis())
    }
}

impl HelmCall {
    /// Returns the path by which an argument refers to one of the files. It is relative to the
    /// folder in which helm runs.
    pub fn file(name: &str) -> String {
        format!("./{name}")
    }
}

/// Reads YAML as helm does: of a repeated key, the last value counts.
pub fn read_yaml<T: serde::de::DeserializeOwned>(text: &str) -> Option<T> {
    serde_saphyr::from_str_with_options(
        text,
        serde_saphyr::options! { duplicate_keys: serde_saphyr::DuplicateKeyPolicy::LastWins },
    )
    .ok()
}

impl Helm {
    /// Uses the program that `--helm` names, or else the one that is in `PATH` when it is needed.
    ///
    /// # Errors
    ///
    /// Fails if the path is not that of an executable file.
    pub fn of_flag(path: Option<&Path>) -> Result<Self, program::Error> {
        let Some(path) = path else { return Ok(Self::new(None)) };
        let unusable =
            |why: &str| program::Error::usage(format!("--helm {}: {why}", path.display()));

        let is_program = path
            .metadata()
            .is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0);
        if !is_program {
            return Err(unusable("not an executable file"));
        }

        // Helm is started in another directory.
        let absolute = std::path::absolute(path).map_err(|why| unusable(&why.to_string()))?;
        Ok(Self::new(Some(absolute)))
    }

    fn new(program: Option<PathBuf>) -> Self {
        Self { program, version: Mutex::default() }
    }

    /// Returns helm's version. Helm is asked once, and again when its file is replaced.
    ///
    /// # Errors
    ///
    /// Fails if helm is too old, or cannot be run.
    pub async fn version(&self, bounds: Bounds<'_>) -> Result<Version, Error> {
        let given = bounds.left();
        let known =
            bounds.stop.run_until_cancelled(timeout_at(bounds.deadline, self.version.lock())).await;
        let mut known = known.ok_or(Error::Stopped)?.map_err(|_| Error::Late(given))?;

        let program = self.program()?;
        let file = std::fs::metadata(&program)?;
        let stamp = (file.ino(), file.ctime(), file.ctime_nsec());
        if let Some((_, version)) = known.as_ref().filter(|(of, _)| *of == stamp) {
            return Ok(version.clone());
        }

        let call = HelmCall {
            command: "version",
            arguments: vec!["--short".into()],
            memory: VERSION_MEMORY,
            ..HelmCall::default()
        };
        let text = match self.run(&call, bounds).await {
            Ok(output) => String::from_utf8_lossy(&output).into_owned(),
            // Helm 2 asks a server for its version.
            Err(Error::Refused(why)) => {
                return Err(Error::TooOld(program, format!("{why} (from `helm version`)")));
            }
            Err(error) => return Err(error),
        };
        let major = Major::of(&text).map_err(|(major, minor)| {
            Error::TooOld(program, format!("it is version {major}.{minor}"))
        })?;

        Ok(known.insert((stamp, Version { text, major })).1.clone())
    }

    /// Runs helm to its end and returns its standard output.
    ///
    /// # Errors
    ///
    /// Fails if helm cannot be run, reports an error, or exceeds a limit.
    pub async fn run(&self, call: &HelmCall, bounds: Bounds<'_>) -> Result<Vec<u8>, Error> {
        let given = bounds.left();
        let program = self.program()?;
        let folder = Folder::new(&call.files)?;
        let ending = match call.network {
            Network::Loopback => guard::Ending::Killed,
            Network::Cluster | Network::ChartHost => guard::Ending::Asked,
        };
        let limits = guard::ProcessLimits { memory: call.memory, file: MAX_FILE, ending };
        let mut command = guard::command(&program, limits);
        command
            .arg(call.command)
            .args(&call.arguments)
            .args(call.waits.then(|| bounds.flag()))
            .env_clear()
            .env("HOME", folder.path())
            .env("TMPDIR", folder.path())
            .envs(call.network.variables())
            .envs(call.variables.iter().cloned())
            .current_dir(folder.path())
            .stdout(Stdio::from(folder.file(STDOUT)?))
            .stderr(Stdio::from(folder.file(STDERR)?))
            .kill_on_drop(true);

        let (mut child, _parent) = guard::spawn(command).await?;
        let _guard = guard::started(&mut child, limits)?;
        let end = end(&mut child, bounds, given).await;
        let out = folder.open(STDOUT).and_then(|file| read(file, MAX_OUTPUT + 1));
        let err = folder.open(STDERR).and_then(|file| read(file, MAX_STDERR));
        folder.remove().await;
        let out = out?;
        let err = String::from_utf8_lossy(&err?).into_owned();
        let status = end?;

        // Truncated output would look as if objects were missing.
        if out.len() > MAX_OUTPUT {
            return Err(Error::TooLong);
        }
        if status.success() {
            return Ok(out);
        }

        let cause = message::cause(&err);
        let is_redirected = call.network == Network::ChartHost
            && err.contains("proxyconnect tcp: dial tcp 127.0.0.1:1:");
        Err(if message::is_out_of_memory(&err) {
            Error::Memory(call.memory)
        } else if let Some(signal) = status.signal() {
            Error::Killed(signal)
        } else if cause.starts_with("unknown flag: ") {
            // An old helm that reports no version.
            Error::TooOld(program, cause.into())
        } else if is_redirected {
            Error::Refused("it redirects to http://, which is not followed".into())
        } else if cause.is_empty() {
            Error::Refused("it ended without an error message".into())
        } else {
            Error::Refused(cause.into())
        })
    }

    /// Reports whether the program exists.
    pub fn is_there(&self) -> bool {
        self.program().is_ok()
    }

    fn program(&self) -> Result<PathBuf, Error> {
        if let Some(program) = &self.program {
            let there = std::fs::metadata(program);
            return there
                .map(|_| program.clone())
                .map_err(|error| Error::Missing(format!("{}: {error}", program.display())));
        }
        let path = env::var_os("PATH").unwrap_or_default();
        let found =
            env::split_paths(&path).map(|folder| folder.join("helm")).find(|path| path.is_file());
        found.ok_or_else(|| Error::Missing("it is not in PATH, and --helm is not set".into()))
    }
}

fn pid(child: &Child) -> Option<Pid> {
    // None after the child has been waited for: its id may then belong to another process.
    child.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?))
}

/// Waits for the child to exit. Returns an error if it was terminated because of the deadline or a
/// stop. `given` is the time that the call had at its start.
async fn end(child: &mut Child, bounds: Bounds<'_>, given: Duration) -> Result<ExitStatus, Error> {
    let (error, killed_at) = tokio::select! {
        status = child.wait() => return Ok(status?),
        () = sleep_until(bounds.asked()) => (Error::Late(given), bounds.deadline),
        () = bounds.stop.cancelled() => (Error::Stopped, Instant::now() + GRACE),
    };
    if let Some(pid) = pid(child) {
        kill_process(pid, Signal::TERM).ok();
    }
    if timeout_at(killed_at, child.wait()).await.is_err() {
        // Together with the processes that it started, which would keep its output files open.
        if let Some(pid) = pid(child) {
            kill_process_group(pid, Signal::KILL).ok();
        }
        child.kill().await?;
    }
    Err(error)
}

/// Reads at most `most` bytes of a file.
fn read(file: File, most: usize) -> io::Result<Vec<u8>> {
    let mut kept = Vec::new();
    file.take(most as u64).read_to_end(&mut kept)?;
    Ok(kept)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a shell script in place of helm.
    async fn run(script: &str, within: Duration, memory: u64) -> Result<String, Error> {
        let helm = Helm::new(Some("/bin/sh".into()));
        let stop = CancellationToken::new();
        let call = HelmCall {
            command: "./script",
            arguments: vec!["first".into()],
            waits: true,
            files: vec![("script".into(), script.to_owned().into())],
            memory,
            ..HelmCall::default()
        };
        let bounds = Bounds { deadline: Instant::now() + within, stop: &stop };
        Ok(String::from_utf8(helm.run(&call, bounds).await?).unwrap())
    }

    const LONG: Duration = Duration::from_secs(60);
    const ROOM: u64 = 256 * 1024 * 1024;

    #[tokio::test]
    async fn program_runs_in_a_private_folder_and_is_told_how_long_its_waits_may_take() {
        let message = run("echo $1; echo $2; stat -c %a .; stat -c %a script; pwd", LONG, ROOM)
            .await
            .unwrap();
        let lines: Vec<_> = message.lines().collect();
        // Without the time that is reserved for its end, and only a part of the rest.
        let limit: u64 = lines[1]
            .strip_prefix("--timeout=")
            .unwrap()
            .strip_suffix("ms")
            .unwrap()
            .parse()
            .unwrap();
        assert!(limit < 44_001, "{limit}");
        assert_eq!((lines[0], lines[2], lines[3]), ("first", "700", "600"));
        assert!(!std::path::Path::new(lines[4]).exists(), "the folder is gone");
    }

    #[tokio::test]
    async fn program_that_ends_when_asked_to_is_asked_before_its_bound() {
        let folder = tempfile::tempdir().unwrap();
        let marker_file = folder.path().join("asked");
        let script = format!(
            "trap 'touch {}; exit 1' TERM; while :; do sleep 0.01; done",
            marker_file.display()
        );
        assert!(matches!(run(&script, Duration::from_secs(10), ROOM).await, Err(Error::Late(_))));
        assert!(marker_file.exists());
    }

    #[tokio::test]
    async fn program_that_does_not_listen_is_killed_with_all_it_started() {
        let script = "trap '' TERM; sleep 3600";
        let ended = run(script, Duration::from_millis(400), ROOM).await;
        assert!(matches!(ended, Err(Error::Late(_))), "{ended:?}");
    }

    #[tokio::test]
    async fn what_a_program_left_running_does_not_hold_up_its_end() {
        assert_eq!(run("sleep 30 & echo done", LONG, ROOM).await.unwrap(), "done\n");
    }

    #[tokio::test]
    async fn what_a_program_says_is_bounded_and_it_is_not_held_up() {
        let message = run("head -c 9000000 /dev/zero; exit 0", LONG, ROOM).await.unwrap();
        assert_eq!(message.len(), 9_000_000);
        // Truncated output is an error.
        let too_long = format!("head -c {} /dev/zero; exit 0", MAX_OUTPUT + 1);
        assert!(matches!(run(&too_long, LONG, ROOM).await, Err(Error::TooLong)));
        assert!(run("exec cat /dev/zero", LONG, ROOM).await.is_err());
        let Err(Error::Refused(message)) =
            run("head -c 9000000 /dev/zero >&2; exit 1", LONG, ROOM).await
        else {
            panic!("refused")
        };
        assert_eq!(message.len(), MAX_STDERR);
    }

    #[tokio::test]
    async fn refusal_is_what_helm_said_of_it() {
        let refused = async |script: &str| match run(script, LONG, ROOM).await.unwrap_err() {
            Error::Refused(said) => said,
            error => error.to_string(),
        };
        let script = "echo 'level=ERROR msg=x' >&2; echo 'Error: INSTALLATION FAILED: canary-7f1 \
                      is no good' >&2; exit 1";
        assert_eq!(refused(script).await, "canary-7f1 is no good");
        assert_eq!(
            run(script, LONG, ROOM).await.unwrap_err().to_string(),
            "helm reported an error",
            "helm's message may contain secrets"
        );
        assert_eq!(refused("exit 3").await, "it ended without an error message");
        let old = refused("echo 'Error: unknown flag: --server-side' >&2; exit 1").await;
        assert!(old.contains("is not helm 3.16 or newer"), "{old}");
        // A message of the chart itself.
        let failing = "echo 'Error: INSTALLATION FAILED: execution error: unknown flag: \
                       --server-side' >&2; exit 1";
        assert_eq!(refused(failing).await, "execution error: unknown flag: --server-side");
        let killed = refused("kill -9 $$").await;
        assert!(killed.contains("killed by signal 9"), "{killed}");
    }

    #[tokio::test]
    async fn memory_is_bounded() {
        // The shell itself holds what is between the quotes.
        let script = "x=$(head -c 50000000 /dev/zero | tr '\\0' x); echo ${#x}";
        assert_eq!(run(script, LONG, 1 << 30).await.unwrap(), "50000000\n");
        assert!(run(script, LONG, 16 << 20).await.is_err());
    }
}
