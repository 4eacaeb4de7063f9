//! Writes the page of a rollout, and those of its runs into a folder beside it.

use std::path::Path;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use switchyard_proto::v1::{RolloutCluster, RolloutClusterState as State, RolloutRun};
use tonic::Code;

use super::follow::Follower;
use crate::{
    commands::runs::{ReportFile, page_name},
    error::Error,
    model::{rollout::View, run::Run},
    report::rollout::{Diff, Report},
    rollout,
};

/// What is escaped of a folder's name in a link.
const IN_URL: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-');

pub(super) async fn write(follower: &Follower<'_>, file: ReportFile) -> Result<(), Error> {
    let Follower { executor, screen, .. } = follower;
    let writing = async {
        // The follower's view may have begun with the state of the rollout, and only the events have its past.
        let mut report = Report { view: View::before_events(&follower.id()), ..Report::default() };
        rollout::follow(executor, &mut report.view, |_| true, screen, |event| report.pasts.take(event)).await?;
        write_runs(follower, &file.path, &mut report).await?;
        file.write_page(report.html())
    };
    screen.reminding(writing, async || "still writing the report".into()).await
}

/// Writes the pages of the runs that have ended, and adds their links, times and diffs to the report.
async fn write_runs(follower: &Follower<'_>, beside: &Path, report: &mut Report) -> Result<(), Error> {
    let name = format!("{}-runs", beside.file_stem().unwrap_or_default().display());
    let folder = beside.with_file_name(&name);
    let url = utf8_percent_encode(&name, IN_URL);
    let dry_runs_shown = report.dry_runs_shown();

    std::fs::create_dir_all(&folder).map_err(|source| Error::Report { path: folder.clone(), source })?;
    for cluster in &report.view.clusters {
        let mut dry_run = Vec::new();
        for listed in ended_runs(cluster) {
            let events = match follower.events(&listed.run_id).await {
                // A run expires before its rollout, which ends later.
                Err(Error::Refused(status)) if status.code() == Code::NotFound => continue,
                events => events?,
            };
            let mut run = Run::read(&[], &events);
            // The runs of earlier releases have no label with their purpose.
            run.purpose = listed.purpose();
            let preview = if run.purpose == State::Deploying { Run::read(&[], &dry_run) } else { Run::default() };
            let page = page_name("run", &listed.run_id);
            ReportFile::prepare(&folder.join(&page))?.write(&run, &preview)?;
            report.links.insert(listed.run_id.clone(), format!("{url}/{page}"));
            report.pasts.take_run(&cluster.name, &run);
            if dry_runs_shown.contains(&listed.run_id) {
                report.diffs.insert(listed.run_id.clone(), Diff::of(&run));
            }
            dry_run = if listed.purpose() == State::Checking { events } else { Vec::new() };
        }
    }
    Ok(())
}

fn ended_runs(cluster: &RolloutCluster) -> &[RolloutRun] {
    match &cluster.runs[..] {
        // A dry run is listed only once it has ended.
        [earlier @ .., last] if last.purpose == cluster.state && last.purpose() != State::Checking => earlier,
        all => all,
    }
}
