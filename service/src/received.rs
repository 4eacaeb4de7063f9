//! Counts received bytes in the budget of all requests until a handler takes them out.
//!
//! The transport buffers incomplete messages without any limit on their total size. So this module
//! counts them, frame by frame, for every call, until the handler reports that it has taken the
//! message out, or the request ends.

use std::{
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http::Request;
use http_body::{Body as _, Frame, SizeHint};
use parking_lot::Mutex;
use tokio::time::{Duration, sleep};
use tonic::{Status, body::Body};

use crate::{
    budget::{Exceeded, Share},
    status::{self, ErrorReason, refusal},
};

/// Time limit for receiving a request that is a single message: enough for 16 MiB at 1 Mbit/s.
const WHOLE_REQUEST: Duration = Duration::from_secs(150);
/// Number of bytes of each request that are accepted even if the budget is exhausted. Health
/// probes, and calls that list or cancel runs, must get through in that situation above all. An
/// open call needs more memory than that anyway.
const ALWAYS: usize = 4 * 1024;

/// Counter of the received bytes of a request. Stored in the extensions of the request.
#[derive(Clone)]
pub struct Received(Arc<ReceivedState>);

struct ReceivedState {
    share: Mutex<Share>,
    /// Whether the request was received completely.
    ended: AtomicBool,
}

impl Received {
    /// Wraps the request so that its bytes are counted in `share`.
    pub(crate) fn count(request: Request<Body>, share: Share) -> (Request<Body>, Self) {
        let received = Self(Arc::new(ReceivedState {
            share: Mutex::new(share),
            ended: AtomicBool::new(false),
        }));
        let mut request = request.map(|inner| {
            received.0.ended.store(inner.is_end_stream(), Ordering::Relaxed);
            Body::new(CountedBody { inner, received: received.clone() })
        });
        request.extensions_mut().insert(received.clone());
        (request, received)
    }

    /// Stops counting the message received so far. Called by the handler, which counts the message
    /// itself from then on.
    pub fn taken_out(&self) {
        let mut share = self.0.share.lock();
        let held = share.held();
        share.give_back(held);
    }

    /// Returns if the request was not received completely within its time limit; otherwise never
    /// returns.
    pub(crate) async fn overdue(&self) {
        sleep(WHOLE_REQUEST).await;
        if self.0.ended.load(Ordering::Relaxed) {
            std::future::pending().await
        }
    }

    fn hold(&self, bytes: usize) -> Result<(), Exceeded> {
        let mut share = self.0.share.lock();
        if share.held() + bytes <= ALWAYS {
            share.take_anyway(bytes);
            return Ok(());
        }
        share.take(bytes)
    }
}

/// Refuses a request that arrived too slowly.
pub(crate) fn overdue() -> Status {
    let text =
        format!("the request was not received completely within {} s", WHOLE_REQUEST.as_secs());
    refusal(ErrorReason::DeadlineExceeded, text).into_status()
}

fn refuse(exceeded: Exceeded) -> Status {
    let text = exceeded.to_string();
    let refusal = match exceeded {
        Exceeded::Request { .. } => {
            refusal(ErrorReason::MessageTooLarge, text.as_str()).quota("message", text)
        }
        Exceeded::All { .. } => status::too_busy("max-held-bytes", text),
    };
    refusal.into_status()
}

struct CountedBody {
    inner: Body,
    received: Received,
}

impl http_body::Body for CountedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Self { inner, received } = &mut *self;
        let frame = ready!(Pin::new(&mut *inner).poll_frame(cx));
        if let Some(Ok(frame)) = &frame
            && let Some(data) = frame.data_ref()
            && let Err(exceeded) = received.hold(data.len())
        {
            *inner = Body::empty();
            return Poll::Ready(Some(Err(refuse(exceeded))));
        }
        if !matches!(frame, Some(Ok(_))) || inner.is_end_stream() {
            received.0.ended.store(true, Ordering::Relaxed);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

impl Drop for CountedBody {
    fn drop(&mut self) {
        self.received.taken_out();
    }
}
