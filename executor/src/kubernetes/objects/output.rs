//! Reads what the containers of a Job or Pod write, a part at a time.
//!
//! The reader polls for the lines after the last line that it has. Unlike a stream, polling needs
//! no connection for each container, and nothing is lost or repeated if a request fails.

use std::collections::HashMap;

use serde_json::Value;
use switchyard_proto::v1::ContainerOutput;
use tokio::{task::spawn_blocking, time::Instant};

use super::{
    Cluster,
    diagnosis::{Reads, Unread},
    logs, pod_secrets,
};
use crate::{
    mask::Secrets,
    policy::readiness::{
        containers::Container,
        log,
        output::{LogPosition, MOST_OF_OBJECT},
    },
    wire::metadata_field,
};

/// Maximum size of one response, in bytes. A response is larger than what is shown: it has
/// timestamps, and lines that are already known or will be shortened.
const MOST_READ: usize = 2 * MOST_OF_OBJECT;

/// Reads the output of one Job or Pod.
pub(crate) struct OutputReader<'a> {
    cluster: &'a Cluster,
    workload: &'a Value,
    /// By the uid of the pod and the name of the container.
    logs: HashMap<(String, String), LogCursor>,
}

#[derive(Default)]
struct LogCursor {
    position: LogPosition,
    restarts: u64,
    state: ContainerLogState,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum ContainerLogState {
    #[default]
    Open,
    /// The container has ended, and has nothing more unless it is restarted.
    Read,
    /// A note has said why nothing more is shown.
    Closed,
}

/// Whether another read will follow, which can make up for a request that fails.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadRound {
    Further,
    Last,
}

impl<'a> OutputReader<'a> {
    pub(crate) fn new(cluster: &'a Cluster, workload: &'a Value) -> Self {
        Self { cluster, workload, logs: HashMap::new() }
    }

    /// Passes the new output to `show`, with `secrets` and the values of the Secrets that the pod
    /// uses masked.
    ///
    /// # Errors
    ///
    /// Fails if the pods cannot be listed.
    pub(crate) async fn read(
        &mut self,
        turn: ReadRound,
        deadline: Instant,
        secrets: &(dyn Fn() -> Secrets + Sync),
        mut show: impl FnMut(ContainerOutput),
    ) -> Result<(), Unread> {
        let cluster = self.cluster;
        for pod in &Reads::until(cluster, self.workload, deadline).own_pods().await? {
            for container in Container::all(pod).filter(|container| container.has_run()) {
                let log = self
                    .logs
                    .entry((metadata_field(pod, "uid").to_owned(), container.name().to_owned()))
                    .or_default();
                let Some(next) = log.next(cluster, pod, container, turn, deadline, secrets).await
                else {
                    continue;
                };
                show(ContainerOutput {
                    namespace: metadata_field(pod, "namespace").to_owned(),
                    pod: metadata_field(pod, "name").to_owned(),
                    container: container.name().to_owned(),
                    ..next
                });
            }
        }
        Ok(())
    }
}

impl LogCursor {
    /// Returns new lines, a note on why there will be no more, or both. Cancel-safe: the position
    /// moves only at the end.
    async fn next(
        &mut self,
        cluster: &Cluster,
        pod: &Value,
        container: Container<'_>,
        turn: ReadRound,
        deadline: Instant,
        secrets: &(dyn Fn() -> Secrets + Sync),
    ) -> Option<ContainerOutput> {
        let has_restarted = container.restarts() > self.restarts;
        if self.state == ContainerLogState::Closed
            || (self.state == ContainerLogState::Read && !has_restarted)
        {
            return None;
        }

        let mut position = self.position;
        let mut text = String::new();
        let mut is_cut = false;
        // After a restart, the rest of the previous log comes first.
        let logs_to_read: &[bool] = if has_restarted { &[true, false] } else { &[false] };
        for &is_previous in logs_to_read {
            let query = format!(
                "timestamps=true&limitBytes={MOST_READ}&previous={is_previous}{}",
                position.query()
            );
            match logs::read(cluster, pod, container.name(), &query, deadline).await {
                Ok(log) => {
                    is_cut |= log.len() >= MOST_READ;
                    let has_ended = !is_cut && (is_previous || !container.is_running());
                    text += &position.advance(&log, has_ended);
                }
                Err(Unread::Forbidden) => {
                    return Some(self.close("the credentials may not read pods/log"));
                }
                Err(Unread::Failed) if is_previous => {}
                Err(Unread::Failed) => {
                    return (turn == ReadRound::Last)
                        .then(|| self.close("its log could not be read"));
                }
            }
        }

        let mut output = ContainerOutput::default();
        if !text.is_empty() {
            // The Secrets are read each time, since a mounted Secret may change while the container
            // runs.
            let secrets =
                match pod_secrets::of(cluster, pod, container.output_since(), deadline).await {
                    Ok(of_pod) => of_pod.and(secrets()),
                    Err(why) => return Some(self.close(&why.to_string())),
                };
            // Masking a flood of lines here would delay the renewal of the run's Leases, and so
            // cost it its locks.
            output.lines = spawn_blocking(move || log::lines(&text, &secrets)).await.ok()?;
        }

        self.position = position;
        self.restarts = container.restarts();
        self.state =
            if container.is_running() { ContainerLogState::Open } else { ContainerLogState::Read };
        if is_cut {
            output.not_shown = self.close("it is too long").not_shown;
        }
        Some(output).filter(|output| *output != ContainerOutput::default())
    }

    fn close(&mut self, why: &str) -> ContainerOutput {
        self.state = ContainerLogState::Closed;
        ContainerOutput { not_shown: why.to_owned(), ..ContainerOutput::default() }
    }
}
