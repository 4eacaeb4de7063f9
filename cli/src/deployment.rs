//! A deployment as its user describes it, and the request for the planner that follows from it.
//!
//! A subcommand makes a [`Deployment`] of its flags, and the deployment is turned into [`Inputs`].
//! A project makes the inputs from its file. What differs between manifests, a chart and a mere
//! name is decided here and in [`origin`].

pub(crate) mod approval;
mod calls;
mod chart;
mod from_helm;
pub(crate) mod given;
pub(crate) mod origin;
pub(crate) mod patches;
mod problems;
mod request;
pub(crate) mod rollout;
pub(crate) mod session;
pub(crate) mod subcommand;

use prost::Message as _;
use switchyard_planner::{chart::Release, convert::design_of_groups};
use switchyard_proto::v1::{self, PlanRequest};
use switchyard_service::digest::{self, Digest};

pub(crate) use self::calls::Calls;
use self::{origin::Origin, request::PlannerRequest};
use crate::{
    args,
    client::{
        connect::Planner,
        plan::{self, Plan, Refusal},
    },
    error::Result,
    input::{
        chart::values,
        deployment_source::{ClusterGroup, DeploymentSource},
        download::TlsOptions,
        fleet::{ClusterValueFiles, Fleet},
        sops::Sops,
    },
    output::Screen,
};

/// Stands in for name, namespace and cluster where nothing is deployed.
pub(crate) const PLACEHOLDER: &str = "default";

pub(crate) struct Deployment<'a> {
    pub(crate) source: DeploymentSource,
    pub(crate) fleet: Option<Fleet>,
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

impl Deployment<'_> {
    /// Returns what the deployment's run is planned from.
    pub(crate) async fn origin(self, calls: Calls<'_>) -> Result<Origin<'_>> {
        self.inputs().await?.origin(calls).await
    }

    /// Returns the digest of all but the source: the name, the clusters, the options and the fleet.
    fn digest_of_settings(&self) -> Digest {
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
    ) -> Result<Plan> {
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
    async fn inputs(self) -> Result<Inputs> {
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
                overrides.push(values::read_file(&path, &TlsOptions::default(), &mut sops).await?);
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
            request: PlanRequest { fleet: Some(fleet.input()), ..request },
            groups,
        })
    }
}

impl Inputs {
    /// Returns what the deployment's run is planned from.
    pub(crate) async fn origin(self, calls: Calls<'_>) -> Result<Origin<'_>> {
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
    ) -> Result<Origin<'a>> {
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
    fn digest(&self) -> Digest {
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
            let files_by_group = self.groups.iter().map(|group| v1::FileGroup {
                clusters: group.clusters.clone(),
                files: [&files[..], &group.files].concat(),
            });
            request.message.design = Some(design_of_groups(files_by_group.collect()));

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
    ) -> Result<PlannerRequest<'a>> {
        let mut request = self.request_with_files(planner);
        let DeploymentSource::Chart(mut source) = self.source else { return Ok(request) };
        source.helm.clone_from(&offline.helm);
        let chart = source.fetch().await?;

        let mut rendered = Vec::new();
        for ClusterGroup { clusters, overrides, .. } in self.groups {
            let provided_apis = source.apis_provided_on(&clusters[0]);
            let name = or_placeholder(&request.message.name);
            let namespace = or_placeholder(plan::default_namespace(&request.message));
            let release = Release::new(name, namespace, overrides, provided_apis);

            let files = chart
                .render_offline(&release, offline.kube_version.as_deref(), &offline.api_versions)
                .await?;
            rendered.push(v1::FileGroup { clusters, files });
        }

        request.message.design = Some(design_of_groups(rendered));
        Ok(request)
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

fn or_placeholder(text: &str) -> &str {
    if text.is_empty() { PLACEHOLDER } else { text }
}
