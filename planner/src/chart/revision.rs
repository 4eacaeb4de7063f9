//! Renders a chart for one cluster, as the revision that follows from the deployment's history
//! there.

use std::sync::Arc;

use prost::Message as _;
use serde_json::Value;
use switchyard_proto::v1::{
    self, ChartFacts, ChartLookup, EncodedPart, File, InstallStage, Operation, PlanRequest,
};
use switchyard_service::digest::{self, Digest};

use super::{
    dependence::Dependence,
    error::Error,
    fingerprint,
    history::{self, DeploymentHistory, Last},
    kept_rendering::{self, Trust},
    lookups::Lookups,
    output,
    renderer::{Chart, ClusterView, HelmRunner, Manifests, Release, Rendering},
    yaml,
};
use crate::convert::{on_clusters, with_files};

/// Number of workloads that are looked for before an install.
const MOST_WORKLOADS: usize = 100;

/// The calls of the services that rendering for a cluster needs.
pub trait Services<H: HelmRunner> {
    /// Why the chart cannot be rendered.
    type Error: From<H::Error> + From<Error>;

    /// Plans a request that has `encoded`.
    fn plan(
        &self,
        request: PlanRequest,
    ) -> impl Future<Output = Result<Vec<EncodedPart>, Self::Error>>;

    /// Reports whether it is known that deploying the request would change no object.
    fn is_deployed(&self, request: PlanRequest) -> impl Future<Output = Result<bool, Self::Error>>;
}

/// The work for one cluster.
pub(super) struct RevisionRenderer<'a, H, S> {
    pub(super) chart: &'a Chart<H>,
    pub(super) services: &'a S,
    pub(super) request: &'a PlanRequest,
    pub(super) facts: &'a ChartFacts,
    pub(super) lookups: &'a Arc<Lookups>,
    pub(super) history: &'a DeploymentHistory,
    /// The digest of the patches and images of a project.
    pub(super) changes: Option<Digest>,
}

impl<H: HelmRunner, S: Services<H>> RevisionRenderer<'_, H, S> {
    /// Returns the files, and what a revision keeps of them. helm does not run if the last revision
    /// has the same input, and the chart renders the same whenever its input is the same.
    pub(super) async fn render_or_recall(
        &self,
        release: &mut Release,
    ) -> Result<(Vec<File>, v1::RenderedChart), S::Error> {
        let dependence = self.chart.dependence(release).await;
        let fingerprint = self.fingerprint(release, dependence).await;
        if let (Some(last), Some(fingerprint)) = (self.history.in_place(), fingerprint)
            && let Some(files) = kept_rendering::files(last, fingerprint)
            && self.is_trusted(release, &files).await?
        {
            return Ok((files, last.clone()));
        }

        // Most runs change nothing, and then one call of helm is enough.
        let repeated = self.repeat(release).await?;
        // If the revision may hide in the output, only a second rendering shows that it does not.
        let is_repeatable =
            repeated.is_some() || dependence.is_some_and(|on| !on.may_hide_revision);
        let (files, mut record) = match repeated {
            Some(repeated) => repeated,
            None => self.render(release).await?,
        };

        // If the chart has changed meanwhile, it is not known which state helm saw.
        if let Some(before) = fingerprint
            && is_repeatable
            && self.fingerprint(release, dependence).await == Some(before)
            && self.chart.has_same_files().await
        {
            kept_rendering::keep(&mut record, before, &files);
        }
        Ok((files, record))
    }

    /// Returns the digest of all that a rendering follows from; `None` if something cannot be found
    /// out.
    async fn fingerprint(
        &self,
        release: &Release,
        dependence: Option<Dependence>,
    ) -> Option<Digest> {
        let of_chart = self.chart.fingerprint(release, dependence?).await?;
        let of_cluster = fingerprint::of_cluster(self.facts, dependence?)?;
        // With other patches and images, the chart may get another revision.
        let changes = self.output_digest(&[]);
        Some(digest::of([kept_rendering::FORMAT.as_bytes(), &of_chart, &of_cluster, &changes]))
    }

    /// Reports whether files that the cluster has kept may stand for a rendering.
    async fn is_trusted(&self, release: &Release, files: &[File]) -> Result<bool, S::Error> {
        let files = &self.chart.without_own_crds(files);
        if files.is_empty() {
            return Ok(false);
        }

        let Ok(parts) = self.services.plan(self.request_for(files)).await else { return Ok(false) };
        let steps = parts.iter().filter(|part| part.kind() == v1::PlanPartKind::Step);
        let steps: Result<Vec<_>, _> =
            steps.map(|part| v1::PlanStep::decode(&*part.bytes)).collect();

        match steps.map_or(Trust::Never, |steps| kept_rendering::trust(&steps, &release.namespace))
        {
            Trust::Always => Ok(true),
            Trust::IfUnchanged if self.deploys() => self.cluster_has(files).await,
            Trust::IfUnchanged | Trust::Never => Ok(false),
        }
    }

    /// Returns the files and the chart of the last revision, if the chart has the same values and
    /// renders the same objects again.
    async fn repeat(
        &self,
        release: &Release,
    ) -> Result<Option<(Vec<File>, v1::RenderedChart)>, S::Error> {
        let input_digest = self.input_digest(release);
        let Some(last) = self.history.in_place().filter(|last| last.input_digest == input_digest)
        else {
            return Ok(None);
        };

        // The cluster has the CRDs of the last revision. Rendering the revision reports any error.
        let view = self.view(release, Some(&[])).await?;
        let Ok(template) = self.chart.template(release, &view).await else { return Ok(None) };
        if last.output_digest != self.output_digest(&template.templates)
            || !self.serves_apis_of(&template.crds)
        {
            return Ok(None);
        }

        let mut record = last.clone();
        kept_rendering::forget(&mut record);
        Ok(Some((template.into_files(), record)))
    }

    /// Reports whether the templates have seen all APIs that these CRDs define, if they ask for
    /// APIs at all.
    fn serves_apis_of(&self, crds: &[File]) -> bool {
        if !self.chart.contents.asks_for_apis {
            return true;
        }

        let apis = output::defined_apis(crds.iter().map(|file| &file.content[..]));
        apis.iter().flat_map(output::Api::names).all(|name| self.facts.api_versions.contains(&name))
    }

    async fn render(
        &self,
        release: &mut Release,
    ) -> Result<(Vec<File>, v1::RenderedChart), S::Error> {
        let (crds, mut revision, mut rendering) = self.with_crds(release, None).await?;
        if self.history.stage == InstallStage::Unspecified
            && self.has_unowned_workload(release, &rendering.templates)
        {
            release.is_upgrade = true;
            (_, revision, rendering) = self.with_crds(release, Some(crds.clone())).await?;
        }

        let Rendering { templates, values, notes } = rendering;
        let contents = &self.chart.contents;
        let record = v1::RenderedChart {
            name: contents.name.clone(),
            version: contents.version.clone(),
            values,
            notes,
            revision,
            input_digest: self.input_digest(release).to_vec(),
            output_digest: self.output_digest(&templates).to_vec(),
            ..v1::RenderedChart::default()
        };
        Ok((Manifests { crds, templates }.into_files(), record))
    }

    /// Reports whether a workload of the chart exists and has no owner, as after
    /// `helm template | kubectl apply`.
    fn has_unowned_workload(&self, release: &Release, templates: &[File]) -> bool {
        let documents = templates.iter().flat_map(|file| yaml::parts(&file.content));
        let documents = documents.filter(|document| document.contains("apps/v1"));
        let workloads = output::objects(documents, &release.namespace).filter(|object| {
            object.api_version == "apps/v1"
                && matches!(&*object.kind, "Deployment" | "StatefulSet" | "DaemonSet")
        });

        // Each is read, so that one round finds all of them.
        let mut has_unowned = false;
        for v1::ObjectIdentity { api_version, kind, namespace, name } in
            workloads.take(MOST_WORKLOADS)
        {
            let result = self.lookups.read(ChartLookup { api_version, kind, namespace, name });
            has_unowned |= serde_json::from_slice(&result.json).is_ok_and(|live| is_unowned(&live));
        }
        has_unowned
    }

    fn output_digest(&self, templates: &[File]) -> Digest {
        let of_chart = history::output_digest(templates, self.request);
        self.changes.map_or(of_chart, |changes| digest::of([of_chart, changes]))
    }

    fn input_digest(&self, release: &Release) -> Digest {
        let contents = &self.chart.contents;
        let of_values = self.chart.digest_of_values(release);
        digest::of([contents.name.as_bytes(), contents.version.as_bytes(), &of_values])
    }

    async fn view(&self, release: &Release, crds: Option<&[File]>) -> Result<ClusterView, Error> {
        self.chart.view((self.facts, self.lookups), release, crds).await
    }

    /// Returns the files of the `crds` folders, and the number and the rendering of the revision.
    /// `known_crds` are those files, if the caller has them already.
    async fn with_crds(
        &self,
        release: &Release,
        known_crds: Option<Vec<File>>,
    ) -> Result<(Vec<File>, u32, Rendering), S::Error> {
        let mut view = self.view(release, known_crds.as_deref()).await?;
        let crds = match known_crds {
            Some(crds) => crds,
            None if !self.chart.has_crds() => Vec::new(),
            None => {
                let (template, rendered) = tokio::join!(
                    self.chart.template(release, &view),
                    self.revision(release, &view)
                );
                let crds = template?.crds;
                // The values may have turned off a subchart whose CRDs the templates have seen.
                if view.has_only(&crds) {
                    return rendered.map(|(revision, rendering)| (crds, revision, rendering));
                }
                view = self.view(release, Some(&crds)).await?;
                crds
            }
        };

        let (revision, rendering) = self.revision(release, &view).await?;
        Ok((crds, revision, rendering))
    }

    /// Renders the next revision if anything changes, and else the current one.
    async fn revision(
        &self,
        release: &Release,
        view: &ClusterView,
    ) -> Result<(u32, Rendering), S::Error> {
        let Self { chart, history, .. } = self;
        let render_as = async |revision| -> Result<_, S::Error> {
            Ok((revision, chart.render(release, revision, view).await?))
        };
        if !release.is_upgrade {
            return render_as(1).await;
        }

        // Earlier releases of Switchyard have rendered every revision as the first.
        let current =
            if let Last::Known { chart, .. } = &history.last { chart.revision.max(1) } else { 1 };
        if !self.deploys() {
            return render_as(current).await;
        }

        let may_be_unchanged =
            history.in_place().is_some() || matches!(history.last, Last::WithoutChart);
        if may_be_unchanged && chart.may_use_revision(release) {
            let as_current = render_as(current).await;
            if let Ok((_, rendering)) = &as_current
                && self.is_unchanged(&rendering.templates).await?
            {
                return as_current;
            }
        }

        render_as(history.next_revision.max(1)).await
    }

    async fn is_unchanged(&self, templates: &[File]) -> Result<bool, S::Error> {
        match self.history.in_place() {
            Some(last) => Ok(last.output_digest == self.output_digest(templates)),
            None => self.cluster_has(templates).await,
        }
    }

    /// Reports whether deploying these files would change no object.
    async fn cluster_has(&self, files: &[File]) -> Result<bool, S::Error> {
        let mut request = self.request_for(files);
        request.options.get_or_insert_default().set_prune(v1::Prune::Never);
        self.services.is_deployed(request).await
    }

    fn request_for(&self, files: &[File]) -> PlanRequest {
        let request = PlanRequest { encoded: true, ..with_files(self.request, files.to_vec()) };
        on_clusters(&request, vec![self.facts.cluster.clone()])
    }

    fn deploys(&self) -> bool {
        deploys(self.request)
    }
}

pub(crate) fn deploys(request: &PlanRequest) -> bool {
    matches!(request.operation(), Operation::Deploy | Operation::Unspecified)
}

fn is_unowned(object: &Value) -> bool {
    let metadata = &object["metadata"];
    let has_owner = metadata["labels"]["design.meshery.io/id"].is_string()
        || metadata["annotations"]["meta.helm.sh/release-name"].is_string();
    !has_owner && metadata["deletionTimestamp"].is_null()
}
