//! Plays fresh seeds of the seeded integration tests, which compare Switchyard with models and with
//! other tools.

use std::{
    path::Path,
    process::Stdio,
    time::{Duration, Instant},
};

use anyhow::{Context as _, ensure};
use switchyard_tests::{harness::seeds::SEEDED_TESTS, programs};
use tokio::process::Command;

/// The number of seeds that a test plays at a time, since its start takes longer than one seed.
const BATCH: u64 = 4;

#[derive(Default)]
pub(crate) struct Results {
    seeds: u64,
    /// The commands that repeat the tests that failed.
    failures: Vec<String>,
}

/// Runs the tests one after the other until the time is up. The seed chooses the first test too.
pub(crate) async fn play(time: Duration, first_seed: u64) -> anyhow::Result<Results> {
    let mut results = Results::default();
    if time.is_zero() {
        return Ok(results);
    }

    // This builds all tests, which does not count against the time.
    binary("it")?;
    let deadline = Instant::now() + time;
    let tests = SEEDED_TESTS.iter().cycle().skip(first_seed as usize % SEEDED_TESTS.len());

    for (suite, test) in tests.take_while(|_| Instant::now() < deadline) {
        let first = first_seed + results.seeds;
        let seeds = format!("{first}..{}", first + BATCH);
        eprintln!("Playing the seeds {seeds} of {test}");

        results.seeds += BATCH;
        if !passes(binary(suite)?, test, &seeds).await? {
            results.failures.push(format!(
                "SWITCHYARD_SEED={seeds} cargo test --workspace --test {suite} -- \
                 --include-ignored {test}"
            ));
        }
    }
    Ok(results)
}

fn binary(suite: &str) -> anyhow::Result<&'static Path> {
    programs::test_binary(&format!("tests/{suite}/main.rs"))
}

/// Runs one test, and prints its output if it fails.
async fn passes(binary: &Path, test: &str, seeds: &str) -> anyhow::Result<bool> {
    let mut command = Command::new(binary);
    command.args(["--include-ignored", "--exact", test]).current_dir(env!("CARGO_MANIFEST_DIR"));
    // With `CI`, a test that lacks a program fails instead of being skipped.
    command.env("SWITCHYARD_SEED", seeds).env("CI", "true");

    let output = command.stdin(Stdio::null()).kill_on_drop(true).output().await;
    let output = output.with_context(|| format!("failed to run {}", binary.display()))?;
    let printed = String::from_utf8_lossy(&output.stdout);
    ensure!(printed.contains("running 1 test"), "there is no test {test}; correct SEEDED_TESTS");

    if !output.status.success() {
        println!("{printed}");
    }
    Ok(output.status.success())
}

impl Results {
    pub(crate) fn is_clean(&self) -> bool {
        self.failures.is_empty()
    }

    pub(crate) fn print_summary(&self) {
        if self.seeds == 0 {
            return;
        }

        println!("\nSeeds of the seeded tests: {}", self.seeds);
        println!("Tests that failed: {}", self.failures.len());
        self.failures.iter().for_each(|command| println!("  {command}"));
    }
}
