//! Deploy up to its run: asks the planner, and turns the plan into what a caller would have sent to
//! Execute or StartRollout. From there on, a call of Deploy takes the same way as those.

mod request;

use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _, future, stream, stream::BoxStream};
use prost::Message as _;
use switchyard_proto::{
    Kept, KeptDeployRequest, KeptDeployResponse, KeptStartRolloutRequest,
    v1::{self, ExecuteRequest, execute_request::Part, start_rollout_request::Part as RolloutPart},
};
use switchyard_service::auth::{Credential, Identity};
use tonic::{Status, metadata::MetadataMap};

use self::request::CheckedRequest;
use super::{
    incoming::{Incoming, Requests},
    planner::{PlannerClient, PlannerMessage},
    refuse,
};
use crate::engine::{Engine, Error, intake, rollouts::Rollouts};

/// Who calls, if the executor authenticates callers.
type Authenticated<'a> = Option<(&'a Identity, &'a Credential)>;

/// What Deploy needs besides a session.
pub(crate) struct Deployer {
    pub(crate) engine: Arc<Engine>,
    pub(crate) incoming: Arc<Incoming>,
    pub(crate) planner: PlannerClient,
    /// `None` without a store.
    pub(crate) rollouts: Option<Arc<Rollouts>>,
}

/// How a call goes on once the planner has begun to answer.
pub(super) enum Planned {
    /// With a run, which has these messages of Execute.
    Run(Requests<ExecuteRequest>),
    /// With these responses: the problems of the design, or the rollout that has started.
    WithoutRun(BoxStream<'static, Result<KeptDeployResponse, Status>>),
}

impl Deployer {
    pub(super) async fn plan(
        &self,
        caller: Authenticated<'_>,
        metadata: &MetadataMap,
        request: KeptDeployRequest,
    ) -> Result<Planned, Status> {
        // The request stays in memory for as long as a slow planner takes.
        let mut share = self.engine.budget.share(self.incoming.max_plan_bytes);
        share.take(request.encoded_len()).map_err(intake::Error::from)?;
        let mut request = CheckedRequest::of(request)?;

        // The layer that authenticates a call has taken the token out of its metadata.
        let authorization = match caller {
            Some((_, credential)) => credential.authorization(),
            None => metadata.as_ref().get(http::header::AUTHORIZATION).cloned(),
        };
        let planning = async {
            let mut messages =
                self.planner.plan(std::mem::take(&mut request.plan), authorization).await?;
            Ok::<_, Status>((messages.try_next().await?, messages))
        };
        let planning = self.engine.shutdown.token().run_until_cancelled_owned(planning);
        let (first, rest) = planning.await.ok_or(Error::ShuttingDown)??;

        let has_problems = matches!(first, Some(PlannerMessage::Problem(_)));
        let has_stages = matches!(first, Some(PlannerMessage::Strategy(_)));
        let messages = stream::iter(first.map(Ok)).chain(rest).boxed();
        if has_problems {
            Ok(Planned::WithoutRun(problems(messages)))
        } else if has_stages && !request.dry_run {
            let rollout = Box::pin(self.start_rollout(caller, request, messages)).await?;
            let response = KeptDeployResponse { rollout: Some(rollout), ..Default::default() };
            Ok(Planned::WithoutRun(stream::iter([Ok(response)]).boxed()))
        } else {
            Ok(Planned::Run(for_execute(request, messages)))
        }
    }

    async fn start_rollout(
        &self,
        caller: Authenticated<'_>,
        request: CheckedRequest,
        messages: Requests<PlannerMessage>,
    ) -> Result<v1::RolloutStarted, Status> {
        if request.approval.is_some() {
            let what = "a rollout cannot be held to a digest; leave it out, and give the stages of \
                        the fleet `approval: true`";
            return Err(refuse::request("digest", what));
        }
        let rollouts = self.rollouts.as_ref().ok_or_else(Error::no_store_for_rollouts)?;
        let (identity, credential) = caller.unzip();

        let parts = for_start_rollout(request, messages);
        let received = self.incoming.receive_rollout(identity, credential, parts, None).await?;

        let rollout = rollouts.create(identity, &received).await?.rollout.unwrap_or_default();
        Ok(v1::RolloutStarted {
            rollout_id: rollout.rollout_id,
            trace_id: rollout.trace_id,
            plan_warnings: received.variants[0].template.header.warnings.clone(),
        })
    }
}

fn problems(
    messages: Requests<PlannerMessage>,
) -> BoxStream<'static, Result<KeptDeployResponse, Status>> {
    let responses = messages.try_filter_map(|message| {
        let PlannerMessage::Problem(problem) = message else { return future::ok(None) };
        let problem = Some(Kept::from_encoded(problem));
        future::ok(Some(KeptDeployResponse { problem, ..Default::default() }))
    });
    responses.boxed()
}

/// A dry run needs no stages, so its strategy is left out.
fn for_execute(
    CheckedRequest { start, access, approval, .. }: CheckedRequest,
    messages: Requests<PlannerMessage>,
) -> Requests<ExecuteRequest> {
    let of_request = [Part::Start(start)].into_iter().chain(access.into_iter().map(Part::Cluster));
    let of_request = of_request.chain(approval.map(Part::Approval));
    let of_plan = messages.try_filter_map(|message| match message {
        PlannerMessage::Part(part) => future::ok(Some(Part::Encoded(part))),
        PlannerMessage::Strategy(_) | PlannerMessage::Problem(_) => future::ok(None),
    });

    let parts = stream::iter(of_request.map(Ok)).chain(of_plan);
    parts.map_ok(|part| ExecuteRequest { part: Some(part) }).boxed()
}

fn for_start_rollout(
    CheckedRequest { start, access, .. }: CheckedRequest,
    messages: Requests<PlannerMessage>,
) -> Requests<KeptStartRolloutRequest> {
    let with_part = |part| {
        let mut request = KeptStartRolloutRequest::default();
        request.other.part = Some(part);
        request
    };

    let of_request =
        access.into_iter().map(RolloutPart::Cluster).chain([RolloutPart::Start(start)]);
    let of_plan = messages.try_filter_map(move |message| match message {
        PlannerMessage::Part(part) => future::ok(Some(with_part(RolloutPart::Encoded(part)))),
        PlannerMessage::Strategy(strategy) => {
            let request =
                KeptStartRolloutRequest { strategy: Some(strategy), ..Default::default() };
            future::ok(Some(request))
        }
        PlannerMessage::Problem(_) => future::ok(None),
    });
    stream::iter(of_request.map(with_part).map(Ok)).chain(of_plan).boxed()
}
