//! Turns a chart and the facts about a cluster into the files and the source of a plan.

use std::sync::Arc;

use switchyard_proto::v1::{
    ChartFacts, ChartLookup, File, InstallStage, KnownRun, PlanRequest, PlanSource,
};
use switchyard_service::digest::Digest;

use super::{
    earlier_values::{self, ValueChoice},
    error::Error,
    history::DeploymentHistory,
    kept_rendering,
    lookups::Lookups,
    renderer::{Chart, HelmRunner, Release},
    revision::{RevisionRenderer, Services, deploys},
    takeover,
};
use crate::convert::group_sources;

/// Whether a Helm release is taken over.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FromHelm {
    /// No.
    #[default]
    No,
    /// The cluster must have the release, or the deployment that has replaced it.
    Required,
    /// Only some charts of a project may have a release.
    IfPresent,
}

/// What a request asks for on one cluster.
pub struct ClusterRequest<'a> {
    /// The request for all clusters, without its design.
    pub request: &'a PlanRequest,
    /// The release on this cluster.
    pub release: Release,
    /// Which values the release gets.
    pub values: ValueChoice,
    /// Whether a Helm release is taken over.
    pub from_helm: FromHelm,
    /// The values that were encrypted in the request's files.
    pub secret_values: &'a [String],
    /// The digest of the patches and images of a project.
    pub changes: Option<Digest>,
}

/// A chart as it is deployed to one cluster.
pub struct ClusterRendering {
    /// The manifests and the hooks.
    pub files: Vec<File>,
    /// What the executor gets beside the plan.
    pub source: PlanSource,
}

/// The result of rendering a chart with the facts at hand.
pub struct Attempt<E> {
    /// It holds only if all of `open_lookups` find nothing.
    pub result: Result<ClusterRendering, E>,
    /// The calls of `lookup` that the facts do not answer.
    pub open_lookups: Vec<ChartLookup>,
    /// The secret values among the values that are kept from the last revision.
    pub kept_secrets: Vec<String>,
}

impl<H: HelmRunner> Chart<H> {
    /// Renders the chart for the cluster of `facts`.
    pub async fn render_for<S: Services<H>>(
        &self,
        wanted: &ClusterRequest<'_>,
        facts: &ChartFacts,
        services: &S,
    ) -> Attempt<S::Error> {
        let lookups = &Arc::new(Lookups::new(&facts.lookups));
        let history = &DeploymentHistory::of(facts);
        let ClusterRequest { request, changes, .. } = *wanted;
        let renderer =
            RevisionRenderer { chart: self, services, request, facts, lookups, history, changes };

        let mut kept_secrets = Vec::new();
        let result = renderer.render_source(wanted, &mut kept_secrets).await;
        Attempt { result, open_lookups: lookups.open(), kept_secrets }
    }
}

impl<H: HelmRunner, S: Services<H>> RevisionRenderer<'_, H, S> {
    async fn render_source(
        &self,
        wanted: &ClusterRequest<'_>,
        kept_secrets: &mut Vec<String>,
    ) -> Result<ClusterRendering, S::Error> {
        let Self { chart, history, request, facts, .. } = *self;
        let cluster = &facts.cluster;
        let mut release = wanted.release.clone();
        release.is_upgrade = history.stage == InstallStage::Installed;
        if wanted.from_helm == FromHelm::Required && !release.is_upgrade {
            return Err(Error::no_release(cluster, &release.namespace, &release.name).into());
        }

        let kept = earlier_values::kept(history, wanted.values, deploys(request))
            .map_err(|why| Error::unknown_values(cluster, &release.name, why))?;
        if let Some((values, last)) = kept {
            release.reused = chart.values().reuse(values, &last.integer_keys, &release.overrides);
            *kept_secrets = history.secrets_in(values);
            kept_secrets.retain(|secret| !wanted.secret_values.contains(secret));
        }

        let (files, mut record) = self.render_or_recall(&mut release).await?;
        record.omitted_values.clear();
        record.lookups = self.lookups.of_chart();
        record.integer_keys = chart.values().integer_keys(&release.reused);
        let has_own_values = kept.is_some() || wanted.values.has_values;
        record.has_own_values =
            (!record.values.is_empty() && !wanted.values.is_of_project).then_some(has_own_values);

        let known_run = |run_id| KnownRun { cluster: cluster.clone(), run_id };
        let mut source = PlanSource {
            known_runs: Vec::from_iter(facts.last_run_id.clone().map(known_run)),
            clusters: vec![cluster.clone()],
            chart: Some(record),
            secret_values: [wanted.secret_values, kept_secrets].concat(),
            is_install: Some(!release.is_upgrade),
            ..PlanSource::default()
        };
        if let Some(of_helm) = &facts.release
            && let Some(current) = of_helm.revisions.first()
        {
            let helm_release = files.iter().any(|file| file.helm_release);
            let replaced = source.replaces.insert(takeover::describe(of_helm, &release.namespace));
            let as_written = takeover::request(current, request, cluster, helm_release);
            replaced.plan = self.services.plan(as_written).await?;
        }
        Ok(ClusterRendering { files, source })
    }
}

/// Returns the sources of a plan, from the source of each cluster. Clusters with equal sources
/// share one entry.
pub fn sources(of_clusters: impl IntoIterator<Item = PlanSource>) -> Vec<PlanSource> {
    let by_cluster = of_clusters.into_iter().map(|mut source| {
        let cluster = std::mem::take(&mut source.clusters).concat();
        (cluster, source)
    });

    let mut sources = group_sources(by_cluster.collect());
    kept_rendering::limit(&mut sources);
    sources
}
