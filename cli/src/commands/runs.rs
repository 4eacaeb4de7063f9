//! `runs`, `report`, `watch` and `cancel`, and the file of a report.

use std::{
    fs::Permissions,
    io::{self, Write as _},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use switchyard_proto::v1::{CancelRunRequest, ExecuteResponse};
use tempfile::NamedTempFile;
use tokio_util::sync::CancellationToken;

use crate::{
    args::{Filters, Output, RunOutput},
    connect::Executor,
    error::{Error, Exit},
    history,
    interrupt::interruptible,
    model::{changes::MergedChanges, run::Run},
    render::{self, Live, Screen, json},
    report,
    run::{self, EventSource},
};

/// The file of `--report`. An earlier one is replaced only by a complete page.
pub(super) struct ReportFile {
    pub(super) path: PathBuf,
    file: NamedTempFile,
    /// Knows what must not be in the page.
    screen: Screen,
}

impl ReportFile {
    /// Fails before the run if the file cannot be written.
    pub(super) fn prepare(path: &Path, screen: &Screen) -> Result<Self, Error> {
        let unusable = |why: &dyn std::fmt::Display| {
            Error::Usage(format!("--report {}: {why}", path.display()))
        };
        // The page is renamed into place, which would also replace a device such as /dev/null, or a
        // design that was named by mistake.
        if path.exists()
            && !(path.is_file()
                && path
                    .extension()
                    .is_some_and(|extension| extension == "html" || extension == "htm"))
        {
            return Err(unusable(&"it exists, and is not an .html file"));
        }
        let folder =
            path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
        // As for any new file, the umask decides who may read it.
        let file = tempfile::Builder::new()
            .permissions(Permissions::from_mode(0o666))
            .tempfile_in(folder)
            .map_err(|error| unusable(&format!("cannot write there: {}", error.kind())))?;
        Ok(Self { path: path.to_owned(), file, screen: screen.shared() })
    }

    /// Does the same for the value of `--report`, if there is one.
    pub(super) fn of_flag(path: Option<&Path>, screen: &Screen) -> Result<Option<Self>, Error> {
        path.map(|path| Self::prepare(path, screen)).transpose()
    }

    pub(super) fn write(self, run: &Run<'_>, preview: &Run<'_>) -> Result<(), Error> {
        self.write_page(report::page(run, preview))
    }

    pub(super) fn write_page(self, page: Result<String, askama::Error>) -> Result<(), Error> {
        let Self { path, mut file, screen } = self;
        let page = page.map(|page| screen.for_output(&page));
        let written =
            page.map_err(io::Error::other).and_then(|page| file.write_all(page.as_bytes()));
        written
            .and_then(|()| file.persist(&path).map(drop).map_err(io::Error::from))
            .map_err(|source| Error::Report { path, source })
    }
}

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

/// The id comes from a server, so it must not choose the folder.
pub(super) fn page_name(what: &str, id: &str) -> String {
    format!("{what}-{}.html", id.replace(|c: char| !c.is_ascii_alphanumeric() && c != '-', ""))
}

/// Returns all events of a run once it has ended, in the words of the command.
pub(super) async fn events(
    executor: &Executor,
    run_id: String,
    screen: &Screen,
    stop: &CancellationToken,
) -> Result<Vec<ExecuteResponse>, Error> {
    let mut events = Vec::new();
    run::follow(executor, EventSource::Watch { run_id }, (screen, stop), |event| {
        events.push(event)
    })
    .await?;
    Ok(events)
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
    run::show(executor, EventSource::Watch { run_id }, (screen, stop), &mut live).await?;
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
