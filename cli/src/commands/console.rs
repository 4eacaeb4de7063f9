//! `switchyard console`.

use std::{
    env,
    ffi::OsString,
    os::unix::process::CommandExt as _,
    path::Path,
    process::{Command, Stdio},
};

use itertools::Itertools as _;
use tokio_util::sync::CancellationToken;
use tonic::Code;

use super::rollout;
use crate::{
    args::{ConsoleArgs, Need, connect},
    client::connect::Executor,
    console::{self, Console, Login, Settings},
    deployment::given,
    error::{Error, Exit, Result},
    input::{files, fleet::Fleet},
    interrupt::interruptible,
    output::Screen,
};

pub(super) async fn run(
    args: &ConsoleArgs,
    screen: &Screen,
    stop: &CancellationToken,
) -> Result<Exit> {
    let executor = interruptible(stop, executor_for(args, screen)).await?;
    let ended = serve(args, &executor, screen, stop).await;
    connect::finish_with_webhooks(executor, ended, screen).await
}

async fn executor_for(args: &ConsoleArgs, screen: &Screen) -> Result<Executor> {
    if let Some(url) = &args.executor.url
        && args.flags.proxy_url.is_some()
    {
        return Executor::for_tokens_of_others(args.credentials.at(url)).await;
    }

    let webhooks = if args.flags.allow_actions { args.webhooks.file() } else { None };
    connect::executor(&args.executor, &args.credentials, Need::HistoryIfAny, webhooks, screen).await
}

async fn serve(
    args: &ConsoleArgs,
    executor: &Executor,
    screen: &Screen,
    stop: &CancellationToken,
) -> Result<Exit> {
    let login = if args.flags.proxy_url.is_some() { Login::Token } else { Login::Code };
    interruptible(stop, check_access(executor, login)).await?;
    let settings = Settings {
        flags: args.flags.clone(),
        login,
        contexts: interruptible(stop, contexts(args, executor, login)).await?,
        namespace: args.namespace.clone().unwrap_or_default(),
    };

    let listener = console::listen(args.listen, "--listen", &args.flags).await;
    let listener = listener.map_err(Error::usage)?;
    let address = listener.local_addr().map_err(Error::System)?;
    let own_screen = screen.shared();
    let console = Console::new(executor, settings, address, move |url| {
        own_screen.note(&format!("a browser has used the code; for another one, open {url}"));
    });

    if login == Login::Token {
        screen.say(&format!("the proxy finds the console at {address}"));
    }
    screen.result(&console.url());
    screen.say(if args.flags.allow_actions {
        "the console can steer rollouts; Ctrl-C ends it"
    } else {
        "the console only reads, since --allow-actions is not given; Ctrl-C ends it"
    });
    if login == Login::Code && !args.no_browser {
        open_browser(&console.url());
    }
    stop.run_until_cancelled(console.clone().serve(listener)).await;

    // The runs of these rollouts are in this process, and would be cut off with it.
    let mut ended = Ok(Exit::Done);
    if !executor.is_server() {
        for id in console.continued_rollouts().await {
            // One rollout that cannot be read must not leave the others running.
            if let Err(error) = rollout::bring_to_rest(executor, &id, screen, stop).await {
                ended = Err(error);
            }
        }
    }
    ended
}

/// Fails if the executor would refuse every page, or would check no user's token.
async fn check_access(executor: &Executor, login: Login) -> Result<()> {
    match (executor.has_feature("callers").await, login) {
        (Err(Error::Refused(status)), Login::Token) if status.code() == Code::Unauthenticated => {
            Ok(())
        }
        (Ok(false), Login::Token) => Err(Error::Usage(
            "--proxy-url: the executor would let every user do everything; start it with \
             --auth-cluster"
                .into(),
        )),
        (checked, _) => checked.map(drop),
    }
}

/// Returns the clusters to show; none for all. Only those are contacted, since each context may ask
/// for a login.
async fn contexts(args: &ConsoleArgs, executor: &Executor, login: Login) -> Result<Vec<String>> {
    match &args.fleet {
        Some(_) if login == Login::Token => Err(Error::Usage(
            "--fleet: with --proxy-url, each user sees the clusters that they may read; narrow \
             them with --context"
                .into(),
        )),
        Some(path) => members(path, executor).await,
        None => {
            let named = executor.contexts_to_search(&args.contexts, args.all_contexts)?;
            Ok(named.into_iter().unique().collect())
        }
    }
}

async fn members(path: &Path, executor: &Executor) -> Result<Vec<String>> {
    let fleet = Fleet::of(files::one_file(path).await?, path)?;
    given::contexts_of(&fleet, executor).await
}

/// Opens the URL if there is a browser. A failure needs no message, since the URL is on the screen.
fn open_browser(url: &str) {
    let variable = |name| env::var_os(name).filter(|value| !value.is_empty());
    let program: OsString = if let Some(named) = variable("BROWSER") {
        named
    } else if cfg!(target_os = "macos") {
        "open".into()
    } else if variable("DISPLAY").or(variable("WAYLAND_DISPLAY")).is_some() {
        "xdg-open".into()
    } else {
        return;
    };

    let mut browser = Command::new(program);
    browser.arg(url).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    // Ctrl-C is meant for the console, and must not close the browser too.
    browser.process_group(0);
    tokio::process::Command::from(browser).spawn().ok();
}
