//! Runs a program from its command line to its exit code, in the same way for both programs.
//!
//! The order matters. At the start: arguments, telemetry, signals, port. At the end: the server
//! drains, the tasks of the services end, and only then telemetry is flushed, however `run` ended.

use std::{
    backtrace::{Backtrace, BacktraceStatus},
    ffi::OsString,
    panic::{self, AssertUnwindSafe},
    process::ExitCode,
    time::Duration,
};

use clap::{Parser, error::ErrorKind};
use futures::FutureExt;
use itertools::Itertools as _;
use tokio::net::TcpListener;

pub use crate::config::Program;
use crate::{
    auth::UnusableContext,
    config::ServeArgs,
    listen, metrics,
    serve::{self, Drained},
    shutdown::Shutdown,
    status::chain,
    telemetry::{self, lines},
    tls,
};

/// Time limit for stopping after an abort.
const ABORT_LIMIT: Duration = Duration::from_secs(1);

/// Reason why a program ended with an error.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The command line is invalid, or a file named in it cannot be read: exit code 2. The text is
    /// one sentence that names the file.
    #[error("{0}")]
    Usage(String),
    /// Anything else: exit code 1.
    #[error(transparent)]
    Failed(Box<dyn std::error::Error + Send + Sync>),
}

impl From<UnusableContext> for Error {
    fn from(error: UnusableContext) -> Self {
        Self::usage(error.to_string())
    }
}

impl Error {
    /// Creates an error about the command line or a file named in it. `text` is one sentence.
    pub fn usage(text: impl Into<String>) -> Self {
        Self::Usage(text.into())
    }

    /// Creates an error from any other cause.
    pub fn failed(source: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Self {
        Self::Failed(source.into())
    }

    fn exit_code(&self) -> u8 {
        match self {
            Self::Usage(_) => 2,
            Self::Failed(_) => 1,
        }
    }
}

impl From<serve::Error> for Error {
    fn from(error: serve::Error) -> Self {
        match error {
            serve::Error::Refused(_) | serve::Error::Tls { .. } => Self::Usage(chain(&error)),
            other => Self::failed(other),
        }
    }
}

impl From<listen::Error> for Error {
    fn from(error: listen::Error) -> Self {
        match error {
            listen::Error::Refused(_) | listen::Error::PortFile { .. } => {
                Self::Usage(chain(&error))
            }
            other @ listen::Error::Bind { .. } => Self::failed(other),
        }
    }
}

/// Parses the command line of `program`.
///
/// # Errors
///
/// If the command line is invalid, or requests help or the version.
pub fn parse_from<A: Parser + AsRef<ServeArgs>>(
    program: &Program,
    line: impl IntoIterator<Item = impl Into<OsString> + Clone>,
) -> Result<A, clap::Error> {
    let Program { name, version, listen } = *program;
    let mut command = A::command()
        .name(name)
        .bin_name(name)
        .version(version)
        .mut_arg("listen", |argument| argument.required(false).default_value(listen));
    let matches = command.try_get_matches_from_mut(line)?;
    let args = A::from_arg_matches(&matches).map_err(|error| error.format(&mut command))?;
    match args.as_ref().check() {
        Ok(()) => Ok(args),
        Err(error) => Err(command.error(ErrorKind::ValueValidation, error)),
    }
}

/// Runs a program from its command line to its exit code.
///
/// `run` receives a port that is already open, so that the port file is written early, even if the
/// rest of the start is slow.
pub fn main<A, F, R>(program: &Program, run: F) -> ExitCode
where
    A: Parser + AsRef<ServeArgs>,
    F: FnOnce(A, TcpListener, Shutdown) -> R,
    R: Future<Output = Result<Drained, Error>>,
{
    main_from(program, std::env::args_os().collect(), run)
}

/// Like [`main`], with another command line than that of the process.
pub fn main_from<A, F, R>(program: &Program, line: Vec<OsString>, run: F) -> ExitCode
where
    A: Parser + AsRef<ServeArgs>,
    F: FnOnce(A, TcpListener, Shutdown) -> R,
    R: Future<Output = Result<Drained, Error>>,
{
    install_crypto();
    let args: A = match parse_from(program, line) {
        Ok(args) => args,
        // Prints help or the version.
        Err(error) if !error.use_stderr() => error.exit(),
        Err(error) => return fail(program, &Error::Usage(first_paragraph(&error))),
    };
    log_panics();
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return fail(program, &Error::failed(error)),
    };
    let outcome = runtime.block_on(async {
        let telemetry = telemetry::init(program, args.as_ref());
        let outcome = AssertUnwindSafe(listen_and_run(program, args, run)).catch_unwind().await;
        telemetry.shutdown().await;
        outcome
    });
    // Blocking work that was abandoned must not keep the process alive.
    runtime.shutdown_timeout(ABORT_LIMIT);
    match outcome {
        Ok(Ok(Drained::Clean)) => ExitCode::SUCCESS,
        Ok(Ok(Drained::Cut | Drained::Aborted)) => ExitCode::FAILURE,
        Ok(Err(error)) => fail(program, &error),
        Err(_panic) => ExitCode::from(101),
    }
}

/// Installs the cryptography provider of the process. Does nothing if one is already installed.
pub fn install_crypto() {
    tls::install_crypto();
}

async fn listen_and_run<A, F, R>(program: &Program, args: A, run: F) -> Result<Drained, Error>
where
    A: AsRef<ServeArgs>,
    F: FnOnce(A, TcpListener, Shutdown) -> R,
    R: Future<Output = Result<Drained, Error>>,
{
    let shutdown = Shutdown::from_signals().map_err(Error::failed)?;
    let listener = listen::bind(args.as_ref()).await?;
    let metrics = match args.as_ref().metrics_listen {
        Some(address) => Some(
            metrics::open(address, telemetry::resource(program.name, program.version))
                .await
                .map_err(Error::failed)?,
        ),
        None => None,
    };
    let metrics = async {
        match metrics {
            Some(endpoint) => endpoint.await,
            None => std::future::pending().await,
        }
    };
    tracing::info!(program = program.name, version = program.version, "starting");
    let given_up = async {
        shutdown.aborted().await;
        tokio::time::sleep(ABORT_LIMIT).await;
    };
    tokio::select! {
        // `run` first: its result is more informative than the timeout.
        biased;
        outcome = run(args, listener, shutdown.clone()) => outcome,
        () = given_up => Ok(Drained::Aborted),
        never = metrics => match never {},
    }
}

/// Prints why the program ends, as one line on standard error, and returns the exit code.
fn fail(program: &Program, error: &Error) -> ExitCode {
    let text = match error {
        Error::Usage(text) => text.clone(),
        Error::Failed(source) => chain(source.as_ref()),
    };
    lines::print(&format!("{}: {text}\n", program.name));
    lines::flush();
    ExitCode::from(error.exit_code())
}

/// Returns the first paragraph of clap's error as one line, without the usage hints that follow it.
fn first_paragraph(error: &clap::Error) -> String {
    let text = error.to_string();
    let first = text.split("\n\n").next().unwrap_or_default();
    let line = first.lines().map(str::trim).join(" ");
    line.trim_start_matches("error: ").to_owned()
}

/// Writes panic messages through the log thread, so that a full pipe cannot block the panicking
/// thread.
fn log_panics() {
    // Starting the thread can panic, which the hook could not report.
    lines::writer();
    panic::set_hook(Box::new(|panic| {
        let thread = std::thread::current();
        lines::print(&format!("thread '{}' {panic}\n", thread.name().unwrap_or("<unnamed>")));
        let backtrace = Backtrace::capture();
        if backtrace.status() == BacktraceStatus::Captured {
            lines::print(&format!("{backtrace}\n"));
        }
    }));
}
