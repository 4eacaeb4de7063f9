//! Response bodies that arrive completely, partly, slowly or not at all.

use std::{
    future::Future as _,
    io,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, Incoming};
use tokio::time::{Sleep, sleep};
use tokio_util::sync::CancellationToken;

/// The body of a response.
pub(crate) type ResponseBody = http_body_util::combinators::BoxBody<Bytes, io::Error>;

/// Delay before a break, so that the data before it is sent first.
const BREATH: Duration = Duration::from_millis(50);
const DRIP: Duration = Duration::from_secs(1);

/// End of a broken body.
pub(crate) enum End {
    /// The stream is reset.
    Break,
    /// The connection is closed.
    Cut(CancellationToken),
    /// Nothing more arrives.
    Silence,
}

/// Returns the whole body.
pub(crate) fn whole(body: Bytes) -> ResponseBody {
    http_body_util::Full::new(body).map_err(|never| match never {}).boxed()
}

/// Returns the API server's body unchanged.
pub(super) fn passed_on(body: Incoming) -> ResponseBody {
    body.map_err(io::Error::other).boxed()
}

/// Returns the beginning of a body, followed by `end`.
pub(crate) fn broken(beginning: Bytes, end: End) -> ResponseBody {
    BodyExt::boxed(Broken {
        beginning: Some(beginning).filter(|bytes| !bytes.is_empty()),
        end,
        pause: None,
    })
}

/// Returns the body at one byte per second.
pub(crate) fn dripping(body: Bytes) -> ResponseBody {
    BodyExt::boxed(Dripping { rest: body, pause: Box::pin(sleep(Duration::ZERO)) })
}

/// Returns a body without end, as fast as it is read.
pub(crate) fn endless() -> ResponseBody {
    const PIECE: usize = 256 * 1024;
    let piece = Bytes::from(vec![b'x'; PIECE]);
    let pieces = futures::stream::repeat_with(move || Ok(Frame::data(piece.clone())));
    BodyExt::boxed(http_body_util::StreamBody::new(pieces))
}

struct Broken {
    beginning: Option<Bytes>,
    end: End,
    pause: Option<Pin<Box<Sleep>>>,
}

impl Body for Broken {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, io::Error>>> {
        if let Some(beginning) = self.beginning.take() {
            return Poll::Ready(Some(Ok(Frame::data(beginning))));
        }
        let pause = self.pause.get_or_insert_with(|| Box::pin(sleep(BREATH)));
        if pause.as_mut().poll(cx).is_pending() {
            return Poll::Pending;
        }
        match &self.end {
            End::Break => Poll::Ready(Some(Err(io::Error::other("broken off on purpose")))),
            End::Cut(connection) => {
                connection.cancel();
                Poll::Pending
            }
            End::Silence => Poll::Pending,
        }
    }
}

struct Dripping {
    rest: Bytes,
    pause: Pin<Box<Sleep>>,
}

impl Body for Dripping {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, io::Error>>> {
        if self.rest.is_empty() {
            return Poll::Ready(None);
        }
        if self.pause.as_mut().poll(cx).is_pending() {
            return Poll::Pending;
        }
        self.pause = Box::pin(sleep(DRIP));
        let drop = self.rest.split_to(1);
        Poll::Ready(Some(Ok(Frame::data(drop))))
    }
}
