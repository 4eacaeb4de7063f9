//! `status` of a project.

use std::time::Instant;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use switchyard_proto::v1::GetStatusResponse;
use tokio_util::sync::CancellationToken;

use crate::{
    args::{self, DeploymentArgs, connect},
    client::{connect::Executor, records},
    commands::records::{PAUSE, StatusView, exit},
    error::{Error, Exit, Result},
    input::sops::WithoutKey,
    interrupt::interruptible,
    output::{self, Screen, text},
    project::{
        decide::{order::Selection, ownership::Ownership, records::NamespacedName},
        file::{Extent, Project, ProjectFiles},
        run::task,
    },
    view::project_status::Status,
};

/// Number of deployments that are read at once.
const AT_ONCE: usize = 8;

pub(super) async fn run(
    named: &DeploymentArgs,
    flags: &args::ProjectArgs,
    watches: bool,
    screen: &Screen,
    stop: &CancellationToken,
) -> Result<Exit> {
    let mut files = ProjectFiles::new(flags.file(), WithoutKey::UsePlaceholders, screen);
    let project =
        interruptible(stop, Project::read(flags.choice(), Extent::Names, &mut files)).await?;

    let connecting = connect::reading(&named.clusters, project.health_rules.as_deref());
    let executor = interruptible(stop, connecting).await?;
    executor.keep_connections();
    let ended = match interruptible(stop, show(&project, named, watches, &executor, screen)).await {
        // An interrupt is the usual end of a watch, and needs no message.
        Err(Error::Interrupted) if watches => Ok(Exit::Interrupted),
        ended => ended,
    };
    executor.finish(ended).await
}

async fn show(
    project: &Project,
    named: &DeploymentArgs,
    watches: bool,
    executor: &Executor,
    screen: &Screen,
) -> Result<Exit> {
    let clusters = task::clusters(project, &named.clusters.contexts, executor).await?;
    let only = Vec::from_iter(Some(named.name().to_owned()).filter(|name| !name.is_empty()));
    let selection = Selection { only, ..Selection::default() };
    let mut view = StatusView::new(screen, &named.clusters, watches);

    loop {
        let began = Instant::now();
        let statuses = read(project, &selection, &clusters, executor).await?;
        let text = match &statuses[..] {
            [only] if !selection.is_whole() => text::status(&only.name, &only.responses),
            _ => text::project_status::status(&statuses),
        };
        view.show(text, statuses.iter().map(output::json::project::status));

        if !watches {
            return Ok(exit(
                &statuses.into_iter().flat_map(|status| status.responses).collect::<Vec<_>>(),
            ));
        }
        tokio::time::sleep(PAUSE.max(began.elapsed() * 2)).await;
    }
}

async fn read(
    project: &Project,
    selection: &Selection,
    clusters: &[String],
    executor: &Executor,
) -> Result<Vec<Status>> {
    let chosen = project.choose(selection, clusters)?;
    let records = task::read_records(project, clusters, executor).await?;
    let likenesses = &Default::default();
    let ownership = Ownership { owner: project.owner(), records: &records, likenesses };

    let reads = stream::iter(&chosen).map(|selected| {
        of_one(selected.declared.place(), &selected.clusters, &ownership, executor)
    });
    let mut statuses: Vec<_> = reads.buffered(AT_ONCE).try_collect().await?;

    if selection.is_whole() {
        for removed in ownership.removed(clusters, |cluster| project.places_on(cluster)) {
            statuses.push(Status {
                name: removed.name,
                namespace: removed.namespace,
                has_left_the_file: true,
                may_be_anothers: removed.may_be_anothers,
                responses: Vec::new(),
            });
        }
    }
    Ok(statuses)
}

async fn of_one(
    place: NamespacedName<'_>,
    clusters: &[String],
    ownership: &Ownership<'_>,
    executor: &Executor,
) -> Result<Status> {
    let records = ownership.records;
    let mut responses = Vec::new();
    let mut own = Vec::new();
    for cluster in clusters {
        let absent = GetStatusResponse { cluster: cluster.clone(), ..Default::default() };
        // Each further request to a cluster that is down would wait for its timeout again.
        if let Some(error) = records.unread.get(cluster) {
            responses.push(GetStatusResponse { error: error.clone(), ..absent });
        } else if let Some(holder) = ownership.holder(place, cluster) {
            let warnings = vec![format!("the deployment with this name belongs to {holder}")];
            responses.push(GetStatusResponse { warnings, ..absent });
        } else {
            own.push(cluster.clone());
        }
    }

    let recorded = own.iter().find_map(|cluster| records.find(place, cluster));
    let name = recorded.map_or(place.name, |deployment| &deployment.design_id);
    responses.extend(records::status(executor, name, place.namespace, own).await?);

    responses.sort_by(|one, other| one.cluster.cmp(&other.cluster));
    Ok(Status {
        name: place.name.to_owned(),
        namespace: place.namespace.to_owned(),
        has_left_the_file: false,
        may_be_anothers: false,
        responses,
    })
}
