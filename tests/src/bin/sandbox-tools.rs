//! Gets tools of the sandbox and prints their paths: `sandbox-tools buf grpcurl`. Four arguments
//! stand for groups:
//!
//! - `tests`: everything that the tests need; prints no paths.
//! - `demo`: the programs of the clusters of `cargo demo`, from conda-forge if possible.
//! - `clients`: the test clients in other languages whose toolchains are installed.
//! - `postgres`: the folder of PostgreSQL's programs, installed or from conda-forge.

use std::process::ExitCode;

use switchyard_tests::{
    clients::{Client, Language},
    sandbox::{Postgres, Tool, Toolbox, suite},
};

const GROUPS: [&str; 4] = ["tests", "demo", "clients", "postgres"];

#[tokio::main]
async fn main() -> ExitCode {
    match run().await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("sandbox-tools: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn run() -> anyhow::Result<()> {
    let (groups, named): (Vec<_>, Vec<_>) =
        std::env::args().skip(1).partition(|name| GROUPS.contains(&name.as_str()));
    let [tests, demo, clients, postgres] =
        GROUPS.map(|group| groups.iter().any(|name| name == group));
    let named = named.iter().map(|name| name.parse()).collect::<anyhow::Result<Vec<Tool>>>()?;
    let tools = if named.is_empty() && groups.is_empty() { Tool::ALL.to_vec() } else { named };
    print(&tools, &Toolbox::get(&tools).await?)?;
    if tests {
        tokio::task::spawn_blocking(suite::build).await??;
    }
    if demo {
        print(&Tool::DEMO, &Toolbox::prebuilt(&Tool::DEMO).await?)?;
    }
    if postgres {
        println!("postgres={}", Postgres::programs()?.display());
    }
    for language in Language::OTHERS.into_iter().filter(|_| clients) {
        match language.client().await? {
            Client::Ready(command) => println!("{language:?}={command:?}"),
            Client::Missing(toolchain) => eprintln!("{}", toolchain.advice()),
        }
    }
    Ok(())
}

fn print(tools: &[Tool], toolbox: &Toolbox) -> anyhow::Result<()> {
    for &tool in tools {
        println!("{tool}={}", toolbox.path(tool)?.display());
    }
    Ok(())
}
