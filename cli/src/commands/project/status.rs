//! `status` of a project.

use std::time::Instant;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use switchyard_proto::v1::{DeploymentFilter, GetStatusRequest};
use tokio_util::sync::CancellationToken;

use super::task;
use crate::{
    args::{self, DeploymentArgs, Selection},
    commands::records::{PAUSE, StatusView, exit},
    connect::Executor,
    error::{Error, Exit},
    interrupt::interruptible,
    project::{
        Extent, Project, ProjectFiles,
        records::{NamespacedName, Records},
    },
    records::refused,
    render::{self, Screen, project::Status},
    sops::{Sops, WithoutKey},
};

/// Number of deployments that are read at once.
const AT_ONCE: usize = 8;

pub(super) async fn run(
    named: &DeploymentArgs,
    flags: &args::ProjectArgs,
    watches: bool,
    screen: &Screen,
    stop: &CancellationToken,
) -> Result<Exit, Error> {
    let is_json = named.clusters.output.is_json();
    let mut files = ProjectFiles::new(
        flags.file(),
        Sops::new(WithoutKey::UsePlaceholders, screen),
        is_json,
        screen,
    );
    let project = interruptible(stop, Project::read(flags, Extent::Names, &mut files)).await?;

    let executor = interruptible(stop, Executor::reading(&named.clusters)).await?;
    executor.keep_connections();
    let ended = match interruptible(stop, show(&project, named, watches, &executor, screen)).await {
        // An interrupt is the usual end of a watch, and needs no message.
        Err(Error::Interrupted) if watches => Ok(Exit::Interrupted),
        ended => ended,
    };
    executor.finish(ended).await
}

async fn show(
    project: &Project<'_>,
    named: &DeploymentArgs,
    watches: bool,
    executor: &Executor,
    screen: &Screen,
) -> Result<Exit, Error> {
    let clusters = task::clusters(project, &named.clusters.contexts, executor).await?;
    let only = Vec::from_iter(Some(named.name().to_owned()).filter(|name| !name.is_empty()));
    let selection = Selection { only, ..Selection::default() };
    let mut view = StatusView::new(screen, &named.clusters, watches);

    loop {
        let began = Instant::now();
        let statuses = read(project, &selection, &clusters, executor).await?;
        let text = match &statuses[..] {
            [only] if !selection.is_whole() => render::status(&only.name, &only.responses),
            _ => render::project::status(&statuses),
        };
        view.show(text, statuses.iter().map(render::project::status_as_json));

        if !watches {
            return Ok(exit(
                &statuses.into_iter().flat_map(|status| status.responses).collect::<Vec<_>>(),
            ));
        }
        tokio::time::sleep(PAUSE.max(began.elapsed() * 2)).await;
    }
}

async fn read(
    project: &Project<'_>,
    selection: &Selection,
    clusters: &[String],
    executor: &Executor,
) -> Result<Vec<Status>, Error> {
    let chosen = project.choose(selection, clusters)?;
    let records = task::read_records(project, clusters, executor).await?;

    let reads = stream::iter(&chosen).map(|selected| {
        let place = NamespacedName {
            name: &selected.declared.name,
            namespace: &selected.declared.namespace,
        };
        of_one(place, &selected.clusters, &records, executor)
    });
    let mut statuses: Vec<_> = reads.buffered(AT_ONCE).try_collect().await?;

    if selection.is_whole() {
        for removed in task::removed(project, clusters, &records) {
            statuses.push(Status {
                name: removed.name,
                namespace: removed.namespace,
                has_left_the_file: true,
                responses: Vec::new(),
            });
        }
    }
    Ok(statuses)
}

async fn of_one(
    place: NamespacedName<'_>,
    clusters: &[String],
    records: &Records,
    executor: &Executor,
) -> Result<Status, Error> {
    let recorded = clusters.iter().find_map(|cluster| records.find(place, cluster));
    // Each further request to a cluster that is down would wait for its timeout again.
    let (down, clusters): (Vec<_>, Vec<_>) =
        clusters.iter().cloned().partition(|name| records.unread.contains_key(name));

    let mut responses = Vec::new();
    if !clusters.is_empty() {
        let filter = DeploymentFilter {
            clusters,
            name: recorded.map_or(place.name, |deployment| &deployment.design_id).to_owned(),
            instance: Some(String::new()),
            namespace: place.namespace.to_owned(),
            ..DeploymentFilter::default()
        };
        let stream = executor
            .deployments
            .clone()
            .get_status(GetStatusRequest { filter: Some(filter), ..Default::default() })
            .await;
        responses = stream.map_err(refused)?.into_inner().try_collect().await.map_err(refused)?;
    }

    for cluster in down {
        let error = records.unread[&cluster].clone();
        responses.push(switchyard_proto::v1::GetStatusResponse {
            cluster,
            error,
            ..Default::default()
        });
    }

    responses.sort_by(|one, other| one.cluster.cmp(&other.cluster));
    Ok(Status {
        name: place.name.to_owned(),
        namespace: place.namespace.to_owned(),
        has_left_the_file: false,
        responses,
    })
}
