//! The end of the log of the container that has made a hook fail, or keeps a workload from being
//! ready.

use serde_json::Value;
use tokio::time::{Duration, Instant};

use super::{
    Cluster,
    diagnosis::{Blamed, Unread, get},
    listing::encode,
    object, pod_secrets,
};
use crate::{
    kubernetes::client::discovery::Resource,
    mask::Secrets,
    policy::{
        readiness::{
            containers::Container,
            log::{self, LogTail},
        },
        responses::{FailureCause, classify::Subject},
    },
    wire::metadata_field,
};

const LINES: usize = 20;
/// Size of what is read, and of what is shown, in bytes.
const MOST_READ: usize = 512 * 1024;
const MOST_SHOWN: usize = 3 * 1024;
const TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the last lines of a container's log, with `secrets` and the values of the Secrets that
/// its pod uses masked, or the reason why the lines are withheld. Returns `None` if the log is
/// empty or may not be read.
pub(crate) async fn end(
    cluster: &Cluster,
    blamed: &Blamed,
    secrets: impl FnOnce() -> Secrets,
) -> Option<FailureCause> {
    let deadline = Instant::now() + TIMEOUT;
    let pod = &blamed.pod;
    let container = Container::all(pod)
        .find(|container| container.name() == blamed.container && container.has_run())?;

    let is_previous = container.has_failed_before();
    let tail_of = |is_previous| last_lines(cluster, pod, container.name(), is_previous, deadline);

    // The container may have restarted, or have ended again, since its status was read.
    let LogTail { text, .. } = match tail_of(is_previous).await {
        None => tail_of(!is_previous).await?,
        Some(tail) if !is_previous && is_of_next_run(&tail, container) => {
            tail_of(true).await.unwrap_or(tail)
        }
        Some(tail) => tail,
    };

    let field =
        format!("pod {}, container {}", pod["metadata"]["name"].as_str()?, container.name());
    Some(match pod_secrets::of(cluster, pod, container.output_since(), deadline).await {
        Ok(of_pod) => {
            let message = log::end(&log::lines(&text, &of_pod.and(secrets())), MOST_SHOWN);
            FailureCause { field, reason: "ContainerLog".into(), message }
        }
        Err(why) => {
            FailureCause { field, reason: "ContainerLogWithheld".into(), message: why.to_string() }
        }
    })
}

/// Reports whether a log began after the container had ended, and so was written after a restart.
fn is_of_next_run(tail: &LogTail, container: Container<'_>) -> bool {
    tail.began.is_some_and(|began| container.had_ended_at(began))
}

/// Returns `None` if the log is empty or cannot be read.
async fn last_lines(
    cluster: &Cluster,
    pod: &Value,
    container: &str,
    is_previous: bool,
    deadline: Instant,
) -> Option<LogTail> {
    let mut lines = LINES;
    loop {
        let query = format!(
            "timestamps=true&tailLines={lines}&limitBytes={MOST_READ}&previous={is_previous}"
        );
        let text = read(cluster, pod, container, &query, deadline).await.ok()?;

        // The byte limit cuts off the end of the log, which matters most. If it was reached, ask
        // for fewer lines.
        if text.len() < MOST_READ || lines == 1 {
            return LogTail::of(&text);
        }
        lines /= 2;
    }
}

pub(super) async fn read(
    cluster: &Cluster,
    pod: &Value,
    container: &str,
    query: &str,
    deadline: Instant,
) -> Result<String, Unread> {
    let namespace = metadata_field(pod, "namespace");
    let name = metadata_field(pod, "name");
    let subject = Subject::new(&cluster.name, "v1", "Pod", namespace, name);
    let resource = Resource::namespaced("pods");
    let container = encode(container);
    let path = format!("{}/log?container={container}&{query}", object::path(&subject, &resource));

    let body =
        get(cluster, &path, &object::target("GET", &subject, &resource, 1), deadline).await?;
    Some(String::from_utf8_lossy(&body).into_owned())
        .filter(|text| !log::is_error(text))
        .ok_or(Unread::Failed)
}
