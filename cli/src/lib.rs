//! The `switchyard` command: a client of planner and executor that renders their results and decides nothing about a run.

mod approval;
mod args;
mod changes;
mod chart;
mod commands;
mod connect;
mod error;
mod events;
mod history;
mod input;
mod kustomize;
mod plan;
mod program;
mod run;
mod store;
mod token;

pub mod picture;
pub mod render;
pub mod report;

use std::process::ExitCode;

use clap::Parser as _;
use switchyard_service::telemetry;
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::{
    args::Args,
    error::{Error, Exit},
    render::Screen,
};

/// Runs the command with the arguments of this process.
pub fn main() -> ExitCode {
    let Args { command } = Args::parse();
    let screen = Screen::new();
    let ended = tokio::runtime::Runtime::new().map_err(Error::System).and_then(|runtime| {
        let ended = runtime.block_on(async {
            let stop = CancellationToken::new();
            let interrupts = interrupts(&stop, &screen).map_err(Error::System)?;
            let work = commands::run(command, &screen, &stop);
            tokio::select! {
                ended = telemetry::trace_command("switchyard", env!("CARGO_PKG_VERSION"), Box::pin(work)) => ended,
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
        screen.note(&render::error(&error));
        error.exit()
    });
    ExitCode::from(exit as u8)
}

/// Cancels `stop` at the first signal, and ends at the second.
fn interrupts(stop: &CancellationToken, screen: &Screen) -> std::io::Result<impl Future<Output = ()>> {
    let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    Ok(async move {
        let mut next = async || {
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
        };
        next().await;
        screen.note("interrupted: stopping; interrupt again to exit at once");
        stop.cancel();
        next().await;
    })
}
