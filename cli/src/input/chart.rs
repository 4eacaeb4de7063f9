//! Renders a chart with the user's helm, for a cluster or without one.
//!
//! helm only reads. It keeps releases in memory here, which also gives it a client that sends no
//! object anywhere, while `.Capabilities` and `lookup` still ask the cluster. With its usual
//! client, a dry run fails on every custom resource whose CRD is in the chart, and on every object
//! that helm does not own.
//!
//! `helm template` alone prints the `crds` folders, but has no notes and always revision 1. A dry
//! run of `helm install` or `helm upgrade` has the notes, the merged values and any revision.

mod dependence;
mod dependencies;
mod described;
mod fetch;
mod files;
pub(crate) mod fingerprint;
mod helm;
mod helm_version;
pub(crate) mod options;
pub(crate) mod output;
mod proxy;
pub(crate) mod release;
mod snapshot;
mod template;
mod tokens;
pub(crate) mod values;
mod words;

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use serde_json::{Value, json};
use switchyard_proto::{presentable, v1::File};
use tokio::{process::Command, sync::OnceCell, task::spawn_blocking};

pub(crate) use self::{
    dependence::Dependence, described::DescribedCluster, fetch::Indexes, helm::Helm,
    proxy::ChartCluster, words::is_failure_of_a_template,
};
use self::{
    fetch::Fetched,
    files::Contents,
    fingerprint::Examined,
    options::ChartOptions,
    output::Api,
    proxy::Proxy,
    release::Stored,
    values::{Argument, ReusedValues, Values},
};
use super::{
    error::{LONGEST_RELEASE, ReadError},
    home,
    program::{self, Pipes, ProgramFailure},
};
use crate::digest::{self, Digest};

/// A file in the state folder that exists if helm had version 3 the last time.
const WAS_THREE: &str = "helm-3";

/// A chart that is at hand, with its values.
pub(crate) struct Chart {
    helm: Helm,
    /// The reference as the user has given it, without credentials.
    shown: String,
    fetched: Fetched,
    options: ChartOptions,
    values: Values,
    contents: OnceCell<Contents>,
    examined: OnceCell<Option<Arc<Examined>>>,
}

/// What a chart sees of its release.
#[derive(Clone, Default)]
pub(crate) struct Release {
    pub(crate) name: String,
    pub(crate) namespace: String,
    /// `None` renders without a cluster.
    pub(crate) context: Option<String>,
    pub(crate) is_upgrade: bool,
    /// The values of an earlier deployment, beneath those of the command.
    pub(crate) reused: ReusedValues,
    /// The values for the release's cluster, which take precedence over `--values`.
    pub(crate) overrides: Vec<Argument>,
    /// The APIs that other deployments will have added to the cluster.
    pub(crate) provided_apis: BTreeSet<Api>,
}

/// What a chart may ask a cluster, with `.Capabilities` and with `lookup`.
#[derive(Clone, Copy, Default)]
pub(crate) struct Questions {
    pub(crate) for_apis: bool,
    pub(crate) for_objects: bool,
}

/// The manifests and hooks of a chart, with one file for each template.
#[derive(Default)]
pub(crate) struct Manifests {
    pub(crate) crds: Vec<File>,
    pub(crate) templates: Vec<File>,
}

/// A chart as Helm would deploy it, without its `crds` folders.
pub(crate) struct Rendering {
    pub(crate) templates: Vec<File>,
    /// The values that the user has given, as JSON; empty if there are none.
    pub(crate) values: String,
    pub(crate) notes: String,
}

/// The cluster as a chart is to see it once its CRDs are installed.
pub(crate) struct WithCrds {
    proxy: Proxy,
    /// The APIs that the chart's own CRDs define.
    apis: BTreeSet<Api>,
    /// For helm's cache of discovery, which would otherwise stay in the user's home folder.
    cache: tempfile::TempDir,
}

impl Chart {
    /// Downloads the chart unless it is local, so that all clusters get the same version.
    pub(crate) async fn fetch(
        helm: Helm,
        reference: &Path,
        options: &ChartOptions,
        values: Values,
        indexes: Option<&Indexes>,
    ) -> Result<Self, ReadError> {
        let fetched = fetch::fetch(&helm, reference, options, indexes).await?;
        let shown = presentable(&reference.to_string_lossy());
        Ok(Self {
            helm,
            shown,
            fetched,
            options: options.clone(),
            values,
            contents: OnceCell::new(),
            examined: OnceCell::new(),
        })
    }

    pub(crate) async fn contents(&self) -> &Contents {
        let path = self.fetched.path.clone();
        self.contents
            .get_or_init(async || {
                spawn_blocking(move || Contents::read(&path)).await.unwrap_or_default()
            })
            .await
    }

    /// Reports whether a `crds` folder may have something to deploy.
    pub(crate) async fn has_crds(&self) -> bool {
        !self.options.skip_crds && !self.contents().await.crds.is_empty()
    }

    /// Returns those of the files that are not in a `crds` folder of the chart.
    pub(crate) async fn without_own_crds(&self, files: &[File]) -> Vec<File> {
        let crds = &self.contents().await.crds;
        let is_own = |file: &File| {
            let content = file.content.trim_ascii_end();
            file.keep && crds.iter().any(|crd| crd.as_bytes().trim_ascii_end() == content)
        };
        files.iter().filter(|file| !is_own(file)).cloned().collect()
    }

    /// Reports whether the result may depend on `.Release.Revision`. Values count too, since a
    /// chart may render them with `tpl`.
    pub(crate) async fn may_use_revision(&self, release: &Release) -> bool {
        self.contents().await.has_revision || mention(self.arguments(release), b".Revision")
    }

    /// Returns what the chart may ask a cluster. `values` count too, since a chart may render them
    /// with `tpl`.
    pub(crate) async fn questions<'a>(
        &self,
        values: impl Iterator<Item = &'a Argument> + Clone,
    ) -> Questions {
        let contents = self.contents().await;
        Questions {
            for_apis: contents.asks_for_apis || mention(values.clone(), b"APIVersions"),
            for_objects: contents.has_lookup || mention(values, b"lookup"),
        }
    }

    /// Returns the digest of the chart and the values of the command. Returns `None` if the chart
    /// cannot be read, or if only a plugin of helm can read the values.
    pub(crate) async fn digest(&self) -> Option<Digest> {
        if self.values.are_from_a_plugin() {
            return None;
        }

        let folder = fetch::private_folder().ok()?;
        let path = &self.fetched.path;
        let archive =
            if path.is_dir() { self.pack(folder.path()).await.ok()? } else { path.clone() };
        let files = spawn_blocking(move || files::digest(&archive)).await.ok()?.ok()?;

        let ChartOptions { skip_crds, reuse_values, post_renderer, post_renderer_args, .. } =
            &self.options;
        let flags = format!("{skip_crds} {reuse_values} {post_renderer:?} {post_renderer_args:?}");
        Some(digest::of([
            &files[..],
            &values::digest(self.arguments(&Release::default())),
            flags.as_bytes(),
        ]))
    }

    /// Returns the digest of all values of a release.
    pub(crate) fn digest_of_values(&self, release: &Release) -> Digest {
        values::digest(self.arguments(release))
    }

    pub(crate) fn values(&self) -> &Values {
        &self.values
    }

    /// Returns what the rendering depends on beside the chart and its values. Returns `None` if two
    /// renderings may differ in any case.
    pub(crate) async fn dependence(&self, release: &Release) -> Option<Dependence> {
        if self.options.post_renderer.is_some()
            || self.arguments(release).any(Argument::is_from_a_plugin)
        {
            return None;
        }
        self.examined().await?.uses.dependence(self.arguments(release))
    }

    /// Returns the digest of all that decides the rendering, except for the cluster.
    pub(crate) async fn fingerprint(
        &self,
        release: &Release,
        dependence: Dependence,
    ) -> Option<Digest> {
        let is_upgrade = dependence.on_install && release.is_upgrade;
        let flags = [u8::from(is_upgrade), u8::from(self.options.skip_crds)];
        let provided = if dependence.on_apis { &release.provided_apis } else { &BTreeSet::new() };
        let apis = provided.iter().map(|api| format!("{}/{}", api.api_version(), api.kind));

        Some(digest::of([
            self.helm.version().await.ok()?.as_bytes(),
            &self.examined().await?.digest,
            &self.digest_of_values(release),
            release.name.as_bytes(),
            release.namespace.as_bytes(),
            &flags,
            &digest::of(apis),
        ]))
    }

    /// Reports whether the files are still those of the fingerprint.
    pub(crate) async fn has_same_files(&self) -> bool {
        let Some(examined) = self.examined().await.cloned() else { return false };
        spawn_blocking(move || examined.is_current()).await.unwrap_or(false)
    }

    async fn examined(&self) -> Option<&Arc<Examined>> {
        let path = self.fetched.path.clone();
        let reading =
            async || spawn_blocking(move || Examined::read(&path)).await.ok()?.map(Arc::new);
        self.examined.get_or_init(reading).await.as_ref()
    }

    /// Returns an archive of the chart's folder. Only helm knows which files count, after
    /// `.helmignore`, links and packed dependencies.
    async fn pack(&self, into: &Path) -> Result<PathBuf, ReadError> {
        let mut helm = self.helm.command();
        helm.args(["package", "--destination"]).arg(into).arg("--").arg(&self.fetched.path);
        self.helm
            .run(&mut helm, Pipes::default(), &format!("pack the chart {}", self.shown))
            .await?;
        Ok(fetch::archive_in(into))
    }

    /// Renders an install without a cluster. The chart sees `api_versions` beside those of
    /// Kubernetes.
    pub(crate) async fn render_offline(
        &self,
        release: &Release,
        kube_version: Option<&str>,
        api_versions: &[String],
    ) -> Result<Manifests, ReadError> {
        let mut apis = api_versions.to_vec();
        for api in self.own_apis(None).await.union(&release.provided_apis) {
            apis.extend([format!("{}/{}", api.api_version(), api.kind), api.api_version()]);
        }

        let mut flags: Vec<_> =
            kube_version.iter().map(|version| format!("--kube-version={version}")).collect();
        if !apis.is_empty() {
            flags.push(format!("--api-versions={}", apis.join(",")));
        }
        self.template_with(release, &flags, None).await
    }

    /// Renders the chart for a cluster, as revision 1.
    pub(crate) async fn template(
        &self,
        release: &Release,
        cluster: Option<&WithCrds>,
    ) -> Result<Manifests, ReadError> {
        // Helm 3 needs `--validate` to ask the cluster for its APIs, and Helm 4 refuses that flag
        // here. Helm 4 gets a flag that Helm 3 refuses, so any output proves that the version was
        // guessed correctly. Asking helm for its version takes as long as rendering a small chart.
        let marker_file = home::state_folder().ok().map(|folder| folder.join(WAS_THREE));
        let was_three = marker_file.as_ref().is_some_and(|marker_file| marker_file.exists());
        let guessed = self.template_with(release, &template_flags(was_three), cluster).await;
        if guessed.is_ok() || self.helm.is_three().await? == was_three {
            return guessed;
        }

        if let Some(marker_file) = marker_file {
            // Without the file, the next command only guesses wrongly again.
            if was_three { fs::remove_file(marker_file) } else { fs::write(marker_file, "") }.ok();
        }
        self.template_with(release, &template_flags(!was_three), cluster).await
    }

    /// Renders the chart for a cluster. An install always has revision 1.
    pub(crate) async fn render(
        &self,
        release: &Release,
        revision: u32,
        cluster: Option<&WithCrds>,
    ) -> Result<Rendering, ReadError> {
        let Release { name, namespace, is_upgrade, .. } = release;
        let earlier = json!({
            "name": name,
            "namespace": namespace,
            "version": revision.saturating_sub(1),
            "info": {"status": "deployed"},
            "chart": {"metadata": {}},
        });

        let arguments =
            [if *is_upgrade { "upgrade" } else { "install" }, "--dry-run=server", "--output=json"];
        let printed =
            self.dry_run(release, &arguments, is_upgrade.then_some(earlier), cluster).await;
        let stored = printed.and_then(|json| {
            serde_json::from_slice::<Stored>(&json)
                .map_err(|_| ReadError::NoRelease { chart: self.shown.clone() })
        });
        if stored.is_err() {
            self.helm.is_three().await?;
        }
        let stored = stored?;

        let templates = self.templates(&stored.manifests()).await?;
        Ok(Rendering { templates, values: stored.values(), notes: stored.info.notes })
    }

    /// Returns a view of the cluster with the chart's CRDs; `None` if no template asks for them,
    /// and helm can reach the cluster itself.
    /// `crds` are the files that are deployed; until they are known, those of all subcharts count.
    pub(crate) async fn with_crds(
        &self,
        cluster: &ChartCluster,
        release: &Release,
        crds: Option<&[File]>,
    ) -> Result<Option<WithCrds>, ReadError> {
        let apis = self.own_apis(crds).await;
        let is_direct = matches!(cluster, ChartCluster::Direct(_));
        if is_direct && apis.is_empty() && release.provided_apis.is_empty() {
            return Ok(None);
        }

        let proxy = Proxy::start(cluster.clone(), &apis | &release.provided_apis)
            .await
            .map_err(ReadError::System)?;
        Ok(Some(WithCrds { proxy, apis, cache: fetch::private_folder()? }))
    }

    async fn own_apis(&self, crds: Option<&[File]>) -> BTreeSet<Api> {
        let contents = self.contents().await;
        match crds {
            _ if self.options.skip_crds || !contents.asks_for_apis => BTreeSet::new(),
            Some(files) => output::defined_apis(files.iter().map(|file| &file.content[..])),
            None => output::defined_apis(contents.crds.iter().map(String::as_bytes)),
        }
    }

    async fn template_with(
        &self,
        release: &Release,
        flags: &[String],
        cluster: Option<&WithCrds>,
    ) -> Result<Manifests, ReadError> {
        let more = [
            (!self.options.skip_crds).then_some("--include-crds"),
            release.is_upgrade.then_some("--is-upgrade"),
        ];
        let flags = flags.iter().map(String::as_str).chain(more.into_iter().flatten());
        let arguments: Vec<_> = ["template"].into_iter().chain(flags).collect();

        let (printed, contents) =
            tokio::join!(self.dry_run(release, &arguments, None, cluster), self.contents());
        let printed = self.text(printed?)?;
        let (crds, rest) = output::split_crds(&printed, &contents.crds);
        Ok(Manifests { crds, templates: self.templates(rest).await? })
    }

    /// Passes manifests and hooks through the post-renderer, and makes files of them.
    async fn templates(&self, rendered: &str) -> Result<Vec<File>, ReadError> {
        let mut files = match &self.options.post_renderer {
            Some(program) => output::templates(&self.post_render(program, rendered).await?),
            None => output::templates(rendered),
        };
        let helm_release = self.contents().await.looks_for_helm_annotations();
        for file in &mut files {
            file.helm_release = helm_release;
        }
        Ok(files)
    }

    /// Runs the post-renderer. This is not left to helm, because Helm 3 takes a program and Helm 4
    /// a plugin.
    async fn post_render(&self, program: &Path, rendered: &str) -> Result<String, ReadError> {
        let mut pipes = Pipes::default();
        pipes.stdin = Some(rendered.to_owned().into());
        let name = program.display();
        let printed =
            program::output(Command::new(program).args(&self.options.post_renderer_args), pipes)
                .await;
        let printed = self.text(printed.map_err(|failure| match failure {
            ProgramFailure::Missing => ReadError::NoPostRenderer(program.to_owned()),
            ProgramFailure::Said(said) => ReadError::Program {
                what: format!("the post-renderer {name} has failed"),
                said: self.values.masked(&said),
            },
        })?)?;

        // A chart may render nothing, but a script whose pipeline has failed must not make
        // left-overs of all objects.
        if printed.trim().is_empty() && !rendered.trim().is_empty() {
            return Err(ReadError::SilentPostRenderer(program.to_owned()));
        }
        Ok(printed)
    }

    fn text(&self, printed: Vec<u8>) -> Result<String, ReadError> {
        String::from_utf8(printed).map_err(|_| ReadError::NotText { chart: self.shown.clone() })
    }

    /// Returns the arguments for all values, those that take precedence last.
    fn arguments<'a>(&'a self, release: &'a Release) -> impl Iterator<Item = &'a Argument> {
        release
            .reused
            .arguments()
            .chain(self.values.files())
            .chain(&release.overrides)
            .chain(self.values.settings())
    }

    /// Runs helm on the chart and returns its output. `earlier` is the release that helm finds in
    /// its storage.
    async fn dry_run(
        &self,
        release: &Release,
        arguments: &[&str],
        earlier: Option<Value>,
        cluster: Option<&WithCrds>,
    ) -> Result<Vec<u8>, ReadError> {
        let Release { name, namespace, context, .. } = release;
        if name.len() > LONGEST_RELEASE {
            return Err(ReadError::LongReleaseName(name.clone()));
        }

        let mut helm = self.helm.command_for(context.as_deref());
        if let Some(WithCrds { proxy, cache, .. }) = cluster {
            helm.env_remove("HELM_KUBECONTEXT").env("KUBECONFIG", cache.path().join("none"));
            helm.env("HELM_KUBEAPISERVER", &proxy.url).env("KUBECACHEDIR", cache.path());
        }

        let mut pipes = Pipes::default();
        let releases = pipes
            .file(Value::from_iter(earlier).to_string().into(), "releases")
            .map_err(ReadError::System)?;
        helm.env("HELM_NAMESPACE", namespace)
            .env("HELM_DRIVER", "memory")
            .env("HELM_MEMORY_DRIVER_DATA", releases);

        helm.args(arguments);
        for argument in self.arguments(release) {
            helm.arg(argument.pass(&mut pipes).map_err(ReadError::System)?);
        }
        helm.args(["--", name]).arg(&self.fetched.path);

        let on =
            context.as_ref().map(|context| format!(" for cluster {context}")).unwrap_or_default();
        let printed =
            self.helm.run(&mut helm, pipes, &format!("render the chart {}{on}", self.shown)).await;
        printed.map_err(|error| match error {
            ReadError::Program { what, said } => {
                let said = cluster
                    .map_or_else(|| said.clone(), |cluster| cluster.proxy.without_address(&said));
                ReadError::Program { what, said: self.values.masked(&said) }
            }
            other => other,
        })
    }
}

/// Reports whether one of the arguments contains `word`.
fn mention<'a>(mut arguments: impl Iterator<Item = &'a Argument>, word: &[u8]) -> bool {
    arguments.any(|argument| memchr::memmem::find(argument.content(), word).is_some())
}

/// Returns the flags with which `helm template` asks the cluster, for Helm 3 or Helm 4.
fn template_flags(is_three: bool) -> [String; 2] {
    ["--dry-run=server", if is_three { "--validate" } else { "--force-conflicts=false" }]
        .map(String::from)
}

impl WithCrds {
    /// Reports whether this view adds no APIs for the chart's CRDs, or exactly those that these
    /// files define.
    pub(crate) fn has_only(&self, crds: &[File]) -> bool {
        self.apis.is_empty()
            || self.apis == output::defined_apis(crds.iter().map(|file| &file.content[..]))
    }
}

impl Manifests {
    pub(crate) fn into_files(self) -> Vec<File> {
        [self.crds, self.templates].concat()
    }
}
