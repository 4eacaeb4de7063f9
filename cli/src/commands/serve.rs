//! `switchyard serve`: planner and executor as one server. It has the flags of both, and differs
//! from them only in its defaults.

use std::{
    ffi::OsString,
    io::{self, Write as _},
    net::SocketAddr,
    path::PathBuf,
    process::ExitCode,
};

use clap::{
    ArgMatches, Args, Command, CommandFactory, FromArgMatches, Id,
    builder::{OsStr, Resettable},
};
use switchyard_executor::Flags as ExecutorFlags;
use switchyard_planner::{Flags as PlannerFlags, Services};
use switchyard_service::{
    Shutdown,
    config::ServeArgs,
    program::{self, Program},
    serve::{Drained, InProcess},
};
use tokio::{net::TcpListener, sync::oneshot};

use crate::{
    args::ConsoleFlags,
    client::{connect::Executor, store},
    console::{self, Console, Login},
    input::home::find_kubeconfig,
};

/// It has the executor's port, so that a client of the executor needs no other address.
const PROGRAM: Program = Program {
    name: "switchyard serve",
    version: env!("VERSION_AND_COMMIT"),
    listen: "127.0.0.1:7002",
};

/// Not the store of the other subcommands. Those end the runs of a killed program, which a
/// restarted server is to continue.
const STORE_FILE: &str = "serve.db";

/// Flags of the executor that name another planner.
const OF_OTHER_PLANNER: [&str; 4] = ["planner", "planner_ca", "planner_cert", "planner_key"];

/// Flags of the executor that need a store, which this server has without `--store`.
const NEED_A_STORE: [&str; 3] = ["webhooks", "store_key_file", "restored_at"];

/// Serves until a signal comes. `flags` are the words after `serve`.
pub(crate) fn main(flags: Vec<OsString>) -> ExitCode {
    let line = [PROGRAM.name.into()].into_iter().chain(flags).collect();
    program::main_from(&PROGRAM, line, serve)
}

async fn serve(
    ServeFlags { mut executor, planner, console }: ServeFlags,
    listener: TcpListener,
    shutdown: Shutdown,
) -> Result<Drained, program::Error> {
    if executor.planner.is_some() {
        return Err(program::Error::usage(
            "--planner: this server has a planner of its own; to use another, run \
             switchyard-executor",
        ));
    }
    executor.kubeconfig = executor.kubeconfig.or_else(kubeconfig_of_user);
    if executor.store.is_none() {
        let url = store::default_url(STORE_FILE).map_err(|why| {
            program::Error::usage(format!("{why}; name a store with --store, or use --store none"))
        })?;
        executor.store = Some(url.into());
    }

    let planner = Services::prepare(planner).await?;
    let add_planner = planner.adder();
    let (share, services) = oneshot::channel();
    let login = if executor.auth.auth_cluster.is_some() { Login::Token } else { Login::Code };
    let add =
        move |server: switchyard_service::serve::Server| add_planner(server.in_process(share));
    let serving = switchyard_executor::run_with_planner(executor, listener, shutdown, add);

    tokio::select! {
        // The console comes first, so that a mistake in its flags ends the start.
        biased;
        Err(error) = console.serve(login, services) => Err(error),
        drained = planner.beside(serving) => drained,
    }
}

/// The flags of the console.
#[derive(clap::Args)]
#[command(next_help_heading = "Console")]
#[command(mut_args = |flag| match flag.get_id().as_str() {
    "allow_actions" | "jaeger" | "proxy_url" | "console_listen" => flag.requires("console"),
    _ => flag,
})]
struct ConsoleOfServer {
    /// Serve the console too, and print its URL on standard output. With --auth-cluster, each of
    /// its requests needs a bearer token
    #[arg(long)]
    console: bool,
    /// Address of the console. Default: 127.0.0.1:7003, or any port if that is in use
    #[arg(long, value_name = "ADDRESS")]
    console_listen: Option<SocketAddr>,
    #[command(flatten)]
    flags: ConsoleFlags,
}

impl ConsoleOfServer {
    /// Serves the console, if it is asked for, once the server has sent its `services`.
    async fn serve(
        self,
        login: Login,
        services: oneshot::Receiver<InProcess>,
    ) -> Result<(), program::Error> {
        let Self { console: true, console_listen, flags } = self else { return Ok(()) };
        if flags.proxy_url.is_some() && login != Login::Token {
            return Err(program::Error::usage(
                "--proxy-url: the server would let every user do everything; give --auth-cluster",
            ));
        }

        let listener = console::listen(console_listen, "--console-listen", &flags).await;
        let listener = listener.map_err(|error| program::Error::usage(error.to_string()))?;
        let address = listener.local_addr().map_err(program::Error::failed)?;
        // Without its services, the server has not started, and says why.
        let Ok(services) = services.await else { return Ok(()) };

        // The code is a secret, and so is not in the log, which is on standard error.
        let print = |url: &str| _ = writeln!(io::stdout(), "{url}");
        let settings =
            console::Settings { flags, login, contexts: Vec::new(), namespace: String::new() };
        let console = Console::new(&Executor::of_own_server(services), settings, address, print);
        print(&console.url());
        match console.serve(listener).await {}
    }
}

/// Returns the kubeconfig that kubectl would use, if one of its files exists. Without one, requests
/// can still bring their own.
fn kubeconfig_of_user() -> Option<PathBuf> {
    let paths = find_kubeconfig(None).ok().flatten()?;
    std::env::split_paths(&paths).any(|file| file.exists()).then_some(paths)
}

/// The flags of both services. One that both have, such as `--listen`, is in both fields.
pub(crate) struct ServeFlags {
    executor: ExecutorFlags,
    planner: PlannerFlags,
    console: ConsoleOfServer,
}

impl AsRef<ServeArgs> for ServeFlags {
    fn as_ref(&self) -> &ServeArgs {
        self.executor.as_ref()
    }
}

impl CommandFactory for ServeFlags {
    fn command() -> Command {
        let mut command = ExecutorFlags::command();
        for flag in PlannerFlags::command().get_arguments() {
            if command.get_arguments().all(|known| known.get_id() != flag.get_id()) {
                command = command.arg(flag.clone());
            }
        }

        // Users of the other subcommands may have SWITCHYARD_PLANNER in their environment.
        for id in OF_OTHER_PLANNER {
            command = command.mut_arg(id, |flag| flag.hide(true).env(Resettable::<OsStr>::Reset));
        }
        for id in NEED_A_STORE {
            command = command.mut_arg(id, |flag| flag.requires(Resettable::<Id>::Reset));
        }

        ConsoleOfServer::augment_args(command)
            .about("Serves the gRPC API of planner and executor on one port.")
            .long_about(None)
            .mut_arg("kubeconfig", |flag| {
                flag.help(
                    "Kubeconfig whose contexts requests can name as clusters, or several separated \
                     by colons. Default: KUBECONFIG, or else ~/.kube/config",
                )
            })
            .mut_arg("helm", |flag| {
                flag.long_help(None).help(
                    "The helm program (3.16 or later) that renders the charts of requests, and \
                     installs those of the model registry. Default: the one on PATH",
                )
            })
            .mut_arg("store", |flag| {
                flag.help(format!(
                    "Database for runs: sqlite://PATH, postgres://…, or none to keep them in \
                     memory. Default: {STORE_FILE} in ~/.local/state/switchyard, or below \
                     XDG_STATE_HOME"
                ))
            })
    }

    fn command_for_update() -> Command {
        Self::command()
    }
}

impl FromArgMatches for ServeFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self {
            executor: ExecutorFlags::from_arg_matches(matches)?,
            planner: PlannerFlags::from_arg_matches(matches)?,
            console: ConsoleOfServer::from_arg_matches(matches)?,
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.executor.update_from_arg_matches(matches)?;
        self.console.update_from_arg_matches(matches)?;
        self.planner.update_from_arg_matches(matches)
    }
}

impl clap::Parser for ServeFlags {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_of_both_services_are_taken() {
        let line = "serve --registry models --max-runs 3 --webhooks hooks.yaml --insecure-listen";
        let flags: ServeFlags = program::parse_from(&PROGRAM, line.split(' ')).unwrap();

        assert_eq!(flags.planner.registry, Some("models".into()));
        assert_eq!(flags.executor.max_runs, 3);
        assert!(flags.planner.serve.insecure_listen && flags.as_ref().insecure_listen);
        assert_eq!(flags.as_ref().listen.to_string(), "127.0.0.1:7002");
    }
}
