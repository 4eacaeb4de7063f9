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
pub(crate) mod patches;
mod problems;

use std::path::PathBuf;

use prost::Message as _;
use switchyard_proto::v1::{self, PlanRequest};

pub(crate) use self::calls::Calls;
use self::{
    files::OfClusters,
    fleet::{Fleet, Values},
    origin::{Origin, Request},
};
use crate::{
    args,
    chart::{Chart, Release},
    connect::{self, Planner},
    digest::{self, Digest},
    error::Error,
    input, kustomize,
    plan::{self, Plan, Refusal, with_files},
    render::Screen,
};

/// Stands in for name, namespace and cluster where nothing is deployed.
pub(crate) const PLACEHOLDER: &str = "default";

pub(crate) struct Deployment<'a> {
    pub(crate) source: Source,
    pub(crate) fleet: Option<Fleet<'a>>,
    /// Name, clusters, operation and options, without the files of the source.
    pub(crate) request: PlanRequest,
}

/// Where the objects of a deployment come from.
pub(crate) enum Source {
    /// Manifests, a design, or what kustomize has built.
    Files(Vec<v1::File>),
    Chart(Box<ChartSource>),
    /// The clusters know the objects, for an undeploy or a test.
    Name,
}

/// A chart that has not been fetched yet.
pub(crate) struct ChartSource {
    reference: PathBuf,
    flags: args::Chart,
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
    pub(crate) fn named(input: &args::Input) -> Result<Option<Box<Self>>, Error> {
        let Some(reference) = crate::chart::named(input)? else { return Ok(None) };
        Ok(Some(Box::new(Self {
            reference: reference.to_owned(),
            flags: input.chart.clone(),
            helm: None,
            kubeconfig: None,
            from_helm: false,
            gives_version: false,
        })))
    }
}

impl Source {
    /// Reads the files of the input, and builds its kustomize folders.
    pub(crate) async fn files(input: &args::Input) -> Result<Self, Error> {
        if input.is_empty() {
            let advice = "name the input with -f FILE, -f FOLDER, -f -, -k FOLDER or --chart CHART";
            return Err(Error::Usage(advice.into()));
        }
        let (folders, paths): (Vec<_>, Vec<_>) =
            input.files.iter().cloned().partition(|path| kustomize::is_kustomization(path));
        let read = tokio::task::spawn_blocking(move || input::read(&paths));
        let mut files = read.await.map_err(|error| Error::System(error.into()))??;
        for folder in folders.iter().chain(&input.kustomize) {
            files.push(kustomize::build(folder).await?);
        }
        Ok(Self::Files(files))
    }
}

impl Deployment<'_> {
    /// Returns what the deployment's run is planned from.
    pub(crate) async fn origin(self, calls: Calls<'_>) -> Result<Origin<'_>, Error> {
        let planner = calls.planner;
        let (mut request, values) = self.with_fleet()?;
        Ok(match self.source {
            Source::Files(files) => Origin::Files(Request { planner, message: with_files(&request, files) }),
            Source::Name => Origin::Name(Request { planner, message: request }),
            Source::Chart(source) => {
                let kubeconfig = connect::find_kubeconfig(source.kubeconfig.as_deref())?;
                let fetched =
                    Chart::fetch(&source.reference, &source.flags, source.helm.as_deref(), kubeconfig).await?;
                if source.gives_version {
                    request.options.get_or_insert_default().app_version = fetched.version();
                }
                let (message, rendered) = chart::request(calls, fetched, &source, request, &values).await?;
                Origin::Chart(Request { planner, message }, Box::new(rendered))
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
        &self,
        planner: &Planner,
        is_json: bool,
        screen: &Screen,
    ) -> Result<Plan, Error> {
        let (mut request, values) = self.with_fleet()?;
        match &self.source {
            Source::Files(files) => request = with_files(&request, files.clone()),
            Source::Name => {}
            Source::Chart(source) => {
                let chart = Chart::fetch(&source.reference, &source.flags, None, None).await?;
                let mut rendered = Vec::new();
                for Values { clusters, files } in values {
                    let files = chart.render(&release_without_cluster(&request, files), screen).await?;
                    rendered.push(OfClusters { clusters, files });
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
        problems::show_findings(planned, &request, is_json, screen)
    }

    /// Returns the request with its fleet, and its clusters by the values that these give a chart.
    fn with_fleet(&self) -> Result<(PlanRequest, Vec<Values>), Error> {
        let request = self.request.clone();
        let Some(fleet) = &self.fleet else {
            let values = Values { clusters: request.clusters.clone(), files: Vec::new() };
            return Ok((request, vec![values]));
        };
        let values = fleet.values(&request.clusters)?;
        Ok((PlanRequest { fleet: Some(fleet.input()), one_plan: true, ..request }, values))
    }
}

fn release_without_cluster(request: &PlanRequest, overrides: Vec<PathBuf>) -> Release {
    let or_placeholder = |text: &str| if text.is_empty() { PLACEHOLDER } else { text }.to_owned();
    let name = or_placeholder(&request.name);
    let namespace = or_placeholder(plan::default_namespace(request));
    Release { name, namespace, overrides, ..Release::default() }
}
