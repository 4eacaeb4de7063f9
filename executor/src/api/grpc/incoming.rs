//! Limits for the plans being received: their number, memory and time.

mod stored;

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, SystemTime},
};

use futures::{TryStreamExt as _, stream::BoxStream};
use prost::Message as _;
use switchyard_proto::{
    KeptStartRolloutRequest, request_digest,
    v1::{ExecuteRequest, execute_request::Part},
};
use switchyard_service::{
    auth::{Credential, Identity},
    in_use::InUse,
    received::Received,
};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, timeout_at},
};
use tonic::Status;

use crate::{
    api::grpc::refuse,
    engine::{
        Engine, Error,
        intake::{self, Accepted, Intake, Outlook, rollout::PartialRolloutRequest},
        request_id::{self, RequestId},
        runs::RunFollower,
    },
    policy::request::RequestDigest,
};

/// Time that a stream may be silent before its plan is complete. Long enough for a person who
/// types.
const SILENCE: Duration = Duration::from_secs(300);
/// The same while [`CROWD`] or more plans are being received.
const SILENCE_IN_CROWD: Duration = Duration::from_secs(10);
/// Number of plans from which silent streams get less time. A program sends a plan within
/// milliseconds.
const CROWD: usize = 64;
/// Maximum number of plans being received.
const MOST: usize = 1024;
/// The same for one authenticated caller.
const MOST_OF_CALLER: usize = MOST / 4;
/// Interval between two checks of a silent stream.
const CHECK_EVERY: Duration = Duration::from_secs(5);

/// The messages that bring a plan: from a caller or, for Deploy, from the planner.
pub(crate) type Requests<M> = BoxStream<'static, Result<M, Status>>;

/// A call that brings a plan.
pub(crate) struct Call<'a> {
    pub(crate) caller: Option<&'a Identity>,
    /// Whether the call is Compare.
    pub(crate) compares: bool,
    /// The digest of the request that Deploy has planned.
    pub(crate) digest: Option<RequestDigest>,
    pub(crate) deadline: Option<Instant>,
}

/// What a complete request leads to.
pub(crate) enum Arrival {
    Plan(Box<Accepted>),
    /// The request is repeated, and has found its run without a plan.
    Joined(RunFollower),
}

/// The plans being received.
pub(crate) struct Incoming {
    engine: Arc<Engine>,
    /// Bytes that one plan may hold.
    pub(crate) max_plan_bytes: usize,
    /// Time limit for receiving a plan, up to its trailer.
    timeout: Duration,
    number: AtomicUsize,
    of_callers: InUse<String, Semaphore>,
}

/// Counts one plan among those being received, until it is dropped.
struct Receiving<'a> {
    number: &'a AtomicUsize,
    of_caller: Option<OwnedSemaphorePermit>,
}

impl Receiving<'_> {
    /// Returns how long its stream may be silent at the moment. The streams of one caller do not
    /// shorten that for another.
    fn idle_timeout(&self) -> Duration {
        let all = self.number.load(Ordering::Relaxed);
        let is_crowded = match &self.of_caller {
            Some(own) => {
                MOST_OF_CALLER - own.semaphore().available_permits() >= CROWD || all >= MOST / 2
            }
            None => all >= CROWD,
        };
        if is_crowded { SILENCE_IN_CROWD } else { SILENCE }
    }
}

impl Drop for Receiving<'_> {
    fn drop(&mut self) {
        self.number.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Incoming {
    pub(crate) fn new(engine: Arc<Engine>, max_plan_bytes: usize, timeout: Duration) -> Self {
        Self {
            engine,
            max_plan_bytes,
            timeout,
            number: AtomicUsize::new(0),
            of_callers: InUse::default(),
        }
    }

    /// Reads messages until the plan is complete. `begun` is called after each message from the
    /// first step on.
    pub(crate) async fn receive(
        &self,
        call: Call<'_>,
        requests: &mut Requests<ExecuteRequest>,
        waiting: Option<&Received>,
        mut begun: impl FnMut(&Outlook<'_>),
    ) -> Result<Arrival, Status> {
        let place = self.enter(call.caller)?;
        let mut intake = Intake::new(self.engine.budget.share(self.max_plan_bytes));
        if self.engine.has_store() {
            intake = intake.keeping();
        }
        let end = Instant::now() + self.timeout;
        let mut first_arrival = None;
        loop {
            let message = self.next(&place, requests, end, call.deadline).await?;
            let received = *first_arrival.get_or_insert_with(SystemTime::now);
            if let Some(waiting) = waiting {
                waiting.taken_out();
            }
            let Some(message) = message else { return Err(intake.cut_short().into()) };
            if matches!(message.part, Some(Part::Stored(_) | Part::FollowUp(_))) {
                return Box::pin(self.load(call, message, received, intake)).await;
            }

            if let Some(accepted) = intake.take(message.part)? {
                return Ok(Arrival::Plan(Box::new(identified(accepted, call, received))));
            }
            if let Some(outlook) = intake.outlook() {
                begun(&outlook);
            }
        }
    }

    /// Completes a request whose last message names a plan. A repeated request joins its run
    /// instead, since that run may have changed which plan the message names.
    async fn load(
        &self,
        Call { caller, compares, .. }: Call<'_>,
        last: ExecuteRequest,
        received: SystemTime,
        intake: Intake,
    ) -> Result<Arrival, Status> {
        let mut content =
            request_digest("switchyard.v1.ExecuteRequest", &last.encode_to_vec()).to_vec();
        content.push(compares.into());
        let digest = request_id::digest(&content, intake.access());
        let id = RequestId::new(caller, &intake.start().request_id);
        if let Some(follower) = self.engine.join(&id, &digest).await? {
            return Ok(Arrival::Joined(follower));
        }

        let origin = id.origin(intake.start(), received, &content);
        let accepted = match &last.part {
            Some(Part::Stored(stored)) => self.load_stored(caller, stored, &origin, intake).await?,
            Some(Part::FollowUp(follow_up)) => {
                self.load_follow_up(caller, follow_up, intake).await?
            }
            _ => return Err(Error::Internal.into()),
        };
        let accepted = Box::new(accepted.of_request(digest, origin));
        Ok(Arrival::Plan(accepted))
    }

    /// Reads the messages of a rollout to their end, unless the executor drains.
    pub(super) async fn receive_rollout(
        &self,
        caller: Option<&Identity>,
        credential: Option<&Credential>,
        mut requests: Requests<KeptStartRolloutRequest>,
        waiting: Option<Received>,
    ) -> Result<PartialRolloutRequest, Status> {
        let receiving = async move {
            let place = self.enter(caller)?;
            let end = Instant::now() + self.timeout;
            let mut request =
                PartialRolloutRequest::new(self.engine.budget.clone(), self.max_plan_bytes);
            while let Some(message) = self.next(&place, &mut requests, end, None).await? {
                waiting.iter().for_each(Received::taken_out);
                request.take(message)?;
            }
            request.finish().map_err(Status::from)
        };
        let receiving = self.engine.shutdown.token().run_until_cancelled_owned(receiving);
        let request = receiving.await.ok_or(Error::ShuttingDown)??;

        // Plans may take minutes to arrive, so the token may have expired.
        if let Some((caller, credential)) = caller.zip(credential) {
            credential.check(caller).await?;
        }
        Ok(request)
    }

    fn enter(&self, caller: Option<&Identity>) -> Result<Receiving<'_>, Status> {
        let places = caller.map(|caller| {
            self.of_callers.get(caller.name.clone(), || Semaphore::new(MOST_OF_CALLER))
        });
        let of_caller = places.map(Semaphore::try_acquire_owned).transpose();
        let of_caller = of_caller.map_err(|_| refuse::too_many_plans_of_caller(MOST_OF_CALLER))?;
        let number = self.number.fetch_add(1, Ordering::Relaxed);
        let place = Receiving { number: &self.number, of_caller };
        if number < MOST { Ok(place) } else { Err(refuse::too_many_plans(MOST)) }
    }

    /// Returns the next message, or `None` at the end of the stream.
    async fn next<M>(
        &self,
        place: &Receiving<'_>,
        requests: &mut Requests<M>,
        end: Instant,
        deadline: Option<Instant>,
    ) -> Result<Option<M>, Status> {
        let since = Instant::now();
        loop {
            let check = end.min(deadline.unwrap_or(end)).min(Instant::now() + CHECK_EVERY);
            if let Ok(message) = timeout_at(check, requests.try_next()).await {
                return message;
            }
            let now = Instant::now();
            if deadline.is_some_and(|deadline| deadline <= now) {
                return Err(refuse::late("the plan is incomplete and nothing was started"));
            }
            let idle_timeout = place.idle_timeout();
            let late = if now >= end {
                format!("it was not received within {:?} (--plan-timeout)", self.timeout)
            } else if now >= since + idle_timeout {
                format!("no message was received for {} s", idle_timeout.as_secs())
            } else {
                continue;
            };
            return Err(intake::Error::Incomplete(late).into());
        }
    }
}

/// Adds to a plan which request has brought it.
fn identified(accepted: Accepted, call: Call<'_>, received: SystemTime) -> Accepted {
    let Accepted { plan, access, start, .. } = &accepted;
    let digest = match call.digest {
        Some(digest) => digest,
        None if start.request_id.is_empty() => RequestDigest::default(),
        None => request_id::digest(&[], plan.clusters.iter().zip(access)),
    };

    let identity = if digest.content.is_empty() { plan.id.as_bytes() } else { &digest.content };
    let origin = RequestId::new(call.caller, &start.request_id).origin(start, received, identity);
    accepted.of_request(digest, origin)
}
