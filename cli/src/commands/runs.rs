//! `runs`, `report`, `watch` and `cancel`.

use std::{
    path::{Path, PathBuf},
    pin::pin,
};

use futures::{StreamExt as _, TryStreamExt as _};
use switchyard_proto::v1::{CancelRunRequest, RunInfo};
use tokio_util::sync::CancellationToken;

use crate::{
    args::{Filters, Output, RunOutput},
    client::{
        connect::Executor,
        history,
        run::{EventSource, events},
    },
    deployment::session,
    error::{Error, Exit, Result},
    interrupt::interruptible,
    output::{
        self, Live, Screen,
        html::file::{ReportFile, page_name},
        json, text,
    },
    view::{changes::MergedChanges, run::Run},
};

pub(super) async fn list(
    executor: &Executor,
    filters: &Filters,
    output: Output,
    screen: &Screen,
) -> Result<Exit> {
    let (runs, has_more) = newest(executor, filters).await?;
    if output.is_json() {
        for run in &runs {
            screen.result(&json::line("run", run));
        }
    } else if runs.is_empty() {
        screen.note("no runs");
    } else {
        screen.result(&text::runs(&runs));
    }
    if has_more && let Some(last) = runs.last() {
        screen.note(&text::remark(&format!(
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
) -> Result<Exit> {
    let run_id = interruptible(stop, history::resolve_name(executor, run)).await?;
    let run = interruptible(stop, history::get(executor, &run_id)).await?.run.unwrap_or_default();
    let path = path.unwrap_or_else(|| page_name("run", &run.run_id).into());
    let file = ReportFile::prepare(&path, screen)?;
    if run.finished.is_none() {
        screen.note("the run is in progress; waiting for its end");
    }
    let events =
        events(executor, EventSource::Watch { run_id: run.run_id.clone() }, screen, stop).await?;
    let steps = history::outline(executor, &run.run_id).await;
    file.write(&Run::read(&steps, &events), &Run::default())?;
    screen.result(&text::remark(&path.display().to_string()));
    Ok(Exit::Done)
}

pub(super) async fn watch(
    executor: &Executor,
    run: &str,
    report: Option<&Path>,
    output: RunOutput,
    screen: &Screen,
    stop: &CancellationToken,
) -> Result<Exit> {
    let report = ReportFile::of_flag(report, screen)?;
    let run_id = interruptible(stop, history::resolve_name(executor, run)).await?;
    let mut live = Live::new(&[], screen).format(output.format).diffs(true);
    session::show_run(executor, EventSource::Watch { run_id }, (screen, stop), &mut live).await?;
    let events = live.finish();
    let run = Run::read(&[], &events);
    output::conclude(screen, output.format, &run);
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
) -> Result<Exit> {
    let request = CancelRunRequest { run_id: history::resolve_name(executor, run).await?, reason };
    let mut client = executor.client.clone();
    let run = client
        .cancel_run(request)
        .await
        .map_err(Error::Refused)?
        .into_inner()
        .run
        .unwrap_or_default();
    screen.result(&if output.is_json() { json::line("run", &run) } else { text::runs(&[run]) });
    Ok(Exit::Done)
}

/// Returns the newest runs that pass the filters, and whether there are more.
async fn newest(executor: &Executor, filters: &Filters) -> Result<(Vec<RunInfo>, bool)> {
    let mut request = filters.request();
    request.page_size = u32::try_from(filters.max).unwrap_or(u32::MAX).saturating_add(1);
    if let Some(before) = &filters.before {
        // ListRuns would answer an unknown id with an empty list.
        request.before_run_id =
            history::get(executor, before).await?.run.unwrap_or_default().run_id;
    }

    let mut wanted = pin!(history::all(executor, request));
    let runs: Vec<_> = wanted.by_ref().take(filters.max).try_collect().await?;
    let has_more = runs.len() == filters.max && wanted.try_next().await?.is_some();
    Ok((runs, has_more))
}
