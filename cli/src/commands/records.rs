//! `list`, `status` and `history`.

use std::time::{Duration, SystemTime};

use switchyard_proto::v1::{DeploymentFilter, GetStatusResponse, Health, ListDeploymentsResponse};
use tokio_util::sync::CancellationToken;

use crate::{
    args::{Clusters, DeploymentArgs, List, connect},
    client::{
        connect::Executor,
        records::{self, not_in_namespace},
    },
    error::{Error, Exit, Result},
    interrupt::interruptible,
    output::{Screen, json, text},
};

/// Pause between two reads of `--watch`. It grows with the time that a read takes, so that a large
/// deployment is no load.
pub(super) const PAUSE: Duration = Duration::from_secs(2);

pub(super) enum RecordsQuery {
    List(List),
    Status { named: DeploymentArgs, watch: bool },
    History(DeploymentArgs),
}

pub(super) async fn run(
    task: RecordsQuery,
    screen: &Screen,
    stop: &CancellationToken,
) -> Result<Exit> {
    let (flags, mut filter) = match &task {
        RecordsQuery::List(List { selector, clusters }) => (
            clusters,
            DeploymentFilter { labels: selector.iter().cloned().collect(), ..Default::default() },
        ),
        RecordsQuery::Status { named, .. } | RecordsQuery::History(named) => {
            let name = named.name().to_owned();
            let instance = named.instance.clone();
            (&named.clusters, DeploymentFilter { name, instance, ..Default::default() })
        }
    };
    let executor = interruptible(stop, connect::reading(flags, None)).await?;
    let ended = async {
        filter.namespace = flags.namespace.clone().unwrap_or_default();
        filter.clusters = executor.contexts_to_search(&flags.contexts, flags.all_contexts)?;
        match &task {
            RecordsQuery::List(_) => list(&executor, filter, flags, screen).await,
            RecordsQuery::History(_) => history(&executor, filter, flags, screen).await,
            RecordsQuery::Status { watch, .. } => {
                status(&executor, filter, flags, *watch, screen).await
            }
        }
    };
    let ended = match (interruptible(stop, ended).await, &task) {
        // An interrupt is the usual end of a watch, and needs no message.
        (Err(Error::Interrupted), RecordsQuery::Status { watch: true, .. }) => {
            Ok(Exit::Interrupted)
        }
        (ended, _) => ended,
    };
    executor.finish(ended).await
}

/// Shows the responses as JSON, or their warnings. Returns the exit code of a command that has read
/// what it could.
fn note(responses: &[ListDeploymentsResponse], flags: &Clusters, screen: &Screen) -> Exit {
    for response in responses {
        if flags.output.is_json() {
            screen.result(&json::object(response));
        } else if !response.warning.is_empty() {
            screen.warn(&format!(
                "cluster {}: {}; --namespace searches another",
                response.cluster, response.warning
            ));
        }
    }
    if responses.iter().all(|response| response.error.is_empty()) {
        Exit::Done
    } else {
        Exit::Indeterminate
    }
}

async fn list(
    executor: &Executor,
    filter: DeploymentFilter,
    flags: &Clusters,
    screen: &Screen,
) -> Result<Exit> {
    let responses = records::list(executor, filter).await?;
    let exit = note(&responses, flags, screen);
    if flags.output.is_json() {
        return Ok(exit);
    }
    if responses.iter().any(|response| response.warning.is_empty()) {
        screen.result(&text::deployments(&responses));
    } else {
        screen.note("no deployments");
    }
    Ok(exit)
}

async fn history(
    executor: &Executor,
    filter: DeploymentFilter,
    flags: &Clusters,
    screen: &Screen,
) -> Result<Exit> {
    let responses = records::list(executor, filter.clone()).await?;
    let exit = note(&responses, flags, screen);
    if responses.iter().all(|response| !response.warning.is_empty()) {
        return Err(not_in_namespace(executor, &filter).await);
    }
    if !flags.output.is_json() {
        screen.result(&text::history(&responses));
    }
    Ok(exit)
}

/// Prints a status, and again whenever it has changed.
pub(super) struct StatusView<'a> {
    screen: &'a Screen,
    is_json: bool,
    watches: bool,
    shown: Option<String>,
}

impl<'a> StatusView<'a> {
    pub(super) fn new(screen: &'a Screen, flags: &Clusters, watches: bool) -> Self {
        Self { screen, is_json: flags.output.is_json(), watches, shown: None }
    }

    pub(super) fn show(&mut self, text: String, json_lines: impl Iterator<Item = String>) {
        if self.shown.as_ref() == Some(&text) {
            return;
        }
        if self.is_json {
            json_lines.for_each(|line| self.screen.result(&line));
        } else if self.watches {
            self.screen.result(&format!(
                "{}\n{text}\n\n",
                humantime::format_rfc3339_seconds(SystemTime::now())
            ));
        } else {
            self.screen.result(&text);
        }
        self.shown = Some(text);
    }
}

async fn status(
    executor: &Executor,
    filter: DeploymentFilter,
    flags: &Clusters,
    watches: bool,
    screen: &Screen,
) -> Result<Exit> {
    let mut view = StatusView::new(screen, flags, watches);
    loop {
        let began = std::time::Instant::now();
        let mut responses = records::statuses(executor, filter.clone()).await?;
        let is_absent = |response: &GetStatusResponse| {
            response.deployment.is_none() && response.error.is_empty()
        };
        if responses.iter().all(is_absent) && !watches {
            for response in &responses {
                for warning in &response.warnings {
                    screen.warn(&format!("cluster {}: {warning}", response.cluster));
                }
            }
            return Err(not_in_namespace(executor, &filter).await);
        }
        // Nobody expects a deployment on every cluster of a kubeconfig.
        if filter.clusters.is_empty() && !responses.iter().all(is_absent) {
            responses.retain(|response| !is_absent(response));
        }
        let text = text::status(&filter.name, &responses);
        view.show(text, responses.iter().map(json::object));
        if !watches {
            return Ok(exit(&responses));
        }
        tokio::time::sleep(PAUSE.max(began.elapsed() * 2)).await;
    }
}

/// What is known to be wrong counts for more than what is not known.
pub(super) fn exit(responses: &[GetStatusResponse]) -> Exit {
    let is_bad = |response: &GetStatusResponse| {
        response.error.is_empty()
            && matches!(response.health(), Health::Unhealthy | Health::Unspecified)
    };
    if responses.iter().all(|response| response.health() == Health::Healthy) {
        Exit::Done
    } else if responses.iter().any(is_bad) {
        Exit::Failed
    } else {
        Exit::Indeterminate
    }
}
