//! Builds programs from the Go modules in `sandbox/go` and `k8s/helm`, once for each state of their
//! files.

use std::{
    env, fs, io,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use anyhow::{Context as _, bail};

use super::{
    cache::Entry,
    progress::{self, minutes},
    report,
};

/// Environment of every Go build, so that shared packages are compiled once. Fewer garbage
/// collections and no debug information make the compiler faster.
pub(crate) const ENVIRONMENT: [(&str, &str); 4] = [
    ("CGO_ENABLED", "0"),
    ("GOWORK", "off"),
    ("GOGC", "400"),
    ("GOFLAGS", "-gcflags=all=-dwarf=false -trimpath"),
];

/// Large modules whose speed nothing measures. Without optimisation they build much faster.
const UNOPTIMISED: [&str; 6] =
    ["buf", "grpcurl", "jaeger", "kubernetes-1.27", "kubernetes-1.30", "kwok"];

/// Instructions for building one program.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Recipe {
    /// The name of the program.
    pub(crate) name: &'static str,
    /// The folder under `sandbox/go` whose `go.mod` pins the version.
    pub(crate) module: &'static str,
    /// The Go package with the program's `main`.
    pub(crate) package: &'static str,
    /// Additional linker flags. Debug information is always stripped.
    pub(crate) ldflags: &'static str,
    /// Duration of the build on two cores with an empty Go cache.
    pub(crate) cold_seconds: u64,
}

impl Recipe {
    /// Returns the folder of the module, in which `go` runs.
    fn source(&self) -> PathBuf {
        module_folder(self.module)
    }

    /// Returns the program's folder in the cache.
    pub(crate) fn entry(&self) -> anyhow::Result<Entry> {
        let os = env::consts::OS;
        let arch = env::consts::ARCH;
        Entry::new(
            self.name,
            &files(&self.source())?,
            &format!("{os} {arch} {} {}", self.package, self.ldflags),
        )
    }
}

/// Returns all files below a folder, sorted. Most modules have only `go.mod` and `go.sum`; some
/// have sources too.
fn files(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let context = || format!("failed to read {}", folder.display());
    let entries = fs::read_dir(folder)
        .and_then(Iterator::collect::<io::Result<Vec<_>>>)
        .with_context(context)?;
    let mut files = Vec::with_capacity(entries.len());
    for entry in entries {
        match entry.file_type().with_context(context)?.is_dir() {
            true => files.append(&mut self::files(&entry.path())?),
            false => files.push(entry.path()),
        }
    }
    files.sort();
    Ok(files)
}

/// Returns the folder of a pinned Go module. The one of helm is in `k8s`, because the images
/// contain the same helm.
pub(crate) fn module_folder(module: &str) -> PathBuf {
    let folder = if module == "helm" { "../k8s" } else { "sandbox/go" };
    Path::new(env!("CARGO_MANIFEST_DIR")).join(folder).join(module)
}

/// Returns cargo's target folder, the only folder of the working copy that is written to.
pub fn target_folder() -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap_or(Path::new("/"));
    // An absolute path replaces the root.
    root.join(env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()))
}

/// Returns a `go` command that runs in a pinned module.
pub(crate) fn go(module: &str) -> Command {
    let mut command = Command::new("go");
    command.current_dir(module_folder(module)).envs(ENVIRONMENT);
    command
}

/// Builds the programs that are missing, and returns the paths of all.
pub(crate) fn build(recipes: &[Recipe]) -> anyhow::Result<Vec<PathBuf>> {
    let entries = recipes.iter().map(Recipe::entry).collect::<anyhow::Result<Vec<_>>>()?;
    let todo: Vec<_> =
        recipes.iter().zip(&entries).filter(|(_, entry)| !entry.is_complete()).collect();
    if !todo.is_empty() {
        let names = todo.iter().map(|(recipe, _)| recipe.name).collect::<Vec<_>>().join(", ");
        let go = require_go(&names)?;
        let time = minutes(todo.iter().map(|(recipe, _)| recipe.cold_seconds).sum());
        report(&format!(
            "sandbox: building {names} with {go}, once; about {time} on two cores with an empty \
             Go cache"
        ));
    }
    for (index, (recipe, entry)) in todo.iter().enumerate() {
        entry
            .fill(|folder| build_one(recipe, folder, &format!("[{}/{}]", index + 1, todo.len())))?;
    }
    Ok(recipes.iter().zip(&entries).map(|(recipe, entry)| entry.path().join(recipe.name)).collect())
}

/// Returns Go's version.
fn require_go(missing: &str) -> anyhow::Result<String> {
    let output = Command::new("go").arg("version").stdin(Stdio::null()).output();
    if let Ok(output) = output
        && output.status.success()
    {
        let text = String::from_utf8_lossy(&output.stdout);
        return Ok(text.split_whitespace().nth(2).unwrap_or("go").to_owned());
    }
    bail!(
        "cannot build {missing} without Go: install Go 1.26 or newer, or set KUBEBUILDER_ASSETS \
         to a folder that has the programs"
    )
}

fn build_one(recipe: &Recipe, folder: &Path, place: &str) -> anyhow::Result<()> {
    let mut command = go(recipe.module);
    command.arg("build");
    if UNOPTIMISED.contains(&recipe.module) {
        command.args(["-gcflags=all=-dwarf=false -N -l", "-gcflags=std=-dwarf=false"]);
    }
    command
        .args(["-buildvcs=false", "-ldflags"])
        .arg(format!("-s -w {}", recipe.ldflags).trim_end())
        .arg("-o")
        .arg(folder.join(recipe.name))
        .arg(recipe.package);
    progress::run(
        &format!("{place} {} (about {} if cold)", recipe.name, minutes(recipe.cold_seconds)),
        &command,
    )
    .with_context(|| format!("failed to build {} from {}", recipe.name, recipe.source().display()))
}
