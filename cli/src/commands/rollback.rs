//! `rollback`: a new run of a revision that a cluster keeps, or of the plan that an earlier run has
//! stored.

use itertools::Itertools as _;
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
    view::names::{REVISION, ROLLBACK_TO},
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
        let (origin, to) = match flags.name.get() {
            Some(_) => {
                interruptible(stop, of_revisions(&executor, flags, flags.name.not_empty()?, screen))
                    .await?
            }
            None => interruptible(stop, of_run(&executor, flags, screen)).await?,
        };
        let mut labels = flags.labels.clone();
        labels.push((ROLLBACK_TO.into(), to));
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

/// Returns the plan in which each cluster goes back to its own revision, and the revision in words.
async fn of_revisions(
    executor: &Executor,
    flags: &args::Rollback,
    name: &str,
    screen: &Screen,
) -> Result<(Origin<'static>, String)> {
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
        let revision = chosen(deployment, to)
            .map_err(|why| Error::Cluster(format!("on cluster {cluster}, {name} {why}")))?;
        let version = if revision.version.is_empty() {
            String::new()
        } else {
            format!(" (version {})", revision.version)
        };
        screen.say(&format!("{cluster}: going back to revision {}{version}", revision.number));
        if revision.state() != v1::DeploymentState::Deployed {
            screen.warn(&format!(
                "revision {} was never deployed in full on {cluster}",
                revision.number
            ));
        }
        if to.is_none() && revisions::is_without_revision(deployment) {
            screen.warn(&format!(
                "the last run on {cluster} stored no revision, so revision {} may be older than \
                 the version before the current one",
                revision.number
            ));
        }
        if revision.unverified {
            screen.warn(&format!(
                "revision {} has not passed its soak or tests on {cluster}",
                revision.number
            ));
        }
        all.push(ClusterRevision { cluster, deployment, revision });
    }
    let (stored, header) = revisions::plan(&all, flags.stored(String::new()));
    let mut numbers = all.iter().map(|chosen| chosen.revision.number);
    let to = if let Ok(number) = numbers.all_equal_value() {
        format!("{REVISION} {number}")
    } else {
        format!("{REVISION}s")
    };
    Ok((Origin::Stored(stored, header), to))
}

/// Reason why there is no revision to roll back to. The message follows the name of the deployment.
#[derive(Debug, thiserror::Error)]
enum NoTarget {
    #[error(
        "keeps no revisions, which takes --history-max above 0 (`historyMax` in the API); \
         `switchyard runs` lists the runs that --to alone can name"
    )]
    NoneKept,
    #[error("has no revision {number}, only {kept}")]
    Unknown { number: u32, kept: String },
    #[error("has no earlier revision to go back to")]
    OnlyCurrent,
    #[error("has no earlier revision that has passed its soak and tests; give --to one of {kept}")]
    NoneVerified { kept: String },
    #[error("has no earlier revision that was deployed in full; give --to one of {kept}")]
    NoneComplete { kept: String },
}

/// Returns the revision with this number, or the last good one.
fn chosen(deployment: &v1::Deployment, to: Option<u32>) -> Result<&v1::Revision, NoTarget> {
    let number = to.unwrap_or(deployment.last_good_revision);
    let all = &deployment.revisions;
    all.iter().find(|revision| revision.number == number).ok_or_else(|| {
        let kept = all.iter().map(|revision| revision.number).join(", ");
        match to {
            _ if all.is_empty() => NoTarget::NoneKept,
            Some(_) => NoTarget::Unknown { number, kept },
            None if all.iter().all(|revision| revision.number == deployment.revision) => {
                NoTarget::OnlyCurrent
            }
            None if all
                .iter()
                .any(|revision| revision.unverified && revision.number != deployment.revision) =>
            {
                NoTarget::NoneVerified { kept }
            }
            None => NoTarget::NoneComplete { kept },
        }
    })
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
