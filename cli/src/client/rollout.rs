//! Finds a rollout, and reads its events, also across lost connections.

use std::future::ready;

use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use switchyard_proto::v1::{self, ListRolloutsRequest, RolloutInfo};
use tonic::{Code, Status};

use super::{
    connect::Executor,
    messages::with_flags,
    reconnect::{Outage, OutageListener, is_lost, is_passing},
};
use crate::{
    error::{Error, OTHER_STORE, Result},
    view::rollout::View,
};

pub(crate) fn list(
    executor: &Executor,
    request: ListRolloutsRequest,
) -> impl Stream<Item = Result<RolloutInfo>> {
    let pages = stream::try_unfold(Some(request), move |request| async move {
        let Some(request) = request else { return Ok::<_, Error>(None) };
        let page = executor
            .rollouts
            .clone()
            .list_rollouts(request.clone())
            .await
            .map_err(Error::Refused)?
            .into_inner();
        let next = Some(page.next_page_token)
            .filter(|token| !token.is_empty())
            .map(|page_token| ListRolloutsRequest { page_token, ..request });
        Ok(Some((stream::iter(page.rollouts).map(Ok), next)))
    });
    pages.try_flatten()
}

#[derive(PartialEq, Eq)]
enum DryRunFilter {
    LeftOut,
    Count,
}

/// Returns the id of the rollout that a person means: the open or else the latest one of a
/// deployment, or the one whose id begins so.
pub(crate) async fn resolve(executor: &Executor, text: &str) -> Result<String> {
    if uuid::Uuid::try_parse(text).is_ok() {
        return Ok(text.to_owned());
    }
    let not_found = || {
        Error::NotFound(format!(
            "no rollout has the name or id {text}; `switchyard rollout list` shows them. Note \
             that {OTHER_STORE}"
        ))
    };
    // An empty filter would match every rollout.
    if text.is_empty() {
        return Err(not_found());
    }
    let named = ListRolloutsRequest { name: text.into(), ..Default::default() };
    let prefixed = ListRolloutsRequest { rollout_id_prefix: text.into(), ..Default::default() };
    let open = ListRolloutsRequest { open: true, ..named.clone() };
    // A dry run must not hide the rollout before it, which may have failed.
    let searches = [
        (open, DryRunFilter::LeftOut, 2),
        (named.clone(), DryRunFilter::LeftOut, 1),
        (named, DryRunFilter::Count, 1),
        (prefixed, DryRunFilter::Count, 2),
    ];
    for (request, dry_runs, most) in searches {
        let found = list(executor, request)
            .try_filter(|info| ready(dry_runs == DryRunFilter::Count || !info.dry_run));
        match &found.take(most).try_collect::<Vec<_>>().await?[..] {
            [] => {}
            [one] => return Ok(one.rollout_id.clone()),
            _ => {
                return Err(Error::Usage(format!(
                    "several rollouts match {text}; name one by its id from `switchyard rollout \
                     list`"
                )));
            }
        }
    }
    Err(not_found())
}

/// Returns a rollout as it is now.
pub(crate) async fn get(
    executor: &Executor,
    id: &str,
    listener: &impl OutageListener,
) -> Result<View> {
    let request = v1::GetRolloutRequest { rollout_id: id.into() };
    let state =
        executor.rollouts.clone().get_rollout(request).await.map_err(Error::Refused)?.into_inner();
    if state.clusters_left_out == 0 {
        return Ok(View::from(with_flags(state)));
    }
    let mut view = View::before_events(id);
    follow(executor, &mut view, |_| true, listener, |_| {}).await?;
    view.is_unattended = state.unattended;
    view.failed_deliveries = state.failed_deliveries;
    Ok(view)
}

/// Adds the events so far to the view, and further ones until it `is_done`. `each` gets every event
/// once.
pub(crate) async fn follow(
    executor: &Executor,
    view: &mut View,
    is_done: fn(&View) -> bool,
    listener: &impl OutageListener,
    mut each: impl FnMut(&v1::WatchRolloutResponse),
) -> Result<()> {
    let id = view.info.rollout_id.clone();
    let mut outage = Outage::default();
    loop {
        let reading = async {
            let mut client = executor.rollouts.clone();
            let so_far = client
                .get_rollout(v1::GetRolloutRequest { rollout_id: id.clone() })
                .await?
                .into_inner()
                .last_sequence;
            let request =
                v1::WatchRolloutRequest { rollout_id: id.clone(), after_sequence: view.sequence };
            let mut events = client.watch_rollout(request).await?.into_inner();
            outage.end();
            while view.sequence < so_far || !is_done(view) {
                let event = events
                    .message()
                    .await?
                    .map(with_flags)
                    .ok_or_else(|| Status::unavailable("the stream ended early"))?;
                each(&event);
                view.take(event);
            }
            Ok::<_, Status>(())
        };
        let Err(status) = reading.await else { return Ok(()) };
        // A rollout can outlast a token, and the file may have a new one by now.
        let may_pass = is_lost(&status)
            || is_passing(&status)
            || (status.code() == Code::Unauthenticated && !outage.has_begun());
        if !may_pass || outage.is_too_long() {
            return Err(Error::Lost {
                status,
                advice: format!(
                    "`switchyard rollout status {id}` shows how far the rollout has got"
                ),
            });
        }
        if !outage.has_begun() {
            listener.on_outage(&format!(
                "the rollout cannot be read: {}; trying again",
                status.message()
            ));
        }
        outage.wait().await;
    }
}
