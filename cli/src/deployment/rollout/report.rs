//! Writes the page of a rollout, and those of its runs into a folder beside it.

use std::path::Path;

use switchyard_proto::v1::{RolloutCluster, RolloutClusterState, RolloutRun};
use tokio_util::sync::CancellationToken;
use tonic::Code;

use crate::{
    client::{connect::Executor, rollout, run},
    error::{Error, Result},
    output::{
        Screen,
        html::{
            diff::DryRunDiff,
            file::{Folder, ReportFile},
            rollout::RolloutReport,
        },
    },
    view::{rollout::View, run::Run},
};

pub(crate) async fn write(
    executor: &Executor,
    screen: &Screen,
    id: &str,
    file: ReportFile,
) -> Result<()> {
    let writing = async {
        // The follower's view may have begun with the state of the rollout, and only the events
        // have its history.
        let mut report =
            RolloutReport { view: View::before_events(id), ..RolloutReport::default() };
        rollout::follow(
            executor,
            &mut report.view,
            |_| true,
            screen,
            |event| report.histories.take(event),
        )
        .await?;
        write_runs(executor, screen, &file.path, &mut report).await?;
        file.write_page(report.html())
    };
    screen.reminding(writing, async || "still writing the report".into()).await
}

/// Writes the pages of the runs that have ended, and adds their links, times and diffs to the
/// report.
async fn write_runs(
    executor: &Executor,
    screen: &Screen,
    beside: &Path,
    report: &mut RolloutReport,
) -> Result<()> {
    let folder = Folder::beside(beside)?;
    let dry_runs_shown = report.dry_runs_shown(None);
    for cluster in &report.view.clusters {
        let mut dry_run = Vec::new();
        for listed in ended_runs(cluster) {
            let source = run::EventSource::Watch { run_id: listed.run_id.clone() };
            let events =
                match run::events(executor, source, screen, &CancellationToken::new()).await {
                    // A run expires before its rollout, which ends later.
                    Err(Error::Refused(status)) if status.code() == Code::NotFound => continue,
                    events => events?,
                };
            let mut run = Run::read(&[], &events);
            // The runs of earlier releases have no label with their purpose.
            run.purpose = listed.purpose();
            let preview = if run.purpose == RolloutClusterState::Deploying {
                Run::read(&[], &dry_run)
            } else {
                Run::default()
            };
            let (page, link) = folder.page("run", &listed.run_id, screen)?;
            page.write(&run, &preview)?;
            report.links.insert(listed.run_id.clone(), link);
            report.histories.take_run(&cluster.name, &run);
            if dry_runs_shown.contains(&listed.run_id) {
                report.diffs.insert(listed.run_id.clone(), DryRunDiff::of(&run).into());
            }
            dry_run =
                if listed.purpose() == RolloutClusterState::Checking { events } else { Vec::new() };
        }
    }
    Ok(())
}

fn ended_runs(cluster: &RolloutCluster) -> &[RolloutRun] {
    match &cluster.runs[..] {
        // A dry run is listed only once it has ended.
        [earlier @ .., last]
            if last.purpose == cluster.state && last.purpose() != RolloutClusterState::Checking =>
        {
            earlier
        }
        all => all,
    }
}
