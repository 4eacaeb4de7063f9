//! Renders a chart for each cluster, and gives the clusters with equal output one request.

use futures::{StreamExt as _, TryStreamExt as _, future::join_all, stream};
use switchyard_proto::v1::{self, File, Operation, PlanRequest, RunOptions};
use tokio::sync::SetOnce;

use super::{calls::Calls, fleet::Variant, from_helm::Takeover, with_files};
use crate::{
    args,
    chart::{
        Chart, Release,
        release::{self, Record},
    },
    error::{Error, Exit},
    events::Events,
    render,
};

/// Number of clusters that are rendered at once. Each takes a process.
const AT_ONCE: usize = 8;
const CRD: &str = "CustomResourceDefinition";

/// What follows from a chart for the clusters of one plan.
pub(super) struct Rendered<'a> {
    calls: Calls<'a>,
    chart: &'a Chart,
    clusters: Vec<OnCluster>,
}

struct OnCluster {
    release: Release,
    /// Rendered ahead for an install, which always shows them.
    notes: Option<String>,
    takeover: Option<Takeover>,
}

/// Returns the requests that deploy the chart. `request` has all but the files.
pub(super) async fn requests<'a>(
    calls: Calls<'a>,
    (chart, flags): (&'a Chart, &args::Chart),
    (request, overrides): Variant,
    from_helm: bool,
) -> Result<Vec<(PlanRequest, Rendered<'a>)>, Error> {
    let search = search_of(&request);
    // Before any name goes to helm or into a URL, the planner has to accept it.
    let id = calls.plan(&search).await?.header.design.unwrap_or_default().id;
    let found = SetOnce::new();
    let searching = async {
        let objects = objects(calls, search, &id).await?;
        calls.executor.connect(&request.clusters);
        // An API server takes long to list CRDs, and has nothing to do while helm renders.
        if request.operation() == Operation::Deploy && !from_helm {
            let crds = objects.iter().filter(|it| kind_of(it) == CRD);
            calls.executor.list_crds(&id, &crds.map(|it| it.cluster.clone()).collect::<Vec<_>>());
        }
        found.set(objects).ok();
        Ok(())
    };
    let each = stream::iter(&request.clusters).map(async |context| {
        let mut release = Release {
            name: request.name.clone(),
            namespace: request.options.as_ref().map(|it| it.default_namespace.clone()).unwrap_or_default(),
            context: Some(context.clone()),
            is_upgrade: true,
            values: None,
            overrides: overrides.clone(),
        };
        let there = async || found.wait().await.iter().filter(|it| it.cluster == *context);
        let is_upgrade = async || there().await.any(shows_deployment);
        // Most runs are upgrades, so helm begins with one during the search, unless both might ask for a login.
        let as_upgrade = async {
            tokio::select! {
                files = chart.render(&release, calls.screen), if !from_helm && !calls.executor.may_ask_for_login(context) => Some(files),
                false = is_upgrade() => None,
                else => None,
            }
        };
        // Also on an upgrade: a takeover that has failed leaves both objects of the deployment and the release.
        let is_guarded = !from_helm && request.instance.is_empty() && request.operation() == Operation::Deploy;
        let guard = async {
            found.wait().await;
            if is_guarded { refuse_release_of_helm(calls, &release, context).await } else { Ok(()) }
        };
        let (guard, as_upgrade) = tokio::join!(guard, as_upgrade);
        guard?;
        release.is_upgrade = is_upgrade().await;
        let mut takeover = match from_helm {
            true => Takeover::begin(calls, chart, &mut release, flags.has_values()).await?,
            false => None,
        };
        let installs = !release.is_upgrade && !request.dry_run && request.operation() == Operation::Deploy;
        let notes = async || { if installs { chart.notes(&release).await.ok() } else { None } };
        let (files, notes) = match as_upgrade.filter(|_| release.is_upgrade) {
            Some(files) => (files, None),
            None => tokio::join!(chart.render(&release, calls.screen), notes()),
        };
        let files = files?;
        if let Some(takeover) = &mut takeover {
            let ours: Vec<_> = there().await.filter_map(|it| it.object.as_ref()).collect();
            takeover.find_dropped(calls, on_clusters(&request, &files, vec![context.clone()]), &ours).await?;
        }
        Ok::<_, Error>((files, OnCluster { release, notes, takeover }))
    });
    let mut groups: Vec<(Vec<File>, Vec<OnCluster>)> = Vec::new();
    for (files, cluster) in tokio::try_join!(searching, each.buffered(AT_ONCE).try_collect::<Vec<_>>())?.1 {
        match groups.iter_mut().find(|(known, _)| *known == files) {
            Some((_, clusters)) => clusters.push(cluster),
            None => groups.push((files, vec![cluster])),
        }
    }
    let group = |(files, clusters): (Vec<File>, Vec<OnCluster>)| {
        let contexts = clusters.iter().filter_map(|it| it.release.context.clone()).collect();
        (on_clusters(&request, &files, contexts), Rendered { calls, chart, clusters })
    };
    Ok(groups.into_iter().map(group).collect())
}

fn on_clusters(all: &PlanRequest, files: &[File], clusters: Vec<String>) -> PlanRequest {
    switchyard_planner::convert::on_clusters(&with_files(all, files.to_vec()), clusters)
}

/// Returns the request for a plan without files, beside which every object of the deployment is a left-over.
fn search_of(request: &PlanRequest) -> PlanRequest {
    let namespace = request.options.as_ref().map_or("", |it| &it.default_namespace);
    let options =
        RunOptions { default_namespace: namespace.into(), prune: v1::Prune::Report.into(), ..RunOptions::default() };
    let mut search = PlanRequest { options: Some(options), dry_run: false, ..with_files(request, Vec::new()) };
    (search.only, search.except, search.placements, search.fleet) = Default::default();
    (search.with_dependencies, search.with_dependents) = (false, false);
    search.set_operation(Operation::Deploy);
    search
}

/// Returns the objects that the deployment with this id has.
async fn objects(calls: Calls<'_>, mut search: PlanRequest, id: &str) -> Result<Vec<v1::LeftOver>, Error> {
    let namespace = &search.options.as_ref().map(|it| it.default_namespace.clone()).unwrap_or_default();
    let events = calls.events(&search, true).await?;
    let mut found: Vec<_> = Events(&events).left_overs().cloned().collect();
    // That search has only looked at the kinds in the Lease, which may be lost or unreadable. Searching all kinds takes longer than
    // most installs, so it needs a sign that there is something to find.
    let is_incomplete = Events(&events).summary().is_some_and(|it| !it.warnings.is_empty());
    let empty = search
        .clusters
        .iter()
        .filter(|context| !found.iter().any(|it| it.cluster == **context && shows_deployment(it)));
    let doubts = join_all(empty.map(async |context| {
        let is_labelled =
            async { release::has_labelled(calls.executor.cluster(context).await.ok()?, namespace, id).await };
        (is_incomplete || is_labelled.await.unwrap_or(true)).then(|| context.clone())
    }));
    search.clusters = doubts.await.into_iter().flatten().collect();
    if !search.clusters.is_empty() {
        let options = search.options.get_or_insert_default();
        (options.prune, options.allow_prune_all) = (v1::Prune::Delete.into(), true);
        found.extend(Events(&calls.events(&search, true).await?).left_overs().cloned());
    }
    Ok(found)
}

/// Reports whether an object makes the run an upgrade: an undeploy or a failed hook would not have left it behind.
fn shows_deployment(found: &v1::LeftOver) -> bool {
    let reason = found.kept.as_ref().map_or("", |it| &it.reason);
    !matches!(kind_of(found), "Namespace" | CRD) && !matches!(reason, "KEEP_ANNOTATION" | "OTHER_INSTANCE" | "COPY")
}

fn kind_of(found: &v1::LeftOver) -> &str {
    found.object.as_ref().map_or("", |it| &it.kind)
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
        self.clusters.iter().any(|it| it.takeover.is_some())
    }

    /// Does what has to come before the run. Reports whether that has written anything.
    pub(super) async fn before(&self, expectations: &mut Vec<v1::Expectation>) -> Result<bool, Error> {
        let mut has_written = false;
        for takeover in self.clusters.iter().filter_map(|it| it.takeover.as_ref()) {
            has_written |=
                takeover.adopt_dropped(self.calls).await.map_err(|error| error.after_adoption(has_written))?;
            expectations.retain(|it| !takeover.writes(it));
        }
        Ok(has_written)
    }

    /// Ends a deployment that has succeeded.
    pub(super) async fn after(&self, events: Events<'_>) -> Exit {
        let Calls { screen, stop, is_json, .. } = self.calls;
        let has_changed = events.results().any(|it| it.change() != v1::Change::Unchanged);
        let (mut exit, mut shown) = (Exit::Done, Vec::new());
        for OnCluster { release, notes, takeover } in &self.clusters {
            if let Some(takeover) = takeover {
                exit = exit.max(takeover.end(screen).await);
            }
            let notes = match notes {
                Some(notes) => Some(Ok(notes.clone())),
                None if has_changed => stop.run_until_cancelled(self.chart.notes(release)).await,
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
