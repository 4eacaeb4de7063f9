//! Renders a chart with the user's helm, for a cluster or without one.
//!
//! helm only reads. It keeps releases in memory here, which also gives it a client that sends no object anywhere, while
//! `.Capabilities` and `lookup` still ask the cluster. With its usual client, a dry run fails on every custom resource whose CRD is
//! in the chart, and on every object that helm does not own.

mod files;
pub(crate) mod output;
pub(crate) mod release;
mod values;

use std::{
    fs,
    path::{Path, PathBuf},
};

use serde_json::{Value, json};
use switchyard_executor::embedded;
use switchyard_proto::{presentable, v1::File};
use tempfile::TempDir;
use tokio::{process::Command, sync::OnceCell};

use self::values::Values;
use crate::{
    args,
    connect::IN_CLUSTER,
    digest::{self, Digest},
    error::Error,
    program::{self, Failure},
    render::{self, Screen},
    store,
};

/// Variables with which helm would use another cluster or identity than the run, or print values.
const OVERRIDES: [&str; 9] = [
    "HELM_DEBUG",
    "HELM_KUBEAPISERVER",
    "HELM_KUBEASGROUPS",
    "HELM_KUBEASUSER",
    "HELM_KUBECAFILE",
    "HELM_KUBECONTEXT",
    "HELM_KUBEINSECURE_SKIP_TLS_VERIFY",
    "HELM_KUBETLS_SERVER_NAME",
    "HELM_KUBETOKEN",
];
const INSTALL: &str = "install Helm 3.16 or later as https://helm.sh/docs/intro/install describes";
/// A file in the state folder that exists if helm had version 3 the last time.
const WAS_THREE: &str = "helm-3";

/// A chart that is at hand, with its values.
pub(crate) struct Chart {
    helm: PathBuf,
    kubeconfig: Option<PathBuf>,
    /// As the user has named it, without credentials.
    shown: String,
    path: PathBuf,
    with_crds: bool,
    values: Values,
    /// Only the user may enter it.
    folder: TempDir,
    is_helm_three: OnceCell<bool>,
}

/// What a chart sees of its release.
#[derive(Clone, Default)]
pub(crate) struct Release {
    pub(crate) name: String,
    pub(crate) namespace: String,
    /// `None` renders without a cluster.
    pub(crate) context: Option<String>,
    pub(crate) is_upgrade: bool,
    /// Values beneath those of the command, as YAML.
    pub(crate) values: Option<Vec<u8>>,
    /// Files with the values of its cluster, above those of `--values`.
    pub(crate) overrides: Vec<PathBuf>,
}

/// Returns the chart that the input names: that of `--chart`, or a chart's folder after `-f`.
pub(crate) fn named(input: &args::Input) -> Result<Option<&Path>, Error> {
    let folder = input.files.iter().find(|path| path.join("Chart.yaml").is_file());
    let usage = |text: &str| Err(Error::Usage(text.into()));
    match (&input.chart.reference, folder) {
        (Some(_), _) if !input.files.is_empty() => usage("-f names manifests; the values of --chart go after --values"),
        (None, Some(folder)) if input.files.len() + input.kustomize.len() > 1 => usage(&format!(
            "{0} is a chart, which is a deployment of its own; use --chart {0} --values FILE",
            folder.display()
        )),
        (None, None) if input.chart.has_options() => usage("values and the other flags for charts need --chart"),
        (reference, folder) => Ok(reference.as_ref().or(folder).map(PathBuf::as_path)),
    }
}

impl Chart {
    /// Reads the values, and downloads the chart unless it is local, so that all clusters get the same version.
    pub(crate) async fn fetch(
        reference: &Path,
        flags: &args::Chart,
        helm: Option<&Path>,
        kubeconfig: Option<PathBuf>,
    ) -> Result<Self, Error> {
        let folder = private_folder()?;
        let copy = flags.clone();
        let place = folder.path().to_owned();
        let values = tokio::task::spawn_blocking(move || Values::write(&copy, &place));
        let mut chart = Self {
            helm: helm.unwrap_or(Path::new("helm")).to_owned(),
            kubeconfig,
            shown: presentable(&reference.to_string_lossy()),
            path: reference.to_owned(),
            with_crds: !flags.skip_crds,
            values: values.await.map_err(|error| Error::System(error.into()))??,
            folder,
            is_helm_three: OnceCell::new(),
        };
        chart.values.hidden.push((reference.display().to_string(), chart.shown.clone()));
        chart.values.hidden.extend(flags.repo.as_ref().map(|url| (url.clone(), presentable(url))));
        if flags.repo.is_none() && reference.exists() {
            return Ok(chart);
        }
        if flags.repo.is_none()
            && (reference.is_absolute() || chart.shown.starts_with('.') || !chart.shown.contains('/'))
        {
            let forms = "name a folder, an archive, a URL, oci://REGISTRY/NAME or REPOSITORY/NAME";
            return Err(Error::Usage(format!("the chart {} does not exist; {forms}", chart.shown)));
        }
        let mut pull = chart.helm();
        let into = chart.subfolder("chart")?;
        pull.args(["pull", "--destination"]).arg(&into).args(flags.plain_http.then_some("--plain-http"));
        pull.args(flags.version.iter().map(|version| format!("--version={version}")));
        pull.args(flags.repo.iter().map(|url| format!("--repo={url}")));
        chart.run(pull.arg("--").arg(reference), &format!("download the chart {}", chart.shown)).await?;
        chart.path = only_file_in(into);
        Ok(chart)
    }

    /// Returns the version in `Chart.yaml`; empty if there is none, which helm reports when it renders the chart.
    pub(crate) fn version(&self) -> String {
        files::version(&self.path).unwrap_or_default()
    }

    /// Returns the digest of the chart and the values of the command; `None` if some of that cannot be read here.
    pub(crate) async fn digest(&self) -> Option<Digest> {
        let values = self.values.digest()?;
        let archive = if self.path.is_dir() { self.pack().await.ok()? } else { self.path.clone() };
        let files = tokio::task::spawn_blocking(move || files::digest(&archive)).await.ok()?.ok()?;
        Some(digest::of([&files[..], &values, &[self.with_crds.into()]]))
    }

    /// Returns an archive of the chart's folder. Only helm knows which files count, after `.helmignore`, links and packed dependencies.
    async fn pack(&self) -> Result<PathBuf, Error> {
        let into = self.subfolder("packed")?;
        let mut helm = self.helm();
        helm.args(["package", "--destination"]).arg(&into).arg("--").arg(&self.path);
        self.run(&mut helm, &format!("pack the chart {}", self.shown)).await?;
        Ok(only_file_in(into))
    }

    fn subfolder(&self, name: &str) -> Result<PathBuf, Error> {
        let path = self.folder.path().join(name);
        fs::create_dir(&path).map(|()| path).map_err(Error::System)
    }

    /// Returns the manifests and hooks, with one file for each template.
    pub(crate) async fn render(&self, release: &Release, screen: &Screen) -> Result<Vec<File>, Error> {
        if release.context.is_none() {
            return self.template(release, &[]).await;
        }
        // Helm 3 needs `--validate` to ask the cluster for its APIs, and Helm 4 refuses that flag here. It gets one that Helm 3 refuses,
        // so output proves that the guess was right: asking for the version takes as long as rendering a small chart.
        let flags = |is_three| ["--dry-run=server", if is_three { "--validate" } else { "--force-conflicts=false" }];
        let mark = store::state_folder().ok().map(|folder| folder.join(WAS_THREE));
        let was_three = mark.as_ref().is_some_and(|mark| mark.exists());
        let mut files = self.template(release, &flags(was_three)).await;
        if files.is_err() && self.is_helm_three().await? != was_three {
            if let Some(mark) = mark {
                // Without the file, the next command only guesses wrongly again.
                if was_three { fs::remove_file(mark) } else { fs::write(mark, "") }.ok();
            }
            files = self.template(release, &flags(!was_three)).await;
        }
        let mut files = files?;
        // Helm installs the CRDs before it renders, so a template may ask whether they are there. No version takes further APIs
        // together with a cluster, and without one it cannot look anything up, so only objects of those APIs are taken from there.
        let apis = if release.is_upgrade { Vec::new() } else { output::defined_apis(&files) };
        if !apis.is_empty() {
            let flag = format!("--api-versions={}", apis.join(","));
            let alone = Release { context: None, ..release.clone() };
            match self.template(&alone, &[&flag]).await {
                Ok(other) => output::add_users_of(&apis, &mut files, other),
                Err(_) => screen.note(&render::caution(
                    "the chart cannot be rendered as if its CRDs were installed; objects that it creates only then come with the \
                     next deployment",
                )),
            }
        }
        Ok(files)
    }

    /// Returns the chart's `NOTES.txt`, which `helm template` does not print.
    pub(crate) async fn notes(&self, release: &Release) -> Result<String, Error> {
        if self.path.is_dir() && !self.path.join("templates/NOTES.txt").exists() {
            return Ok(String::new());
        }
        let verb = if release.is_upgrade { "upgrade" } else { "install" };
        let out = self.dry_run(release, &[verb, "--dry-run=server", "--output=json"]).await?;
        Ok(serde_json::from_slice::<Value>(&out).unwrap_or_default()["info"]["notes"]
            .as_str()
            .unwrap_or_default()
            .into())
    }

    /// Returns what `helm get` prints of a release that Helm has installed.
    pub(crate) async fn get(&self, what: &[&str], release: &Release, revision: u64) -> Result<Vec<u8>, Error> {
        let mut helm = self.helm_for(release);
        helm.arg("get").args(what).arg(format!("--revision={revision}")).args(["--", &release.name]);
        self.run(&mut helm, &format!("read the release {}", release.name)).await
    }

    async fn template(&self, release: &Release, flags: &[&str]) -> Result<Vec<File>, Error> {
        let more = [self.with_crds.then_some("--include-crds"), release.is_upgrade.then_some("--is-upgrade")];
        let arguments: Vec<_> = ["template"].iter().chain(flags).copied().chain(more.into_iter().flatten()).collect();
        let out = String::from_utf8(self.dry_run(release, &arguments).await?);
        let out = out.map_err(|_| Error::Usage(format!("the chart {} renders text that is not UTF-8", self.shown)))?;
        Ok(output::files(&out))
    }

    async fn dry_run(&self, release: &Release, arguments: &[&str]) -> Result<Vec<u8>, Error> {
        let Release { name, namespace, context, .. } = release;
        let file = |content: &[u8]| {
            let path = self.folder.path().join(uuid::Uuid::new_v4().to_string());
            fs::write(&path, content).map(|()| path).map_err(Error::System)
        };
        let earlier = json!({"name": name, "namespace": namespace, "version": 1, "info": {"status": "deployed"}, "chart": {"metadata": {}}});
        let releases = Value::from_iter((arguments[0] == "upgrade").then_some(earlier));
        let mut helm = self.helm_for(release);
        helm.env("HELM_DRIVER", "memory").env("HELM_MEMORY_DRIVER_DATA", file(releases.to_string().as_bytes())?);
        helm.args(arguments);
        if let Some(values) = &release.values {
            helm.arg("--values").arg(file(values)?);
        }
        helm.args(&self.values.arguments);
        // helm reads the argument as CSV.
        helm.args(
            release
                .overrides
                .iter()
                .map(|path| format!("--values=\"{}\"", path.display().to_string().replace('"', "\"\""))),
        );
        helm.args(["--", name]).arg(&self.path);
        let cluster = context.as_ref().map(|context| format!(" for cluster {context}")).unwrap_or_default();
        self.run(&mut helm, &format!("render the chart {}{cluster}", self.shown)).await
    }

    async fn is_helm_three(&self) -> Result<bool, Error> {
        let ask = async || {
            let version = self.run(self.helm().args(["version", "--short"]), "tell its version").await?;
            embedded::is_helm_three(&String::from_utf8_lossy(&version))
                .ok_or_else(|| Error::Usage(format!("{} is too old; {INSTALL}", self.helm.display())))
        };
        self.is_helm_three.get_or_try_init(ask).await.copied()
    }

    fn helm(&self) -> Command {
        let mut helm = Command::new(&self.helm);
        for variable in OVERRIDES {
            helm.env_remove(variable);
        }
        helm
    }

    fn helm_for(&self, Release { namespace, context, .. }: &Release) -> Command {
        let mut helm = self.helm();
        helm.env("HELM_NAMESPACE", namespace).envs(self.kubeconfig.iter().map(|paths| ("KUBECONFIG", paths)));
        // Without a kubeconfig, helm finds the cluster of its pod as well.
        let has_contexts = self.kubeconfig.iter().flat_map(std::env::split_paths).any(|path| path.exists());
        helm.envs(
            context
                .iter()
                .filter(|context| has_contexts || *context != IN_CLUSTER)
                .map(|context| ("HELM_KUBECONTEXT", context)),
        );
        helm
    }

    async fn run(&self, helm: &mut Command, purpose: &str) -> Result<Vec<u8>, Error> {
        program::output(helm).await.map_err(|failure| match failure {
            Failure::Missing => Error::Usage(format!(
                "charts are rendered with helm, and {} was not found; {INSTALL}",
                if self.helm == Path::new("helm") { "it".into() } else { self.helm.to_string_lossy() }
            )),
            Failure::Said(said) => {
                // The warnings before an error quote whole maps of values.
                let error = said.match_indices("Error: ").find(|(at, _)| *at == 0 || said[..*at].ends_with('\n'));
                let error = error.map_or(&*said, |(at, mark)| &said[at + mark.len()..]);
                let error = error.split("\n\nUse --debug flag").next().unwrap_or_default().to_owned();
                let said = self.values.hidden.iter().fold(error, |text, (hidden, shown)| text.replace(hidden, shown));
                Error::Program { what: format!("helm cannot {purpose}"), said }
            }
        })
    }
}

/// Returns the archive that helm has written into an empty folder, or else that folder.
fn only_file_in(folder: PathBuf) -> PathBuf {
    fs::read_dir(&folder).into_iter().flatten().flatten().next().map_or(folder, |entry| entry.path())
}

fn private_folder() -> Result<TempDir, Error> {
    let only_the_user = std::os::unix::fs::PermissionsExt::from_mode(0o700);
    tempfile::Builder::new().prefix("switchyard-chart-").permissions(only_the_user).tempdir().map_err(Error::System)
}
