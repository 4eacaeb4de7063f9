//! The connection to an adapter.

use hyper_util::rt::TokioIo;
use switchyard_service::attributes as common;
use tokio::time::{Duration, Instant};
use tonic::transport::{Channel, Endpoint};
use tower::ServiceExt;
use tracing::{Instrument, field::Empty};

use super::{
    Adapter, AdapterCall, CONNECT_TIMEOUT, Error,
    greeting::{Greeting, Peer},
    response,
};
use crate::{clients::user_agent, mask::Unmasked};

/// Time for which the same run does not dial an unreachable address again. Otherwise each component
/// behind that address would wait for a timeout of its own.
const REST: Duration = Duration::from_secs(5);

/// Connection to an adapter, or the reason why there is none.
#[derive(Default)]
pub(super) struct Line {
    channel: Option<Channel>,
    /// Kind of server on the connection.
    greeting: Greeting,
    rest: Option<Rest>,
}

/// Failure of the last dial, which the same run does not repeat until a certain time.
struct Rest {
    run_id: String,
    until: Instant,
    why: Unmasked,
}

impl Line {
    pub(super) fn is_open(&self) -> bool {
        self.channel.is_some()
    }

    pub(super) fn close(&mut self) {
        self.channel = None;
    }

    /// Refines an error by what is known of the server.
    pub(super) fn explain(&self, adapter: &Adapter, error: Error) -> Error {
        // The other errors are not about the connection.
        if !error.may_have_acted() && !matches!(error, Error::Unreachable { .. }) {
            return error;
        }

        let address = adapter.address.clone();
        match self.greeting.peer() {
            Some(Peer::Stranger(what)) => Error::NotGrpc { address, what: what.into() },
            Some(Peer::Silent) => {
                let why = "it closed the connection without an answer; if it speaks TLS, set \
                           --adapter-ca";
                Error::Unreachable { address, why: why.into() }
            }
            Some(Peer::Http2) | None => error,
        }
    }

    pub(super) async fn dial(
        &mut self,
        adapter: &Adapter,
        call: &AdapterCall<'_>,
    ) -> Result<Channel, Error> {
        if let Some(channel) = &self.channel {
            return Ok(channel.clone());
        }
        if let Some(Rest { run_id, until, why }) = &self.rest
            && run_id == call.run_id
            && Instant::now() < *until
        {
            return Err(self.explain_unreachable(adapter, call.render(why)));
        }

        let span = tracing::info_span!(
            "connect",
            { common::OTEL_NAME } = "connect to adapter",
            { common::OTEL_KIND } = "client",
            { common::OTEL_STATUS_CODE } = Empty,
            { common::OTEL_STATUS_DESCRIPTION } = Empty,
            { common::ERROR_TYPE } = Empty,
            { common::SERVER_ADDRESS } = adapter.host,
            { common::SERVER_PORT } = i64::from(adapter.port),
        );
        self.greeting = Greeting::default();
        let why = match connect(adapter, self.greeting.clone(), call.deadline)
            .instrument(span.clone())
            .await
        {
            Ok(channel) => {
                self.rest = None;
                self.channel = Some(channel.clone());
                return Ok(channel);
            }
            Err(why) => why,
        };

        let shown = call.render(&why);
        crate::telemetry::errors::call_ended(&span, Some("unreachable"));
        span.in_scope(|| {
            tracing::warn!(address = adapter.address, why = shown, "adapter cannot be reached")
        });
        self.rest =
            Some(Rest { run_id: call.run_id.to_owned(), until: Instant::now() + REST, why });
        Err(self.explain_unreachable(adapter, shown))
    }

    fn explain_unreachable(&self, adapter: &Adapter, why: String) -> Error {
        self.explain(adapter, Error::Unreachable { address: adapter.address.clone(), why })
    }
}

/// Connects, or returns the reason why that failed.
async fn connect(
    adapter: &Adapter,
    greeting: Greeting,
    deadline: Instant,
) -> Result<Channel, Unmasked> {
    adapter.reach.check(&adapter.host).map_err(|denied| Unmasked::from(denied.to_string()))?;

    let scheme = if adapter.tls.is_some() { "https" } else { "http" };
    let endpoint = Endpoint::from_shared(format!("{scheme}://{}", adapter.address))
        .and_then(|endpoint| match adapter.tls.clone() {
            Some(tls) => endpoint.tls_config(tls),
            None => Ok(endpoint),
        })
        .and_then(|endpoint| endpoint.user_agent(user_agent::program()))
        .map_err(|error| crate::mask::sources::innermost(&error))?
        // This timeout is for the reconnects that the channel makes by itself. It is longer than
        // the limit of the first dial below, which describes the error better.
        .connect_timeout(CONNECT_TIMEOUT + Duration::from_secs(1));

    let mut http = adapter.reach.connector();
    http.enforce_http(false);
    http.set_nodelay(true);
    let is_plain = adapter.tls.is_none();
    let connector = tower::service_fn(move |uri: http::Uri| {
        let http = http.clone();
        let greeting = greeting.clone();
        async move {
            let io = http.oneshot(uri).await?.into_inner();
            // Inside TLS the first bytes cannot be seen here. The handshake shows that the server
            // speaks TLS.
            let io = if is_plain { greeting.watch(io) } else { Greeting::unwatched(io) };
            Ok::<_, tower::BoxError>(TokioIo::new(io))
        }
    });

    // The limit is set here and not only on the endpoint: a lazy or custom connector would lose it.
    let deadline = deadline.min(Instant::now() + CONNECT_TIMEOUT);
    match tokio::time::timeout_at(deadline, endpoint.connect_with_connector(connector)).await {
        Ok(Ok(channel)) => Ok(channel),
        Ok(Err(error)) => Err(response::why_no_connection(&error)),
        Err(_) => Err(response::no_response()),
    }
}
