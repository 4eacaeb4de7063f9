//! Checks that planner and schedule do not become slower unnoticed. Times vary on a busy machine,
//! but the number of instructions does not: valgrind counts them, and they are compared with
//! `instructions.json`.
//!
//! The programs are those of `cargo test`, in which our code is not optimised, so that nothing more
//! has to be built. Code that a release build would optimise away counts too. If a change makes
//! releases no slower, write the new numbers to the file and explain them.

use std::{
    collections::BTreeMap,
    fs,
    io::{self, Write as _},
    path::Path,
    process::{Command, Stdio},
};

use anyhow::{Context as _, bail, ensure};
use switchyard_tests::{prerequisites::Prerequisite, programs::test_binary};

/// Allowed increase, in percent.
const MARGIN: u64 = 5;

/// The measurements: name in `instructions.json`, source and name of the test, and the function
/// whose instructions are counted, including its callees.
const COUNTED: [Counted; 2] = [
    Counted {
        name: "planning of 1,000 components",
        source: "planner/tests/load.rs",
        test: "large_design_becomes_a_plan",
        function: "*counted_planning*",
    },
    Counted {
        name: "schedule of 2,000 steps on two clusters",
        source: "executor/src/lib.rs",
        test: "run::schedule::load::large_plan_runs_to_its_end",
        function: "*counted_schedule*",
    },
];

struct Counted {
    name: &'static str,
    source: &'static str,
    test: &'static str,
    function: &'static str,
}

#[test]
#[cfg_attr(not(exhaustive), ignore = "exhaustive")]
fn planner_and_schedule_take_no_more_instructions_than_written_down() -> anyhow::Result<()> {
    if !Prerequisite::Valgrind.is_met() {
        Prerequisite::Valgrind.skip();
        return Ok(());
    }
    if !cfg!(debug_assertions) {
        return skipped("the numbers that are written down are of a build without optimisation");
    }
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/benchmarks/instructions.json");
    let known: BTreeMap<String, u64> = serde_json::from_str(&fs::read_to_string(&file)?)?;
    let mut now = BTreeMap::new();
    for counted in COUNTED {
        let program = test_binary(counted.source)
            .with_context(|| format!("{}: failed to build", counted.name))?;
        let instructions =
            counted.count(program).with_context(|| format!("{}: failed to count", counted.name))?;
        eprintln!("{}: {instructions} instructions", counted.name);
        now.insert(counted.name.to_owned(), instructions);
    }
    let reported = serde_json::to_string_pretty(&now)?;
    for (name, instructions) in &now {
        let known = *known
            .get(name)
            .with_context(|| format!("nothing is written down for {name}; now:\n{reported}"))?;
        ensure!(
            *instructions <= known + known * MARGIN / 100,
            "{name} took {instructions} instructions, more than {MARGIN} % above the {known} that \
             are written down; if that has a good reason, write into {}:\n{reported}",
            file.display()
        );
    }
    Ok(())
}

/// Prints why nothing is counted. Written directly to standard error, since the harness captures
/// the output of tests that pass.
fn skipped(why: &str) -> anyhow::Result<()> {
    writeln!(io::stderr(), "instructions are not counted: {why}")?;
    Ok(())
}

impl Counted {
    fn count(&self, program: &Path) -> anyhow::Result<u64> {
        let output = Command::new("valgrind")
            .args(["--tool=callgrind", "--callgrind-out-file=/dev/null", "--collect-atstart=no"])
            .arg(format!("--toggle-collect={}", self.function))
            .arg(program)
            .args(["--exact", self.test, "--test-threads=1"])
            .stdin(Stdio::null())
            .output()
            .context("failed to run valgrind")?;
        let said = String::from_utf8_lossy(&output.stdout);
        let reported = String::from_utf8_lossy(&output.stderr);
        ensure!(
            output.status.success() && said.contains("1 passed"),
            "the test did not pass:\n{said}{reported}"
        );
        // `==123== Collected : 12345`
        let collected =
            reported.lines().find_map(|line| line.split_once("Collected :")?.1.trim().parse().ok());
        match collected {
            Some(0) | None => bail!("valgrind counted nothing of {}:\n{reported}", self.function),
            Some(instructions) => Ok(instructions),
        }
    }
}
