//! Sets `VERSION_AND_COMMIT` to the version and the commit, for `--version`. The planner and the
//! executor link to this file.

use std::{env, path::Path, process::Command};

fn main() {
    println!("cargo:rerun-if-env-changed=SWITCHYARD_COMMIT");
    let version = env!("CARGO_PKG_VERSION");
    match env::var("SWITCHYARD_COMMIT")
        .ok()
        .filter(|commit| !commit.is_empty())
        .or_else(commit_of_the_sources)
    {
        Some(commit) => println!("cargo:rustc-env=VERSION_AND_COMMIT={version} ({commit})"),
        None => println!("cargo:rustc-env=VERSION_AND_COMMIT={version}"),
    }
}

/// Returns `None` without git, and for sources that only lie within the folder of some other
/// repository.
fn commit_of_the_sources() -> Option<String> {
    git(&["ls-files", "--error-unmatch", "../proto/switchyard"])?;
    let mut sources =
        vec!["../Cargo.lock", "../proto/switchyard", "../proto/src", "../service/src", "src"];
    if env!("CARGO_PKG_NAME") == "switchyard-cli" {
        sources.extend(["templates", "../planner/src", "../executor/src"]);
    }
    for path in &sources {
        println!("cargo:rerun-if-changed={path}");
    }
    // A debug build keeps the commit at which its sources last changed. Otherwise each commit would
    // compile all programs again.
    if env::var("PROFILE").as_deref() == Ok("release") {
        for name in ["HEAD", "logs/HEAD"] {
            let path = git(&["rev-parse", "--git-path", name])?;
            if Path::new(&path).exists() {
                println!("cargo:rerun-if-changed={path}");
            }
        }
    }
    let commit = git(&["rev-parse", "--short=7", "HEAD"])?;
    let changes =
        git(&[&["--no-optional-locks", "status", "--porcelain", "--"], &sources[..]].concat())?;
    Some(if changes.is_empty() { commit } else { format!("{commit}-modified") })
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
