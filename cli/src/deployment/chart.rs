//! Renders a chart for each cluster, and makes one request for all.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use switchyard_executor::embedded::Masker;
use switchyard_proto::v1::{self, Operation, PlanRequest, PlanSource};
use tokio::sync::SetOnce;

use super::{
    calls::Calls,
    earlier_values::{self, ValuesRequest},
    files,
    from_helm::{self, Takeover},
    history::{self, DeploymentHistory, InstallStage, Last},
    kept_rendering,
    own_context::{self, OwnContextNeed},
    rendering::{ClusterRenderer, on_cluster},
    request::PlannerRequest,
};
use crate::{
    client::{
        plan::{Plan, default_namespace, only_report_left_overs},
        plan_sources,
    },
    error::{Error, Exit, Result},
    input::{
        chart::{
            Chart, ChartCluster, DescribedCluster, Manifests, Release, WithCrds,
            values::ReusedValues,
        },
        deployment_source::{ChartSource, ClusterGroup, FromHelm},
    },
    output::{Format, text},
    view::{names::target_name, run::Run},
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
    /// The clusters that have a record of the deployment, once that is known.
    recorded: &'a SetOnce<HashSet<String>>,
    /// The history of the deployment by cluster, once it has been read.
    histories: &'a SetOnce<HashMap<String, DeploymentHistory>>,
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
    let search = history::search_of(message);
    // Before any name goes to helm or into a URL, the planner has to accept it.
    let id = calls.plan(&search).await?.header.design.unwrap_or_default().id;

    let recorded = SetOnce::new();
    let histories = SetOnce::new();
    let reading = async {
        let listed = match &source.records {
            Some(listed) => listed.clone(),
            None => history::list(calls, &search, &id).await?,
        };
        let with_record = listed.iter().filter(|response| response.deployment.is_some());
        recorded.set(with_record.map(|response| response.cluster.clone()).collect()).ok();

        let needs_objects = source.from_helm != FromHelm::No;
        let by_cluster = history::read(calls, search, &id, &listed, needs_objects).await?;
        calls.executor.connect(&message.clusters);

        // An API server takes long to list CRDs, and has nothing to do while helm renders.
        if message.operation() == Operation::Deploy
            && source.from_helm == FromHelm::No
            && chart.contents().await.may_have_crds()
        {
            let installed =
                by_cluster.iter().filter(|(_, history)| history.stage == InstallStage::Installed);
            calls
                .executor
                .list_crds(&id, &installed.map(|(cluster, _)| cluster.clone()).collect::<Vec<_>>());
        }

        histories.set(by_cluster).ok();
        Ok(())
    };

    let renderer = Renderer {
        calls,
        chart: &chart,
        source,
        request: message,
        recorded: &recorded,
        histories: &histories,
    };
    let mut renderings = Vec::new();
    for group in groups {
        renderings.extend(group.clusters.iter().map(|context| renderer.render_for(context, group)));
    }
    let rendering = stream::iter(renderings).buffered(AT_ONCE).try_collect::<(Vec<_>, Vec<_>)>();
    let ((), (rendered, clusters)) = tokio::try_join!(reading, rendering)?;

    let rendered_chart = Rendered { calls, chart, clusters };
    let message = &mut request.message;
    message.design = Some(files::design(rendered));
    if source.gives_version {
        message.options.get_or_insert_default().app_version =
            rendered_chart.chart.contents().await.version.clone();
    }
    if message.operation() == Operation::Deploy && source.asks {
        rendered_chart.guard_dropped(message.options.get_or_insert_default());
    }

    request.sources = rendered_chart.sources();
    Ok((request, rendered_chart))
}

impl Renderer<'_> {
    async fn render_for(
        &self,
        context: &str,
        group: &ClusterGroup,
    ) -> Result<(v1::FileGroup, OnCluster)> {
        let &Self { calls, chart, source, request, .. } = self;
        let options = &source.options;
        let mut release = Release {
            name: request.name.clone(),
            namespace: default_namespace(request).to_owned(),
            context: Some(context.to_owned()),
            is_upgrade: true,
            reused: ReusedValues::default(),
            overrides: group.overrides.clone(),
            provided_apis: source.apis_provided_on(context),
        };
        // helm is not started ahead if the last revision may make it unnecessary.
        let may_recall = chart.dependence(&release).await.is_some()
            && self.recorded.wait().await.contains(context);
        let (mut cluster, mut template) = if calls.executor.is_server() {
            let cluster = Box::pin(self.connect_through_server(context)).await?;
            let template = if may_recall {
                None
            } else {
                Box::pin(self.render_ahead_on(&cluster, &release, context)).await?
            };
            (cluster, template)
        } else if may_recall {
            (self.connect(context).await?, None)
        } else {
            tokio::try_join!(self.connect(context), async {
                Ok(self.render_ahead(&release, context, None).await)
            })?
        };

        let mut history = self.history(context).await.clone();
        let mut takeover = None;
        if source.from_helm != FromHelm::No
            && let ChartCluster::Direct(client) = &cluster
        {
            takeover = Takeover::begin(client, &release, &mut history, source.from_helm).await?;
        }

        release.is_upgrade = history.stage == InstallStage::Installed;
        let values_request = ValuesRequest {
            options,
            has_overrides: !group.overrides.is_empty(),
            takes_over: takeover.is_some(),
            deploys: request.operation() == Operation::Deploy,
        };
        let kept = earlier_values::kept(&history, &values_request).map_err(|why| {
            Error::Cluster(format!("{} on cluster {context}: {why}", release.name))
        })?;
        if let Some((values, last)) = kept {
            release.reused = chart.values().reuse(values, &last.integer_keys, &release.overrides);
            // The chart was rendered ahead without these values.
            template = None;
        }

        let secret_values = secret_values(group, &history, kept.map(|(values, _)| values));
        calls.screen.hide(&secret_values[group.secret_values.len()..]);

        let (files, mut record) = loop {
            if cluster.has_missed_a_lookup() {
                let client = own_context::client(calls.executor, context, OwnContextNeed::Lookup);
                cluster = ChartCluster::Direct(client.await?);
                release.is_upgrade = history.stage == InstallStage::Installed;
                template = Box::pin(self.render_ahead(&release, context, None)).await;
            }

            let renderer = ClusterRenderer {
                calls,
                chart,
                request,
                cluster: &cluster,
                history: &history,
                changes: group.changes,
            };
            let rendered = match chart.dependence(&release).await {
                Some(dependence) => {
                    let upgrade = release.clone();
                    let template = Box::pin(async {
                        match template.take() {
                            Some(ahead) => Ok(Some(ahead)),
                            None => self.render_ahead_on(&cluster, &upgrade, context).await,
                        }
                    });
                    Box::pin(renderer.render_or_recall(&mut release, dependence, template)).await
                }
                None => renderer.render(&mut release, template.take()).await,
            };
            if !cluster.has_missed_a_lookup() {
                break rendered?;
            }
        };
        record.omitted_values.clear();
        record.integer_keys = chart.values().integer_keys(&release.reused);
        let has_own_values = kept.is_some() || options.has_values();
        record.has_own_values =
            (!record.values.is_empty() && !options.is_of_project).then_some(has_own_values);

        let mut plan_source = PlanSource {
            clusters: vec![context.to_owned()],
            chart: Some(record),
            secret_values,
            is_install: Some(!release.is_upgrade),
            ..PlanSource::default()
        };
        if let Some(takeover) = &mut takeover {
            let new = on_cluster(request, &files, context);
            let helm_release = files.iter().any(|file| file.helm_release);
            plan_source.replaces = Some(takeover.as_revision(calls, &new, helm_release).await?);
            takeover.find_dropped(calls, new, &plan_source, &history.objects).await?;
        }

        let on_cluster = OnCluster { context: context.to_owned(), source: plan_source, takeover };
        Ok((v1::FileGroup { clusters: vec![context.to_owned()], files }, on_cluster))
    }

    async fn history(&self, context: &str) -> &DeploymentHistory {
        &self.histories.wait().await[context]
    }

    /// Returns a client for the cluster, unless a release of Helm is in the way there.
    async fn connect(&self, context: &str) -> Result<ChartCluster> {
        // If the cluster cannot be used, reading the history gives the better error.
        self.histories.wait().await;
        let client = from_helm::client(self.calls.executor, context).await?;
        if self.source.from_helm == FromHelm::No && self.request.operation() != Operation::Test {
            from_helm::refuse_release(&client, self.request, context).await?;
        }
        Ok(ChartCluster::Direct(client))
    }

    /// Returns a cluster of `--executor`. The server itself refuses a run if a release of Helm is
    /// in the way.
    async fn connect_through_server(&self, context: &str) -> Result<ChartCluster> {
        let Calls { executor, screen, .. } = self.calls;
        if self.source.from_helm != FromHelm::No {
            // If the cluster cannot be used, reading the history gives the better error.
            self.histories.wait().await;
            let client = own_context::client(executor, context, OwnContextNeed::Takeover).await?;
            return Ok(ChartCluster::Direct(client));
        }

        let described = executor.describe(context).await?;
        for warning in &described.warnings {
            screen.warn(&format!("cluster {context}: {warning}"));
        }

        Ok(ChartCluster::Described(Arc::new(DescribedCluster::new(&described))))
    }

    /// Like [`Self::render_ahead`], for a cluster that helm may not reach by itself.
    async fn render_ahead_on(
        &self,
        cluster: &ChartCluster,
        release: &Release,
        context: &str,
    ) -> Result<Option<Manifests>> {
        let view = self.chart.with_crds(cluster, release, Some(&[])).await?;
        Ok(self.render_ahead(release, context, view.as_ref()).await)
    }

    /// Renders an upgrade while the history is read, since most runs are upgrades. Stops if the
    /// cluster has no deployment.
    async fn render_ahead(
        &self,
        release: &Release,
        context: &str,
        view: Option<&WithCrds>,
    ) -> Option<Manifests> {
        // The values of the last deployment are not known yet.
        if self.source.from_helm != FromHelm::No || self.source.options.reuse_values {
            return None;
        }
        // helm would ask the cluster for its APIs, and the cluster does not have these yet.
        if !release.provided_apis.is_empty() {
            return None;
        }
        // The records already show that this is an install, so helm would be started only to be
        // stopped.
        if self.source.records.as_ref().is_some_and(Vec::is_empty) {
            return None;
        }
        // helm and the command must not both ask a person to log in.
        if self.calls.executor.may_ask_for_login(context) && !self.is_upgrade(context).await {
            return None;
        }

        let template = tokio::select! {
            // Rendering the revision reports the same error, unless the chart only lacks its own
            // CRDs.
            template = self.chart.template(release, view) => template.ok(),
            false = self.is_upgrade(context) => None,
        };
        if self.is_upgrade(context).await { template } else { None }
    }

    async fn is_upgrade(&self, context: &str) -> bool {
        self.history(context).await.stage == InstallStage::Installed
    }
}

/// Returns the values to mask: first those that this command has decrypted, then those that it
/// takes from the last deployment.
fn secret_values(
    group: &ClusterGroup,
    history: &DeploymentHistory,
    kept: Option<&str>,
) -> Vec<String> {
    let mut secrets = group.secret_values.clone();
    if let (Last::Known { secret_values, .. }, Some(values)) = (&history.last, kept) {
        let reused = secret_values.iter().filter(|secret| {
            let quoted = serde_json::Value::from(secret.as_str()).to_string();
            values.contains(&quoted[1..quoted.len() - 1]) && !group.secret_values.contains(secret)
        });
        secrets.extend(reused.cloned());
    }
    secrets
}

impl Rendered<'_> {
    /// Returns the sources of the plan. Clusters with equal sources share one entry.
    fn sources(&self) -> Vec<PlanSource> {
        let by_cluster = self.clusters.iter().map(|OnCluster { context, source, .. }| {
            (context.clone(), PlanSource { clusters: Vec::new(), ..source.clone() })
        });
        let mut sources = plan_sources::grouped(by_cluster.collect());
        kept_rendering::limit(&mut sources);
        sources
    }

    /// Turns pruning off if a takeover adopts objects that the new version lacks. They become
    /// left-overs only after the question, so its preview cannot show their deletion.
    fn guard_dropped(&self, options: &mut v1::RunOptions) {
        let mut takeovers = self.clusters.iter().filter_map(|cluster| cluster.takeover.as_ref());
        if options.prune() == v1::Prune::Delete && takeovers.any(Takeover::has_dropped) {
            self.calls.screen.warn(
                "this run prunes nothing, because its preview cannot show the deletion of these \
                 objects; the next run with --prune does",
            );
            only_report_left_overs(options);
        }
    }

    pub(super) fn takes_over(&self) -> bool {
        self.clusters.iter().any(|cluster| cluster.takeover.is_some())
    }

    /// Does what has to come before the run. Reports whether that has written anything.
    pub(super) async fn before(&self, expectations: &mut Vec<v1::Expectation>) -> Result<bool> {
        let mut has_written = false;
        for takeover in self.clusters.iter().filter_map(|cluster| cluster.takeover.as_ref()) {
            has_written |= takeover
                .adopt_dropped(self.calls)
                .await
                .map_err(|error| error.after_adoption(has_written))?;
            expectations.retain(|expectation| !takeover.writes(expectation));
        }
        Ok(has_written)
    }

    /// Ends a deployment that has not succeeded.
    pub(super) async fn after_failure(&self, run: &Run<'_>) {
        for left in run.summary.iter().flat_map(|summary| &summary.clusters) {
            let cluster = self.clusters.iter().find(|cluster| cluster.context == left.cluster);
            if let Some(takeover) = cluster.and_then(|cluster| cluster.takeover.as_ref())
                && matches!(
                    left.state(),
                    v1::DeploymentState::Untouched | v1::DeploymentState::RolledBack
                )
            {
                takeover.disown_dropped(self.calls).await;
            }
        }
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
