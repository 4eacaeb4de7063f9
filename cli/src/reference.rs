//! What the manual's reference is generated from. It is no API.

mod comments;

use clap::CommandFactory as _;

use crate::{
    args::{Args, help},
    error::Exit,
    model::flags,
    serve::ServeFlags,
};

/// The subcommands of each group, separated by spaces.
pub const SUBCOMMANDS: &[(&str, &str)] = &help::SUBCOMMANDS;
/// The flags of each group, separated by spaces.
pub const FLAGS: &[(&str, &str)] = &help::FLAGS;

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

/// Returns the flag for a field of `RunOptions`, if it has one.
pub fn flag_of_option(option: &str) -> Option<String> {
    flags::flag_of_field(&format!("options.{option}"))
}

/// Returns a comment of the protos with the command's flags in place of the API's options.
pub fn with_flags(text: &str) -> String {
    comments::with_flags(text)
}
