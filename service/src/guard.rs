//! Layer between every call and the services. It counts calls, refuses them while draining, ends
//! them when their time is over, and converts panics and tonic's own errors about messages into
//! statuses of the API.
//!
//! It wraps HTTP bodies, so it covers a response stream until its end, not only until the handler
//! has returned it.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use futures::{FutureExt, future::BoxFuture};
use http::{HeaderMap, Request, Response};
use http_body::{Frame, SizeHint};
use tokio_util::{
    sync::{CancellationToken, WaitForCancellationFutureOwned},
    task::{TaskTracker, task_tracker::TaskTrackerToken},
};
use tonic::{Code, Status, body::Body};
use tower::Service;

use crate::{
    budget::Budget,
    connection::{OpenCall, after},
    received::{self, Received},
    rpc,
    shutdown::Shutdown,
    status::{self, ErrorReason, refusal},
};

/// State of the guard, shared by all calls.
pub(crate) struct GuardState {
    /// Names of the program's own services, without health and reflection.
    pub(crate) services: Vec<&'static str>,
    /// Paths of methods whose first message may contain the parent of the call's span.
    pub(crate) parent_later: Vec<&'static str>,
    /// Paths of methods that clients poll, whose calls begin no trace.
    pub(crate) polled: Vec<&'static str>,
    /// Paths of methods that are served during a drain too, so that operators can watch and cancel
    /// runs that delay it.
    pub(crate) to_the_end: Vec<&'static str>,
    /// With authentication, the paths of the methods that have a rule for who may call them.
    pub(crate) ruled: Option<Vec<&'static str>>,
    pub(crate) shutdown: Shutdown,
    /// Holds one token for each call to one of `services` until its response has ended.
    pub(crate) calls: TaskTracker,
    /// Cancelled when all open calls must end.
    pub(crate) closing: CancellationToken,
    pub(crate) max_message_bytes: usize,
    /// Memory budget of all requests.
    pub(crate) budget: Budget,
}

#[derive(Clone)]
pub(crate) struct GuardService<S> {
    pub(crate) inner: S,
    pub(crate) watch: Arc<GuardState>,
}

impl<S> Service<Request<Body>> for GuardService<S>
where
    S: Service<Request<Body>, Response = Response<Body>> + Send,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let watch = Arc::clone(&self.watch);
        let token = match watch.admit(request.uri().path()) {
            Ok(token) => token,
            Err(status) => return Box::pin(std::future::ready(Ok(status.into_http()))),
        };
        let path = request.uri().path().to_owned();
        let timeout = rpc::timeout(request.headers());
        // Held until the response has ended, as the token is.
        let open = request.extensions_mut().remove::<OpenCall>();
        // Room for one complete message and the start of the next.
        let (request, received) =
            Received::count(request, watch.budget.share(2 * watch.max_message_bytes));
        // A handler can also panic before its first await point, which is here.
        let response_future = catch_unwind(AssertUnwindSafe(|| self.inner.call(request)));
        Box::pin(async move {
            let Ok(response_future) = response_future else { return Ok(panicked().into_http()) };
            let response = tokio::select! {
                // `closing` first, so that it takes precedence if several are ready.
                biased;
                () = watch.closing.cancelled() => {
                    return Ok(status::shutting_down().into_status().into_http());
                }
                result = AssertUnwindSafe(response_future).catch_unwind() => match result {
                    Ok(response) => response?,
                    Err(_) => return Ok(panicked().into_http()),
                },
                () = received.overdue() => return Ok(received::overdue().into_http()),
                () = after(timeout) => return Ok(late().into_http()),
            };
            Ok(guarded(response, &watch, (token, open), &path))
        })
    }
}

impl GuardState {
    /// Admits and counts a call, or refuses it. Health and reflection are always admitted and not
    /// counted.
    fn admit(&self, path: &str) -> Result<Option<TaskTrackerToken>, Status> {
        if !self.is_work(path) {
            return Ok(None);
        }
        // Taken before the check: if a drain starts in between, either it waits for this call or
        // the check sees it.
        let token = self.calls.token();
        let refused = self.shutdown.is_draining() && !self.to_the_end.contains(&path);
        if refused { Err(status::shutting_down().into()) } else { Ok(Some(token)) }
    }

    /// Reports whether the path belongs to one of the program's own services.
    pub(crate) fn is_work(&self, path: &str) -> bool {
        rpc::split_path(path).is_some_and(|(service, _)| self.services.contains(&service))
    }

    /// Reports whether calls to the path are denied to everybody, because no rule says who may make
    /// them.
    pub(crate) fn lacks_rule(&self, path: &str) -> bool {
        self.ruled.as_ref().is_some_and(|ruled| self.is_work(path) && !ruled.contains(&path))
    }

    /// Reports whether the call's first message may contain the parent of its span.
    pub(crate) fn names_parent_later(&self, path: &str) -> bool {
        self.parent_later.contains(&path)
    }

    /// Converts tonic's errors about messages that are too large or cannot be decoded into statuses
    /// of the API. Returns `None` for any other status.
    fn translate(&self, headers: &HeaderMap) -> Option<Status> {
        let code = rpc::code_of(headers)?;
        if !matches!(code, Code::OutOfRange | Code::ResourceExhausted | Code::Internal) {
            return None;
        }
        let status = Status::from_header_map(headers)?;
        // These errors can be recognised only by their texts; a test fails if tonic changes them.
        let begins = |texts: &[&str]| texts.iter().any(|text| status.message().starts_with(text));
        if code == Code::Internal {
            let unreadable =
                begins(&["failed to decode Protobuf message", "Unexpected EOF decoding stream"]);
            return unreadable.then(|| unreadable_message(status.message()).into_status());
        }
        let too_large =
            begins(&["Error, decoded message length too large", "Error decompressing: size limit"]);
        too_large.then(|| too_large_a_message(self.max_message_bytes).into_status())
    }
}

/// Refuses a message that cannot be decoded. `why` has names and encodings of fields, but no
/// values.
fn unreadable_message(why: &str) -> status::Refusal {
    let text = format!("cannot decode the message: {why}");
    refusal(ErrorReason::RequestInvalid, &text).violation("", text)
}

fn too_large_a_message(limit: usize) -> status::Refusal {
    let text = format!(
        "the message is larger than {limit} bytes, the limit of this server (--max-message-bytes)"
    );
    refusal(ErrorReason::MessageTooLarge, text.as_str())
        .metadata("limit_bytes", limit.to_string())
        .quota("message", text)
}

pub(crate) fn late() -> Status {
    refusal(ErrorReason::DeadlineExceeded, "the caller's deadline has passed").into_status()
}

/// Refuses a call to an unknown method. tonic's own status for this has no message.
fn no_such_method(path: &str) -> Status {
    let path = status::capped(path, 128);
    let text =
        format!("unknown method {path}; use server reflection to list the available methods");
    refusal(ErrorReason::MethodUnknown, text).into_status()
}

fn panicked() -> Status {
    // The panic hook has already logged the message. It is not repeated here, because it may
    // contain anything.
    tracing::error!("a call handler panicked");
    status::internal().into()
}

/// Wraps a response in the guard.
fn guarded(
    response: Response<Body>,
    watch: &Arc<GuardState>,
    token: Tokens,
    path: &str,
) -> Response<Body> {
    if rpc::code_of(response.headers()) == Some(Code::Unimplemented)
        && rpc::is_silent(response.headers())
    {
        return no_such_method(path).into_http();
    }
    if let Some(status) = watch.translate(response.headers()) {
        return status.into_http();
    }
    response.map(|inner| {
        let closing = Box::pin(watch.closing.clone().cancelled_owned());
        Body::new(GuardedBody { inner, closing, watch: Arc::clone(watch), _token: token })
    })
}

struct GuardedBody {
    inner: Body,
    closing: Pin<Box<WaitForCancellationFutureOwned>>,
    watch: Arc<GuardState>,
    _token: Tokens,
}

/// Tokens that count a call as open: one for the server, one for its connection.
type Tokens = (Option<TaskTrackerToken>, Option<OpenCall>);

impl GuardedBody {
    /// Ends the stream with `status`. Drops the inner body at once, which notifies its sender.
    fn end_with(&mut self, status: &Status) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        self.inner = Body::empty();
        Poll::Ready(Some(Ok(Frame::trailers(rpc::trailers_of(status)))))
    }
}

impl http_body::Body for GuardedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.inner.is_end_stream() {
            return Poll::Ready(None);
        }
        if self.closing.as_mut().poll(cx).is_ready() {
            return self.end_with(&status::shutting_down().into());
        }
        let Ok(polled) =
            catch_unwind(AssertUnwindSafe(|| Pin::new(&mut self.inner).poll_frame(cx)))
        else {
            return self.end_with(&panicked());
        };
        let frame = ready!(polled);
        if let Some(Ok(frame)) = &frame
            && let Some(trailers) = frame.trailers_ref()
            && let Some(status) = self.watch.translate(trailers)
        {
            return self.end_with(&status);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        // The stream may be cut, so its size is unknown.
        SizeHint::default()
    }
}
