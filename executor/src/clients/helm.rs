//! Runs the helm program, which fetches and installs charts. No other module runs it.
//!
//! Each call is a child process with a private folder that holds everything it reads and writes:
//! the kubeconfig, credentials for the chart's host, caches. The folder is removed after the call.
//! Of the executor's environment helm only gets the trusted certificate authorities, and for a
//! fetch the proxies. Its time, memory and output are limited. At its time limit helm is asked to
//! end before it is killed, so that it can mark a release as failed: one that stays pending would
//! block every later install. Helm ends with the executor. What it leaves behind then is
//! removed when the next executor starts.

pub(crate) mod archive;
mod folder;
mod guard;
mod places;
mod version;

use std::{
    env,
    fs::File,
    io::{self, Read as _},
    os::unix::{fs::MetadataExt as _, process::ExitStatusExt as _},
    path::PathBuf,
    process::{ExitStatus, Stdio},
    sync::Arc,
};
use tokio::sync::Mutex;

use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use switchyard_service::attributes as common;
use tokio::{
    process::Child,
    sync::{OwnedMutexGuard, Semaphore},
    time::{Duration, Instant, sleep_until, timeout_at},
};
use tokio_util::sync::CancellationToken;
use tracing::{Instrument, Span, field::Empty};

pub use self::guard::become_helm;
pub(crate) use self::{
    folder::{Folder, sweep},
    places::Places,
    version::{Action, Major},
};
use crate::{
    in_use::InUse,
    mask::{Secrets, Unmasked},
    telemetry::attributes,
};

/// Largest output of helm, in bytes. A release's manifest is the largest one, and its compressed
/// form has to fit into an object of 1 MiB.
const MAX_OUTPUT: usize = 32 * 1024 * 1024;
/// Number of bytes that are kept of helm's standard error.
const MAX_STDERR: usize = 1024 * 1024;
/// Largest file that helm may write, in bytes. This includes its output.
const MAX_FILE: u64 = 64 * 1024 * 1024;
/// Memory limit for `helm version`, in bytes.
const VERSION_MEMORY: u64 = 512 * 1024 * 1024;
/// Files for helm's output. A pipe would break when the executor is gone, and end helm before it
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
/// Proxy for `http://` that does not exist. Charts come from `https://`, and a redirect to
/// `http://` is not followed. Go uses no proxy for loopback addresses and for the hosts
/// in the installation's `NO_PROXY`, so redirects to those are followed.
const NO_PLAIN_HTTP: (&str, &str) = ("HTTP_PROXY", "http://127.0.0.1:1");

/// The helm program.
pub(crate) struct Helm {
    /// None: it is looked up in `PATH`.
    program: Option<PathBuf>,
    /// Places of all runs together.
    places: Arc<Semaphore>,
    of_callers: InUse<String, Semaphore>,
    /// Charts that are being worked on.
    busy: InUse<ClusterChartKey, Busy>,
    /// The version, once it is known, and the file that reported it.
    version: Mutex<Option<(FileStamp, Major)>>,
}

/// Inode and time of the last change of a file, which tell whether it was replaced.
type FileStamp = (u64, i64, i64);

/// A chart on a cluster: the URL of the cluster's API server, and the chart's name.
pub(crate) type ClusterChartKey = [String; 2];

type Busy = Mutex<()>;

/// One call of helm.
pub(crate) struct HelmCall<'a> {
    /// The command, such as `install`.
    pub(crate) command: &'static str,
    /// Arguments after the command. Anyone who may list processes can read them, so they hold no
    /// credentials.
    pub(crate) arguments: Vec<String>,
    /// Whether the command waits for something, and so takes a timeout.
    pub(crate) waits: bool,
    /// Files that it reads, by name. `arguments` refer to them with [`HelmCall::file`].
    pub(crate) files: Vec<(&'static str, String)>,
    /// Memory limit for its data, in bytes.
    pub(crate) memory: u64,
    /// Attributes of its span.
    pub(crate) about: HelmSpanFields<'a>,
}

/// Subject of a call, for its span.
#[derive(Clone, Copy, Default)]
pub(crate) struct HelmSpanFields<'a> {
    /// The chart's URL, without credentials.
    pub(crate) chart: &'a str,
    /// Empty if it is unknown, or if the call is about none.
    pub(crate) release: &'a str,
    pub(crate) namespace: &'a str,
    pub(crate) cluster: &'a str,
}

/// Time limit of a call.
#[derive(Clone, Copy)]
pub(crate) struct Bounds<'a> {
    /// Time at which it is killed, if it has not ended by then.
    pub(crate) deadline: Instant,
    /// Ends it early.
    pub(crate) stop: &'a CancellationToken,
}

/// Reason why a call failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("helm not found: {0}")]
    Missing(String),
    #[error("{} is not helm {}.{} or newer", .0.display(), version::OLDEST.0, version::OLDEST.1)]
    TooOld(PathBuf, Unmasked),
    #[error("cannot run helm: {0}")]
    NotRun(#[from] io::Error),
    /// Helm's own message, which may contain secrets.
    #[error("helm reported an error")]
    Refused(Unmasked),
    #[error("it took longer than {0:.1?}")]
    Late(Duration),
    #[error("its output has more than {} MiB", MAX_OUTPUT / (1024 * 1024))]
    TooLong,
    #[error("it needed more than {} MiB of memory", .0 / (1024 * 1024))]
    Memory(u64),
    #[error(
        "it was killed by signal {0}, which the executor did not send; the machine may have run \
         out of memory"
    )]
    Killed(i32),
    #[error("it was stopped")]
    Stopped,
}

impl Error {
    /// Returns the error's text. Secrets in helm's own message are masked.
    pub(crate) fn render(&self, secrets: &Secrets) -> String {
        match self {
            Self::Refused(message) => secrets.render(message),
            Self::TooOld(_, message) => format!("{self}: {}", secrets.render(message)),
            error => error.to_string(),
        }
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

impl HelmCall<'_> {
    /// Returns the path by which an argument refers to one of the files. It is relative to the
    /// folder in which helm runs.
    pub(crate) fn file(name: &str) -> String {
        format!("./{name}")
    }
}

impl Helm {
    /// Uses the program at a path, or else the one that is found in `PATH` when it is needed.
    pub(crate) fn new(program: Option<PathBuf>) -> Self {
        let places = Arc::new(Semaphore::new(places::ALL));
        Self {
            program,
            places,
            of_callers: InUse::default(),
            busy: InUse::default(),
            version: Mutex::default(),
        }
    }

    /// Returns helm's major version, or an error if helm is too old. Helm is asked once, and again
    /// when its file is replaced.
    pub(crate) async fn major(&self, bounds: Bounds<'_>) -> Result<Major, Error> {
        let given = bounds.left();
        let known =
            bounds.stop.run_until_cancelled(timeout_at(bounds.deadline, self.version.lock())).await;
        let mut known = known.ok_or(Error::Stopped)?.map_err(|_| Error::Late(given))?;
        let program = self.program()?;
        let file = std::fs::metadata(&program)?;
        let stamp = (file.ino(), file.ctime(), file.ctime_nsec());
        if let Some((_, major)) = known.filter(|(of, _)| *of == stamp) {
            return Ok(major);
        }
        let arguments = vec!["--short".into()];
        let about = HelmSpanFields::default();
        let call = HelmCall {
            command: "version",
            arguments,
            waits: false,
            files: vec![],
            memory: VERSION_MEMORY,
            about,
        };
        let major = match self.run(&call, bounds).await {
            Ok(output) => Major::of(&output)
                .map_err(|(major, minor)| format!("it is version {major}.{minor}").into()),
            // Helm 2 asks a server for its version.
            Err(Error::Refused(why)) => Err(why.followed_by(" (from `helm version`)")),
            Err(error) => return Err(error),
        };
        let major = major.map_err(|why| Error::TooOld(program, why))?;
        *known = Some((stamp, major));
        Ok(major)
    }

    /// Returns the places for a new run on this many clusters. `caller` is empty without
    /// authentication.
    pub(crate) fn places(&self, caller: &str, clusters: usize) -> Places {
        let new = || Semaphore::new(places::OF_RUN);
        let share = if caller.is_empty() {
            Arc::new(new())
        } else {
            self.of_callers.get(caller.to_owned(), new)
        };
        Places::new(self.places.clone(), share, clusters)
    }

    /// Waits until nothing else in this process works on a chart on a cluster, in any namespace,
    /// and keeps others out until the returned guard is dropped. Returns none at the deadline. Helm
    /// itself only locks single releases, and two releases of one chart would race for its
    /// cluster-scoped objects.
    pub(crate) async fn alone(
        &self,
        site: ClusterChartKey,
        deadline: Instant,
    ) -> Option<OwnedMutexGuard<()>> {
        let busy = self.busy.get(site, Busy::default);
        timeout_at(deadline, busy.lock_owned()).await.ok()
    }

    /// Runs helm to its end and returns its standard output.
    pub(crate) async fn call(
        &self,
        call: &HelmCall<'_>,
        bounds: Bounds<'_>,
    ) -> Result<String, Error> {
        let HelmSpanFields { chart, release, namespace, cluster } = call.about;
        let span = tracing::info_span!(
            "helm",
            { common::OTEL_NAME } = format_args!("helm {}", call.command),
            { common::OTEL_KIND } = "client",
            { common::OTEL_STATUS_CODE } = Empty,
            { common::OTEL_STATUS_DESCRIPTION } = Empty,
            { common::ERROR_TYPE } = Empty,
            { attributes::CHART } = chart,
            { attributes::RELEASE } = attributes::non_empty(release),
            { attributes::NAMESPACE } = attributes::non_empty(namespace),
            { attributes::CLUSTER } = attributes::non_empty(cluster),
        );
        let result = self.run(call, bounds).instrument(span.clone()).await;
        record(&span, &result);
        result
    }

    async fn run(&self, call: &HelmCall<'_>, bounds: Bounds<'_>) -> Result<String, Error> {
        let given = bounds.left();
        let program = self.program()?;
        let folder = Folder::new(&call.files)?;
        let limits = guard::ProcessLimits { memory: call.memory, file: MAX_FILE };
        let mut command = guard::command(&program, limits);
        command
            .arg(call.command)
            .args(&call.arguments)
            .args(call.waits.then(|| bounds.flag()))
            .env_clear()
            .env("HOME", folder.path())
            .env("TMPDIR", folder.path())
            .current_dir(folder.path())
            .stdout(Stdio::from(folder.file(STDOUT)?))
            .stderr(Stdio::from(folder.file(STDERR)?))
            .kill_on_drop(true);
        let fetches = call.about.cluster.is_empty();
        let proxies = if fetches { PROXIES.as_slice() } else { &[] };
        command.envs(fetches.then_some(NO_PLAIN_HTTP));
        command.envs(TRUST.iter().chain(proxies).filter_map(|key| Some((key, env::var_os(key)?))));
        let (mut child, _parent) = guard::spawn(command).await?;
        let _guard = guard::started(&mut child, limits)?;
        let end = end(&mut child, bounds, given).await;
        let out = folder.open(STDOUT).and_then(|file| read(file, MAX_OUTPUT + 1));
        let err = folder.open(STDERR).and_then(|file| read(file, MAX_STDERR));
        folder.remove().await;
        let out = out?;
        let err = err?;
        let status = end?;

        // Truncated output would look as if objects were missing.
        if out.len() > MAX_OUTPUT {
            return Err(Error::TooLong);
        }
        if status.success() {
            return Ok(out);
        }

        let message = error_message(&err);
        Err(if ran_out_of_memory(&err) {
            Error::Memory(call.memory)
        } else if let Some(signal) = status.signal() {
            Error::Killed(signal)
        } else if message.starts_with("unknown flag: ") {
            // An old helm that reports no version.
            Error::TooOld(program, message.into())
        } else if fetches && err.contains("proxyconnect tcp: dial tcp 127.0.0.1:1:") {
            Error::Refused("it redirects to http://, which is not followed".into())
        } else {
            Error::Refused(message.into())
        })
    }

    /// Reports whether the program exists.
    pub(crate) fn is_there(&self) -> bool {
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
fn read(file: File, most: usize) -> io::Result<String> {
    let mut kept = Vec::new();
    file.take(most as u64).read_to_end(&mut kept)?;
    Ok(String::from_utf8_lossy(&kept).into_owned())
}

/// Returns helm's error message, without the lines around it.
fn error_message(err: &str) -> &str {
    let message = err.split_once("Error: ").map_or(err, |(_, message)| message).trim();
    let message = ["INSTALLATION FAILED: ", "UPGRADE FAILED: "]
        .iter()
        .find_map(|prefix| message.strip_prefix(prefix))
        .unwrap_or(message);
    if message.is_empty() { "it ended without an error message" } else { message }
}

fn ran_out_of_memory(err: &str) -> bool {
    err.starts_with("fatal error: ")
        && (err.contains("out of memory") || err.contains("cannot allocate memory"))
        || err.starts_with("runtime: out of memory")
}

fn record(span: &Span, result: &Result<String, Error>) {
    let kind = result.as_ref().err().map(|error| match error {
        Error::Missing(_) | Error::TooOld(..) => "missing",
        Error::NotRun(_) => "not_run",
        Error::Refused(_) => "refused",
        Error::Late(_) => "timeout",
        Error::TooLong => "answer_too_long",
        Error::Killed(_) => "killed",
        Error::Memory(_) => "memory",
        Error::Stopped => "stopped",
    });
    crate::telemetry::errors::call_ended(span, kind);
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
            files: vec![("script", script.to_owned())],
            memory,
            about: HelmSpanFields::default(),
        };
        let bounds = Bounds { deadline: Instant::now() + within, stop: &stop };
        helm.call(&call, bounds).await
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
        assert_eq!(format!("{message:?}"), format!("Unmasked({MAX_STDERR} bytes)"));
    }

    #[tokio::test]
    async fn refusal_is_what_helm_said_of_it() {
        let secrets = Secrets::of_values(["canary-7f1"]);
        let refused =
            async |script: &str| run(script, LONG, ROOM).await.unwrap_err().render(&secrets);
        let script = "echo 'level=ERROR msg=x' >&2; echo 'Error: INSTALLATION FAILED: canary-7f1 \
                      is no good' >&2; exit 1";
        assert_eq!(refused(script).await, "[redacted] is no good");
        assert_eq!(
            run(script, LONG, ROOM).await.unwrap_err().to_string(),
            "helm reported an error",
            "only `render` returns helm's message"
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
