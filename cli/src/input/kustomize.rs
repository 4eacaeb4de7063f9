//! Builds kustomize folders, with `kustomize` or else with `kubectl`.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use serde_json::Value;
use switchyard_proto::{presentable, userinfo, v1::File};
use switchyard_service::ciphertext::has_ciphertext;
use tokio::process::Command;

use super::{
    error::ReadError,
    program::{self, Pipes, ProgramFailure},
    sops::Sops,
};
use crate::yaml;

pub(crate) fn is_kustomization(folder: &Path) -> bool {
    kustomization_in(folder).is_some()
}

fn kustomization_in(folder: &Path) -> Option<PathBuf> {
    ["kustomization.yaml", "kustomization.yml", "Kustomization"]
        .iter()
        .map(|name| folder.join(name))
        .find(|path| path.is_file())
}

/// Returns the documents of a kustomization; none if it cannot be read.
fn read_kustomization(folder: &Path) -> Vec<Value> {
    let content = kustomization_in(folder).and_then(|path| fs::read(path).ok()).unwrap_or_default();
    yaml::documents(&content)
}

pub(crate) async fn build(folder: &Path, sops: &mut Sops<'_>) -> Result<File, ReadError> {
    let name = presentable(&folder.to_string_lossy());
    let mut content = run(folder, &name).await?;
    if has_ciphertext(&content) {
        let mut paths = BTreeSet::new();
        add_used(folder, &mut paths);
        let read = |path| Some((path, Bytes::from(fs::read(path).ok()?)));
        let files: Vec<_> = paths.iter().map(PathBuf::as_path).filter_map(read).collect();
        content = sops.in_built(&String::from_utf8_lossy(&content), &files).await?.into();
    }
    Ok(File { name: format!("{name} (built)"), content: content.into(), ..File::default() })
}

/// Does the same for a kustomization that may have no objects.
pub(crate) async fn build_or_nothing(
    folder: &Path,
    sops: &mut Sops<'_>,
) -> Result<File, ReadError> {
    let mut built = if declares_nothing(folder) {
        File { name: presentable(&folder.to_string_lossy()), ..File::default() }
    } else {
        build(folder, sops).await?
    };
    built.rendered = built.content.trim_ascii().is_empty();
    Ok(built)
}

/// Reports whether a kustomization says that it has nothing, which kustomize refuses. A file
/// without any key may have been cut short, and is left for kustomize to refuse.
fn declares_nothing(folder: &Path) -> bool {
    let [Value::Object(fields)] = &read_kustomization(folder)[..] else { return false };
    !fields.is_empty()
        && fields.iter().all(|(key, value)| {
            matches!(key.as_str(), "apiVersion" | "kind")
                || value.as_array().is_some_and(Vec::is_empty)
        })
}

async fn run(folder: &Path, name: &str) -> Result<Vec<u8>, ReadError> {
    for (program, verb) in [("kustomize", "build"), ("kubectl", "kustomize")] {
        match program::output(
            Command::new(program).args([verb, "--"]).arg(folder),
            Pipes::default(),
        )
        .await
        {
            Ok(content) => return Ok(content),
            Err(ProgramFailure::Said(said)) => {
                let mut said = switchyard_proto::with_presentable_urls(&said);
                // A URL may also be taken for a path, which has lost the second slash of its
                // scheme.
                if let Some(credentials) = userinfo(&folder.to_string_lossy()) {
                    said = said.replace(&format!("{credentials}@"), "");
                }
                return Err(ReadError::Program {
                    what: format!("{program} cannot build {name}"),
                    said,
                });
            }
            Err(ProgramFailure::Missing) => {}
        }
    }
    Err(ReadError::NoKustomize { folder: name.to_owned() })
}

/// Adds the local files and folders that a kustomization names, and those of its bases. Any text
/// counts that is the path of one, so that no field of kustomize is missed.
fn add_used(folder: &Path, paths: &mut BTreeSet<PathBuf>) {
    let mut open = read_kustomization(folder);
    while let Some(value) = open.pop() {
        match value {
            Value::Object(fields) => open.extend(fields.into_values()),
            Value::Array(items) => open.extend(items),
            Value::String(text) => {
                // A generator takes `KEY=PATH` too.
                let name = text.split_once('=').map_or(&*text, |(_, name)| name);
                let Ok(path) = folder.join(name).canonicalize() else { continue };
                if (path.is_file() || is_kustomization(&path)) && paths.insert(path.clone()) {
                    add_used(&path, paths);
                }
            }
            _ => {}
        }
    }
}
