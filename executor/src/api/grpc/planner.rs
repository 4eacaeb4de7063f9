//! The executor as a client of its planner: makes the call, limits its time, and says in the
//! caller's terms what has gone wrong.

mod remote;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::{HeaderMap, HeaderValue, header::AUTHORIZATION, uri::PathAndQuery};
use switchyard_proto::{Kept, v1};
use switchyard_service::{
    attributes,
    status::{self, ErrorReason, capped, refusal},
    telemetry,
};
use tokio::time::{Instant, timeout_at};
use tonic::{
    Code, Extensions, Request, Status, Streaming,
    body::Body,
    client::{Grpc, GrpcService},
    metadata::MetadataMap,
    service::Routes,
};
use tonic_prost::ProstCodec;
use tower::BoxError;
use tracing::{Instrument as _, Span, field::Empty};

pub(crate) use self::remote::{RemotePlanner, TlsFiles};
use super::{incoming::Requests, refuse};

const PLAN: &str = "/switchyard.v1.PlannerService/Plan";

/// Maximum length of a planner's own words in a refusal, in bytes.
const MAX_QUOTED: usize = 400;

/// One response of the planner. What the executor only passes on or checks later stays encoded.
pub(super) enum PlannerMessage {
    Part(v1::EncodedPart),
    Strategy(Bytes),
    Problem(Bytes),
    OpenLookups(v1::OpenLookups),
}

/// `PlanResponse` as the planner sends it for a request with `encoded`.
#[derive(prost::Message)]
struct EncodedPlanResponse {
    #[prost(message, optional, tag = "6")]
    encoded: Option<v1::EncodedPart>,
    #[prost(bytes = "bytes", optional, tag = "8")]
    problem: Option<Bytes>,
    #[prost(bytes = "bytes", optional, tag = "10")]
    strategy: Option<Bytes>,
    #[prost(message, optional, tag = "101")]
    open_lookups: Option<v1::OpenLookups>,
}

enum PlannerPlace {
    Remote(Arc<RemotePlanner>),
    InProcess(Routes),
}

/// The planner of this executor.
pub(crate) struct PlannerClient {
    place: PlannerPlace,
    /// Time limit for a call, up to the last part of its plan.
    timeout: Duration,
    max_message_bytes: usize,
}

/// One call of Plan.
struct PlanCall {
    /// The planner in a message, such as `the planner at http://127.0.0.1:7001/`.
    planner: String,
    /// Whether the caller has a token that the planner did not get.
    has_withheld_token: bool,
    timeout: Duration,
    deadline: Instant,
    span: Span,
}

impl PlannerClient {
    pub(crate) fn remote(
        planner: RemotePlanner,
        timeout: Duration,
        max_message_bytes: usize,
    ) -> Self {
        Self { place: PlannerPlace::Remote(Arc::new(planner)), timeout, max_message_bytes }
    }

    pub(crate) fn in_process(planner: Routes, timeout: Duration, max_message_bytes: usize) -> Self {
        Self { place: PlannerPlace::InProcess(planner), timeout, max_message_bytes }
    }

    /// Calls Plan with an encoded request that has `encoded` and `refuse_unknown_fields`.
    pub(super) async fn plan(
        &self,
        request: Bytes,
        authorization: Option<HeaderValue>,
    ) -> Result<Requests<PlannerMessage>, Status> {
        let mut call = PlanCall::begin(self.timeout);
        let mut headers = HeaderMap::new();
        telemetry::inject(&call.span, &mut headers);

        if let PlannerPlace::Remote(remote) = &self.place {
            call.planner = format!("the planner at {}", remote.url);
            call.has_withheld_token = authorization.is_some() && !remote.may_get_tokens;
            if remote.may_get_tokens
                && let Some(mut token) = authorization
            {
                token.set_sensitive(true);
                headers.insert(AUTHORIZATION, token);
            }
        }

        let metadata = MetadataMap::from_headers(headers);
        let request = Request::from_parts(metadata, Extensions::new(), Kept::from_encoded(request));
        let responses = match &self.place {
            PlannerPlace::InProcess(routes) => {
                call.wait(self.open(routes.clone(), request)).await?
            }
            PlannerPlace::Remote(remote) => {
                let channel = remote
                    .channel()
                    .await
                    .map_err(|why| refuse::planner_unusable(&why.to_string()))?;
                call.wait(self.open(channel, request)).await?
            }
        };

        let messages = stream::try_unfold((call, responses), |(mut call, mut responses)| async {
            let message = call.next(&mut responses).await?;
            Ok(message.map(|message| (message, (call, responses))))
        });
        Ok(messages.fuse().boxed())
    }

    async fn open<T>(
        &self,
        transport: T,
        request: Request<Kept<v1::PlanRequest>>,
    ) -> Result<Streaming<EncodedPlanResponse>, Status>
    where
        T: GrpcService<Body, ResponseBody = Body>,
        T::Error: Into<BoxError>,
    {
        let mut client = Grpc::new(transport).max_decoding_message_size(self.max_message_bytes);
        client.ready().await.map_err(|error| Status::from_error(error.into()))?;

        let path = PathAndQuery::from_static(PLAN);
        Ok(client.server_streaming(request, path, ProstCodec::default()).await?.into_inner())
    }
}

impl PlanCall {
    fn begin(timeout: Duration) -> Self {
        let span = tracing::info_span!(
            "plan",
            { attributes::OTEL_KIND } = "client",
            { attributes::OTEL_STATUS_CODE } = Empty,
            { attributes::OTEL_STATUS_DESCRIPTION } = Empty,
            { attributes::RPC_SYSTEM } = attributes::GRPC,
            { attributes::RPC_SERVICE } = v1::planner_service_server::SERVICE_NAME,
            { attributes::RPC_METHOD } = "Plan",
        );
        // Longer than any process lives, and short enough to add to any time.
        let timeout = timeout.min(Duration::from_secs(u32::MAX.into()));
        Self {
            planner: "the planner".into(),
            has_withheld_token: false,
            timeout,
            deadline: Instant::now() + timeout,
            span,
        }
    }

    /// Returns the next message, or `None` after the last.
    async fn next(
        &mut self,
        responses: &mut Streaming<EncodedPlanResponse>,
    ) -> Result<Option<PlannerMessage>, Status> {
        while let Some(response) = self.wait(responses.try_next()).await? {
            if let Some(problem) = response.problem {
                return Ok(Some(PlannerMessage::Problem(problem)));
            }
            if let Some(lookups) = response.open_lookups {
                return Ok(Some(PlannerMessage::OpenLookups(lookups)));
            }

            // The stream is not read to its end before the run has started, and the span must not
            // count that time as planning.
            if response
                .encoded
                .as_ref()
                .is_some_and(|part| part.kind() == v1::PlanPartKind::Trailer)
            {
                self.span = Span::none();
            }

            let strategy = response.strategy.map(PlannerMessage::Strategy);
            if let Some(message) = strategy.or(response.encoded.map(PlannerMessage::Part)) {
                return Ok(Some(message));
            }
        }
        Ok(None)
    }

    /// Waits for a response until the call's deadline.
    async fn wait<T>(
        &self,
        response: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        let refusal = match timeout_at(self.deadline, response.instrument(self.span.clone())).await
        {
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(status)) => self.for_caller(&status),
            Err(_) => refuse::planner_unavailable(&format!(
                "{} has not sent the plan within {} (--planner-timeout)",
                self.planner,
                humantime::format_duration(self.timeout),
            )),
        };
        Err(self.recorded(refusal))
    }

    /// Returns the refusal for a status of the planner or of the connection to it.
    fn for_caller(&self, status: &Status) -> Status {
        let planner = &self.planner;
        let is_ours = !status::reason_and_message(status).0.is_empty();
        let cause = std::error::Error::source(status).map(status::chain);
        let cause = capped(cause.as_deref().unwrap_or(status.message()), MAX_QUOTED);

        match status.code() {
            // These are about the request, which the caller can correct or repeat.
            Code::InvalidArgument | Code::FailedPrecondition | Code::ResourceExhausted
                if is_ours =>
            {
                let details = Bytes::copy_from_slice(status.details());
                Status::with_details(status.code(), status.message(), details)
            }
            // tonic's code for a response that is larger than the client takes.
            Code::OutOfRange => {
                let text = "a step of the plan is larger than the executor's --max-message-bytes";
                refusal(ErrorReason::MessageTooLarge, text).into_status()
            }
            Code::Unauthenticated if self.has_withheld_token => refuse::planner_unusable(&format!(
                "{planner} requires a token, which the executor does not send in plaintext beyond \
                 loopback; give --planner an address with https://"
            )),
            Code::Unauthenticated | Code::PermissionDenied => refuse::planner_unusable(&format!(
                "{planner} has refused the credentials: {cause}. It must accept the callers' \
                 tokens, and for callers without one the certificate of --planner-cert"
            )),
            Code::Unimplemented => refuse::planner_unusable(&format!(
                "{planner} has no method Plan; check the address of --planner"
            )),
            Code::Internal if is_ours => {
                refuse::planner_unusable(&format!("{planner} has failed; its log has the details"))
            }
            _ => refuse::planner_unavailable(&format!("{planner} is not available: {cause}")),
        }
    }

    /// Marks the span of the call as failed. The message of a refusal may quote the design.
    fn recorded(&self, refusal: Status) -> Status {
        self.span.record(attributes::OTEL_STATUS_CODE, "error");
        let (reason, _) = status::reason_and_message(&refusal);
        self.span.record(attributes::OTEL_STATUS_DESCRIPTION, reason);
        refusal
    }
}

#[cfg(test)]
mod tests {
    use switchyard_service::status::{ErrorReason, refusal};

    use super::*;

    #[test]
    fn caller_gets_the_refusals_of_its_request_and_a_reason_of_the_executor_for_all_others() {
        let unauthenticated = refusal(ErrorReason::Unauthenticated, "no token");
        for (status, expected) in [
            (refusal(ErrorReason::DesignInvalid, "a problem").into(), "DESIGN_INVALID"),
            (status::too_busy("memory", "full").into(), "TOO_BUSY"),
            (status::request_too_new("planner", &["field 99".into()]).into(), "REQUEST_TOO_NEW"),
            (status::shutting_down().into(), "PLANNER_UNAVAILABLE"),
            (Status::unavailable("connection refused"), "PLANNER_UNAVAILABLE"),
            (Status::resource_exhausted("a proxy's limit"), "PLANNER_UNAVAILABLE"),
            (Status::internal("a broken stream"), "PLANNER_UNAVAILABLE"),
            (status::internal().into(), "PLANNER_UNUSABLE"),
            (unauthenticated.into(), "PLANNER_UNUSABLE"),
            (refusal(ErrorReason::MethodUnknown, "an executor").into(), "PLANNER_UNUSABLE"),
            (Status::out_of_range("too large"), "MESSAGE_TOO_LARGE"),
        ] {
            let refusal = PlanCall::begin(Duration::MAX).for_caller(&status);
            assert_eq!(status::reason_and_message(&refusal).0, expected, "{status:?}");
        }
    }
}
