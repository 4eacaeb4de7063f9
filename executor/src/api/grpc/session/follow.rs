//! Streams the events of a run to its client, and passes the client's cancel on to the run.

use std::{
    convert::Infallible,
    pin::Pin,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::{TryStreamExt as _, stream::Peekable};
use switchyard_proto::v1::{
    Cancel, CancelledBy, ExecuteRequest, PlanPartKind, execute_request::Part,
};
use switchyard_service::received::Received;
use tokio::time::Instant;
use tonic::Status;

use super::{ResponseSender, why_closed};
use crate::{
    api::grpc::{incoming::Requests, refuse},
    engine::{Engine, feed::Feed, permits::CancelPermit, runs::RunFollower},
    telemetry::attributes,
};

/// Time after which a client that does not read loses its stream.
const READER_TIMEOUT: Duration = Duration::from_secs(600);

/// Time that writes in flight at the caller's deadline may take before the stream ends without
/// their results. The run continues to its end, and WatchRun can read it.
const AFTER_DEADLINE: Duration = Duration::from_secs(1);

/// Streams the run's events to their end, and listens for a cancel from the client. `clusters`
/// names those of the run.
pub(super) async fn follow(
    caller: RunFollower,
    (requests, waiting): (Requests<ExecuteRequest>, Option<Received>),
    responses: &ResponseSender,
    deadline: Option<Instant>,
    engine: &Arc<Engine>,
    clusters: &str,
) -> Result<(), Status> {
    let run_id = caller.run_id().to_owned();
    let run = caller.run.clone();
    let feed = engine.follow(&caller);
    let mut late = false;
    let mut due = deadline;
    let mut outgoing = std::pin::pin!(hand_on(feed, responses));
    let has_second_plan = AtomicBool::new(false);
    let permit = CancelPermit::of(&caller);
    let mut incoming = std::pin::pin!(listen(engine, permit, requests, waiting, &has_second_plan));
    loop {
        tokio::select! {
            end = &mut outgoing => {
                caller.detach();
                return match end {
                    Some(Ok(())) if late => Err(refuse::late("the run was stopped")),
                    Some(Ok(())) if has_second_plan.load(Ordering::Relaxed) => {
                        Err(second_plan(&run_id, clusters))
                    }
                    Some(end) => end,
                    None => {
                        tracing::warn!(
                            { attributes::RUN_ID } = run_id,
                            "the client stopped reading; closing its stream",
                        );
                        Ok(())
                    }
                };
            }
            // Only the stream ends with an error; the run is not affected.
            breach = &mut incoming => {
                caller.detach();
                return Err(breach);
            }
            () = responses.closed() => {
                let run_continues = caller.run_continues();
                tracing::info!(
                    { attributes::RUN_ID } = run_id,
                    run_continues,
                    "{}",
                    why_closed(&engine.shutdown),
                );
                return Ok(());
            }
            () = at(due) => {
                if caller.run_continues() {
                    caller.detach();
                    let text = format!("run {run_id} continues; use WatchRun to read it");
                    return Err(refuse::late(&text));
                }
                if late {
                    caller.detach();
                    let text = format!(
                        "run {run_id} was stopped and waits for writes in flight; use WatchRun to read \
                         it",
                    );
                    return Err(refuse::late(&text));
                }
                late = true;
                due = Some(Instant::now() + AFTER_DEADLINE);
                if let Some(run) = &run {
                    run.cancel(CancelledBy::Deadline, "the caller's deadline has passed").await;
                }
            }
        }
    }
}

/// Returns the end of a stream that had a second plan.
fn second_plan(run_id: &str, clusters: &str) -> Status {
    let what = format!(
        "a stream carries one plan, and this one had a second. Only the first was carried out, on \
         {clusters}, as run {run_id}. Send each plan in a call of its own"
    );
    refuse::plan("part", what)
}

fn begins_a_plan(part: &Part) -> bool {
    match part {
        Part::Encoded(encoded) => encoded.kind() == PlanPartKind::Header,
        other => matches!(other, Part::Header(_)),
    }
}

async fn at(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => tokio::time::sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

/// Sends the events of `feed`, and returns how the stream ends; `None` if the client has stopped
/// reading. If the client disconnects, this never returns; the caller must watch for that.
pub(crate) async fn hand_on(
    mut feed: Feed,
    responses: &ResponseSender,
) -> Option<Result<(), Status>> {
    loop {
        let events = match feed.next().await {
            Ok(events) => events,
            Err(end) => return Some(refuse::ended(&feed.run_id, end)),
        };
        // The client has disconnected, which the caller notices.
        if tokio::time::timeout(READER_TIMEOUT, responses.send(Ok(events))).await.ok()?.is_err() {
            return std::future::pending().await;
        }
    }
}

/// Notes the reason of a cancel that arrives while the run is being started. The cancel stays in
/// the stream, since the call may turn out to join an earlier run.
pub(super) async fn note_early_cancel(
    requests: &mut Peekable<Requests<ExecuteRequest>>,
    reason: &OnceLock<String>,
) -> Infallible {
    let next = Pin::new(requests).peek().await;
    if let Some(Ok(ExecuteRequest { part: Some(Part::Cancel(cancel)) })) = next {
        reason.get_or_init(|| reason_of(cancel).to_owned());
    }
    std::future::pending().await
}

fn reason_of(cancel: &Cancel) -> &str {
    if cancel.reason.is_empty() { "cancelled by the client" } else { &cancel.reason }
}

/// Passes cancels on to the run. Returns only if the client violates the protocol. If it stops
/// sending, the run continues. A second plan is only noted, since its sender has to see what the
/// first one has done.
async fn listen(
    engine: &Engine,
    permit: CancelPermit,
    mut requests: Requests<ExecuteRequest>,
    waiting: Option<Received>,
    has_second_plan: &AtomicBool,
) -> Status {
    let mut cancelled = false;
    while let Ok(Some(message)) = requests.try_next().await {
        if let Some(waiting) = &waiting {
            waiting.taken_out();
        }
        match message.part {
            Some(Part::Cancel(cancel)) => {
                cancelled = true;
                let reason = reason_of(&cancel);
                // The client must not believe that a run in another executor was stopped.
                if let Err(error) = engine.cancel(&permit, reason).await
                    && !engine.has_in_memory(&permit)
                {
                    return error.into();
                }
            }
            Some(part) if begins_a_plan(&part) => has_second_plan.store(true, Ordering::Relaxed),
            _ if has_second_plan.load(Ordering::Relaxed) => {}
            _ => {
                let after = if cancelled { "a cancel" } else { "the trailer" };
                let what = format!(
                    "only cancel may follow {after}; a stream carries one plan. Run {} continues: \
                     use WatchRun to read it, CancelRun to stop it",
                    permit.run_id()
                );
                return refuse::plan("part", what);
            }
        }
    }
    // A disconnect is noticed where the responses are sent.
    std::future::pending().await
}
