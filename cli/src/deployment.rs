//! A deployment as its user describes it, and the request for the planner that follows from it.
//!
//! A subcommand makes a [`Deployment`] of its flags, and the deployment is turned into [`Inputs`].
//! A project makes the inputs from its file. What differs between manifests, a chart and a mere
//! name is decided here and in [`origin`].

mod calls;
mod chart;
mod files;
pub(crate) mod fleet;
mod from_helm;
mod history;
mod kept_rendering;
pub(crate) mod origin;
mod own_context;
pub(crate) mod patches;
mod problems;
mod rendering;
mod request;

use std::{
    collections::{BTreeSet, HashMap},
    path::{Path, PathBuf},
    sync::Arc,
};

use prost::Message as _;
use switchyard_proto::v1::{self, PlanRequest};
use tokio::sync::OnceCell;

pub(crate) use self::{
    calls::Calls,
    from_helm::refuse_releases,
    problems::{originals, show_problems},
};
use self::{
    files::OfClusters,
    fleet::{ClusterValueFiles, Fleet},
    origin::Origin,
    request::PlannerRequest,
};
use crate::{
    args,
    chart::{
        Chart, Helm, Indexes, Release,
        output::Api,
        values::{self, Argument},
    },
    connect::{self, Planner},
    digest::{self, Digest},
    download,
    error::Error,
    input, kustomize,
    plan::{self, Plan, Refusal},
    render::Screen,
    sops::Sops,
};

/// Stands in for name, namespace and cluster where nothing is deployed.
pub(crate) const PLACEHOLDER: &str = "default";

pub(crate) struct Deployment<'a> {
    pub(crate) source: DeploymentSource,
    pub(crate) fleet: Option<Fleet<'a>>,
    /// Name, clusters, operation and options, without the files of the source.
    pub(crate) request: PlanRequest,
    /// The decrypter, which holds the secret values of the source and the patches.
    pub(crate) sops: Sops<'a>,
}

/// A deployment whose files have been read and decrypted.
#[derive(Clone)]
pub(crate) struct Inputs {
    pub(crate) source: DeploymentSource,
    /// The request, without the files of the source.
    pub(crate) request: PlanRequest,
    pub(crate) groups: Vec<ClusterGroup>,
}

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

/// A chart, which is fetched when it is first needed.
#[derive(Clone, Default)]
pub(crate) struct ChartSource {
    reference: PathBuf,
    flags: args::ChartArgs,
    values: values::Values,
    /// Clones share the fetched chart, so that a chart that is rendered again has the same version.
    fetched: Arc<OnceCell<Arc<Chart>>>,
    /// Shared by the charts of a project.
    pub(crate) indexes: Option<Arc<Indexes>>,
    /// The values of `--helm` and `--kubeconfig`.
    pub(crate) helm: Option<PathBuf>,
    pub(crate) kubeconfig: Option<PathBuf>,
    pub(crate) from_helm: FromHelm,
    /// Whether the user is asked to approve a preview.
    pub(crate) asks: bool,
    /// Whether the chart's version becomes that of the deployment.
    pub(crate) gives_version: bool,
    /// By cluster, the APIs that other deployments will have added when this one runs.
    pub(crate) provided_apis: HashMap<String, BTreeSet<Api>>,
    /// What the clusters record of the deployment, if the records have been read already.
    pub(crate) records: Option<Vec<v1::ListDeploymentsResponse>>,
}

/// Whether a release of Helm is taken over.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum FromHelm {
    #[default]
    No,
    Required,
    /// Only some charts of a project may have one.
    IfPresent,
}

impl ChartSource {
    /// Returns `None` if the input names no chart.
    pub(crate) async fn named(
        input: &args::Input,
        sops: &mut Sops<'_>,
    ) -> Result<Option<Box<Self>>, Error> {
        let Some(reference) = crate::chart::named(input)? else { return Ok(None) };
        let values = values::Values::read(&input.chart, sops).await?;
        Ok(Some(Box::new(Self { values, ..Self::without_values(reference, input.chart.clone()) })))
    }

    pub(crate) fn without_values(reference: &Path, flags: args::ChartArgs) -> Self {
        Self { reference: reference.to_owned(), flags, ..Self::default() }
    }

    pub(crate) async fn fetch(&self) -> Result<Arc<Chart>, Error> {
        self.fetched.get_or_try_init(|| self.fetch_uncached()).await.cloned()
    }

    async fn fetch_uncached(&self) -> Result<Arc<Chart>, Error> {
        let helm =
            Helm::new(self.helm.as_deref(), connect::find_kubeconfig(self.kubeconfig.as_deref())?);
        Chart::fetch(
            helm,
            &self.reference,
            &self.flags,
            self.values.clone(),
            self.indexes.as_deref(),
        )
        .await
        .map(Arc::new)
    }

    fn digest_of_reference(&self) -> Digest {
        let args::ChartArgs { repo, version, devel, skip_crds, .. } = &self.flags;
        let args::ChartArgs { post_renderer, post_renderer_args, .. } = &self.flags;
        let reference = &self.reference;
        digest::of([format!(
            "{reference:?} {repo:?} {version:?} {devel} {skip_crds} {post_renderer:?} \
             {post_renderer_args:?}"
        )])
    }

    fn apis_provided_on(&self, cluster: &str) -> BTreeSet<Api> {
        self.provided_apis.get(cluster).cloned().unwrap_or_default()
    }
}

impl DeploymentSource {
    /// Reads the files of the input, downloads its URLs, and builds its kustomize folders.
    pub(crate) async fn files(input: &args::Input, sops: &mut Sops<'_>) -> Result<Self, Error> {
        if input.is_empty() {
            let advice = "name the input with -f FILE, -f FOLDER, -f -, -k FOLDER or --chart CHART";
            return Err(Error::Usage(advice.into()));
        }

        let (folders, paths): (Vec<_>, Vec<_>) =
            input.files.iter().cloned().partition(|path| kustomize::is_kustomization(path));
        let mut files = read_manifests(paths, &input.chart.tls, sops).await?;
        let namespace_setting =
            if files.is_empty() && input.namespace.is_some() { Some("--namespace") } else { None };

        for folder in folders.iter().chain(&input.kustomize) {
            files.push(kustomize::build(folder, sops).await?);
        }
        Ok(Self::Files { files, namespace_setting })
    }
}

/// Reads files and folders, downloads URLs, and decrypts what is encrypted.
pub(crate) async fn read_manifests(
    paths: Vec<PathBuf>,
    tls: &args::Tls,
    sops: &mut Sops<'_>,
) -> Result<Vec<v1::File>, Error> {
    let (urls, paths): (Vec<_>, Vec<_>) =
        paths.into_iter().partition(|path| download::url_in(path).is_some());
    let read = tokio::task::spawn_blocking(move || input::read(&paths));
    let mut files = read.await.map_err(|error| Error::System(error.into()))??;
    for url in urls {
        files.push(input::file_or_url(&url, tls).await?);
    }

    for file in &mut files {
        file.content = sops.plain(&file.name, file.content.clone()).await?;
    }
    Ok(files)
}

impl Deployment<'_> {
    /// Returns what the deployment's run is planned from.
    pub(crate) async fn origin(self, calls: Calls<'_>) -> Result<Origin<'_>, Error> {
        self.inputs().await?.origin(calls).await
    }

    /// Returns the digest of all but the source: the name, the clusters, the options and the fleet.
    pub(crate) fn digest_of_settings(&self) -> Digest {
        let fleet = self.fleet.as_ref().map(Fleet::digest).unwrap_or_default();
        digest::of([&self.request.encode_to_vec()[..], &fleet])
    }

    /// Plans without a kubeconfig, and without the name that manifests need for a deployment.
    pub(crate) async fn plan_without_clusters(
        self,
        planner: &Planner,
        offline: &args::Offline,
        is_json: bool,
        screen: &Screen,
    ) -> Result<Plan, Error> {
        let PlannerRequest { message: mut request, sources, .. } =
            self.inputs().await?.rendered_offline(planner, offline).await?;

        let mut planned = plan::plan(planner, request.clone()).await;
        if let Err(Refusal::Problems(problems)) = &planned
            && problems.iter().any(|problem| problem.code == "DESIGN_NAME_MISSING")
        {
            request.name = PLACEHOLDER.into();
            planned = plan::plan(planner, request.clone()).await;
        }

        Ok(Plan { sources, ..problems::show_findings(planned, &request, is_json, screen)? })
    }

    /// Adds the fleet to the request, and groups the fleet's clusters by the values that they give
    /// a chart.
    async fn inputs(self) -> Result<Inputs, Error> {
        let Self { source, fleet, request, mut sops } = self;
        let common = sops.take_secret_values();
        let Some(fleet) = fleet else {
            let all = ClusterGroup {
                clusters: request.clusters.clone(),
                secret_values: common,
                ..ClusterGroup::default()
            };
            return Ok(Inputs { source, request, groups: vec![all] });
        };

        let mut groups = Vec::new();
        for ClusterValueFiles { clusters, files } in fleet.values(&request.clusters)? {
            let mut overrides = Vec::new();
            // Only a chart needs the values. Reading them for a deployment by name would ask for a
            // decryption key needlessly.
            for path in
                if matches!(source, DeploymentSource::Chart(_)) { files } else { Vec::new() }
            {
                overrides.push(Argument::read(&path, &args::Tls::default(), &mut sops).await?);
            }
            let secret_values = [common.clone(), sops.take_secret_values()].concat();
            groups.push(ClusterGroup {
                clusters,
                overrides,
                secret_values,
                ..ClusterGroup::default()
            });
        }

        Ok(Inputs {
            source,
            request: PlanRequest { fleet: Some(fleet.input()), one_plan: true, ..request },
            groups,
        })
    }
}

impl Inputs {
    /// Returns what the deployment's run is planned from.
    pub(crate) async fn origin(self, calls: Calls<'_>) -> Result<Origin<'_>, Error> {
        let request = self.request_with_files(calls.planner);
        Ok(match &self.source {
            DeploymentSource::Files { .. } => Origin::Files(request),
            DeploymentSource::Name => Origin::Name(request),
            DeploymentSource::Chart(source) => {
                let fetched = source.fetch().await?;
                let (request, rendered) =
                    Box::pin(chart::request(calls, fetched, source, request, &self.groups)).await?;
                Origin::Chart(request, Box::new(rendered))
            }
        })
    }

    /// Returns the origin without contacting a cluster, for a plan that is only shown.
    pub(crate) async fn offline_origin<'a>(
        self,
        planner: &'a Planner,
        offline: &args::Offline,
    ) -> Result<Origin<'a>, Error> {
        self.rendered_offline(planner, offline).await.map(Origin::Files)
    }

    /// Leaves out the clusters that are not among `clusters`.
    pub(crate) fn narrow(&mut self, clusters: &[String]) {
        self.request.clusters.retain(|cluster| clusters.contains(cluster));
        for group in &mut self.groups {
            group.clusters.retain(|cluster| clusters.contains(cluster));
        }
        self.groups.retain(|group| !group.clusters.is_empty());
    }

    /// Returns the digest of all but a chart and the paths of the files.
    pub(crate) fn digest(&self) -> Digest {
        let request = digest::of([self.request.encode_to_vec()]);
        digest::of([request].into_iter().chain(self.groups.iter().map(ClusterGroup::digest)))
    }

    /// Returns for each cluster the digest of all from which its objects are made. A chart counts
    /// by its name.
    pub(crate) fn digests_by_cluster(&self) -> Vec<(String, Digest)> {
        let chart = match &self.source {
            DeploymentSource::Chart(chart) => chart.digest_of_reference(),
            DeploymentSource::Files { .. } | DeploymentSource::Name => Digest::default(),
        };

        let mut digests = Vec::new();
        for group in &self.groups {
            let without_clusters = ClusterGroup { clusters: Vec::new(), ..group.clone() };
            let digest = digest::of([chart, without_clusters.digest()]);
            digests.extend(group.clusters.iter().map(|cluster| (cluster.clone(), digest)));
        }
        digests
    }

    /// Returns the request with the files of the source, unless that is a chart.
    fn request_with_files<'a>(&self, planner: &'a Planner) -> PlannerRequest<'a> {
        let sources = sources_of_files(&self.groups);
        let mut request = PlannerRequest {
            planner,
            message: self.request.clone(),
            sources,
            namespace_setting: None,
        };

        if let DeploymentSource::Files { files, namespace_setting } = &self.source {
            let files_by_group = self.groups.iter().map(|group| OfClusters {
                clusters: group.clusters.clone(),
                files: [&files[..], &group.files].concat(),
            });
            request.message.design = Some(files::design(files_by_group.collect()));

            // Only a deployment checks the namespace setting, so that objects that an earlier
            // release has deployed in conflict with it can still be removed.
            let deploys = self.request.operation() == v1::Operation::Deploy;
            request.namespace_setting = if deploys { *namespace_setting } else { None };
        }
        request
    }

    async fn rendered_offline<'a>(
        self,
        planner: &'a Planner,
        offline: &args::Offline,
    ) -> Result<PlannerRequest<'a>, Error> {
        let mut request = self.request_with_files(planner);
        let DeploymentSource::Chart(mut source) = self.source else { return Ok(request) };
        source.helm.clone_from(&offline.helm);
        let chart = source.fetch().await?;

        let mut rendered = Vec::new();
        for ClusterGroup { clusters, overrides, .. } in self.groups {
            let provided_apis = source.apis_provided_on(&clusters[0]);
            let release =
                Release { provided_apis, ..release_without_cluster(&request.message, overrides) };
            let manifests = chart.render_offline(&release, offline).await?;
            rendered.push(OfClusters { clusters, files: manifests.into_files() });
        }

        request.message.design = Some(files::design(rendered));
        Ok(request)
    }
}

impl ClusterGroup {
    fn digest(&self) -> Digest {
        let files = digest::of(self.files.iter().map(|file| &file.content));
        let values = values::digest(self.overrides.iter());
        digest::of([digest::of(&self.clusters), files, values, self.changes.unwrap_or_default()])
    }
}

/// Returns the sources of a plan that has no chart. There are none unless something was encrypted.
fn sources_of_files(groups: &[ClusterGroup]) -> Vec<v1::PlanSource> {
    groups
        .iter()
        .filter(|group| !group.secret_values.is_empty())
        .map(|group| v1::PlanSource {
            clusters: group.clusters.clone(),
            secret_values: group.secret_values.clone(),
            ..v1::PlanSource::default()
        })
        .collect()
}

fn release_without_cluster(request: &PlanRequest, overrides: Vec<Argument>) -> Release {
    let name = or_placeholder(&request.name);
    let namespace = or_placeholder(plan::default_namespace(request));
    Release { name, namespace, overrides, ..Release::default() }
}

fn or_placeholder(text: &str) -> String {
    if text.is_empty() { PLACEHOLDER } else { text }.to_owned()
}
