//! Finds runs in an executor's history.

use std::pin::pin;

use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use switchyard_proto::v1::{GetRunRequest, GetRunResponse, ListRunsRequest, PlanStep, RunInfo};

use super::connect::Executor;
use crate::error::{Error, Result};

/// Number of runs that are named if a prefix matches several.
const NAMED: usize = 4;

/// Returns the id of the latest run of a deployment with this name that is no preview, or else what
/// [`resolve`] does. The name comes first, since one such as `db` may also be the beginning of any
/// run's id.
pub(crate) async fn resolve_name(executor: &Executor, name: &str) -> Result<String> {
    if name.is_empty() || uuid::Uuid::try_parse(name).is_ok() {
        return resolve(executor, name).await;
    }

    let request = ListRunsRequest {
        name: name.to_owned(),
        dry_run: Some(false),
        page_size: 1,
        ..Default::default()
    };
    let mut runs = pin!(all(executor, request));
    match runs.try_next().await {
        Ok(Some(latest)) => Ok(latest.run_id),
        // A caller who may not list runs may still name one by its id.
        Ok(None) | Err(_) => resolve(executor, name).await,
    }
}

/// Returns the id of the run that `prefix` stands for. An unknown one is returned as it is, for the
/// executor to refuse.
async fn resolve(executor: &Executor, prefix: &str) -> Result<String> {
    if prefix.is_empty() {
        return Err(Error::Usage(
            "the id of the run is empty; `switchyard runs` lists the runs".into(),
        ));
    }
    if prefix.len() >= uuid::fmt::Hyphenated::LENGTH {
        return Ok(prefix.to_owned());
    }
    let request = ListRunsRequest {
        run_id_prefix: prefix.to_owned(),
        page_size: NAMED as u32,
        ..Default::default()
    };
    let ids = all(executor, request).map_ok(|run| run.run_id);
    let mut ids: Vec<_> = ids.take(NAMED).try_collect().await?;
    if ids.len() > 1 {
        return Err(Error::Usage(format!(
            "several runs begin with {prefix}, such as {}; give more of the id",
            ids.join(", ")
        )));
    }
    Ok(ids.pop().unwrap_or_else(|| prefix.to_owned()))
}

pub(crate) async fn get(executor: &Executor, prefix: &str) -> Result<GetRunResponse> {
    let request = GetRunRequest { run_id: resolve(executor, prefix).await?, ..Default::default() };
    Ok(executor.client.clone().get_run(request).await.map_err(Error::Refused)?.into_inner())
}

/// Returns the steps of a run, one for all its variants. There are none unless the executor sends
/// all: a report can do without its graph, and a part of it would pass for the whole.
pub(crate) async fn outline(executor: &Executor, run_id: &str) -> Vec<PlanStep> {
    let request = GetRunRequest { run_id: run_id.to_owned(), with_outline: true };
    let response = executor.client.clone().get_run(request).await;
    let run = response.map(tonic::Response::into_inner).unwrap_or_default();

    let mut steps = if run.outline_left_out == 0 { run.outline } else { Vec::new() };
    steps.dedup_by(|variant, first| variant.id == first.id);
    steps
}

/// Returns the runs of all pages, newest first. Pages after the first are as large as they can be.
pub(crate) fn all(
    executor: &Executor,
    request: ListRunsRequest,
) -> impl Stream<Item = Result<RunInfo>> {
    let pages = stream::try_unfold(Some(request), move |request| async move {
        let Some(request) = request else { return Ok::<_, Error>(None) };
        let page = executor
            .client
            .clone()
            .list_runs(request.clone())
            .await
            .map_err(Error::Refused)?
            .into_inner();
        let next = ListRunsRequest { page_token: page.next_page_token, page_size: 0, ..request };
        let runs = stream::iter(page.runs).map(Ok::<_, Error>);
        Ok(Some((runs, Some(next).filter(|next| !next.page_token.is_empty()))))
    });
    pages.try_flatten()
}
