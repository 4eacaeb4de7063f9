//! The page of a deployment: its clusters, and the health, drift or history on one of them.

mod drift;
mod health;
mod history;

use std::sync::Arc;

use askama::Template;
use futures::{TryStreamExt as _, future::join_all};
use switchyard_proto::v1::{self, DeploymentFilter, GetStatusRequest, GetStatusResponse};
use tonic::Status;

use super::{
    moment::Moment,
    overview::short_image,
    problem::Problem,
    viewer::{OF_CLUSTER, Viewer, cause},
};
use crate::{
    client::connect::Executor,
    output::html::{
        address::Address,
        page::{Fact, Link, Live, Page, Paged, Words, known},
    },
    view::{
        counts::counted,
        deployment,
        names::{some_of, time},
        overview::{Cluster, Record},
        states::{StateLabel, Tone},
    },
};

/// Number of clusters on a page. The health of each takes a list of each kind that it has.
const CLUSTERS: usize = 10;
/// Number of clusters that a notice names, and of images that a row does.
const NAMED: usize = 4;
/// The value of `view` for each part of the page, and its name.
const VIEWS: [(&str, &str); 3] = [("", "Health"), ("drift", "Drift"), ("history", "History")];

#[derive(Template)]
#[template(path = "console/deployment.html")]
struct DeploymentPage<'a> {
    /// The page with its cluster and view, and without other choices.
    address: Address,
    /// The same, with the filter and the page of the list of clusters.
    of_list: Address,
    filter: &'a str,
    record: &'a Record,
    cluster: &'a str,
    health: StateLabel,
    facts: Vec<Fact>,
    links: Vec<Link>,
    notices: Vec<String>,
    has_many_clusters: bool,
    clusters: Paged<ClusterRow<'a>>,
    /// The selected view as HTML, or why it cannot be shown.
    view: Result<String, String>,
}

struct ClusterRow<'a> {
    name: &'a str,
    record: &'a Record,
    images: String,
    time: Moment,
    health: StateLabel,
}

pub(super) async fn page(viewer: &Viewer, live: Live<'_>) -> Result<Page, Problem> {
    let clusters = viewer.clusters(|_| true).await;
    let mut places = places(&clusters, live.address);
    let mut notices = Vec::from_iter(unknown_clusters(&clusters));

    let asked = live.address.get("cluster");
    let selected = places.iter().find(|(name, _)| *name == asked).or(places.first());
    let Some(&(cluster, record)) = selected else {
        let absence = "No cluster that has answered has this deployment.".to_owned();
        return Err(Problem::NotFound([vec![absence], notices].concat().join(" ")));
    };
    if !asked.is_empty() && asked != cluster {
        notices.push(format!(
            "{asked} lacks the deployment or has not answered, so {cluster} is shown."
        ));
    }

    let has_many_clusters = places.len() > CLUSTERS;
    let filter = live.address.get("clusters");
    let words = Words::of(filter);
    places.retain(|(name, on)| words.are_in([name, &*on.deployed.version, on.deployed.state.text]));
    let places = Paged::of(places, Some(live), "page", CLUSTERS);

    let of_rows = join_all(places.items.iter().map(|(name, on)| status(viewer, name, on)));
    let (status, of_rows) = tokio::join!(status(viewer, cluster, record), of_rows);

    let view = match &status {
        Ok(status) => view(viewer, status, live).await.map_err(|problem| cause(&problem)),
        Err(problem) => Err(cause(problem)),
    };
    let recorded = status.as_ref().ok().and_then(|status| status.deployment.as_ref());

    let mut healths = of_rows.iter().map(health_of);
    let address = Address::of_deployment(&record.id, live.address.get("namespace"))
        .with("cluster", cluster)
        .with("view", live.address.get("view"));
    let page = DeploymentPage {
        of_list: address.with("clusters", filter).with("page", live.address.get("page")),
        address,
        filter,
        record,
        cluster,
        health: health_of(&status),
        facts: facts(record, recorded),
        links: links(record, recorded),
        notices,
        has_many_clusters,
        clusters: places.map(|(name, record)| ClusterRow {
            name,
            record,
            images: some_of(images_of(record), NAMED),
            time: Moment::of(record.time),
            health: healths.next().expect("each row has a status"),
        }),
        view,
    };
    Ok(Page::new(&format!("{} on {cluster}: {}", record.name, page.health.text), &page)?)
}

/// Returns the clusters that have the deployment of an address, first those where it has failed,
/// and then those with a rare version.
fn places<'a>(clusters: &'a [Cluster], address: &Address) -> Vec<(&'a str, &'a Record)> {
    let id = address.get("id");
    let namespace = address.get("namespace");

    let mut places = Vec::new();
    for Cluster { name, listing } in clusters {
        let records = listing.iter().flat_map(|listing| &listing.records);
        let mut copies = records.filter(|record| record.id == id);
        // A run knows only the default namespace, and a rollout none.
        let exact = copies.clone().find(|record| record.namespace == namespace);
        let found = exact.or_else(|| {
            copies.find(|record| namespace.is_empty() || record.default_namespace == namespace)
        });
        places.extend(found.map(|record| (name.as_str(), record)));
    }

    let counts = counted(places.iter().map(|&(_, record)| &record.deployed));
    places.sort_by_key(|(_, record)| (record.deployed.state.tone, counts[&record.deployed]));
    places
}

fn unknown_clusters(clusters: &[Cluster]) -> Option<String> {
    let unknown = clusters.iter().filter(|cluster| cluster.listing.is_err());
    let names: Vec<_> = unknown.map(|cluster| &cluster.name).collect();
    if names.is_empty() {
        return None;
    }
    Some(format!("What runs on {} is unknown.", some_of(&names, NAMED)))
}

fn images_of(record: &Record) -> Vec<String> {
    record.deployed.images.iter().map(|image| short_image(image)).collect()
}

async fn status(
    viewer: &Viewer,
    cluster: &str,
    record: &Record,
) -> Result<Arc<GetStatusResponse>, Problem> {
    let filter = DeploymentFilter {
        clusters: vec![cluster.to_owned()],
        name: record.id.clone(),
        instance: Some(record.instance.clone()),
        namespace: record.namespace.clone(),
        ..Default::default()
    };
    // With the time in the key, the health from before a run is never shown beside its result.
    let time = format!("{:?}", record.time);
    let key = [cluster, &record.id, &record.namespace, &time];
    viewer.read(&key, OF_CLUSTER, |executor, _| read_status(executor, filter)).await
}

async fn read_status(
    executor: Arc<Executor>,
    filter: DeploymentFilter,
) -> Result<GetStatusResponse, Status> {
    let namespace = filter.namespace.clone();
    let request = GetStatusRequest { filter: Some(filter), ..Default::default() };
    let responses = executor.deployments.clone().get_status(request).await?;
    let responses: Vec<_> = responses.into_inner().try_collect().await?;

    for response in responses {
        if !response.error.is_empty() {
            return Err(Status::failed_precondition(response.error));
        }
        if response.deployment.as_ref().is_some_and(|found| found.namespace == namespace) {
            return Ok(response);
        }
    }
    Err(Status::not_found("the cluster no longer has the deployment"))
}

fn health_of(status: &Result<Arc<GetStatusResponse>, Problem>) -> StateLabel {
    deployment::health(status.as_ref().map(|status| status.health()).unwrap_or_default())
}

async fn view(
    viewer: &Viewer,
    status: &GetStatusResponse,
    live: Live<'_>,
) -> Result<String, Problem> {
    let recorded = status.deployment.as_ref().expect("a status without one is an error");
    match live.address.get("view") {
        "drift" => drift::section(viewer, &status.cluster, recorded, live).await,
        "history" => history::section(viewer, &status.cluster, recorded, live).await,
        _ => health::section(status, live),
    }
}

fn facts(record: &Record, recorded: Option<&v1::Deployment>) -> Vec<Fact> {
    let mut facts = vec![
        ("Namespace", record.namespace.clone()),
        ("Project", record.project.clone()),
        ("Environment", record.environment.clone()),
    ];
    if let Some(recorded) = recorded {
        let revision =
            if recorded.revision > 0 { recorded.revision.to_string() } else { "".into() };
        facts.extend([
            ("Version", recorded.version.clone()),
            ("Revision", revision),
            ("Updated", time(recorded.time)),
            ("Labels", deployment::own_labels(recorded).join(", ")),
            ("Images", recorded.images.join(", ")),
        ]);
    }

    known(facts)
}

fn links(record: &Record, recorded: Option<&v1::Deployment>) -> Vec<Link> {
    let mut links = Vec::new();
    if let Some(recorded) = recorded
        && !recorded.run_id.is_empty()
    {
        let text = match record.deployed.state.tone {
            Tone::Bad => "Why the last run has failed",
            Tone::Info => "Run in progress",
            Tone::Good | Tone::Warn | Tone::Idle => "Last run",
        };
        links.push(Link::new(text, &Address::of_run(&recorded.run_id)));
    }

    links.push(Link::new("All runs", &Address::of(&["runs"]).with("name", &record.id)));
    links
}
