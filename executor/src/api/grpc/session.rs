//! One Execute stream from its first message to its last: receives the plan, has the engine start
//! the run, and streams the events of its journal. The run is a task of its own and can outlive the
//! stream.

mod follow;

use std::sync::{Arc, OnceLock};

use futures::{StreamExt as _, stream};
use switchyard_proto::{
    Kept,
    v1::{ExecuteRequest, ExecuteResponse, Operation},
};
use switchyard_service::{
    auth::{Credential, Identity},
    received::Received,
    shutdown::Shutdown,
    status, telemetry,
    trace::Unparented,
};
use tokio::{sync::mpsc, time::Instant};
use tonic::Status;
use tracing::{Instrument, Span};

pub(crate) use self::follow::hand_on;
use self::follow::{follow, note_early_cancel};
use super::{
    incoming::{Arrival, Call, Incoming, Requests},
    refuse,
};
use crate::{
    engine::{
        self, CallerState, Engine, callers,
        intake::{self, Accepted, Outlook},
        preflight::Preflight,
        runs::RunFollower,
    },
    plan::Plan,
    policy::request::RequestDigest,
    run::journal::fit::listed,
};

/// Stands for the clusters of a run that was joined without its plan.
const ITS_CLUSTERS: &str = "its clusters";

/// Sender of the responses, in batches. Closed when the client has disconnected.
pub(crate) type ResponseSender = mpsc::Sender<Result<Vec<Kept<ExecuteResponse>>, Status>>;

/// One Execute stream.
pub(crate) struct ExecuteSession {
    pub(crate) engine: Arc<Engine>,
    pub(crate) incoming: Arc<Incoming>,
    /// `None` without authentication.
    pub(crate) caller: Option<Arc<Identity>>,
    pub(crate) credential: Option<Credential>,
    pub(crate) requests: Requests<ExecuteRequest>,
    /// Received bytes of `requests` that have not been read yet.
    pub(crate) waiting: Option<Received>,
    pub(crate) responses: ResponseSender,
    /// Whether the call is Compare.
    pub(crate) compares: bool,
    /// The digest of the request that Deploy has planned.
    pub(crate) digest: Option<RequestDigest>,
    /// The caller's deadline.
    pub(crate) deadline: Option<Instant>,
}

impl ExecuteSession {
    /// Serves the stream to its end. `unparented` is the call's span if the caller sent no trace
    /// context. The plan's is used then, so that a plan piped from Plan to Execute is one
    /// trace.
    pub(crate) async fn serve(mut self, mut preflight: Preflight, unparented: Option<Unparented>) {
        let gone = self.responses.clone();
        let mut is_unparented = unparented.is_some();
        let span = unparented.map_or_else(Span::current, |Unparented(span)| span);
        // Called before the span is entered, because its parent cannot be changed after that.
        let mut set_parent = |traceparent: &str| {
            if std::mem::take(&mut is_unparented) {
                telemetry::set_parent_from_plan(&span, traceparent);
            }
        };
        let begun = |plan: &Outlook<'_>| {
            set_parent(&plan.header.traceparent);
            span.in_scope(|| preflight.begin(plan));
        };
        let Self {
            engine, incoming, caller, requests, waiting, deadline, compares, digest, ..
        } = &mut self;
        let call = Call {
            caller: caller.as_deref(),
            compares: *compares,
            digest: digest.take(),
            deadline: *deadline,
        };
        let received = tokio::select! {
            received = incoming.receive(call, requests, waiting.as_ref(), begun) => received,
            // Waiting for an incomplete plan would delay the drain.
            () = engine.shutdown.draining() => Err(engine::Error::ShuttingDown.into()),
            () = gone.closed() => {
                tracing::info!(
                    "the client went away before its plan was complete; nothing was \
                                started"
                );
                return;
            }
        };
        if let Ok(Arrival::Plan(accepted)) = &received {
            set_parent(&accepted.plan.traceparent);
        }
        self.carry_out(received, preflight).instrument(span).await;
    }

    async fn carry_out(self, received: Result<Arrival, Status>, preflight: Preflight) {
        let Self {
            engine,
            caller,
            credential,
            requests,
            waiting,
            responses,
            compares,
            deadline,
            ..
        } = self;
        let clusters = match &received {
            Ok(Arrival::Plan(accepted)) => named_clusters(&accepted.plan),
            Ok(Arrival::Joined(_)) | Err(_) => ITS_CLUSTERS.to_owned(),
        };
        let mut requests = requests.peekable();
        let early_cancel = Arc::new(OnceLock::<String>::new());
        let started = async {
            let received = match received {
                Ok(Arrival::Joined(follower)) => return Ok(follower),
                Ok(Arrival::Plan(accepted)) => Ok(*accepted),
                Err(status) => Err(status),
            };
            let received = received.and_then(if compares { comparison } else { executable });
            let accepted =
                received.inspect_err(|status| record_refusal(status, caller.as_deref()))?;
            // A plan may take minutes to arrive.
            if let Some((caller, credential)) = caller.as_deref().zip(credential) {
                credential.check(caller).await?;
            }
            let responses = responses.clone();
            let early_cancel = early_cancel.clone();
            let caller_state = move || match early_cancel.get() {
                Some(reason) => CallerState::Cancelled(reason.clone()),
                None if responses.is_closed() => CallerState::Gone,
                None => CallerState::Waiting,
            };
            engine.start(accepted, preflight, caller_state).await.map_err(Status::from)
        };
        let started = tokio::select! {
            started = started => started,
            never = note_early_cancel(&mut requests, &early_cancel) => match never {},
            () = responses.closed() => {
                tracing::info!(
                    "{} before the run began; nothing was started",
                    why_closed(&engine.shutdown),
                );
                return;
            }
        };
        let ended = match started {
            Ok(caller) => {
                let stream = (requests.boxed(), waiting);
                let followed =
                    follow(caller, stream, &responses, deadline, &engine, &clusters).await;
                followed.inspect_err(|status| {
                    tracing::info!(
                        code = ?status.code(),
                        why = status.message(),
                        "the stream of a run ended early",
                    );
                })
            }
            Err(status) => Err(status),
        };
        if let Err(status) = ended {
            responses.send(Err(status)).await.ok();
        }
    }
}

/// Sends the events of a run that a call without further requests has joined.
pub(super) async fn events_of(
    follower: RunFollower,
    responses: ResponseSender,
    deadline: Option<Instant>,
    engine: Arc<Engine>,
) {
    let no_requests = (stream::empty().boxed(), None);
    let ended = follow(follower, no_requests, &responses, deadline, &engine, ITS_CLUSTERS).await;
    if let Err(status) = ended {
        responses.send(Err(status)).await.ok();
    }
}

/// Returns the reason why a stream is closed, for the log.
fn why_closed(shutdown: &Shutdown) -> &'static str {
    // At the end of a drain, the server closes all open streams.
    if shutdown.time_left().is_some() {
        "the stream was closed by the shutdown"
    } else {
        "the client went away"
    }
}

/// Logs and counts a plan that was not accepted.
pub(super) fn record_refusal(status: &Status, caller: Option<&Identity>) {
    let (reason, why) = status::reason_and_message(status);
    engine::record_refusal(status.code(), &reason, &why, callers::name(caller), &Span::none());
}

/// Returns the names of a plan's first clusters, for a message.
fn named_clusters(plan: &Plan) -> String {
    listed(&plan.clusters.raw, 10).join(", ")
}

/// Refuses a plan that only a preview may take.
fn executable(accepted: Accepted) -> Result<Accepted, Status> {
    if accepted.plan.dry_run {
        Ok(accepted)
    } else if accepted.header.has_stages {
        Err(intake::Error::HasStages.into())
    } else if accepted.header.lacks_chart_facts {
        Err(intake::Error::LacksChartFacts.into())
    } else {
        Ok(accepted)
    }
}

/// Turns an accepted plan into one that is only compared with the clusters.
fn comparison(mut accepted: Accepted) -> Result<Accepted, Status> {
    if accepted.is_follow_up() {
        let what = "a follow-up cannot be compared; send it to Execute";
        return Err(refuse::plan("follow_up", what));
    }
    if accepted.plan.operation != Operation::Deploy {
        let what =
            "the plan undeploys or tests its deployment; Compare needs a plan that deploys it";
        return Err(refuse::plan("header.operation", what));
    }
    accepted.compare_only();
    Ok(accepted)
}
