//! A chart with its values, and the calls of helm that render it.

use std::{collections::BTreeSet, path::PathBuf, sync::Arc};

use bytes::Bytes;
use serde_json::{Value, json};
use switchyard_proto::v1::{ChartFacts, File};
use switchyard_service::{
    digest::{self, Digest},
    helm::{Action, Version, release},
};
use tokio::{sync::OnceCell, task::spawn_blocking};

use super::{
    contents::Contents,
    dependence::Dependence,
    discovery,
    error::{Error, InputError, LONGEST_RELEASE},
    fingerprint::Examined,
    lookups::Lookups,
    output::{self, Api},
    proxy::Proxy,
    snapshot::Snapshot,
    values::{self, Argument, ReusedValues, Values},
};

/// Runs helm on one chart.
pub trait HelmRunner {
    /// Why the chart cannot be rendered.
    type Error: From<Error>;

    /// Runs helm with the chart's path as the last argument, and returns the standard output.
    fn run(&self, invocation: HelmInvocation)
    -> impl Future<Output = Result<Vec<u8>, Self::Error>>;

    /// Returns the version of helm. Fails if it is too old.
    fn version(&self) -> impl Future<Output = Result<Version, Self::Error>>;

    /// Returns the rendered manifests and hooks as they are to be deployed.
    fn post_render(&self, rendered: String) -> impl Future<Output = Result<String, Self::Error>> {
        async { Ok(rendered) }
    }
}

/// One call of helm.
pub struct HelmInvocation {
    /// Such as `template`.
    pub command: &'static str,
    /// The arguments before the chart's path.
    pub arguments: Vec<Argument>,
    /// Environment variables.
    pub variables: Vec<(&'static str, String)>,
    /// The content of the file whose path is in the variable [`Self::RELEASES`].
    pub releases: Bytes,
    /// The cluster that the chart is rendered for, if there is one.
    pub cluster: Option<String>,
}

impl HelmInvocation {
    /// The variable that names the file with the releases that helm finds in its storage.
    pub const RELEASES: &str = "HELM_MEMORY_DRIVER_DATA";
}

/// How a chart is rendered for all clusters.
#[derive(Clone, Default)]
pub struct RenderOptions {
    /// The chart's name in messages.
    pub shown: String,
    /// The values.
    pub values: Values,
    /// Whether the `crds` folders are left out.
    pub skip_crds: bool,
    /// Whether `values.schema.json` is ignored.
    pub skip_schema_validation: bool,
    /// Whether [`HelmRunner::post_render`] runs a program, whose output may differ each time.
    pub has_post_renderer: bool,
}

/// A chart that is at hand, with its values.
pub struct Chart<H> {
    helm: H,
    options: RenderOptions,
    pub(super) contents: Arc<Contents>,
    /// The folder or archive that `examined` is read from, unless that is set from the start.
    path: PathBuf,
    examined: OnceCell<Option<Arc<Examined>>>,
}

/// What a chart sees of its release.
#[derive(Clone, Default)]
pub struct Release {
    pub(super) name: String,
    pub(super) namespace: String,
    pub(super) is_upgrade: bool,
    /// The values of an earlier deployment, beneath those of the request.
    pub(super) reused: ReusedValues,
    /// The values for the release's cluster, which take precedence over the request's files.
    pub(super) overrides: Vec<Argument>,
    pub(super) provided_apis: BTreeSet<Api>,
}

impl Release {
    /// `provided_apis` are the APIs that other deployments will have added to the cluster.
    pub fn new(
        name: &str,
        namespace: &str,
        overrides: Vec<Argument>,
        provided_apis: BTreeSet<Api>,
    ) -> Self {
        let name = name.to_owned();
        let namespace = namespace.to_owned();
        Self { name, namespace, overrides, provided_apis, ..Self::default() }
    }
}

/// What a chart may ask a cluster.
#[derive(Clone, Copy, Debug, Default)]
pub struct Questions {
    /// With `.Capabilities.APIVersions`.
    pub for_apis: bool,
    /// With `lookup`.
    pub for_objects: bool,
}

/// The manifests and hooks of a chart, with one file for each template.
#[derive(Default)]
pub(super) struct Manifests {
    pub(super) crds: Vec<File>,
    pub(super) templates: Vec<File>,
}

/// A chart as Helm would deploy it, without its `crds` folders.
pub(super) struct Rendering {
    pub(super) templates: Vec<File>,
    /// The values that the user has given, as JSON; empty if there are none.
    pub(super) values: String,
    pub(super) notes: String,
}

/// A cluster as a chart sees it. Helm installs CRDs before it renders, so a template may ask for
/// them or require them.
pub(super) struct ClusterView {
    cluster: String,
    proxy: Proxy,
    /// The APIs that the chart's own CRDs define.
    own_apis: BTreeSet<Api>,
}

impl<H: HelmRunner> Chart<H> {
    /// Takes a folder or an archive on the user's disk.
    pub async fn at(path: PathBuf, helm: H, options: RenderOptions) -> Self {
        let to_read = path.clone();
        let contents = spawn_blocking(move || Contents::read(&to_read)).await.unwrap_or_default();
        Self { helm, options, contents: contents.into(), path, examined: OnceCell::new() }
    }

    /// Takes the files of a request. Blocks the thread while it examines them.
    pub(crate) fn of_snapshot(snapshot: &Snapshot, helm: H, options: RenderOptions) -> Self {
        let contents = Contents::of(snapshot).into();
        let examined = Some(Arc::new(Examined::of(snapshot))).into();
        Self { helm, options, contents, path: PathBuf::new(), examined }
    }

    /// Returns the runner.
    pub fn helm(&self) -> &H {
        &self.helm
    }

    /// Returns `version` of `Chart.yaml`.
    pub fn version(&self) -> &str {
        &self.contents.version
    }

    /// Returns the values for all clusters.
    pub fn values(&self) -> &Values {
        &self.options.values
    }

    /// Reports whether a template or a `crds` folder may have a CRD.
    pub fn may_have_crds(&self) -> bool {
        self.contents.may_have_crds()
    }

    /// Reports whether the chart can be rendered without the version and the APIs of a cluster.
    pub async fn ignores_capabilities(&self) -> bool {
        self.examined().await.is_some_and(|examined| examined.uses.ignores_capabilities())
    }

    /// Returns what the chart may ask a cluster. `values` count too, since a chart may render them
    /// with `tpl`.
    pub fn questions<'a>(&self, values: impl Iterator<Item = &'a Argument>) -> Questions {
        Questions {
            for_apis: self.contents.asks_for_apis,
            for_objects: self.contents.has_lookup || mention(values, b"lookup"),
        }
    }

    /// Renders an install without a cluster. The chart sees `api_versions` beside those of
    /// Kubernetes.
    ///
    /// # Errors
    ///
    /// Fails if helm does.
    pub async fn render_offline(
        &self,
        release: &Release,
        kube_version: Option<&str>,
        api_versions: &[String],
    ) -> Result<Vec<File>, H::Error> {
        let mut apis = api_versions.to_vec();
        apis.extend(self.own_apis(None).await.union(&release.provided_apis).flat_map(Api::names));

        let mut flags: Vec<_> =
            kube_version.iter().map(|version| format!("--kube-version={version}")).collect();
        if !apis.is_empty() {
            flags.push(format!("--api-versions={}", apis.join(",")));
        }
        Ok(self.template_with(release, flags, None).await?.into_files())
    }

    /// Reports whether a `crds` folder may have something to deploy.
    pub(super) fn has_crds(&self) -> bool {
        !self.options.skip_crds && !self.contents.crds.is_empty()
    }

    /// Returns the files outside the chart's `crds` folders.
    pub(super) fn without_own_crds(&self, files: &[File]) -> Vec<File> {
        let is_own = |file: &File| {
            let content = file.content.trim_ascii_end();
            let mut crds = self.contents.crds.iter();
            file.keep && crds.any(|crd| crd.as_bytes().trim_ascii_end() == content)
        };
        files.iter().filter(|file| !is_own(file)).cloned().collect()
    }

    /// Reports whether the result may depend on `.Release.Revision`. Values count too, since a
    /// chart may render them with `tpl`.
    pub(super) fn may_use_revision(&self, release: &Release) -> bool {
        self.contents.has_revision || mention(self.arguments(release), b".Revision")
    }

    /// Returns the digest of all values of a release.
    pub(super) fn digest_of_values(&self, release: &Release) -> Digest {
        values::digest(self.arguments(release))
    }

    /// Returns what the rendering depends on beside the chart and its values. Returns `None` if two
    /// renderings may differ in any case.
    pub(super) async fn dependence(&self, release: &Release) -> Option<Dependence> {
        if self.options.has_post_renderer || self.arguments(release).any(Argument::is_from_a_plugin)
        {
            return None;
        }
        self.examined().await?.uses.dependence(self.arguments(release))
    }

    /// Returns the digest of every input of the rendering, except for the cluster.
    pub(super) async fn fingerprint(
        &self,
        release: &Release,
        dependence: Dependence,
    ) -> Option<Digest> {
        let is_upgrade = dependence.on_install && release.is_upgrade;
        let mut flags = vec![u8::from(is_upgrade), u8::from(self.options.skip_crds)];
        flags.extend(self.options.skip_schema_validation.then_some(1));
        let provided = if dependence.on_apis { &release.provided_apis } else { &BTreeSet::new() };
        let apis = provided.iter().map(|api| format!("{}/{}", api.api_version, api.kind));

        Some(digest::of([
            self.helm.version().await.ok()?.text.as_bytes(),
            &self.examined().await?.digest,
            &self.digest_of_values(release),
            release.name.as_bytes(),
            release.namespace.as_bytes(),
            &flags,
            &digest::of(apis),
        ]))
    }

    /// Reports whether the files still match the fingerprint.
    pub(super) async fn has_same_files(&self) -> bool {
        let Some(examined) = self.examined().await.cloned() else { return false };
        spawn_blocking(move || examined.is_current()).await.unwrap_or(false)
    }

    async fn examined(&self) -> Option<&Arc<Examined>> {
        let path = self.path.clone();
        let reading =
            async || spawn_blocking(move || Examined::read(&path)).await.ok()?.map(Arc::new);
        self.examined.get_or_init(reading).await.as_ref()
    }

    /// Renders the chart for a cluster, as revision 1.
    pub(super) async fn template(
        &self,
        release: &Release,
        view: &ClusterView,
    ) -> Result<Manifests, H::Error> {
        let flags = self.helm.version().await?.major.flags(Action::TemplateForCluster);
        self.template_with(release, flags.iter().map(|&flag| flag.into()).collect(), Some(view))
            .await
    }

    /// Renders the chart for a cluster. An install always has revision 1.
    pub(super) async fn render(
        &self,
        release: &Release,
        revision: u32,
        view: &ClusterView,
    ) -> Result<Rendering, H::Error> {
        let Release { name, namespace, is_upgrade, .. } = release;
        let earlier = json!({
            "name": name,
            "namespace": namespace,
            "version": revision.saturating_sub(1),
            "info": {"status": "deployed"},
            "chart": {"metadata": {}},
        });

        let command = if *is_upgrade { "upgrade" } else { "install" };
        let flags = vec!["--dry-run=server".into(), "--output=json".into()];
        let earlier = is_upgrade.then_some(earlier);
        let printed = self.dry_run(release, (command, flags), earlier, Some(view)).await;
        let rendered = printed.and_then(|json| {
            let unreadable = || Error::from(InputError::NoRelease(self.options.shown.clone()));
            Ok(release::from_json(&json).ok_or_else(unreadable)?)
        });
        if rendered.is_err() {
            // That helm is too old is the better error.
            self.helm.version().await?;
        }
        let rendered = rendered?;

        let templates = self.templates(release::manifests(&rendered)).await?;
        Ok(Rendering { templates, values: rendered.values, notes: rendered.notes })
    }

    /// Returns a view of the cluster with the chart's CRDs. `crds` are the files that are deployed;
    /// until they are known, those of all subcharts count.
    pub(super) async fn view(
        &self,
        (facts, lookups): (&ChartFacts, &Arc<Lookups>),
        release: &Release,
        crds: Option<&[File]>,
    ) -> Result<ClusterView, Error> {
        let own_apis = self.own_apis(crds).await;
        let added = own_apis.union(&release.provided_apis).flat_map(Api::names);
        // helm asks for each API version, which takes longer than rendering a small chart.
        let served = if self.ignores_capabilities().await { &[] } else { &facts.api_versions[..] };
        let names = served.iter().cloned().chain(added).chain(["v1".into()]).collect();

        let version = facts.kube_version.clone().unwrap_or_default();
        let documents = discovery::documents(&version, &names);
        let proxy = Proxy::start(documents, lookups.clone()).await.map_err(Error::System)?;
        Ok(ClusterView { cluster: facts.cluster.clone(), proxy, own_apis })
    }

    async fn own_apis(&self, crds: Option<&[File]>) -> BTreeSet<Api> {
        let contents = self.contents.clone();
        if !self.has_crds() || !(contents.asks_for_apis || contents.has_lookup) {
            return BTreeSet::new();
        }

        let crds = crds.map(<[File]>::to_vec);
        let reading = spawn_blocking(move || match crds {
            Some(files) => output::defined_apis(files.iter().map(|file| &file.content[..])),
            None => output::defined_apis(contents.crds.iter().map(String::as_bytes)),
        });
        reading.await.expect("reading YAML does not panic")
    }

    async fn template_with(
        &self,
        release: &Release,
        mut flags: Vec<String>,
        view: Option<&ClusterView>,
    ) -> Result<Manifests, H::Error> {
        flags.extend((!self.options.skip_crds).then(|| "--include-crds".into()));
        flags.extend(release.is_upgrade.then(|| "--is-upgrade".into()));

        let printed = self.dry_run(release, ("template", flags), None, view).await?;
        let printed = String::from_utf8(printed)
            .map_err(|_| Error::from(InputError::NotText(self.options.shown.clone())))?;
        let (crds, rest) = output::split_crds(&printed, &self.contents.crds);
        Ok(Manifests { crds, templates: self.templates(rest.to_owned()).await? })
    }

    /// Passes manifests and hooks through the post-renderer, and makes files of them.
    async fn templates(&self, rendered: String) -> Result<Vec<File>, H::Error> {
        let mut files = output::templates(&self.helm.post_render(rendered).await?);
        for file in &mut files {
            file.helm_release = self.contents.looks_for_helm_annotations();
        }
        Ok(files)
    }

    /// Returns the arguments for all values. Later arguments take precedence.
    fn arguments<'a>(&'a self, release: &'a Release) -> impl Iterator<Item = &'a Argument> {
        let values = &self.options.values;
        let files = values.files().iter().chain(&release.overrides);
        release.reused.arguments().chain(files).chain(values.settings())
    }

    /// Runs helm on the chart and returns its output. `earlier` is the release that helm finds in
    /// its storage.
    async fn dry_run(
        &self,
        release: &Release,
        (command, mut flags): (&'static str, Vec<String>),
        earlier: Option<Value>,
        view: Option<&ClusterView>,
    ) -> Result<Vec<u8>, H::Error> {
        let Release { name, namespace, .. } = release;
        if name.len() > LONGEST_RELEASE {
            return Err(Error::from(InputError::LongName(name.clone())).into());
        }

        let mut variables = vec![
            ("HELM_NAMESPACE", namespace.clone()),
            ("HELM_DRIVER", "memory".into()),
            // With Go's defaults, collecting garbage takes up to a third of helm's time. The soft
            // limit keeps a large chart from using five times the memory that it needs.
            ("GOGC", "400".into()),
            ("GOMEMLIMIT", "256MiB".into()),
        ];
        if let Some(view) = view {
            variables.extend([
                ("HELM_KUBEAPISERVER", view.proxy.url.clone()),
                ("KUBECONFIG", "/dev/null".into()),
                // helm does without its cache of discovery if it cannot write it.
                ("KUBECACHEDIR", "/dev/null".into()),
                // helm would otherwise pause on a cluster with many API groups.
                ("HELM_BURST_LIMIT", "100000".into()),
            ]);
        }

        flags
            .extend(self.options.skip_schema_validation.then(|| "--skip-schema-validation".into()));
        let mut arguments: Vec<_> = flags.into_iter().map(Argument::plain).collect();
        arguments.extend(self.arguments(release).cloned());
        arguments.extend(["--", name].map(Argument::plain));

        let releases = Value::from_iter(earlier).to_string().into();
        let cluster = view.map(|view| view.cluster.clone());
        self.helm.run(HelmInvocation { command, arguments, variables, releases, cluster }).await
    }
}

/// Reports whether one of the arguments contains `word`.
fn mention<'a>(mut arguments: impl Iterator<Item = &'a Argument>, word: &[u8]) -> bool {
    arguments.any(|argument| memchr::memmem::find(argument.content(), word).is_some())
}

impl ClusterView {
    /// Reports whether this view adds no APIs for the chart's CRDs, or exactly those that these
    /// files define.
    pub(super) fn has_only(&self, crds: &[File]) -> bool {
        self.own_apis.is_empty()
            || self.own_apis == output::defined_apis(crds.iter().map(|file| &file.content[..]))
    }
}

impl Manifests {
    pub(super) fn into_files(self) -> Vec<File> {
        [self.crds, self.templates].concat()
    }
}
