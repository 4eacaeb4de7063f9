//! Renders a chart for each cluster, and makes one request for all.

use std::{collections::HashSet, path::PathBuf};

use futures::{StreamExt as _, TryStreamExt as _, future::join_all, stream};
use switchyard_proto::v1::{self, File, Operation, PlanRequest, RunOptions};
use tokio::sync::SetOnce;

use super::{
    ChartSource,
    calls::Calls,
    files::{self, OfClusters},
    fleet::Values,
    from_helm::Takeover,
};
use crate::{
    chart::{
        Chart, Release,
        release::{self, Record},
    },
    error::{Error, Exit},
    model::{names::target_name, run::Run},
    plan::{default_namespace, with_files},
    render,
    run::Method,
};

/// Number of clusters that are rendered at once. Each takes a process.
const AT_ONCE: usize = 8;
const CRD: &str = "CustomResourceDefinition";

/// What follows from a chart for its clusters.
pub(crate) struct Rendered<'a> {
    calls: Calls<'a>,
    pub(super) chart: Chart,
    clusters: Vec<OnCluster>,
}

struct OnCluster {
    release: Release,
    /// The chart's notes. An install always shows them, so they are rendered beside its manifests.
    notes: Option<String>,
    takeover: Option<Takeover>,
}

/// Renders a chart for the clusters of a request.
struct Renderer<'a> {
    calls: Calls<'a>,
    chart: &'a Chart,
    source: &'a ChartSource,
    request: &'a PlanRequest,
    /// The objects that the deployment has on these clusters, once the search has ended.
    existing: &'a SetOnce<Vec<v1::LeftOver>>,
}

/// Returns the request that deploys the chart.
pub(super) async fn request<'a>(
    calls: Calls<'a>,
    chart: Chart,
    source: &ChartSource,
    request: PlanRequest,
    values: &[Values],
) -> Result<(PlanRequest, Rendered<'a>), Error> {
    let search = search_of(&request);
    // Before any name goes to helm or into a URL, the planner has to accept it.
    let id = calls.plan(&search).await?.header.design.unwrap_or_default().id;
    let existing = SetOnce::new();
    let searching = async {
        let objects = objects(calls, search, &id).await?;
        calls.executor.connect(&request.clusters);
        // An API server takes long to list CRDs, and has nothing to do while helm renders.
        if request.operation() == Operation::Deploy && !source.from_helm {
            let crds = objects.iter().filter(|object| kind_of(object) == CRD);
            let clusters: Vec<_> = crds.map(|crd| crd.cluster.clone()).collect();
            calls.executor.list_crds(&id, &clusters);
        }
        existing.set(objects).ok();
        Ok(())
    };
    let renderer = Renderer { calls, chart: &chart, source, request: &request, existing: &existing };
    let mut renderings = Vec::new();
    for Values { clusters, files } in values {
        renderings.extend(clusters.iter().map(|context| renderer.render_for(context, files)));
    }
    let rendering = stream::iter(renderings).buffered(AT_ONCE).try_collect::<(Vec<_>, Vec<_>)>();
    let ((), (rendered, clusters)) = tokio::try_join!(searching, rendering)?;
    Ok((PlanRequest { design: Some(files::design(rendered)), ..request }, Rendered { calls, chart, clusters }))
}

impl Renderer<'_> {
    async fn render_for(&self, context: &str, overrides: &[PathBuf]) -> Result<(OfClusters, OnCluster), Error> {
        let &Self { calls, chart, source, request, .. } = self;
        let mut release = Release {
            name: request.name.clone(),
            namespace: default_namespace(request).to_owned(),
            context: Some(context.to_owned()),
            is_upgrade: true,
            values: None,
            overrides: overrides.to_vec(),
        };
        let (guarded, as_upgrade) = tokio::join!(self.guard(&release, context), self.render_ahead(&release, context));
        guarded?;
        release.is_upgrade = self.is_upgrade(context).await;
        let mut takeover = None;
        if source.from_helm {
            takeover = Takeover::begin(calls, chart, &mut release, source.flags.has_values()).await?;
        }
        let (files, notes) = match as_upgrade {
            Some(files) if release.is_upgrade => (files, None),
            _ => tokio::join!(chart.render(&release, calls.screen), self.notes_of_install(&release)),
        };
        let files = files?;
        if let Some(takeover) = &mut takeover {
            let ours: Vec<_> = self.existing_on(context).await.filter_map(|found| found.object.as_ref()).collect();
            takeover.find_dropped(calls, on_cluster(request, &files, context), &ours).await?;
        }
        Ok((OfClusters { clusters: vec![context.to_owned()], files }, OnCluster { release, notes, takeover }))
    }

    async fn existing_on(&self, context: &str) -> impl Iterator<Item = &v1::LeftOver> {
        self.existing.wait().await.iter().filter(move |found| found.cluster == context)
    }

    async fn is_upgrade(&self, context: &str) -> bool {
        self.existing_on(context).await.any(shows_deployment)
    }

    /// Renders an upgrade during the search, since most runs are upgrades. Stops if the search finds no deployment.
    async fn render_ahead(&self, release: &Release, context: &str) -> Option<Result<Vec<File>, Error>> {
        // A takeover renders with the values of the release. And helm and the search must not both ask a person to log in.
        if self.source.from_helm || self.calls.executor.may_ask_for_login(context) {
            return None;
        }
        tokio::select! {
            files = self.chart.render(release, self.calls.screen) => Some(files),
            false = self.is_upgrade(context) => None,
        }
    }

    /// Refuses to deploy over a release of Helm. That includes upgrades, since a takeover that has failed leaves both the release and
    /// objects of the deployment.
    async fn guard(&self, release: &Release, context: &str) -> Result<(), Error> {
        self.existing.wait().await;
        let Self { source, request, .. } = self;
        if source.from_helm || !request.instance.is_empty() || request.operation() != Operation::Deploy {
            return Ok(());
        }
        refuse_release_of_helm(self.calls, release, context).await
    }

    async fn notes_of_install(&self, release: &Release) -> Option<String> {
        let installs = !release.is_upgrade && !self.request.dry_run && self.request.operation() == Operation::Deploy;
        if installs { self.chart.notes(release).await.ok() } else { None }
    }
}

fn on_cluster(all: &PlanRequest, files: &[File], cluster: &str) -> PlanRequest {
    switchyard_planner::convert::on_clusters(&with_files(all, files.to_vec()), vec![cluster.to_owned()])
}

/// Returns the request for a plan without files, beside which every object of the deployment is a left-over.
fn search_of(request: &PlanRequest) -> PlanRequest {
    let options = RunOptions {
        default_namespace: default_namespace(request).into(),
        prune: v1::Prune::Report.into(),
        ..RunOptions::default()
    };
    PlanRequest {
        operation: Operation::Deploy.into(),
        options: Some(options),
        dry_run: false,
        only: Vec::new(),
        except: Vec::new(),
        with_dependencies: false,
        with_dependents: false,
        placements: Vec::new(),
        fleet: None,
        patches: Vec::new(),
        images: Vec::new(),
        ..with_files(request, Vec::new())
    }
}

/// Returns the objects that the deployment with this id has.
async fn objects(calls: Calls<'_>, mut search: PlanRequest, id: &str) -> Result<Vec<v1::LeftOver>, Error> {
    let events = calls.events(&search, Method::Compare).await?;
    let run = Run::read(&[], &events);
    let mut found: Vec<_> = run.left_overs.iter().copied().cloned().collect();
    // That search has only looked at the kinds in the Lease, which may be lost or unreadable. Searching all kinds takes longer than
    // most installs, so it needs a sign that there is something to find.
    let is_incomplete = run.summary.is_some_and(|summary| !summary.warnings.is_empty());
    let has_deployment =
        |context: &str| found.iter().any(|object| object.cluster == context && shows_deployment(object));
    let namespace = default_namespace(&search);
    let doubts = search.clusters.iter().filter(|context| !has_deployment(context)).map(async |context| {
        let is_labelled =
            async { release::has_labelled(calls.executor.cluster(context).await.ok()?, namespace, id).await };
        (is_incomplete || is_labelled.await.unwrap_or(true)).then(|| context.clone())
    });
    search.clusters = join_all(doubts).await.into_iter().flatten().collect();
    if !search.clusters.is_empty() {
        let options = search.options.get_or_insert_default();
        options.set_prune(v1::Prune::Delete);
        options.allow_prune_all = true;
        let events = calls.events(&search, Method::Compare).await?;
        found.extend(Run::read(&[], &events).left_overs.into_iter().cloned());
    }
    Ok(found)
}

/// Reports whether an object makes the run an upgrade: an undeploy or a failed hook would not have left it behind.
fn shows_deployment(found: &v1::LeftOver) -> bool {
    let reason = found.kept.as_ref().map_or("", |kept| &kept.reason);
    !matches!(kind_of(found), "Namespace" | CRD) && !matches!(reason, "KEEP_ANNOTATION" | "OTHER_INSTANCE" | "COPY")
}

fn kind_of(found: &v1::LeftOver) -> &str {
    found.object.as_ref().map_or("", |object| &object.kind)
}

/// Deploying over a release would replace its values with the defaults, and leave two tools in charge.
async fn refuse_release_of_helm(calls: Calls<'_>, release: &Release, context: &str) -> Result<(), Error> {
    let Release { name, namespace, .. } = release;
    match Record::read(calls.executor, context, namespace, name).await {
        Ok(Some(_)) => Err(Error::Cluster(format!(
            "{name} is a Helm release in namespace {namespace} of cluster {context}; `switchyard deploy --from-helm` takes it over"
        ))),
        // Credentials that may not list Secrets could not use helm either.
        Ok(None) | Err(release::Error::Forbidden(_)) => Ok(()),
        Err(release::Error::Failed(why)) => Err(Error::Cluster(format!(
            "cannot check whether {name} is a Helm release on cluster {context}: {why}. Run the command again"
        ))),
    }
}

impl Rendered<'_> {
    pub(super) fn takes_over(&self) -> bool {
        self.clusters.iter().any(|cluster| cluster.takeover.is_some())
    }

    /// Does what has to come before the run. Reports whether that has written anything.
    pub(super) async fn before(&self, expectations: &mut Vec<v1::Expectation>) -> Result<bool, Error> {
        let mut has_written = false;
        for takeover in self.clusters.iter().filter_map(|cluster| cluster.takeover.as_ref()) {
            has_written |=
                takeover.adopt_dropped(self.calls).await.map_err(|error| error.after_adoption(has_written))?;
            expectations.retain(|expectation| !takeover.writes(expectation));
        }
        Ok(has_written)
    }

    /// Ends a deployment that has succeeded.
    pub(super) async fn after(&self, run: &Run<'_>) -> Exit {
        let Calls { screen, stop, is_json, .. } = self.calls;
        let changed = run.results().filter(|result| result.change() != v1::Change::Unchanged);
        let changed: HashSet<_> = changed.map(target_name).collect();
        let mut exit = Exit::Done;
        let mut shown = Vec::new();
        for OnCluster { release, notes, takeover } in &self.clusters {
            if let Some(takeover) = takeover {
                exit = exit.max(takeover.end(screen).await);
            }
            let notes = match notes {
                Some(notes) => Some(Ok(notes.clone())),
                None if changed.contains(release.context.as_deref().unwrap_or_default()) => {
                    stop.run_until_cancelled(self.chart.notes(release)).await
                }
                None => None,
            };
            match notes {
                Some(Ok(notes)) if !notes.trim().is_empty() && !shown.contains(&notes) => {
                    let context = render::remark(release.context.as_deref().unwrap_or_default());
                    let text = format!("\nNotes of the chart for {context}:\n{}", render::quotation(&notes));
                    if is_json {
                        screen.note(&text)
                    } else {
                        screen.result(&text)
                    }
                    shown.push(notes);
                }
                Some(Err(error)) => screen.note(&render::caution(&format!("the notes are not shown: {error}"))),
                Some(Ok(_)) | None => {}
            }
        }
        exit
    }
}
