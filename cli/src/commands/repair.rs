//! `deploy` without files: a new run of the current revision, which repairs what has drifted.

use std::collections::BTreeMap;

use switchyard_proto::{PROJECT_LABEL, v1::DeploymentFilter};
use tokio_util::sync::CancellationToken;

use crate::{
    args::{self, Apply, Approval, Need, connect},
    client::{
        connect::Executor,
        records,
        revisions::{self, ClusterRevision},
    },
    deployment::{
        approval::Stdin,
        origin::Origin,
        session::{Mode, Session},
    },
    error::{Error, Exit, Result},
    interrupt::interruptible,
    output::{Screen, html::file::ReportFile},
};

/// Start of the labels that say what one run was for, such as a rollback.
const OWN_LABELS: &str = "switchyard.dev/";

pub(super) async fn run(
    flags: &args::RunArgs,
    apply: &Apply,
    approval: &Approval,
    screen: &Screen,
    stop: &CancellationToken,
) -> Result<Exit> {
    let mode = Mode::of(approval, Stdin::Free)?;
    let report = ReportFile::of_flag(flags.report.as_deref(), screen)?;
    let need = if mode.only_shows() { Need::Nothing } else { Need::Record };
    let starting = connect::executor(&flags.executor, &flags.input.credentials, need, None, screen);
    let executor = interruptible(stop, starting).await?;
    let working = async {
        let filter = filter(flags, &executor)?;
        let listed = interruptible(stop, records::list(&executor, filter.clone())).await?;
        let mut all = Vec::new();
        for cluster in &filter.clusters {
            let deployment = records::only_one(&listed, cluster, &filter)?;
            let refused =
                |why| Error::Cluster(format!("on cluster {cluster}, {} {why}", filter.name));
            all.push(ClusterRevision::current(cluster, deployment).map_err(refused)?);
        }
        for chosen in &all {
            announce(chosen, screen);
        }
        let is_repair = all.iter().all(ClusterRevision::was_deployed_in_full);
        let defaults = args::for_current_revision(&apply.permissions(), is_repair);
        let mut options = flags.override_defaults(apply, defaults);
        // With the limit that the revision was first deployed with, a repair could delete older
        // ones.
        let kept = all.iter().map(|chosen| chosen.deployment.revisions.len() as u32).max();
        options.history_max = apply.history_max.filter(|most| *most > 0).or(kept);
        let (stored, header) = revisions::plan(&all, options);
        let session = Session {
            executor: &executor,
            labels: labels(&all, &flags.labels),
            has_needs: false,
            digest: approval.digest.clone(),
            format: flags.output.format,
            shows_diff: approval.show_diff,
            logs: approval.logs,
            screen,
            stop,
        };
        session.run_to_end(Origin::Stored(stored, header), report, mode).await
    };
    let ended = working.await;
    executor.finish(ended).await
}

fn filter(
    args::RunArgs { input, .. }: &args::RunArgs,
    executor: &Executor,
) -> Result<DeploymentFilter> {
    Ok(DeploymentFilter {
        clusters: executor.contexts(&input.contexts)?,
        name: input.name.not_empty()?.to_owned(),
        instance: Some(input.instance.clone().unwrap_or_default()),
        namespace: input.namespace.clone().unwrap_or_default(),
        ..DeploymentFilter::default()
    })
}

/// Whoever has only forgotten the files must not believe that a new version is deployed.
fn announce(chosen: &ClusterRevision<'_>, screen: &Screen) {
    let cluster = chosen.cluster;
    let number = chosen.revision.number;
    screen.say(&format!("{cluster}: no files are named, so revision {number} is deployed again"));
    if !chosen.was_deployed_in_full() {
        screen.warn(&format!("revision {number} was never deployed in full on {cluster}"));
    }
}

/// Returns the labels that all clusters have of their last run, and those of the flags. Without the
/// former, `diff --all -l` would no longer find a deployment once it is repaired.
fn labels(all: &[ClusterRevision<'_>], given: &[(String, String)]) -> Vec<(String, String)> {
    let mut labels = BTreeMap::from_iter(all[0].deployment.labels.clone());
    labels.retain(|key, value| {
        let is_of_one_run = key.starts_with(OWN_LABELS) && !key.starts_with(PROJECT_LABEL);
        !is_of_one_run && all.iter().all(|chosen| chosen.deployment.labels.get(key) == Some(value))
    });
    labels.extend(given.iter().cloned());
    labels.into_iter().collect()
}
