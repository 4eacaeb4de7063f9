//! A deployment as its user describes it, and the requests for the planner that follow from it.
//!
//! The subcommands make a [`Deployment`] of their flags. What differs between manifests, a chart and a mere name is decided here
//! and in [`origin`].

mod calls;
mod chart;
pub(crate) mod fleet;
mod from_helm;
pub(crate) mod origin;
mod problems;

use std::{path::PathBuf, sync::Arc};

use prost::Message as _;
use switchyard_proto::v1::{self, PlanRequest};

pub(crate) use self::calls::Calls;
use self::{
    fleet::{Fleet, Variant},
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
    /// Returns what each run of the deployment is planned from. There are several if its clusters have different overrides, or if a
    /// chart renders differently for them.
    pub(crate) async fn origins<'a>(mut self, calls: Calls<'a>) -> Result<Vec<Origin<'a>>, Error> {
        let planner = calls.planner;
        let mut origins = Vec::new();
        match &self.source {
            Source::Files(files) => {
                for Variant { request, .. } in self.variants()? {
                    origins.push(Origin::Files(Request { planner, message: with_files(&request, files.clone()) }));
                }
            }
            Source::Name => {
                for Variant { request, .. } in self.variants()? {
                    origins.push(Origin::Name(Request { planner, message: request }));
                }
            }
            Source::Chart(source) => {
                let kubeconfig = connect::find_kubeconfig(source.kubeconfig.as_deref())?;
                let fetched =
                    Chart::fetch(&source.reference, &source.flags, source.helm.as_deref(), kubeconfig).await?;
                if source.gives_version {
                    self.request.options.get_or_insert_default().app_version = fetched.version();
                }
                let fetched = Arc::new(fetched);
                for variant in self.variants()? {
                    for (message, rendered) in chart::requests(calls, &fetched, source, variant).await? {
                        origins.push(Origin::Chart(Request { planner, message }, rendered));
                    }
                }
            }
        }
        Ok(origins)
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
    ) -> Result<Vec<Plan>, Error> {
        let chart = match &self.source {
            Source::Chart(source) => Some(Chart::fetch(&source.reference, &source.flags, None, None).await?),
            Source::Files(_) | Source::Name => None,
        };
        let mut plans = Vec::new();
        for Variant { request, values } in self.variants()? {
            let files = match (&chart, &self.source) {
                (Some(chart), _) => chart.render(&release_without_cluster(&request, values), screen).await?,
                (None, Source::Files(files)) => files.clone(),
                (None, Source::Chart(_) | Source::Name) => Vec::new(),
            };
            let mut request = with_files(&request, files);
            let mut planned = plan::plan(planner, request.clone()).await;
            if let Err(Refusal::Problems(problems)) = &planned
                && problems.iter().any(|problem| problem.code == "DESIGN_NAME_MISSING")
            {
                request.name = PLACEHOLDER.into();
                planned = plan::plan(planner, request.clone()).await;
            }
            plans.push(problems::show_findings(planned, &request, is_json, screen)?);
        }
        Ok(plans)
    }

    /// Returns a request for each group of clusters with the same overrides.
    fn variants(&self) -> Result<Vec<Variant>, Error> {
        match &self.fleet {
            Some(fleet) => fleet.split(self.request.clone()),
            None => Ok(vec![Variant { request: self.request.clone(), values: Vec::new() }]),
        }
    }
}

fn release_without_cluster(request: &PlanRequest, overrides: Vec<PathBuf>) -> Release {
    let or_placeholder = |text: &str| if text.is_empty() { PLACEHOLDER } else { text }.to_owned();
    let name = or_placeholder(&request.name);
    let namespace = or_placeholder(plan::default_namespace(request));
    Release { name, namespace, overrides, ..Release::default() }
}
