//! A deployment as its user describes it, and the request for the planner that follows from it.
//!
//! The subcommands make a [`Deployment`] of their flags. What differs between manifests, a chart and a mere name is decided here
//! and in [`origin`].

mod calls;
mod chart;
mod files;
pub(crate) mod fleet;
mod from_helm;
pub(crate) mod origin;
mod past;
pub(crate) mod patches;
mod problems;
mod rendering;
mod request;

use std::path::PathBuf;

use prost::Message as _;
use switchyard_proto::v1::{self, PlanRequest};

pub(crate) use self::{calls::Calls, from_helm::refuse_releases};
use self::{
    files::OfClusters,
    fleet::{Fleet, Values},
    origin::Origin,
    request::Request,
};
use crate::{
    args,
    chart::{
        Chart, Helm, Release,
        values::{self, Argument},
    },
    connect::{self, Planner},
    digest::{self, Digest},
    download,
    error::Error,
    input, kustomize,
    plan::{self, Plan, Refusal, with_files},
    render::Screen,
    sops::Sops,
};

/// Stands in for name, namespace and cluster where nothing is deployed.
pub(crate) const PLACEHOLDER: &str = "default";

pub(crate) struct Deployment<'a> {
    pub(crate) source: Source,
    pub(crate) fleet: Option<Fleet<'a>>,
    /// Name, clusters, operation and options, without the files of the source.
    pub(crate) request: PlanRequest,
    /// Has decrypted the source and the patches.
    pub(crate) sops: Sops<'a>,
}

/// Clusters that get the same values for a chart.
struct Group {
    clusters: Vec<String>,
    overrides: Vec<Argument>,
    /// What was encrypted in their overrides, and in all that the clusters have in common.
    secret_values: Vec<String>,
}

/// Where the objects of a deployment come from.
pub(crate) enum Source {
    /// Manifests, a design, or what kustomize has built.
    Files {
        files: Vec<v1::File>,
        /// Whether kustomize has built all of them, and the user has named a namespace.
        must_use_namespace: bool,
    },
    Chart(Box<ChartSource>),
    /// The clusters know the objects, for an undeploy or a test.
    Name,
}

/// A chart that has not been fetched yet.
pub(crate) struct ChartSource {
    reference: PathBuf,
    flags: args::Chart,
    values: values::Values,
    /// The values of `--helm` and `--kubeconfig`.
    pub(crate) helm: Option<PathBuf>,
    pub(crate) kubeconfig: Option<PathBuf>,
    /// Whether a release of Helm is taken over.
    pub(crate) from_helm: bool,
    /// Whether the chart's version becomes that of the deployment.
    pub(crate) gives_version: bool,
}

impl ChartSource {
    /// Returns `None` if the input names no chart.
    pub(crate) async fn named(input: &args::Input, sops: &mut Sops<'_>) -> Result<Option<Box<Self>>, Error> {
        let Some(reference) = crate::chart::named(input)? else { return Ok(None) };
        Ok(Some(Box::new(Self {
            reference: reference.to_owned(),
            flags: input.chart.clone(),
            values: values::Values::read(&input.chart, sops).await?,
            helm: None,
            kubeconfig: None,
            from_helm: false,
            gives_version: false,
        })))
    }

    async fn fetch(&mut self, helm: Helm) -> Result<Chart, Error> {
        Chart::fetch(helm, &self.reference, &self.flags, std::mem::take(&mut self.values)).await
    }
}

impl Source {
    /// Reads the files of the input, downloads its URLs, and builds its kustomize folders.
    pub(crate) async fn files(input: &args::Input, sops: &mut Sops<'_>) -> Result<Self, Error> {
        if input.is_empty() {
            let advice = "name the input with -f FILE, -f FOLDER, -f -, -k FOLDER or --chart CHART";
            return Err(Error::Usage(advice.into()));
        }
        let (folders, paths): (Vec<_>, Vec<_>) =
            input.files.iter().cloned().partition(|path| kustomize::is_kustomization(path));
        let (urls, paths): (Vec<_>, Vec<_>) = paths.into_iter().partition(|path| download::url_in(path).is_some());
        let read = tokio::task::spawn_blocking(move || input::read(&paths));
        let mut files = read.await.map_err(|error| Error::System(error.into()))??;
        for url in urls {
            files.push(input::file_or_url(&url, &input.chart.tls).await?);
        }
        for file in &mut files {
            file.content = sops.plain(&file.name, file.content.clone()).await?;
        }
        let must_use_namespace = files.is_empty() && input.namespace.is_some();
        for folder in folders.iter().chain(&input.kustomize) {
            files.push(kustomize::build(folder, sops).await?);
        }
        Ok(Self::Files { files, must_use_namespace })
    }
}

impl Deployment<'_> {
    /// Returns what the deployment's run is planned from.
    pub(crate) async fn origin(mut self, calls: Calls<'_>) -> Result<Origin<'_>, Error> {
        let planner = calls.planner;
        let (message, groups) = self.with_fleet().await?;
        let sources = sources_of_files(&groups);
        let request = Request { planner, message, sources, must_use_namespace: false };
        Ok(match self.source {
            Source::Files { files, must_use_namespace } => Origin::Files(Request {
                message: with_files(&request.message, files),
                // What an earlier release has deployed like that can still be removed.
                must_use_namespace: must_use_namespace && request.message.operation() == v1::Operation::Deploy,
                ..request
            }),
            Source::Name => Origin::Name(request),
            Source::Chart(mut source) => {
                let kubeconfig = connect::find_kubeconfig(source.kubeconfig.as_deref())?;
                let helm = Helm::new(source.helm.as_deref(), kubeconfig);
                let fetched = source.fetch(helm).await?;
                let (request, rendered) = Box::pin(chart::request(calls, fetched, &source, request, &groups)).await?;
                Origin::Chart(request, Box::new(rendered))
            }
        })
    }

    /// Returns the digest of all but the source: the name, the clusters, the options and the fleet.
    pub(crate) fn digest_of_settings(&self) -> Digest {
        let fleet = self.fleet.as_ref().map(Fleet::digest).unwrap_or_default();
        digest::of([&self.request.encode_to_vec()[..], &fleet])
    }

    /// Plans without a kubeconfig, and without the name that manifests need for a deployment.
    pub(crate) async fn plan_without_clusters(
        mut self,
        planner: &Planner,
        offline: &args::Offline,
        is_json: bool,
        screen: &Screen,
    ) -> Result<Plan, Error> {
        let (mut request, groups) = self.with_fleet().await?;
        let sources = sources_of_files(&groups);
        match self.source {
            Source::Files { files, .. } => request = with_files(&request, files),
            Source::Name => {}
            Source::Chart(mut source) => {
                let chart = source.fetch(Helm::new(offline.helm.as_deref(), None)).await?;
                let mut rendered = Vec::new();
                for Group { clusters, overrides, .. } in groups {
                    let manifests =
                        chart.render_offline(&release_without_cluster(&request, overrides), offline).await?;
                    rendered.push(OfClusters { clusters, files: manifests.into_files() });
                }
                request.design = Some(files::design(rendered));
            }
        }
        let mut planned = plan::plan(planner, request.clone()).await;
        if let Err(Refusal::Problems(problems)) = &planned
            && problems.iter().any(|problem| problem.code == "DESIGN_NAME_MISSING")
        {
            request.name = PLACEHOLDER.into();
            planned = plan::plan(planner, request.clone()).await;
        }
        Ok(Plan { sources, ..problems::show_findings(planned, &request, is_json, screen)? })
    }

    /// Returns the request with its fleet, and its clusters by the values that these give a chart.
    async fn with_fleet(&mut self) -> Result<(PlanRequest, Vec<Group>), Error> {
        let request = self.request.clone();
        let common = self.sops.take_secret_values();
        let Some(fleet) = &self.fleet else {
            let all = Group { clusters: request.clusters.clone(), overrides: Vec::new(), secret_values: common };
            return Ok((request, vec![all]));
        };
        let mut groups = Vec::new();
        for Values { clusters, files } in fleet.values(&request.clusters)? {
            let mut overrides = Vec::new();
            // A deployment by its name has no chart, and so needs no key.
            for path in if matches!(self.source, Source::Chart(_)) { files } else { Vec::new() } {
                overrides.push(Argument::read(&path, &args::Tls::default(), &mut self.sops).await?);
            }
            let secret_values = [common.clone(), self.sops.take_secret_values()].concat();
            groups.push(Group { clusters, overrides, secret_values });
        }
        Ok((PlanRequest { fleet: Some(fleet.input()), one_plan: true, ..request }, groups))
    }
}

/// Returns the sources of a plan that has no chart. There are none unless something was encrypted.
fn sources_of_files(groups: &[Group]) -> Vec<v1::PlanSource> {
    let source = |group: &Group| v1::PlanSource {
        clusters: group.clusters.clone(),
        secret_values: group.secret_values.clone(),
        ..v1::PlanSource::default()
    };
    groups.iter().filter(|group| !group.secret_values.is_empty()).map(source).collect()
}

fn release_without_cluster(request: &PlanRequest, overrides: Vec<Argument>) -> Release {
    let or_placeholder = |text: &str| if text.is_empty() { PLACEHOLDER } else { text }.to_owned();
    let name = or_placeholder(&request.name);
    let namespace = or_placeholder(plan::default_namespace(request));
    Release { name, namespace, overrides, ..Release::default() }
}
