//! `rollback`: a new run of the plan that an earlier run has stored.

use switchyard_proto::v1::{GetRunResponse, Verdict};
use tokio_util::sync::CancellationToken;

use super::{
    interruptible,
    runs::ReportFile,
    session::{Mode, Origin, Session},
};
use crate::{
    args,
    connect::Executor,
    error::{Error, Exit},
    history,
    render::{self, Screen},
    store::Need,
};

pub(super) async fn run(flags: &args::Rollback, screen: &Screen, stop: &CancellationToken) -> Result<Exit, Error> {
    let mode = Mode::of(&flags.approval, false)?;
    let report = flags.report.as_deref().map(ReportFile::prepare).transpose()?;
    let executor =
        interruptible(stop, Executor::start(&flags.executor, &flags.credentials, Need::History, screen)).await?;
    let ended = async {
        let GetRunResponse { run, header, .. } = interruptible(stop, earlier(&executor, &flags.to)).await?;
        let (run, header) = (run.unwrap_or_default(), header.unwrap_or_default());
        let caution = |text: &str| screen.note(&render::caution(&format!("run {} {text}", run.run_id)));
        if run.verdict() != Verdict::Succeeded {
            caution("has not succeeded, so the clusters may never have been as its plan says");
        }
        if header.partial {
            caution("deployed only some components; the others stay as they are");
        }
        let mut labels = flags.labels.clone();
        labels.push((history::ROLLBACK_TO.into(), run.run_id.clone()));
        let origins = vec![Origin::Run(flags.stored(run.run_id), header)];
        let (format, shows_diff) = (flags.output.format, flags.approval.show_diff);
        Session { executor: &executor, labels, format, shows_diff, screen, stop }.conduct(origins, report, mode).await
    };
    let ended = ended.await;
    executor.finish(ended).await
}

async fn earlier(executor: &Executor, run: &str) -> Result<GetRunResponse, Error> {
    if !executor.has_feature("stored_plan").await? {
        return Err(Error::Usage("this executor keeps no plans; a rollback needs one that runs with --store".into()));
    }
    let found = history::get(executor, run).await?;
    if found.run.as_ref().is_some_and(|it| it.comparison) {
        return Err(Error::Usage(format!("run {run} was a diff; name a run that deployed")));
    }
    Ok(found)
}
