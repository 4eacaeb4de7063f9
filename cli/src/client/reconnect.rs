//! When a stream from the executor is worth opening again.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

/// How long a lost connection is tried again: long enough for another executor to take a run over.
const LIMIT: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(500);

/// Is told once in each outage that the stream is opened again, and why.
pub(crate) trait OutageListener {
    fn on_outage(&self, message: &str);
}

/// The time for which a stream has been lost.
#[derive(Default)]
pub(crate) struct Outage {
    since: Option<Instant>,
}

impl Outage {
    pub(crate) fn has_begun(&self) -> bool {
        self.since.is_some()
    }

    pub(crate) fn is_too_long(&self) -> bool {
        self.since.is_some_and(|since| since.elapsed() > LIMIT)
    }

    pub(crate) fn end(&mut self) {
        self.since = None;
    }

    /// Waits before the next attempt. The first wait begins the outage.
    pub(crate) async fn wait(&mut self) {
        self.since.get_or_insert_with(Instant::now);
        sleep(PAUSE).await;
    }
}

/// Tells a failure of the connection from a response of the executor, which always has a reason.
pub(crate) fn is_lost(status: &Status) -> bool {
    let codes = [Code::Unavailable, Code::Unknown, Code::Internal, Code::Cancelled, Code::DataLoss];
    codes.contains(&status.code()) && status.get_details_error_info().is_none()
}

/// Reports whether the executor is shutting down, or without its store or auth cluster, so that a
/// later call may succeed.
pub(crate) fn is_passing(status: &Status) -> bool {
    status.code() == Code::Unavailable && status.get_details_error_info().is_some()
}
