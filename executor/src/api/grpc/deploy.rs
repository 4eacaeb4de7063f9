//! Deploy up to its run: asks the planner, and turns the plan into what a caller would have sent to
//! Execute or StartRollout. From there on, a call of Deploy takes the same way as those.

mod chart;
mod request;

use futures::{StreamExt as _, TryStreamExt as _, future, stream};
use prost::Message as _;
use switchyard_proto::{
    Kept, KeptDeployRequest, KeptDeployResponse, KeptStartRolloutRequest,
    v1::{self, ExecuteRequest, execute_request::Part, start_rollout_request::Part as RolloutPart},
};
use switchyard_service::auth::{Credential, Identity};
use tokio::time::Instant;
use tonic::{Request, Status};

use self::{
    chart::ChartPlanning,
    request::{CheckedRequest, Operation, PlanOperation},
};
use super::{
    incoming::Requests,
    planner::PlannerMessage,
    refuse, requests,
    service::{Executor, ResponseStream},
};
use crate::{
    engine::{Error, intake, request_id::RequestId},
    policy::request::RequestDigest,
};

impl Executor {
    /// Returns the responses of a call: the problems of the design, the rollout that has started,
    /// or the events of the run.
    pub(super) async fn plan_and_start(
        &self,
        caller: Option<&Identity>,
        request: Request<KeptDeployRequest>,
        deadline: Option<Instant>,
    ) -> Result<ResponseStream<KeptDeployResponse>, Status> {
        let (metadata, mut extensions, request) = request.into_parts();

        // The request stays in memory for as long as a slow planner takes.
        let mut share = self.engine.budget.share(self.incoming.max_plan_bytes);
        share.take(request.encoded_len()).map_err(intake::Error::from)?;
        let (request, operation) = CheckedRequest::of(request)?;
        let id = RequestId::new(caller, request.id());

        let PlanOperation { plan, dry_run, digest, chart } = match operation {
            Operation::Plan(operation) => *operation,
            Operation::Stored(part) => {
                self.refuse_id_of_a_rollout(&id).await?;
                let parts = for_execute(request, stream::iter([Ok(*part)]).boxed());
                let parts = Request::from_parts(metadata, extensions, parts);
                return Ok(events(self.start_session(parts, deadline, false)?.into_inner()));
            }
        };
        if let Some(responses) = self.repeat(&id, &digest, deadline).await? {
            return Ok(responses);
        }

        let planner = self.planner.as_ref().ok_or_else(refuse::no_planner)?;
        let identity = caller;
        let caller = caller.zip(extensions.get::<Credential>());
        // The layer that authenticates a call has taken the token out of its metadata.
        let authorization = match caller {
            Some((_, credential)) => credential.authorization(),
            None => metadata.as_ref().get(http::header::AUTHORIZATION).cloned(),
        };
        let planning = async {
            let mut messages = match &chart {
                Some(targets) => {
                    let memory = self.engine.budget.share(self.incoming.max_plan_bytes).into();
                    let engine = &self.engine;
                    let planning =
                        ChartPlanning { engine, planner, caller: identity, authorization, memory };
                    Box::pin(planning.plan(&plan, targets)).await?
                }
                None => planner.plan(plan, authorization).await?,
            };
            Ok::<_, Status>((messages.try_next().await?, messages))
        };
        let planning = self.engine.shutdown.token().run_until_cancelled_owned(planning);
        let (first, rest) = planning.await.ok_or(Error::ShuttingDown)??;

        let has_problems = matches!(first, Some(PlannerMessage::Problem(_)));
        let has_stages = matches!(first, Some(PlannerMessage::Strategy(_)));
        let messages = stream::iter(first.map(Ok)).chain(rest).boxed();
        if has_problems {
            Ok(problems(messages))
        } else if has_stages && !dry_run {
            self.refuse_id_of_a_run(&id).await?;
            let starting = self.deploy_in_stages(caller, request, digest, messages);
            Ok(rollout(Box::pin(starting).await?))
        } else {
            self.refuse_id_of_a_rollout(&id).await?;
            let mut parts = of_plan(messages);
            match &request.approval {
                Some(v1::Approval { digest }) if chart.is_some() => {
                    let finding =
                        chart::as_previewed(&self.engine, identity, digest, (parts, share));
                    parts = Box::pin(finding).await?;
                }
                // The session takes its own share for the plan.
                _ => drop(share),
            }

            extensions.insert(digest);
            let parts = Request::from_parts(metadata, extensions, for_execute(request, parts));
            Ok(events(self.start_session(parts, deadline, false)?.into_inner()))
        }
    }

    /// Returns the responses to a repeated request, or `None` if the request has to be planned.
    async fn repeat(
        &self,
        id: &RequestId,
        digest: &RequestDigest,
        deadline: Option<Instant>,
    ) -> Result<Option<ResponseStream<KeptDeployResponse>>, Status> {
        if let Some(follower) = self.engine.join(id, digest).await? {
            return Ok(Some(events(self.follow_joined(follower, deadline))));
        }
        if let Some(rollouts) = &self.rollouts
            && let Some(started) = rollouts.join(id, digest).await?
        {
            return Ok(Some(rollout(started)));
        }

        // The run of a cancelled request may still be found by its plan.
        if self.engine.is_cancelled(id).await?
            && requests::info(&self.engine, self.rollouts.as_deref(), id).await?.state()
                == v1::RequestState::Cancelled
        {
            return Err(Error::RequestCancelled.into());
        }
        Ok(None)
    }

    async fn refuse_id_of_a_run(&self, id: &RequestId) -> Result<(), Error> {
        let Some(run) = self.engine.run_of(id).await? else { return Ok(()) };
        Err(Error::OtherPlan { run_id: run.run_id, plan_id: run.plan_id })
    }

    async fn refuse_id_of_a_rollout(&self, id: &RequestId) -> Result<(), Error> {
        let Some(rollouts) = &self.rollouts else { return Ok(()) };
        rollouts.id_of(id).await?.map_or(Ok(()), |rollout_id| Err(Error::OtherRollout(rollout_id)))
    }

    async fn deploy_in_stages(
        &self,
        caller: Option<(&Identity, &Credential)>,
        request: CheckedRequest,
        digest: RequestDigest,
        messages: Requests<PlannerMessage>,
    ) -> Result<v1::RolloutStarted, Status> {
        if request.approval.is_some() {
            let what = "a rollout cannot be held to a digest; leave it out, and give the stages of \
                        the fleet `approval: true`";
            return Err(refuse::request("digest", what));
        }
        let rollouts = self.stored_rollouts()?;
        let (identity, credential) = caller.unzip();

        let parts = for_start_rollout(request, messages);
        let mut received = self.incoming.receive_rollout(identity, credential, parts, None).await?;
        received.digest = digest;

        let rollout = rollouts.create(identity, &received).await?.rollout.unwrap_or_default();
        Ok(v1::RolloutStarted {
            rollout_id: rollout.rollout_id,
            trace_id: rollout.trace_id,
            plan_warnings: received.variants[0].template.header.warnings.clone(),
        })
    }
}

fn problems(messages: Requests<PlannerMessage>) -> ResponseStream<KeptDeployResponse> {
    let responses = messages.try_filter_map(|message| {
        let PlannerMessage::Problem(problem) = message else { return future::ok(None) };
        let problem = Some(Kept::from_encoded(problem));
        future::ok(Some(KeptDeployResponse { problem, ..Default::default() }))
    });
    responses.boxed()
}

fn events(events: ResponseStream<Kept<v1::ExecuteResponse>>) -> ResponseStream<KeptDeployResponse> {
    events.map_ok(|event| KeptDeployResponse { event: Some(event), ..Default::default() }).boxed()
}

fn rollout(started: v1::RolloutStarted) -> ResponseStream<KeptDeployResponse> {
    stream::iter([Ok(KeptDeployResponse { rollout: Some(started), ..Default::default() })]).boxed()
}

/// A dry run needs no stages, so its strategy is left out.
fn of_plan(messages: Requests<PlannerMessage>) -> Requests<Part> {
    let parts = messages.try_filter_map(|message| match message {
        PlannerMessage::Part(part) => future::ok(Some(Part::Encoded(part))),
        _ => future::ok(None),
    });
    parts.boxed()
}

fn for_execute(request: CheckedRequest, of_plan: Requests<Part>) -> Requests<ExecuteRequest> {
    let start = Part::Start(request.start());
    let of_request = [start].into_iter().chain(request.access.into_iter().map(Part::Cluster));
    let of_request = of_request.chain(request.approval.map(Part::Approval));

    let parts = stream::iter(of_request.map(Ok)).chain(of_plan);
    parts.map_ok(|part| ExecuteRequest { part: Some(part) }).boxed()
}

fn for_start_rollout(
    request: CheckedRequest,
    messages: Requests<PlannerMessage>,
) -> Requests<KeptStartRolloutRequest> {
    let with_part = |part| {
        let mut request = KeptStartRolloutRequest::default();
        request.other.part = Some(part);
        request
    };

    let settings =
        [RolloutPart::Start(request.start()), RolloutPart::RenewsAccess(request.renews_access)];
    let of_request =
        settings.into_iter().chain(request.access.into_iter().map(RolloutPart::Cluster));
    let of_plan = messages.try_filter_map(move |message| match message {
        PlannerMessage::Part(part) => future::ok(Some(with_part(RolloutPart::Encoded(part)))),
        PlannerMessage::Strategy(strategy) => {
            let request =
                KeptStartRolloutRequest { strategy: Some(strategy), ..Default::default() };
            future::ok(Some(request))
        }
        PlannerMessage::Problem(_) | PlannerMessage::OpenLookups(_) => future::ok(None),
    });
    stream::iter(of_request.map(with_part).map(Ok)).chain(of_plan).boxed()
}
