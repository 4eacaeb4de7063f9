//! Where the objects of a deployment come from, and what its clusters get beside them.

use std::{
    collections::{BTreeSet, HashMap},
    path::{Path, PathBuf},
    sync::Arc,
};

use memchr::memmem;
use switchyard_planner::chart::{
    Api, FromHelm,
    values::{self, Argument, Values},
};
use switchyard_proto::v1;
use switchyard_service::digest::{self, Digest};
use tokio::sync::OnceCell;

use super::{
    chart::{self, Chart, Helm, Indexes, options::ChartOptions},
    download::{self, TlsOptions},
    error::ReadError,
    files,
    sops::Sops,
};

/// Clusters that get the same files, or the same values for a chart.
#[derive(Clone, Default)]
pub(crate) struct ClusterGroup {
    pub(crate) clusters: Vec<String>,
    /// The files that these clusters get in addition to the files of the source.
    pub(crate) files: Vec<v1::File>,
    pub(crate) overrides: Vec<Argument>,
    /// The decrypted values of the group's own input, and of the input that all clusters share.
    pub(crate) secret_values: Vec<String>,
    /// The digest of the patches and images that a project has for these clusters, if it has any.
    pub(crate) changes: Option<Digest>,
}

/// Where the objects of a deployment come from.
#[derive(Clone)]
pub(crate) enum DeploymentSource {
    /// Manifests, a design, or what kustomize has built.
    Files {
        files: Vec<v1::File>,
        /// The setting with which the user has named a namespace, such as `--namespace`. It is set
        /// only if kustomize has built all of the files.
        namespace_setting: Option<&'static str>,
    },
    Chart(Box<ChartSource>),
    /// The clusters know the objects, for an undeploy or a test.
    Name,
}

impl DeploymentSource {
    /// Reports whether the source is files that probably have a CRD.
    pub(crate) fn mentions_crds(&self) -> bool {
        let Self::Files { files, .. } = self else { return false };
        files.iter().any(|file| memmem::find(&file.content, b"CustomResourceDefinition").is_some())
    }
}

/// A chart, which is fetched when it is first needed.
#[derive(Clone, Default)]
pub(crate) struct ChartSource {
    reference: PathBuf,
    pub(crate) options: ChartOptions,
    values: Values,
    /// Clones share the fetched chart, so that a chart that is rendered again has the same version.
    fetched: Arc<OnceCell<Arc<Chart>>>,
    /// Shared by the charts of a project.
    pub(crate) indexes: Option<Arc<Indexes>>,
    /// The value of `--helm`.
    pub(crate) helm: Option<PathBuf>,
    pub(crate) from_helm: FromHelm,
    /// Whether the chart's version becomes that of the deployment.
    pub(crate) gives_version: bool,
    /// By cluster, the APIs that other deployments will have added when this one runs.
    pub(crate) provided_apis: HashMap<String, BTreeSet<Api>>,
}

impl ChartSource {
    pub(crate) fn new(reference: &Path, options: ChartOptions, values: Values) -> Self {
        Self { reference: reference.to_owned(), options, values, ..Self::default() }
    }

    pub(crate) async fn fetch(&self) -> Result<Arc<Chart>, ReadError> {
        self.fetched.get_or_try_init(|| self.fetch_uncached()).await.cloned()
    }

    async fn fetch_uncached(&self) -> Result<Arc<Chart>, ReadError> {
        let helm = Helm::new(self.helm.as_deref());
        chart::fetch(
            helm,
            &self.reference,
            &self.options,
            self.values.clone(),
            self.indexes.as_deref(),
        )
        .await
        .map(Arc::new)
    }

    pub(crate) fn digest_of_reference(&self) -> Digest {
        let ChartOptions { repo, version, devel, skip_crds, .. } = &self.options;
        let ChartOptions { post_renderer, post_renderer_args, .. } = &self.options;
        let reference = &self.reference;
        digest::of([format!(
            "{reference:?} {repo:?} {version:?} {devel} {skip_crds} {post_renderer:?} \
             {post_renderer_args:?}"
        )])
    }

    pub(crate) fn apis_provided_on(&self, cluster: &str) -> BTreeSet<Api> {
        self.provided_apis.get(cluster).cloned().unwrap_or_default()
    }
}

impl ClusterGroup {
    pub(crate) fn digest(&self) -> Digest {
        let files = digest::of(self.files.iter().map(|file| &file.content));
        let values = values::digest(self.overrides.iter());
        digest::of([digest::of(&self.clusters), files, values, self.changes.unwrap_or_default()])
    }
}

/// Reads files and folders, downloads URLs, and decrypts what is encrypted.
pub(crate) async fn read_manifests(
    paths: Vec<PathBuf>,
    tls: &TlsOptions,
    sops: &mut Sops<'_>,
) -> Result<Vec<v1::File>, ReadError> {
    let (urls, paths): (Vec<_>, Vec<_>) =
        paths.into_iter().partition(|path| download::url_in(path).is_some());
    let read = tokio::task::spawn_blocking(move || files::read(&paths));
    let mut files = read.await.map_err(|error| ReadError::System(error.into()))??;
    for url in urls {
        files.push(files::file_or_url(&url, tls).await?);
    }

    for file in &mut files {
        file.content = sops.plain(&file.name, file.content.clone()).await?;
    }
    Ok(files)
}
