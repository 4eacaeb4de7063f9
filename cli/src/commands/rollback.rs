//! `rollback`: a new run of a revision that a cluster keeps, or of the plan that an earlier run has
//! stored.

use switchyard_proto::v1::{self, DeploymentFilter, GetRunResponse, Verdict};
use tokio_util::sync::CancellationToken;

use crate::{
    args::{self, Need, connect},
    client::{
        connect::Executor,
        history, records,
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
    view::{flags::text_with_flags, names::ROLLBACK_TO},
};

pub(super) async fn run(
    flags: &args::Rollback,
    screen: &Screen,
    stop: &CancellationToken,
) -> Result<Exit> {
    if flags.name.get().is_none() && flags.to().is_none() {
        return Err(Error::Usage("name the deployment, as in `switchyard rollback NAME`".into()));
    }

    let mode = Mode::of(&flags.approval, Stdin::Free)?;
    let report = ReportFile::of_flag(flags.report.as_deref(), screen)?;
    let need = match (flags.name.get(), &mode) {
        (None, _) => Need::History,
        (Some(_), Mode::DryRun) => Need::Nothing,
        (Some(_), _) => Need::Record,
    };
    let starting = connect::executor(&flags.executor, &flags.credentials, need, None, screen);
    let executor = interruptible(stop, starting).await?;
    let ended = async {
        let mut labels = flags.labels.clone();
        let origin = if flags.name.get().is_some() {
            let choosing = of_revisions(&executor, flags, flags.name.not_empty()?, screen);
            interruptible(stop, choosing).await?
        } else {
            let (origin, run_id) = interruptible(stop, of_run(&executor, flags, screen)).await?;
            labels.push((ROLLBACK_TO.into(), run_id));
            origin
        };
        let format = flags.output.format;
        let shows_diff = flags.approval.show_diff;
        let logs = flags.approval.logs;
        let digest = flags.approval.digest.clone();
        Session {
            executor: &executor,
            digest,
            labels,
            has_needs: false,
            format,
            shows_diff,
            logs,
            screen,
            stop,
        }
        .run_to_end(origin, report, mode)
        .await
    };
    let ended = ended.await;
    executor.finish(ended).await
}

/// Returns the plan of the run that `--to` names, and its id.
async fn of_run(
    executor: &Executor,
    flags: &args::Rollback,
    screen: &Screen,
) -> Result<(Origin<'static>, String)> {
    let GetRunResponse { run, header, .. } =
        earlier(executor, flags.to().unwrap_or_default()).await?;
    let run = run.unwrap_or_default();
    let header = header.unwrap_or_default();
    let caution = |text: &str| screen.warn(&format!("run {} {text}", run.run_id));
    if run.verdict() != Verdict::Succeeded {
        caution("has not succeeded, so the clusters may never have been as its plan says");
    }
    if header.partial {
        caution("deployed only a part; the other objects stay as they are");
    }
    Ok((Origin::Stored(flags.stored(run.run_id.clone()), header), run.run_id))
}

/// Returns the plan in which each cluster goes back to its own revision.
async fn of_revisions(
    executor: &Executor,
    flags: &args::Rollback,
    name: &str,
    screen: &Screen,
) -> Result<Origin<'static>> {
    let not_a_number = |to| {
        Error::Usage(format!(
            "--to {to} is not the number of a revision; leave out the name to name a run"
        ))
    };
    let to = flags.to().map(|to| to.parse::<u32>().map_err(|_| not_a_number(to))).transpose()?;
    let filter = DeploymentFilter {
        clusters: executor.contexts(&flags.contexts)?,
        name: name.to_owned(),
        instance: Some(flags.instance.clone().unwrap_or_default()),
        namespace: flags.namespace.clone().unwrap_or_default(),
        ..DeploymentFilter::default()
    };
    let listed = records::list(executor, filter.clone()).await?;
    let mut all = Vec::new();
    for cluster in &filter.clusters {
        let deployment = records::only_one(&listed, cluster, &filter)?;
        let chosen = ClusterRevision::for_rollback(cluster, deployment, to).map_err(|why| {
            Error::Cluster(format!("on cluster {cluster}, {name} {}", text_with_flags(why)))
        })?;
        let revision = chosen.revision;
        let version = if revision.version.is_empty() {
            String::new()
        } else {
            format!(" (version {})", revision.version)
        };
        screen.say(&format!("{cluster}: going back to revision {}{version}", revision.number));
        all.push(chosen);
    }

    let deployment = Some(revisions::named(&filter, to));
    let stored = v1::StoredPlan { deployment, ..flags.stored(String::new()) };
    Ok(Origin::Stored(stored, revisions::header(&all)))
}

async fn earlier(executor: &Executor, run: &str) -> Result<GetRunResponse> {
    if !executor.has_feature("store").await? {
        return Err(Error::Usage(
            "this executor keeps no plans; a rollback needs one that runs with --store".into(),
        ));
    }
    let found = history::get(executor, run).await?;
    if found.run.as_ref().is_some_and(|run| run.comparison) {
        return Err(Error::Usage(format!("run {run} was a diff; name a run that deployed")));
    }
    Ok(found)
}
