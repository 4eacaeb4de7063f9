//! Pages of ListRuns: the runs that match the request, as many as fit into one message.

use std::sync::Arc;

use prost::Message;
use switchyard_proto::v1;

use super::Run;
use crate::{
    run::journal::fit::{MAX_EVENT, MAX_LISTED, fitting, listed},
    store::Visible,
};

/// Maximum number of runs per page.
const MOST: usize = 1000;
/// Maximum number of clusters listed per run if the page would otherwise be too large.
const FEW: usize = 10;

/// An invalid field of a request, and what is wrong with it.
pub(crate) type Mistake = (&'static str, &'static str);

/// A valid request for a page.
pub(crate) struct RunPageRequest<'a> {
    pub(crate) request: &'a v1::ListRunsRequest,
    /// The page has runs with lower numbers than this.
    pub(crate) before: u64,
    pub(crate) size: usize,
}

impl<'a> RunPageRequest<'a> {
    pub(crate) fn of(request: &'a v1::ListRunsRequest) -> Result<Self, Mistake> {
        v1::Verdict::try_from(request.verdict).map_err(|_| ("verdict", "unknown verdict"))?;
        let before = match request.page_token.as_str() {
            "" => u64::MAX,
            token => token.parse().map_err(|_| ("page_token", "not a page token from ListRuns"))?,
        };
        let size = if request.page_size == 0 { MOST } else { MOST.min(request.page_size as usize) };
        Ok(Self { request, before, size })
    }

    /// Returns the first `most` runs that match, with their numbers. `runs` are sorted newest
    /// first.
    pub(crate) fn select(
        &self,
        runs: &[Arc<Run>],
        visible: Option<&Visible>,
        most: usize,
    ) -> Vec<(u64, v1::RunInfo)> {
        let older = match self.request.before_run_id.as_str() {
            "" => 0,
            id => {
                runs.iter().position(|run| run.id == id).map_or(runs.len(), |position| position + 1)
            }
        };
        let wanted =
            runs[older..].iter().filter(|run| run.number < self.before && fits(run, self.request));
        let wanted = wanted.filter(|run| visible.is_none_or(|visible| is_visible(run, visible)));
        wanted.take(most).map(|run| (run.number, run.info())).collect()
    }

    /// Returns the page of the runs that match. If there is a next page, `wanted` has more runs
    /// than this one takes.
    pub(crate) fn respond(&self, wanted: &[(u64, v1::RunInfo)]) -> v1::ListRunsResponse {
        let taken = &wanted[..wanted.len().min(self.size)];
        let mut response = with_clusters(taken, MAX_LISTED);
        if response.encoded_len() > MAX_EVENT {
            response = with_clusters(taken, FEW);
        }
        let kept = fitting(&response.runs, MAX_EVENT);
        response.runs.truncate(kept);
        if kept > 0 && kept < wanted.len() {
            let (number_of_last, _) = taken[kept - 1];
            response.next_page_token = number_of_last.to_string();
        }
        response
    }
}

fn with_clusters(runs: &[(u64, v1::RunInfo)], most: usize) -> v1::ListRunsResponse {
    let runs = runs
        .iter()
        .map(|(_, run)| v1::RunInfo { clusters: listed(&run.clusters, most), ..run.clone() });
    v1::ListRunsResponse { runs: runs.collect(), next_page_token: String::new() }
}

fn is_visible(Run { origin, .. }: &Run, visible: &Visible) -> bool {
    origin.is_of(&visible.caller)
        || (!origin.contexts.is_empty() && origin.contexts.is_subset(&visible.contexts))
}

fn fits(run: &Run, request: &v1::ListRunsRequest) -> bool {
    let verdict = request.verdict();
    let v1::ListRunsRequest { design_id, cluster, labels, going_on, name, run_id_prefix, .. } =
        request;
    let info = &run.at_start;
    let ended = *run.ended.lock();
    (design_id.is_empty() || info.design.as_ref().is_some_and(|design| design.id == *design_id))
        && (name.is_empty()
            || info
                .design
                .as_ref()
                .is_some_and(|design| design.name == *name || design.id == *name))
        && request.dry_run.is_none_or(|dry_run| dry_run == info.dry_run)
        && run.id.starts_with(run_id_prefix)
        && (cluster.is_empty() || info.clusters.contains(cluster))
        && labels.iter().all(|(key, value)| info.labels.get(key) == Some(value))
        && going_on.is_none_or(|going_on| going_on == ended.is_none())
        && (verdict == v1::Verdict::Unspecified
            || ended.is_some_and(|ended| ended.verdict == verdict))
}
