//! Builds kustomize folders, with `kustomize` or else with `kubectl`.

use std::path::Path;

use switchyard_proto::{presentable, v1::File};
use tokio::process::Command;

use crate::{
    error::Error,
    program::{self, Failure},
};

pub(crate) fn is_kustomization(folder: &Path) -> bool {
    ["kustomization.yaml", "kustomization.yml", "Kustomization"].iter().any(|name| folder.join(name).is_file())
}

pub(crate) async fn build(folder: &Path) -> Result<File, Error> {
    let name = presentable(&folder.to_string_lossy());
    for (program, verb) in [("kustomize", "build"), ("kubectl", "kustomize")] {
        match program::output(Command::new(program).args([verb, "--"]).arg(folder)).await {
            Ok(content) => return Ok(File { name: format!("{name} (built)"), content: content.into(), keep: false }),
            Err(Failure::Said(said)) => {
                return Err(Error::Program { what: format!("{program} cannot build {name}"), said });
            }
            Err(Failure::Missing) => {}
        }
    }
    Err(Error::Usage(format!(
        "{name} is built with kustomize or kubectl, and neither is on PATH; install one as \
         https://kubectl.docs.kubernetes.io/installation describes"
    )))
}
