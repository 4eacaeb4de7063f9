//! `--dependency-update`: lets helm download the dependencies of a chart, into a private copy of
//! its folder.

use std::{
    ffi::OsString,
    fs, io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use serde::Deserialize;
use switchyard_executor::embedded::read_as_helm;

use super::helm::Helm;
use crate::{args, error::Error, program::Pipes};

/// What helm writes in a chart's folder.
const WRITTEN: [&str; 4] = ["charts", "Chart.lock", "requirements.lock", "tmpcharts"];

#[derive(Default, Deserialize)]
struct ChartDependencies {
    #[serde(default)]
    dependencies: Vec<Dependency>,
}

#[derive(Deserialize)]
struct Dependency {
    name: String,
    #[serde(default)]
    repository: String,
}

fn declared(chart: &Path) -> Vec<Dependency> {
    let read =
        |name| read_as_helm::<ChartDependencies>(&fs::read_to_string(chart.join(name)).ok()?);
    ["Chart.yaml", "requirements.yaml"]
        .into_iter()
        .filter_map(read)
        .flat_map(|file| file.dependencies)
        .collect()
}

fn entries(folder: &Path) -> Vec<OsString> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.file_name()).collect()
}

/// Reports whether the folder `charts` lacks a dependency. Only then does helm update them.
pub(super) fn are_missing(chart: &Path) -> bool {
    let present = entries(&chart.join("charts"));
    let is_present = |dependency: &Dependency| {
        let mut rests =
            present.iter().filter_map(|name| name.to_str()?.strip_prefix(&dependency.name));
        let is_version = |text: &str| {
            text.trim_start_matches('v').starts_with(|first: char| first.is_ascii_digit())
        };
        rests.any(|rest| rest.is_empty() || rest.strip_prefix('-').is_some_and(is_version))
    };
    !declared(chart).iter().all(is_present)
}

/// Returns the copy, which is within the folder `into`.
pub(super) async fn update(
    helm: &Helm,
    chart: &Path,
    flags: &args::ChartArgs,
    into: &Path,
) -> Result<PathBuf, Error> {
    let copy =
        link(chart, into).map_err(|source| Error::Unreadable { path: chart.to_owned(), source })?;
    let mut update = helm.command();
    update
        .args(["dependency", "update"])
        .args(flags.plain_http.then_some("--plain-http"))
        .arg("--")
        .arg(&copy);
    helm.run(
        &mut update,
        Pipes::default(),
        &format!("download the dependencies of the chart {}", chart.display()),
    )
    .await?;
    Ok(copy)
}

/// Makes the copy of links. A dependency such as `file://../library` needs the folders around the
/// chart too.
fn link(chart: &Path, into: &Path) -> io::Result<PathBuf> {
    let chart = chart.canonicalize()?;
    let levels =
        declared(&chart).iter().map(|dependency| dependency.repository.matches("..").count()).max();
    let mut folders: Vec<_> = chart.ancestors().take(levels.unwrap_or_default() + 1).collect();
    let mut copy = into.to_owned();
    while let Some(folder) = folders.pop() {
        let next = folders.last().and_then(|next| next.file_name());
        let is_linked = |name: &OsString| {
            next.map_or_else(|| WRITTEN.iter().all(|written| name != written), |next| name != next)
        };
        for name in entries(folder).into_iter().filter(is_linked) {
            symlink(folder.join(&name), copy.join(&name))?;
        }
        if let Some(next) = next {
            copy.push(next);
            fs::create_dir(&copy)?;
        }
    }
    fs::create_dir(copy.join("charts"))?;
    for name in entries(&chart.join("charts")) {
        symlink(chart.join("charts").join(&name), copy.join("charts").join(&name))?;
    }
    Ok(copy)
}
