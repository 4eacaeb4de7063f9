//! Everything that the end-to-end tests need, built before they proceed so that no compiler
//! competes with them.

use std::{env, sync::Once};

use super::{Postgres, Prometheus, Tool, Toolbox, helmfile, report, sops};
use crate::{clients::Language, programs};

/// Tools that only `cargo compare` and ignored tests use. The tests need all others.
const NOT_NEEDED: [Tool; 5] = [
    Tool::CliUtilsApply,
    Tool::FluxApply,
    Tool::Jaeger,
    Tool::KubeApiserver127,
    Tool::KubeApiserver130,
];

/// Builds everything that the tests need: Go programs, Rust programs, and the clients whose
/// toolchains are installed.
pub fn build() -> anyhow::Result<()> {
    let tools: Vec<Tool> =
        Tool::ALL.into_iter().filter(|tool| !NOT_NEEDED.contains(tool)).collect();
    Toolbox::resolve(&tools)?;
    programs::build_for_tests()?;
    for error in [
        Postgres::programs().err(),
        Prometheus::program().err(),
        sops::programs().err(),
        helmfile::program().err(),
    ]
    .into_iter()
    .flatten()
    {
        report(&format!("sandbox: {error}"));
    }
    for language in Language::OTHERS {
        language.build()?;
    }
    Ok(())
}

/// In a run of all end-to-end tests, blocks until everything is built. Elsewhere, each program is
/// built on first use.
pub fn wait() {
    static BUILT: Once = Once::new();
    BUILT.call_once(|| {
        // The test harness has no hook for setup, so the command line has to tell what is running.
        let arguments = env::args_os().map(|argument| argument.to_string_lossy().into_owned());
        if is_whole_suite(arguments)
            && let Err(error) = build()
        {
            report(&format!(
                "sandbox: a build failed; the tests that do not need it go on: {error:#}"
            ));
        }
    });
}

/// Reports whether a command line runs a binary of end-to-end tests without a filter.
fn is_whole_suite(mut arguments: impl Iterator<Item = String>) -> bool {
    let program = arguments.next().unwrap_or_default();
    while let Some(argument) = arguments.next() {
        if ["--skip", "--test-threads", "--color", "--format", "--logfile", "--shuffle-seed", "-Z"]
            .contains(&&*argument)
        {
            arguments.next();
        } else if argument == "--ignored" || !argument.starts_with('-') {
            return false;
        }
    }
    program
        .rsplit('/')
        .next()
        .is_some_and(|name| name.starts_with("it-") || name.starts_with("hostile-"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unfiltered_run_needs_everything() {
        for (line, whole) in [
            ("deps/hostile-0a1b", true),
            ("deps/it-0a1b --test-threads 2 --skip demo --nocapture", true),
            ("deps/it-0a1b --test-threads=2 demo", false),
            ("deps/it-0a1b --ignored", false),
            ("it-works/demo --once", false),
        ] {
            assert_eq!(is_whole_suite(line.split(' ').map(str::to_owned)), whole, "{line}");
        }
    }
}
