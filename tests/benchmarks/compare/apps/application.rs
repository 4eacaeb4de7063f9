//! An application's manifests, and the commands with which each contestant deploys them.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context as _, bail, ensure};
use switchyard_tests::sandbox::Folder;

use crate::Contestant;

/// The file with the CRDs. It is in a subchart, because Helm stores the main chart in a Secret of
/// at most 1 MiB.
const CRDS: &str = "chart/charts/crds/crds/crds.yaml";

/// A file or a folder of manifests.
pub(super) struct Application {
    pub(super) name: String,
    pub(super) path: PathBuf,
    has_crds: bool,
    /// The same objects in the forms that the peers need.
    forms: Folder,
}

impl Application {
    /// Returns the applications in a folder, by name; all of them if `names` is empty.
    pub(super) fn all_in(folder: &Path, names: &[String]) -> anyhow::Result<Vec<Self>> {
        let mut all = Vec::new();
        for path in entries(folder)? {
            let name = if path.is_dir() { path.file_name() } else { path.file_stem() };
            let name = name.unwrap_or_default().to_string_lossy().into_owned();
            if names.is_empty() || names.contains(&name) {
                all.push(Self::read(name, std::path::absolute(path)?)?);
            }
        }
        if let Some(name) =
            names.iter().find(|name| !all.iter().any(|application| application.name == **name))
        {
            bail!("{} has no application `{name}`", folder.display());
        }
        ensure!(
            !all.is_empty(),
            "{} has no folder and no .yaml, .yml or .json file",
            folder.display()
        );
        Ok(all)
    }

    fn read(name: String, path: PathBuf) -> anyhow::Result<Self> {
        let [mut crds, mut namespaces, mut others] = [const { String::new() }; 3];
        for text in texts(&path)? {
            for document in text.split_inclusive("\n---\n") {
                let part = match kind(document).as_deref() {
                    Some("CustomResourceDefinition") => &mut crds,
                    Some("Namespace") => &mut namespaces,
                    _ => &mut others,
                };
                // A reader that sees JSON first expects nothing else.
                part.extend(["---\n", document.strip_suffix("---\n").unwrap_or(document)]);
                part.extend((!part.ends_with('\n')).then_some('\n'));
            }
        }
        let forms = Folder::new("application")?;
        let rest = namespaces + &others;
        forms.write("all.yaml", &[crds.as_str(), &rest].concat())?;
        for folder in ["chart/charts/crds/crds", "chart/templates"] {
            fs::create_dir_all(forms.path().join(folder))?;
        }
        forms.write("chart/Chart.yaml", "apiVersion: v2\nname: application\nversion: 0.0.1\n")?;
        forms.write(
            "chart/charts/crds/Chart.yaml",
            "apiVersion: v2\nname: crds\nversion: 0.0.1\n",
        )?;
        // Not a template itself, because alerting rules and dashboards contain `{{`.
        forms.write("chart/rest.yaml", &rest)?;
        forms.write("chart/templates/rest.yaml", "{{ .Files.Get \"rest.yaml\" }}\n")?;
        if !crds.is_empty() {
            forms.write(CRDS, &crds)?;
        }
        Ok(Self { name, path, has_crds: !crds.is_empty(), forms })
    }

    /// Returns the commands of one deployment, which run one after the other. They need
    /// `KUBECONFIG`.
    pub(super) fn commands(&self, who: Contestant, program: &Path, is_first: bool) -> Vec<Command> {
        let command = |arguments: &str, path: Option<&Path>| {
            let mut command = Command::new(program);
            command.current_dir(self.forms.path()).args(arguments.split(' ')).args(path);
            command
        };
        match who {
            Contestant::Kubectl if is_first && self.has_crds => vec![
                command("apply --server-side -f", Some(Path::new(CRDS))),
                wait_for_crds(program),
                command("apply --server-side -f chart/rest.yaml", None),
            ],
            Contestant::Kubectl if is_first => {
                vec![command("apply --server-side -f all.yaml", None)]
            }
            Contestant::Kubectl => {
                vec![command("apply --server-side --recursive -f", Some(&self.path))]
            }
            Contestant::Helm => {
                let verb = if is_first { "install" } else { "upgrade" };
                vec![command(
                    &format!("{verb} application ./chart --qps 1000000 --burst-limit 1000000"),
                    None,
                )]
            }
            Contestant::Flux => {
                vec![command("-staged -qps -1 -concurrency 16 -file all.yaml", None)]
            }
            _ => vec![command("deploy --yes --name application -f", Some(&self.path))],
        }
    }
}

/// Returns kubectl's wait for all CRDs. It is repeated, because it fails on a CRD that has no
/// conditions yet.
fn wait_for_crds(kubectl: &Path) -> Command {
    let wait = r#""$0" wait --for condition=Established --all customresourcedefinitions"#;
    let mut command = Command::new("sh");
    command
        .arg("-c")
        .arg(format!("for _ in $(seq 100); do {wait} && exit; done; exit 1"))
        .arg(kubectl);
    command
}

/// Returns the folders and manifest files in a folder, by name.
fn entries(folder: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let paths =
        fs::read_dir(folder).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
    let mut paths: Vec<PathBuf> =
        paths.with_context(|| format!("failed to read {}", folder.display()))?;
    paths.retain(|path| {
        let is_hidden =
            path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."));
        let is_manifest = path.extension().is_some_and(|extension| {
            ["yaml", "yml", "json"].iter().any(|known| extension == *known)
        });
        !is_hidden && (is_manifest || path.is_dir())
    });
    paths.sort();
    Ok(paths)
}

/// Returns the text of a file, or the texts of all manifest files below a folder.
fn texts(path: &Path) -> anyhow::Result<Vec<String>> {
    if path.is_dir() {
        return Ok(entries(path)?
            .iter()
            .map(|path| texts(path))
            .collect::<anyhow::Result<Vec<_>>>()?
            .concat());
    }
    let text =
        fs::read_to_string(path).with_context(|| format!("failed to read {}", path.display()))?;
    Ok(vec![text.replace("\r\n", "\n")])
}

/// Returns the kind of a document in JSON or in block style.
fn kind(document: &str) -> Option<String> {
    if let Ok(object) = serde_json::from_str::<serde_json::Value>(document) {
        return object["kind"].as_str().map(str::to_owned);
    }
    let kind =
        document.lines().find_map(|line| line.strip_prefix("kind:"))?.split_whitespace().next()?;
    Some(kind.trim_matches(['"', '\'']).to_owned())
}
