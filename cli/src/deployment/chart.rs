//! Renders a chart for each cluster, and makes one request for all.

use std::{collections::HashSet, sync::Arc};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use switchyard_executor::embedded::Masker;
use switchyard_planner::{
    chart::{self, ClusterRendering, ClusterRequest, FromHelm, Release, Services, ValueChoice},
    convert::design_of_groups,
};
use switchyard_proto::{
    MAX_LOOKUP_ROUNDS,
    v1::{self, ChartFacts, EncodedPart, InstallStage, Operation, PlanRequest, PlanSource},
};

use super::{calls::Calls, from_helm::Takeover, request::PlannerRequest};
use crate::{
    client::{
        plan::{self, Plan, Refusal, default_namespace},
        records,
        run::Method,
    },
    error::{Error, Exit, Result},
    input::{
        chart::{Chart, UserHelm},
        deployment_source::{ChartSource, ClusterGroup},
        error::InputProblems,
    },
    output::{Format, text},
    view::{changes::MergedChanges, flags::text_with_flags, names::target_name, run::Run},
};

/// Number of clusters that are rendered at once. Each takes a process.
const AT_ONCE: usize = 8;

/// What follows from a chart for its clusters.
pub(crate) struct Rendered<'a> {
    calls: Calls<'a>,
    pub(super) chart: Arc<Chart>,
    clusters: Vec<OnCluster>,
}

struct OnCluster {
    context: String,
    source: PlanSource,
    takeover: Option<Takeover>,
}

/// Renders a chart for the clusters of a request.
struct Renderer<'a> {
    calls: Calls<'a>,
    chart: &'a Chart,
    source: &'a ChartSource,
    request: &'a PlanRequest,
}

/// Completes the request with the chart.
pub(super) async fn request<'a>(
    calls: Calls<'a>,
    chart: Arc<Chart>,
    source: &ChartSource,
    mut request: PlannerRequest<'a>,
    groups: &[ClusterGroup],
) -> Result<(PlannerRequest<'a>, Rendered<'a>)> {
    let message = &request.message;
    // Before any name goes to helm, the planner has to accept it.
    calls.plan(&plan::search_of(message)).await?;
    calls.executor.connect(&message.clusters);

    let renderer = Renderer { calls, chart: &chart, source, request: message };
    let mut renderings = Vec::new();
    for group in groups {
        renderings.extend(group.clusters.iter().map(|context| renderer.render_for(context, group)));
    }
    let (rendered, clusters): (Vec<_>, Vec<_>) =
        stream::iter(renderings).buffered(AT_ONCE).try_collect().await?;

    request.message.design = Some(design_of_groups(rendered));
    if source.gives_version {
        request.message.options.get_or_insert_default().app_version = chart.version().to_owned();
    }
    request.sources = chart::sources(clusters.iter().map(|cluster| cluster.source.clone()));
    Ok((request, Rendered { calls, chart, clusters }))
}

impl Renderer<'_> {
    async fn render_for(
        &self,
        context: &str,
        group: &ClusterGroup,
    ) -> Result<(v1::FileGroup, OnCluster)> {
        let &Self { calls, chart, source, request } = self;
        let asking = v1::GetChartFactsRequest {
            cluster: context.to_owned(),
            name: request.name.clone(),
            instance: request.instance.clone(),
            namespace: default_namespace(request).to_owned(),
            operation: request.operation,
            from_helm: source.from_helm != FromHelm::No,
            without_capabilities: chart.ignores_capabilities().await,
            ..v1::GetChartFactsRequest::default()
        };
        let facts = calls.executor.chart_facts(asking.clone()).await?;
        if chart.questions(group.overrides.iter()).for_apis {
            for warning in &facts.warnings {
                calls.screen.warn(&format!("cluster {context}: {warning}"));
            }
        }

        // An API server takes long to list CRDs, and has nothing to do while helm renders.
        if request.operation() == Operation::Deploy
            && facts.stage() == InstallStage::Installed
            && chart.may_have_crds()
        {
            let id = records::id_of(&request.name, &request.instance);
            calls.executor.list_crds(&id, &[context.to_owned()]);
        }

        let ClusterRendering { files, source } =
            Box::pin(self.render(facts, &asking, group)).await?;
        let takeover = Takeover::of(asking, &source);
        let on_cluster = OnCluster { context: context.to_owned(), source, takeover };
        Ok((v1::FileGroup { clusters: vec![context.to_owned()], files }, on_cluster))
    }

    /// Renders until the facts answer all lookups of the chart.
    async fn render(
        &self,
        mut facts: ChartFacts,
        asking: &v1::GetChartFactsRequest,
        group: &ClusterGroup,
    ) -> Result<ClusterRendering> {
        let &Self { calls, chart, source, request } = self;
        let options = &source.options;
        let provided_apis = source.apis_provided_on(&asking.cluster);
        let wanted = ClusterRequest {
            request,
            release: Release::new(
                &asking.name,
                &asking.namespace,
                group.overrides.clone(),
                provided_apis,
            ),
            values: ValueChoice {
                has_values: options.has_values(),
                has_overrides: !group.overrides.is_empty(),
                reuses: options.reuse_values,
                resets: options.reset_values,
                is_of_project: options.is_of_project,
            },
            from_helm: source.from_helm,
            secret_values: &group.secret_values,
            changes: group.changes,
        };

        for _ in 0..MAX_LOOKUP_ROUNDS {
            let attempt = chart.render_for(&wanted, &facts, &calls).await;
            calls.screen.hide(&attempt.kept_secrets);
            if attempt.open_lookups.is_empty() {
                return attempt.result;
            }

            let lookups =
                v1::GetChartFactsRequest { lookups: attempt.open_lookups, ..asking.clone() };
            let found = calls.executor.chart_facts(lookups).await?.lookups;
            if found.iter().all(v1::LookupResult::is_empty) {
                return attempt.result;
            }
            facts.lookups.extend(found);
        }
        Err(Error::Usage(switchyard_proto::TOO_MANY_LOOKUP_ROUNDS.into()))
    }
}

impl Services<UserHelm> for Calls<'_> {
    type Error = Error;

    async fn plan(&self, request: PlanRequest) -> Result<Vec<EncodedPart>> {
        match plan::plan(self.planner, request).await {
            Ok(plan) => Ok(Arc::unwrap_or_clone(plan.parts)),
            Err(Refusal::Status(status)) => Err(Error::Refused(status)),
            Err(Refusal::Problems(problems)) => {
                Err(Error::Invalid(InputProblems { problems, files: Vec::new() }))
            }
        }
    }

    async fn is_deployed(&self, request: PlanRequest) -> Result<bool> {
        let events = self.events(&request, Vec::new(), Method::Compare).await?;
        Ok(MergedChanges::of(&Run::read(&[], &events)).exit() == Exit::Done)
    }
}

impl Rendered<'_> {
    pub(super) fn takes_over(&self) -> bool {
        self.clusters.iter().any(|cluster| cluster.takeover.is_some())
    }

    /// Does what has to come before the run.
    pub(super) fn before(&self) -> Result<()> {
        let mut takeovers = self.clusters.iter().filter_map(|cluster| cluster.takeover.as_ref());
        takeovers.try_for_each(Takeover::save_values)
    }

    /// Ends a deployment that has succeeded.
    pub(super) async fn after(&self, run: &Run<'_>, plan: &Plan, format: Format) -> Exit {
        let screen = self.calls.screen;
        let changed = run.results().filter(|result| result.change() != v1::Change::Unchanged);
        let changed: HashSet<_> = changed.map(target_name).collect();

        let mut exit = Exit::Done;
        let mut shown = HashSet::new();
        for OnCluster { context, source, takeover } in &self.clusters {
            if let Some(takeover) = takeover {
                exit = exit.max(takeover.end(self.calls).await);
            }

            let notes = source.chart.as_ref().map_or("", |chart| &chart.notes);
            let is_news = source.is_install() || changed.contains(context.as_str());
            if is_news && !notes.trim().is_empty() && shown.insert(notes) {
                let masked = masked_notes(source, plan);
                let text = format!(
                    "\nNotes of the chart for {}:\n{}",
                    text::remark(context),
                    text::quotation(&masked)
                );
                // The other formats are for programs and pull requests.
                if format == Format::Text {
                    screen.result(&text)
                } else {
                    screen.note(&text)
                }
                if masked != notes {
                    screen.note_once(
                        "`switchyard get notes --show-secrets` prints the masked values".into(),
                    );
                }
            }
        }
        exit
    }
}

/// Returns the notes of a chart without the secret values of its plan.
fn masked_notes(source: &PlanSource, plan: &Plan) -> String {
    let Some(chart) = &source.chart else { return String::new() };
    let objects: Vec<_> = plan.objects().into_iter().map(|(_, object)| object).collect();
    let values = serde_json::from_str(&chart.values).unwrap_or_default();
    Masker::new(&objects, [source]).notes(&chart.notes, &values, &objects)
}

impl From<chart::Error> for Error {
    fn from(error: chart::Error) -> Self {
        match error {
            chart::Error::Input(mistake) => Self::usage(mistake),
            chart::Error::Cluster { why, .. } => Self::Cluster(text_with_flags(why)),
            chart::Error::System(cause) => Self::System(cause),
        }
    }
}
