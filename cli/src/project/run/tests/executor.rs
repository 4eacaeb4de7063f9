//! An executor whose clusters record nothing, and whose runs end as a script says.

use std::{convert::Infallible, sync::Arc};

use futures::{TryStreamExt as _, stream};
use parking_lot::Mutex;
use prost::Message as _;
use switchyard_proto::v1::{
    self, Change, ExecuteRequest, ExecuteResponse, Outcome, PlanPartKind, execute_request::Part,
    execute_response::Event,
};
use switchyard_service::serve::InProcess;
use tonic::{Request, Response, Status, Streaming, body::Body, server::Grpc};
use tonic_prost::ProstCodec;
use tower::service_fn;

use crate::client::connect::Executor;

/// Takes a call, such as `dry run of db`, and the calls before it. Returns the change of the
/// deployment's one object, or `None` if the object fails.
pub(super) trait Script:
    Fn(&str, &[String]) -> Option<Change> + Send + Sync + 'static
{
}

impl<F: Fn(&str, &[String]) -> Option<Change> + Send + Sync + 'static> Script for F {}

#[derive(Clone)]
pub(super) struct ScriptedExecutor {
    script: Arc<dyn Script>,
    calls: Arc<Mutex<Vec<String>>>,
}

impl ScriptedExecutor {
    pub(super) fn new(script: impl Script) -> Self {
        Self { script: Arc::new(script), calls: Arc::default() }
    }

    pub(super) fn calls(&self) -> Vec<String> {
        self.calls.lock().clone()
    }

    pub(super) fn client(&self) -> Executor {
        let executor = self.clone();
        let service = service_fn(move |request| executor.clone().respond(request));
        Executor::of_own_server(InProcess::new(service))
    }

    async fn respond(
        self,
        request: http::Request<Body>,
    ) -> Result<http::Response<Body>, Infallible> {
        Ok(match request.uri().path() {
            "/switchyard.v1.ExecutorService/Execute" => {
                let execute = service_fn(async |request: Request<_>| {
                    let events = self.execute(request.into_inner()).await?;
                    Ok(Response::new(stream::iter(events.into_iter().map(Ok))))
                });
                Grpc::new(ProstCodec::default()).streaming(execute, request).await
            }
            "/switchyard.v1.DeploymentService/ListDeployments" => {
                stream_of::<v1::ListDeploymentsResponse>(Vec::new(), request).await
            }
            "/switchyard.v1.DeploymentService/GetStatus" => {
                let healthy = v1::GetStatusResponse {
                    deployment: Some(v1::Deployment::default()),
                    health: v1::Health::Healthy.into(),
                    ..Default::default()
                };
                stream_of(vec![healthy], request).await
            }
            other => panic!("the script has no response to {other}"),
        })
    }

    async fn execute(
        &self,
        mut requests: Streaming<ExecuteRequest>,
    ) -> Result<Vec<ExecuteResponse>, Status> {
        let mut header = v1::PlanHeader::default();
        let mut step = v1::PlanStep::default();
        while let Some(request) = requests.try_next().await? {
            let Some(Part::Encoded(part)) = request.part else { continue };
            match part.kind() {
                PlanPartKind::Header => header.merge(&*part.bytes).unwrap(),
                PlanPartKind::Step => step.merge(&*part.bytes).unwrap(),
                PlanPartKind::Source | PlanPartKind::Trailer | PlanPartKind::Unspecified => break,
            }
        }

        let kind = if header.dry_run { "dry run" } else { "run" };
        let call = format!("{kind} of {}", header.design.unwrap_or_default().name);
        let change = (self.script)(&call, &self.calls());
        self.calls.lock().push(call.clone());
        // A real run takes time, in which the command can notice an interrupt.
        tokio::task::yield_now().await;

        let started =
            v1::RunStarted { run_id: call, dry_run: header.dry_run, ..Default::default() };
        let outcome = if change.is_some() { Outcome::Succeeded } else { Outcome::Failed };
        let result = v1::TargetResult {
            step_id: step.id,
            target: Some(v1::target_result::Target::Cluster("east".into())),
            outcome: outcome.into(),
            change: change.unwrap_or_default().into(),
            ..Default::default()
        };
        let verdict = if change.is_some() { v1::Verdict::Succeeded } else { v1::Verdict::Failed };
        let summary =
            v1::RunSummary { verdict: verdict.into(), complete: true, ..Default::default() };

        let events =
            [Event::RunStarted(started), Event::TargetResult(result), Event::Summary(summary)];
        let responses = events.into_iter().zip(1..).map(|(event, sequence)| ExecuteResponse {
            sequence,
            event: Some(event),
            ..Default::default()
        });
        Ok(responses.collect())
    }
}

/// Responds to any request with a stream of these messages.
async fn stream_of<M: prost::Message + Clone + 'static>(
    messages: Vec<M>,
    request: http::Request<Body>,
) -> http::Response<Body> {
    let respond = service_fn(|_: Request<()>| {
        std::future::ready(Ok(Response::new(stream::iter(messages.clone().into_iter().map(Ok)))))
    });
    Grpc::new(ProstCodec::default()).server_streaming(respond, request).await
}
