//! Waits for a deployment of a project whose run has ended: it has not waited itself, or its
//! objects may have ceased to be ready since.

use std::{collections::HashSet, time::Duration};

use switchyard_proto::v1::{GetStatusResponse, Health, ObjectRef, ObjectStatus, Readiness};
use tokio::time::{Instant, sleep};

use super::active::ActiveTask;
use crate::{
    client::records,
    error::{Exit, Result},
    interrupt::interruptible,
    view::{
        names::{Label, some_of, target_name},
        project::Ending,
    },
};

/// The executor's default for the wait of a step.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);
const BETWEEN_LOOKS: Duration = Duration::from_secs(1);
/// Number of objects that a message names.
const MOST_NAMED: usize = 3;

/// An object by its cluster and its label.
type ObjectName = (String, String);

/// What one look has found.
enum Look {
    Ready,
    /// Each object that is not ready, with the cause.
    Unready {
        objects: Vec<String>,
        is_final: bool,
    },
    Unreadable(String),
}

/// Reports whether the deployment is ready within its timeout. If not, its row says why.
pub(super) async fn await_ready(active: &ActiveTask<'_>) -> bool {
    let screen = &active.task.screen;
    screen.show_activity("checking that it is ready");
    let look = interruptible(active.command.stop, look_until_ready(active)).await;
    screen.end_activity();

    let (exit, note) = match look {
        Ok(Look::Ready) => return true,
        Ok(Look::Unready { objects, .. }) => {
            let objects = some_of(&objects, MOST_NAMED);
            (Exit::Failed, format!("it is deployed, but is not ready: {objects}"))
        }
        Ok(Look::Unreadable(why)) => {
            (Exit::Indeterminate, format!("it is deployed, but may not be ready: {why}"))
        }
        Err(error) => (
            error.exit().max(Exit::Indeterminate),
            format!("it is deployed, but may not be ready: {}", error.cause()),
        ),
    };

    let mut row = active.row();
    row.exit = exit;
    row.ending = Ending::of(exit, Ending::Failed);
    row.notes.push(note);
    false
}

async fn look_until_ready(active: &ActiveTask<'_>) -> Result<Look> {
    let task = active.task;
    let timeout = task.options().step_timeout.and_then(|timeout| timeout.try_into().ok());
    let deadline = Instant::now() + timeout.unwrap_or(DEFAULT_TIMEOUT);
    let not_waited_for = not_waited_for(active);
    let clusters = active.passed_clusters();
    let design_id = active.design_id();

    loop {
        let responses =
            records::status(active.command.executor, &design_id, &task.namespace, clusters.clone())
                .await?;
        let look = judge(&responses, &not_waited_for);
        if matches!(look, Look::Ready | Look::Unready { is_final: true, .. })
            || Instant::now() >= deadline
        {
            return Ok(look);
        }
        sleep(BETWEEN_LOOKS).await;
    }
}

/// Returns the objects without which a run that waits has succeeded.
fn not_waited_for(active: &ActiveTask<'_>) -> HashSet<ObjectName> {
    let row = active.row();
    let Some(recorded) = row.runs.first() else { return HashSet::new() };
    if !active.task.options().require_ready {
        return HashSet::new();
    }

    let run = recorded.run();
    run.results()
        .filter(|result| result.readiness() != Readiness::Ready)
        .filter_map(|result| Some(name_of(target_name(result), result.object.as_ref()?)))
        .collect()
}

fn name_of(cluster: &str, object: &ObjectRef) -> ObjectName {
    (cluster.to_owned(), Label::of_object(object).text())
}

fn judge(responses: &[GetStatusResponse], not_waited_for: &HashSet<ObjectName>) -> Look {
    let mut objects = Vec::new();
    let mut is_final = false;
    let mut unreadable = None;
    for response in responses {
        let cluster = &response.cluster;
        if !response.error.is_empty() {
            return Look::Unreadable(format!(
                "cluster {cluster} cannot be read: {}",
                response.error
            ));
        }
        if response.deployment.is_none() {
            return Look::Unreadable(format!("cluster {cluster} no longer has a record of it"));
        }
        if response.health() == Health::Healthy {
            continue;
        }
        unreadable = unreadable.or_else(|| first_unreadable(response));

        for status in response.objects.iter().filter(|status| is_unready(status)) {
            let name = name_of(cluster, &status.object.clone().unwrap_or_default());
            if !not_waited_for.contains(&name) {
                is_final |= status.readiness() == Readiness::Stalled;
                let cause = if status.cause.is_empty() { "not ready" } else { &status.cause };
                objects.push(format!("{} on {cluster} ({cause})", name.1));
            }
        }
    }
    if objects.is_empty() {
        unreadable.map_or(Look::Ready, Look::Unreadable)
    } else {
        Look::Unready { objects, is_final }
    }
}

/// Returns why the health of a deployment is unknown, unless all its objects could be read.
fn first_unreadable(response: &GetStatusResponse) -> Option<String> {
    let cluster = &response.cluster;
    if response.objects.is_empty() {
        let why = response.warnings.first()?;
        return Some(format!("its objects on {cluster} cannot be listed: {why}"));
    }

    response.objects.iter().find_map(|status| {
        let object = status.object.as_ref()?;
        let is_unread =
            status.health() == Health::Unknown && status.readiness() == Readiness::Unspecified;
        // These have no readiness, and restricted credentials often may not read them.
        let is_needed = !status.left_over && !matches!(&*object.kind, "Secret" | "ConfigMap");
        let label = Label::of_object(object).text();
        (is_unread && is_needed)
            .then(|| format!("{label} on {cluster} cannot be read: {}", status.cause))
    })
}

fn is_unready(status: &ObjectStatus) -> bool {
    status.health() == Health::Unhealthy && !status.left_over
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deployment_that_is_gone_is_not_ready() {
        let gone = GetStatusResponse::default();
        let healthy = GetStatusResponse {
            deployment: Some(Default::default()),
            health: Health::Healthy.into(),
            ..GetStatusResponse::default()
        };

        assert!(matches!(judge(&[gone], &HashSet::new()), Look::Unreadable(_)));
        assert!(matches!(judge(&[healthy], &HashSet::new()), Look::Ready));
    }

    #[test]
    fn workload_that_cannot_be_read_is_not_ready() {
        let look = |readiness: Readiness| {
            let readiness = readiness.into();
            let object = ObjectRef { kind: "Deployment".into(), ..Default::default() };
            let health = Health::Unknown.into();
            let response = GetStatusResponse {
                deployment: Some(Default::default()),
                health,
                objects: vec![ObjectStatus {
                    object: Some(object),
                    health,
                    readiness,
                    ..Default::default()
                }],
                ..Default::default()
            };
            judge(&[response], &HashSet::new())
        };

        assert!(matches!(look(Readiness::Unspecified), Look::Unreadable(_)));
        // It was read, but its status does not tell.
        assert!(matches!(look(Readiness::Unknown), Look::Ready));
    }
}
