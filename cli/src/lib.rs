//! The `switchyard` command: a client of planner and executor that renders their results and
//! decides nothing about a run.

mod args;
mod client;
mod commands;
mod console;
mod deployment;
mod error;
mod input;
mod interrupt;
mod labels;
mod limits;
mod project;
mod view;
mod yaml;

pub mod output;
pub mod reference;

use std::{ffi::OsString, process::ExitCode};

use clap::FromArgMatches as _;
use itertools::Itertools as _;
use switchyard_service::telemetry;
use tokio_util::sync::CancellationToken;

use crate::{
    args::{Args, Command, completion},
    commands::serve,
    error::{Error, Exit, Result},
    output::Screen,
};

/// Runs the command with the arguments of this process.
pub fn main() -> ExitCode {
    completion::answer_if_asked();

    client::job::begin();
    let line: Vec<OsString> = std::env::args_os().collect();
    let matches = args::parse(&line).unwrap_or_else(|error| error.exit());
    let Args { command } = Args::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    // A server has its own runtime, log, signals and exit codes.
    if let Command::Serve { flags } = command {
        return serve::main(flags);
    }

    limits::allow_more_files();
    let screen = Screen::new();
    screen.know_as_public(&names_in(&matches));
    let is_json = command.is_json();
    let ended = tokio::runtime::Runtime::new().map_err(Error::System).and_then(|runtime| {
        let ended = runtime.block_on(async {
            let stop = CancellationToken::new();
            let interrupts = interrupt::listen(&stop, &screen).map_err(Error::System)?;
            let work = async {
                let ended = match args::check_flags(&command, &matches) {
                    Ok(()) => commands::run(command, &screen, &stop).await,
                    Err(why) => Err(Error::usage(why)),
                };
                let error = span_error(&ended).map(|text| screen.for_output(&text));
                telemetry::describe_command(&span_name(&matches), error.as_deref());
                ended
            };
            tokio::select! {
                ended = telemetry::trace_command(
                    "switchyard",
                    env!("CARGO_PKG_VERSION"),
                    Box::pin(work),
                ) => {
                    ended
                }
                () = interrupts => Err(Error::Aborted),
            }
        });
        // A read of the terminal may still block a thread.
        runtime.shutdown_background();
        ended
    });
    screen.end_progress();
    let ended = ended.and_then(|exit| screen.check().map(|()| exit).map_err(Error::Output));
    let exit: Exit = ended.unwrap_or_else(|error| {
        let exit = error.exit();
        output::show_error(&screen, is_json, error);
        exit
    });
    ExitCode::from(exit as u8)
}

/// Returns the subcommand and the name of its deployment, such as `deploy shop`.
fn span_name(matches: &clap::ArgMatches) -> String {
    let Some((verb, flags)) = matches.subcommand() else { return String::new() };
    match ["name", "deployment"]
        .into_iter()
        .find_map(|id| flags.try_get_one::<String>(id).ok().flatten())
    {
        Some(name) => format!("{verb} {name}"),
        None => verb.to_owned(),
    }
}

/// Returns the names of the deployment, its namespace and its clusters, as far as flags give them.
fn names_in(matches: &clap::ArgMatches) -> String {
    let Some((_, flags)) = matches.subcommand() else { return String::new() };
    let ids = ["name", "deployment", "namespace", "contexts"];
    let names = ids.into_iter().filter_map(|id| flags.try_get_many::<String>(id).ok().flatten());
    names.flatten().join("\n")
}

/// Returns why a command has ended before it could start a run. The span of a run has its own
/// error.
fn span_error(ended: &Result<Exit>) -> Option<String> {
    let error = ended.as_ref().err()?;
    (!matches!(error, Error::Declined) && error.exit() != Exit::Interrupted)
        .then(|| error.to_string())
}
