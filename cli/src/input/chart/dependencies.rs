//! `--dependency-update`: lets helm download the dependencies of a chart, into a private copy of
//! its folder.

use std::{
    ffi::OsString,
    fs, io,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use serde::Deserialize;
use switchyard_service::helm::read_yaml;
use tokio::process::Command;

use super::helm::Helm;
use crate::input::{error::ReadError, program::Pipes};

/// What helm writes in a chart's folder.
const WRITTEN: [&str; 4] = ["charts", "Chart.lock", "requirements.lock", "tmpcharts"];

#[derive(Deserialize)]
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
    ["Chart.yaml", "requirements.yaml"]
        .into_iter()
        .filter_map(|name| {
            read_yaml::<ChartDependencies>(&fs::read_to_string(chart.join(name)).ok()?)
        })
        .flat_map(|file| file.dependencies)
        .collect()
}

fn entries(folder: &Path) -> Vec<OsString> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.file_name()).collect()
}

/// Reports whether the folder `charts` lacks a dependency. Only then does helm update them.
pub(super) fn are_missing(chart: &Path) -> bool {
    let present = entries(&chart.join("charts"));
    !declared(chart).iter().all(|dependency| is_present(dependency, &present))
}

/// Reports whether an entry has the name of the dependency, with or without a version.
fn is_present(dependency: &Dependency, entries: &[OsString]) -> bool {
    let mut rests = entries.iter().filter_map(|name| name.to_str()?.strip_prefix(&dependency.name));
    rests.any(|rest| rest.is_empty() || rest.strip_prefix('-').is_some_and(is_version))
}

fn is_version(text: &str) -> bool {
    text.trim_start_matches('v').starts_with(|first: char| first.is_ascii_digit())
}

/// Returns the URLs of the dependencies that are in OCI registries.
pub(super) fn in_registries(chart: &Path) -> Vec<String> {
    let urls = declared(chart).into_iter().map(|dependency| dependency.repository);
    urls.filter(|url| url.starts_with("oci://")).collect()
}

/// Copies the chart into the folder `into`, downloads its dependencies there, and returns the path
/// of the copy. `update` is the call of `helm dependency update` without the chart.
pub(super) async fn update(
    helm: &Helm,
    mut update: Command,
    chart: &Path,
    into: &Path,
) -> Result<PathBuf, ReadError> {
    let copy = link(chart, into)
        .map_err(|source| ReadError::Unreadable { path: chart.to_owned(), source })?;

    update.arg("--").arg(&copy);
    helm.run(
        &mut update,
        Pipes::default(),
        &format!("download the dependencies of the chart {}", chart.display()),
    )
    .await?;
    Ok(copy)
}

/// Copies the chart as symbolic links. The folders around the chart are linked too, since a
/// dependency such as `file://../library` needs them.
fn link(chart: &Path, into: &Path) -> io::Result<PathBuf> {
    let chart = chart.canonicalize()?;
    let levels =
        declared(&chart).iter().map(|dependency| dependency.repository.matches("..").count()).max();
    let mut folders: Vec<_> = chart.ancestors().take(levels.unwrap_or_default() + 1).collect();
    let mut copy = into.to_owned();

    while let Some(folder) = folders.pop() {
        let next = folders.last().and_then(|next| next.file_name());
        let linked = entries(folder).into_iter().filter(|name| {
            next.map_or_else(|| WRITTEN.iter().all(|written| name != written), |next| name != next)
        });
        for name in linked {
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
