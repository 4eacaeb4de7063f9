//! What the manual's reference is generated from. It is no API.

mod comments;

use clap::CommandFactory as _;

pub use crate::args::help::flags_of_group;
use crate::{
    args::{Args, help},
    commands::serve::ServeFlags,
    error::Exit,
};

/// The subcommands of each group, separated by spaces.
pub const SUBCOMMANDS: &[(&str, &str)] = &help::SUBCOMMANDS;

/// Returns the groups of flags in their order.
pub fn groups() -> impl Iterator<Item = &'static str> {
    help::FLAGS.into_iter().map(|(group, _)| group)
}

/// Returns the command line, as `--help` shows it.
pub fn command() -> clap::Command {
    help::full(Args::command())
}

/// Returns the command line of `switchyard serve`, which parses its own flags.
pub fn serve_command() -> clap::Command {
    ServeFlags::command()
}

/// Returns each exit code with its meaning.
pub fn exit_codes() -> Vec<(u8, &'static str)> {
    Exit::MEANINGS.map(|(exit, meaning)| (exit as u8, meaning)).into()
}

/// Returns a comment of the protos with the command's flags in place of the API's options.
pub fn with_flags(text: &str) -> String {
    comments::with_flags(text)
}
