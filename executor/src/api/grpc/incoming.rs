//! Limits for the plans being received: their number, memory and time.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures::{
    FutureExt as _, StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use switchyard_proto::{
    KeptStartRolloutRequest,
    v1::{self, ExecuteRequest, execute_request::Part},
};
use switchyard_service::{
    auth::{Credential, Identity},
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
        deployments::{Extent, Loaded},
        intake::{
            self, Accepted, Intake, Outlook, revisions::RevisionIntake,
            rollout::PartialRolloutRequest,
        },
    },
    in_use::InUse,
    kubernetes::{client::access::AccessSource, objects::revisions::RevisionContent},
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
/// Number of revisions of one request that are read at the same time. Each may have 14 MiB.
const REVISIONS_AT_ONCE: usize = 8;
/// Interval between two checks of a silent stream.
const CHECK_EVERY: Duration = Duration::from_secs(5);

/// The messages that bring a plan: from a caller or, for Deploy, from the planner.
pub(crate) type Requests<M> = BoxStream<'static, Result<M, Status>>;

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

    /// Reads messages until the plan is complete. `deadline` is the caller's. `begun` is called
    /// after each message from the first step on.
    pub(crate) async fn receive(
        &self,
        caller: Option<&Identity>,
        requests: &mut Requests<ExecuteRequest>,
        waiting: Option<&Received>,
        deadline: Option<Instant>,
        mut begun: impl FnMut(&Outlook<'_>),
    ) -> Result<Accepted, Status> {
        let place = self.enter(caller)?;
        let mut intake = Intake::new(self.engine.budget.share(self.max_plan_bytes));
        if self.engine.has_store() {
            intake = intake.keeping();
        }
        let end = Instant::now() + self.timeout;
        loop {
            let message = self.next(&place, requests, end, deadline).await?;
            if let Some(waiting) = waiting {
                waiting.taken_out();
            }
            let Some(message) = message else { return Err(intake.cut_short().into()) };
            match &message.part {
                Some(Part::Stored(stored @ v1::StoredPlan { revision: Some(revision), .. })) => {
                    return Box::pin(self.load_revision(caller, stored, revision, intake)).await;
                }
                Some(Part::Stored(stored)) if !stored.revisions.is_empty() => {
                    return Box::pin(self.load_revisions(caller, stored, intake)).await;
                }
                Some(Part::Stored(stored)) if self.engine.has_store() => {
                    return self.load_run(caller, stored, intake).await;
                }
                Some(Part::FollowUp(follow_up)) => {
                    let loaded = Box::pin(self.engine.follow_up(caller, follow_up, intake)).await?;
                    let accepted = loaded.ok_or_else(|| refuse::unknown_run(&follow_up.run_id))?;
                    return with_known_servers(accepted, "follow_up.run_id");
                }
                _ => {}
            }

            if let Some(accepted) = intake.take(message.part)? {
                return Ok(accepted);
            }
            if let Some(outlook) = intake.outlook() {
                begun(&outlook);
            }
        }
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

    /// Completes a request with the plan of an earlier run.
    async fn load_run(
        &self,
        caller: Option<&Identity>,
        stored: &v1::StoredPlan,
        mut intake: Intake,
    ) -> Result<Accepted, Status> {
        let unknown = || refuse::unknown_run(&stored.run_id);
        let permit = self.engine.may_repeat(caller, &stored.run_id).await?.ok_or_else(unknown)?;
        let loaded = self.engine.load_plan(&permit).await?.ok_or_else(unknown)?;
        let mut accepted = intake.take_stored(stored, &loaded.plan.head, &loaded.plan.steps)?;
        accepted.earlier_clusters = loaded.clusters;
        with_known_servers(accepted, "stored.run_id")
    }

    /// Completes a request with a revision that a cluster keeps.
    async fn load_revision(
        &self,
        caller: Option<&Identity>,
        stored: &v1::StoredPlan,
        revision: &v1::StoredRevision,
        mut intake: Intake,
    ) -> Result<Accepted, Status> {
        let (cluster, source) = intake.source_of_revision(stored, revision)?;
        let loaded = self.read_revision(caller, (cluster, &source), revision).await?;
        let (digest, content) = take_source(&mut intake, revision, loaded)?;
        Ok(intake.take_revision(stored, &digest, &content)?)
    }

    /// Completes a request with a revision for each group of its clusters.
    async fn load_revisions(
        &self,
        caller: Option<&Identity>,
        stored: &v1::StoredPlan,
        mut intake: Intake,
    ) -> Result<Accepted, Status> {
        let mut revisions = RevisionIntake::new(stored)?;
        let sources =
            stored.revisions.iter().map(|revision| intake.source_of_revision(stored, revision));
        let sources = sources.collect::<Result<Vec<_>, _>>()?;
        let mut reads = Vec::new();
        for (revision, (cluster, source)) in stored.revisions.iter().zip(&sources) {
            reads.push(self.read_revision(caller, (cluster, source), revision).boxed());
        }
        let mut reads =
            stream::iter(reads).buffered(REVISIONS_AT_ONCE).zip(stream::iter(&stored.revisions));
        while let Some((read, revision)) = reads.next().await {
            let (digest, content) = take_source(&mut intake, revision, read?)?;
            intake.add_revision(&mut revisions, revision, &digest, &content)?;
        }
        Ok(intake.take_revisions(stored, revisions)?)
    }

    async fn read_revision(
        &self,
        caller: Option<&Identity>,
        cluster: (&String, &AccessSource),
        revision: &v1::StoredRevision,
    ) -> Result<Loaded, Status> {
        self.engine
            .revision(caller, cluster, revision, Extent::All)
            .await?
            .map_err(refuse::revision)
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

/// Refuses the plan of an earlier run if not all API servers of that run are known, since the plan
/// could then be sent to others.
fn with_known_servers(accepted: Accepted, field: &str) -> Result<Accepted, Status> {
    let recorded =
        accepted.earlier_clusters.iter().filter(|cluster| !cluster.server.is_empty()).count();
    if accepted.plan.clusters.len() > recorded {
        let what = "the API servers of that run are not recorded; plan its input again";
        return Err(refuse::plan(field, what));
    }
    Ok(accepted)
}

/// Gives the clusters that go back to a revision its source too. Returns the digest and the content
/// of its steps.
fn take_source(
    intake: &mut Intake,
    revision: &v1::StoredRevision,
    Loaded { digest, content, source, .. }: Loaded,
) -> Result<(String, RevisionContent), intake::Error> {
    if let Some(source) = source {
        intake.take(Some(Part::Source(v1::PlanSource {
            clusters: revision.clusters.clone(),
            ..source
        })))?;
    }
    Ok((digest, content.unwrap_or_default()))
}
