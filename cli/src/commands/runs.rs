//! `runs`, `report`, `watch` and `cancel`.

use std::path::{Path, PathBuf};

use switchyard_proto::v1::CancelRunRequest;
use tokio_util::sync::CancellationToken;

use super::session;
use crate::{
    args::{Filters, Output, RunOutput},
    connect::Executor,
    error::{Error, Exit},
    history,
    interrupt::interruptible,
    model::{changes::MergedChanges, run::Run},
    render::{self, Live, Screen, json},
    report::file::{ReportFile, page_name},
    run::{EventSource, events},
};

pub(super) async fn list(
    executor: &Executor,
    filters: &Filters,
    output: Output,
    screen: &Screen,
) -> Result<Exit, Error> {
    let (runs, has_more) = history::list(executor, filters).await?;
    if output.is_json() {
        for run in &runs {
            screen.result(&json::line("run", run));
        }
    } else if runs.is_empty() {
        screen.note("no runs");
    } else {
        screen.result(&render::runs(&runs));
    }
    if has_more && let Some(last) = runs.last() {
        screen.note(&render::remark(&format!(
            "there are older runs; --max shows more, or --before {}",
            last.run_id
        )));
    }
    Ok(Exit::Done)
}

/// Writes the report of a run. The exit code says whether that worked, whatever the verdict of the
/// run.
pub(super) async fn report(
    executor: &Executor,
    run: &str,
    path: Option<PathBuf>,
    screen: &Screen,
    stop: &CancellationToken,
) -> Result<Exit, Error> {
    let run_id = interruptible(stop, history::resolve_name(executor, run)).await?;
    let run = interruptible(stop, history::get(executor, &run_id)).await?.run.unwrap_or_default();
    let path = path.unwrap_or_else(|| page_name("run", &run.run_id).into());
    let file = ReportFile::prepare(&path, screen)?;
    if run.finished.is_none() {
        screen.note("the run is in progress; waiting for its end");
    }
    let events = events(executor, run.run_id.clone(), screen, stop).await?;
    let steps = history::outline(executor, &run.run_id).await;
    file.write(&Run::read(&steps, &events), &Run::default())?;
    screen.result(&render::remark(&path.display().to_string()));
    Ok(Exit::Done)
}

pub(super) async fn watch(
    executor: &Executor,
    run: &str,
    report: Option<&Path>,
    output: RunOutput,
    screen: &Screen,
    stop: &CancellationToken,
) -> Result<Exit, Error> {
    let report = ReportFile::of_flag(report, screen)?;
    let run_id = interruptible(stop, history::resolve_name(executor, run)).await?;
    let mut live = Live::new(&[], screen).format(output.format).diffs(true);
    session::show_run(executor, EventSource::Watch { run_id }, (screen, stop), &mut live).await?;
    let events = live.finish();
    let run = Run::read(&[], &events);
    render::conclude(screen, output.format, &run);
    if let Some(report) = report {
        let steps = history::outline(executor, &run.started.run_id).await;
        report.write(&Run::read(&steps, &events), &Run::default())?;
    }
    Ok(if run.started.comparison { MergedChanges::of(&run).exit() } else { run.exit(false) })
}

pub(super) async fn cancel(
    executor: &Executor,
    run: &str,
    reason: String,
    output: Output,
    screen: &Screen,
) -> Result<Exit, Error> {
    let request = CancelRunRequest { run_id: history::resolve_name(executor, run).await?, reason };
    let mut client = executor.client.clone();
    let run = client
        .cancel_run(request)
        .await
        .map_err(Error::Refused)?
        .into_inner()
        .run
        .unwrap_or_default();
    screen.result(&if output.is_json() { json::line("run", &run) } else { render::runs(&[run]) });
    Ok(Exit::Done)
}
