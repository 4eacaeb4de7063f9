//! Renders a chart for one cluster, with the values and the revision that follow from the
//! deployment's history there.

use prost::Message as _;
use switchyard_proto::v1::{self, File, Operation, PlanRequest};

use super::{
    calls::Calls,
    history::{self, DeploymentHistory, InstallStage, Last},
    kept_rendering::{self, Trust},
};
use crate::{
    client::{
        plan::{self, with_files},
        run::Method,
    },
    digest::{self, Digest},
    error::{Exit, Result},
    input::chart::{
        Chart, ChartCluster, Dependence, Manifests, Release, Rendering, WithCrds, fingerprint,
        output, release,
    },
    view::{changes::MergedChanges, run::Run},
};

/// The work for one cluster.
pub(super) struct ClusterRenderer<'a> {
    pub(super) calls: Calls<'a>,
    pub(super) chart: &'a Chart,
    pub(super) request: &'a PlanRequest,
    pub(super) cluster: &'a ChartCluster,
    pub(super) history: &'a DeploymentHistory,
    /// The digest of the patches and images of a project.
    pub(super) changes: Option<Digest>,
}

/// Returns the digest of what a chart deploys. Patches count, so that a Job that is named after the
/// revision gets another name with them.
pub(super) fn output_digest(templates: &[File], request: &PlanRequest) -> Vec<u8> {
    let patches = request.patches.iter().map(|patch| patch.content.to_vec());
    let images = request.images.iter().map(v1::Image::encode_to_vec);
    digest::of([output::digest(templates).to_vec()].into_iter().chain(patches).chain(images))
        .to_vec()
}

pub(super) fn on_cluster(all: &PlanRequest, files: &[File], cluster: &str) -> PlanRequest {
    switchyard_planner::convert::on_clusters(
        &with_files(all, files.to_vec()),
        vec![cluster.to_owned()],
    )
}

/// Reports whether a comparison has found an object that belongs to no deployment and no release.
fn is_unowned(result: &v1::TargetResult) -> bool {
    matches!(result.standing(), v1::Standing::AsAsked | v1::Standing::Differs)
        && result.shared_with.is_empty()
        && result.would_fail.as_ref().is_none_or(|failure| failure.reason != "NOT_OURS")
}

impl ClusterRenderer<'_> {
    /// Like [`Self::render`], for a chart that renders the same whenever its input is the same.
    /// helm runs only if the last revision has another input. `template` is not started otherwise.
    pub(super) async fn render_or_recall(
        &self,
        release: &mut Release,
        dependence: Dependence,
        template: impl Future<Output = Result<Option<Manifests>>>,
    ) -> Result<(Vec<File>, v1::RenderedChart)> {
        let fingerprint = self.fingerprint(release, dependence).await;
        if let (Some(last), Some(fingerprint)) = (self.in_place(), fingerprint)
            && let Some(files) = kept_rendering::files(last, fingerprint)
            && self.is_trusted(release, &files).await?
        {
            return Ok((files, last.clone()));
        }

        let input_digest = self.input_digest(release).await;
        let may_be_unchanged =
            self.in_place().is_some_and(|last| last.input_digest == input_digest);
        let template = if may_be_unchanged { template.await? } else { None };

        // If the revision may hide in the output, only a second rendering shows that it does not.
        let is_repeatable = !dependence.may_hide_revision
            || self.repeated_by(release, template.as_ref()).await.is_some();
        let (files, mut record) = self.render(release, template).await?;
        if is_repeatable && let Some(before) = fingerprint {
            // If the chart or the cluster has changed meanwhile, it is not known which state helm
            // saw.
            let (has_same_files, after) =
                tokio::join!(self.chart.has_same_files(), self.fingerprint(release, dependence));
            if has_same_files && after == Some(before) {
                kept_rendering::keep(&mut record, before, &files);
            }
        }
        Ok((files, record))
    }

    /// Returns the digest of all that a rendering follows from; `None` if something cannot be found
    /// out.
    async fn fingerprint(&self, release: &Release, dependence: Dependence) -> Option<Digest> {
        let (of_chart, of_cluster) = tokio::join!(
            self.chart.fingerprint(release, dependence),
            self.fingerprint_of_cluster(release.context.as_deref()?, dependence)
        );
        // With other patches and images, the chart may get another revision.
        let changes = self.output_digest(&[]);
        Some(digest::of([kept_rendering::FORMAT.as_bytes(), &of_chart?, &of_cluster?, &changes]))
    }

    async fn fingerprint_of_cluster(
        &self,
        context: &str,
        dependence: Dependence,
    ) -> Option<Digest> {
        if !dependence.on_version && !dependence.on_apis {
            return Some(Digest::default());
        }

        match self.cluster {
            ChartCluster::Described(described) => {
                fingerprint::of_cluster(&described.response, dependence)
            }
            ChartCluster::Direct(_) => {
                let response = self.calls.executor.describe(context).await.ok()?;
                fingerprint::of_cluster(&response, dependence)
            }
        }
    }

    /// Returns the files, and what a revision keeps of them. `template` is the release rendered as
    /// revision 1, if that has been done already.
    pub(super) async fn render(
        &self,
        release: &mut Release,
        template: Option<Manifests>,
    ) -> Result<(Vec<File>, v1::RenderedChart)> {
        // Most runs change nothing, and then one call of helm is enough.
        if let Some(last) = self.repeated_by(release, template.as_ref()).await {
            let mut record = last.clone();
            kept_rendering::forget(&mut record);
            return Ok((template.unwrap_or_default().into_files(), record));
        }

        let (crds, mut revision, mut rendering) =
            self.with_crds(release, template.map(|template| template.crds)).await?;
        if self.history.stage == InstallStage::Nothing
            && self.has_unowned_workload(release, &rendering.templates).await?
        {
            release.is_upgrade = true;
            (_, revision, rendering) = self.with_crds(release, Some(crds.clone())).await?;
        }

        let Rendering { templates, values, notes } = rendering;
        let contents = self.chart.contents().await;
        let record = v1::RenderedChart {
            name: contents.name.clone(),
            version: contents.version.clone(),
            values,
            notes,
            revision,
            input_digest: self.input_digest(release).await.to_vec(),
            output_digest: self.output_digest(&templates),
            ..v1::RenderedChart::default()
        };
        Ok((Manifests { crds, templates }.into_files(), record))
    }

    /// Reports whether files that the cluster has kept may stand for a rendering.
    async fn is_trusted(&self, release: &Release, files: &[File]) -> Result<bool> {
        let context = release.context.as_deref().unwrap_or_default();
        let files = &self.chart.without_own_crds(files).await;
        if files.is_empty() {
            return Ok(false);
        }

        let request = on_cluster(self.request, files, context);
        let Ok(plan) = plan::plan(self.calls.planner, request).await else { return Ok(false) };

        match kept_rendering::trust(&plan.steps, &release.namespace) {
            Trust::Always => Ok(true),
            Trust::IfUnchanged if self.request.operation() == Operation::Deploy => {
                self.cluster_has(release, files).await
            }
            Trust::IfUnchanged | Trust::Never => Ok(false),
        }
    }

    /// Returns the chart of the last revision, if `template` has its values and its objects.
    async fn repeated_by(
        &self,
        release: &Release,
        template: Option<&Manifests>,
    ) -> Option<&v1::RenderedChart> {
        let last = self.in_place()?;
        let templates = &template?.templates;
        let is_repeated = last.input_digest == self.input_digest(release).await
            && last.output_digest == self.output_digest(templates);
        is_repeated.then_some(last)
    }

    /// Reports whether a workload of the chart exists and has no owner, as after
    /// `helm template | kubectl apply`.
    async fn has_unowned_workload(
        &self,
        Release { namespace, context, .. }: &Release,
        templates: &[File],
    ) -> Result<bool> {
        if let ChartCluster::Direct(client) = self.cluster {
            return Ok(release::has_unowned_workload(client, namespace, templates).await);
        }

        let workloads = release::workloads(templates, namespace);
        let files = workloads.iter().enumerate().map(|(position, workload)| File {
            name: format!("workload-{position}.json"),
            content: workload.bare_manifest().to_string().into(),
            ..File::default()
        });
        let mut request = PlanRequest {
            clusters: Vec::from_iter(context.clone()),
            strict: false,
            ..with_files(&history::search_of(self.request), files.collect())
        };
        request.options.get_or_insert_default().set_prune(v1::Prune::Never);
        // The plan of the chart reports any problem, with the name of its template.
        if workloads.is_empty() || plan::plan(self.calls.planner, request.clone()).await.is_err() {
            return Ok(false);
        }

        let events = self.calls.events(&request, Vec::new(), Method::Compare).await?;
        Ok(Run::read(&[], &events).results().any(is_unowned))
    }

    /// Returns the chart of the last revision, unless a run has failed since. After a failure, the
    /// chart's Jobs have to run again under new names.
    fn in_place(&self) -> Option<&v1::RenderedChart> {
        if let Last::Known { chart, is_in_place: true, .. } = &self.history.last {
            Some(chart)
        } else {
            None
        }
    }

    fn output_digest(&self, templates: &[File]) -> Vec<u8> {
        let of_chart = output_digest(templates, self.request);
        match self.changes {
            Some(changes) => digest::of([&of_chart[..], &changes]).to_vec(),
            None => of_chart,
        }
    }

    async fn input_digest(&self, release: &Release) -> Digest {
        let contents = self.chart.contents().await;
        digest::of([
            contents.name.as_bytes(),
            contents.version.as_bytes(),
            &self.chart.digest_of_values(release),
        ])
    }

    /// Returns the files of the `crds` folders, and the number and the rendering of the revision.
    /// `known_crds` are those files, if the caller has them already.
    async fn with_crds(
        &self,
        release: &Release,
        known_crds: Option<Vec<File>>,
    ) -> Result<(Vec<File>, u32, Rendering)> {
        let chart = self.chart;
        let mut cluster = chart.with_crds(self.cluster, release, known_crds.as_deref()).await?;
        let crds = match known_crds {
            Some(crds) => crds,
            None if !chart.has_crds().await => Vec::new(),
            None => {
                let (template, rendered) = tokio::join!(
                    chart.template(release, cluster.as_ref()),
                    self.revision(release, cluster.as_ref())
                );
                let crds = template?.crds;
                // The values may have turned off a subchart whose CRDs the templates have seen.
                if cluster.as_ref().is_none_or(|cluster| cluster.has_only(&crds)) {
                    return rendered.map(|(revision, rendering)| (crds, revision, rendering));
                }
                cluster = chart.with_crds(self.cluster, release, Some(&crds)).await?;
                crds
            }
        };

        let (revision, rendering) = self.revision(release, cluster.as_ref()).await?;
        Ok((crds, revision, rendering))
    }

    /// Renders the next revision if anything changes, and else the current one.
    async fn revision(
        &self,
        release: &Release,
        cluster: Option<&WithCrds>,
    ) -> Result<(u32, Rendering)> {
        let Self { chart, history, request, .. } = self;
        if !release.is_upgrade {
            return self.render_as(1, release, cluster).await;
        }

        let next = history.next_revision.max(1);
        // Earlier releases of Switchyard have rendered every revision as the first.
        let current =
            if let Last::Known { chart, .. } = &history.last { chart.revision.max(1) } else { 1 };
        if request.operation() != Operation::Deploy {
            return self.render_as(current, release, cluster).await;
        }

        let may_be_unchanged =
            self.in_place().is_some() || matches!(history.last, Last::WithoutChart);
        if may_be_unchanged && chart.may_use_revision(release).await {
            let as_current = self.render_as(current, release, cluster).await;
            if let Ok((_, rendering)) = &as_current
                && self.is_unchanged(release, &rendering.templates).await?
            {
                return as_current;
            }
        }

        self.render_as(next, release, cluster).await
    }

    async fn render_as(
        &self,
        revision: u32,
        release: &Release,
        cluster: Option<&WithCrds>,
    ) -> Result<(u32, Rendering)> {
        Ok((revision, self.chart.render(release, revision, cluster).await?))
    }

    async fn is_unchanged(&self, release: &Release, templates: &[File]) -> Result<bool> {
        if let Some(last) = self.in_place() {
            return Ok(last.output_digest == self.output_digest(templates));
        }
        self.cluster_has(release, templates).await
    }

    /// Reports whether deploying these files would change no object.
    async fn cluster_has(&self, release: &Release, files: &[File]) -> Result<bool> {
        let mut request =
            on_cluster(self.request, files, release.context.as_deref().unwrap_or_default());
        request.options.get_or_insert_default().set_prune(v1::Prune::Never);
        let events = self.calls.events(&request, Vec::new(), Method::Compare).await?;
        Ok(MergedChanges::of(&Run::read(&[], &events)).exit() == Exit::Done)
    }
}
