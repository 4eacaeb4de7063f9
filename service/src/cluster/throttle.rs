//! Sends a request again that the API server has refused with 429, after the time that it asks for.
//! Such a request was not carried out, so this is safe for writes, too.

use http::{HeaderMap, Request, StatusCode, header};
use kube::{Client, client::Body};
use tokio::time::{Duration, Instant, sleep, timeout_at};
use tower::BoxError;

/// Highest number of times that a request is sent again. Some refusals never end, such as those of
/// a kind whose conversion webhook is down.
const REPEATS: u32 = 5;
/// Pause if the response names none.
const DEFAULT_PAUSE: Duration = Duration::from_secs(1);
/// Longest pause that is waited for, however far away the deadline is.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// Time limit for the head of a response, such as the one that opens a watch.
const HEAD_TIMEOUT: Duration = Duration::from_secs(10);

/// Time limit of one or more requests. The pauses that a server asks for may postpone it.
#[derive(Clone, Copy)]
pub struct Deadline {
    at: Instant,
    /// No pause postpones the deadline beyond this.
    latest: Instant,
}

/// Repeats of one request.
#[derive(Default)]
pub struct Repeats {
    /// The number of repeats so far.
    pub count: u32,
}

impl Deadline {
    /// Returns a deadline that no pause postpones.
    pub fn fixed(at: Instant) -> Self {
        Self { at, latest: at }
    }

    /// Returns a deadline whose only purpose is to detect a server that does not respond. Pauses
    /// postpone it, by at most a minute in all.
    pub fn without_pauses(at: Instant) -> Self {
        Self { at, latest: at + LONGEST_PAUSE }
    }

    /// Returns this deadline, limited to `left` from now, also after pauses.
    pub fn at_most(self, left: Duration) -> Self {
        let latest =
            Instant::now().checked_add(left).map_or(self.latest, |end| end.min(self.latest));
        Self { at: self.at.min(latest), latest }
    }

    /// Returns the current deadline.
    pub fn at(&self) -> Instant {
        self.at
    }
}

impl Repeats {
    /// Waits for as long as a 429 asks, and reports whether to send the request again.
    pub async fn wait(
        &mut self,
        status: StatusCode,
        headers: &HeaderMap,
        deadline: &mut Deadline,
    ) -> bool {
        if status != StatusCode::TOO_MANY_REQUESTS {
            return false;
        }
        let left = deadline.latest.saturating_duration_since(Instant::now());
        let Some(pause) = pause(retry_after(headers), self.count, left) else { return false };

        self.count += 1;
        deadline.at = deadline.latest.min(deadline.at + pause);
        sleep(pause).await;
        true
    }
}

/// Returns the pause before the next repeat; `None` if there is to be none.
fn pause(asked: Option<Duration>, repeats: u32, left: Duration) -> Option<Duration> {
    Some(asked.unwrap_or(DEFAULT_PAUSE))
        .filter(|pause| repeats < REPEATS && *pause <= LONGEST_PAUSE && *pause < left)
}

/// Returns a copy of the request, unless its body is a stream.
pub fn copy(request: &Request<Body>) -> Option<Request<Body>> {
    let mut copy = Request::new(request.body().try_clone()?);
    *copy.method_mut() = request.method().clone();
    *copy.uri_mut() = request.uri().clone();
    *copy.headers_mut() = request.headers().clone();
    *copy.extensions_mut() = request.extensions().clone();
    Some(copy)
}

/// Returns a client that repeats throttled requests. Each request has 10 s for the head of its
/// response.
pub fn repeating(client: Client) -> Client {
    let service = tower::service_fn(move |request| send_with_repeats(client.clone(), request));
    Client::new(service, "default")
}

async fn send_with_repeats(
    client: Client,
    mut request: Request<Body>,
) -> Result<http::Response<Body>, BoxError> {
    let mut repeats = Repeats::default();
    let mut deadline = Deadline::without_pauses(Instant::now() + HEAD_TIMEOUT);
    loop {
        let again = copy(&request);
        let (head, body) = timeout_at(deadline.at, client.send(request)).await??.into_parts();
        if let Some(again) = again
            && repeats.wait(head.status, &head.headers, &mut deadline).await
        {
            request = again;
        } else {
            return Ok(http::Response::from_parts(head, body));
        }
    }
}

/// Returns the delay of `Retry-After` (RFC 9110 section 10.2.3; API servers send seconds).
pub fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    headers.get(header::RETRY_AFTER)?.to_str().ok()?.trim().parse().ok().map(Duration::from_secs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn pauses_postpone_a_deadline_only_as_far_as_it_allows() {
        let seconds = Duration::from_secs;
        let headers = HeaderMap::from_iter([(header::RETRY_AFTER, 25_u16.into())]);
        let waits = async |mut deadline: Deadline| {
            let mut repeats = Repeats::default();
            while repeats.wait(StatusCode::TOO_MANY_REQUESTS, &headers, &mut deadline).await {}
            (repeats.count, deadline.at() - Instant::now())
        };
        let soon = || Instant::now() + seconds(5);
        assert_eq!(waits(Deadline::fixed(soon())).await, (0, seconds(5)));
        assert_eq!(waits(Deadline::without_pauses(soon())).await, (2, seconds(5)));
        assert_eq!(
            waits(Deadline::without_pauses(soon()).at_most(Duration::MAX)).await,
            (2, seconds(5))
        );
        assert_eq!(
            waits(Deadline::without_pauses(soon()).at_most(seconds(27))).await,
            (1, seconds(2))
        );
        assert_eq!(
            waits(Deadline::without_pauses(soon()).at_most(seconds(3))).await,
            (0, seconds(3))
        );
    }

    #[test]
    fn pause_is_the_one_asked_for_and_ends_before_the_deadline() {
        let seconds = Duration::from_secs;
        assert_eq!(pause(Some(seconds(3)), 0, seconds(4)), Some(seconds(3)));
        assert_eq!(pause(None, REPEATS - 1, seconds(4)), Some(DEFAULT_PAUSE));
        assert_eq!(pause(Some(seconds(4)), 0, seconds(4)), None);
        assert_eq!(pause(Some(seconds(0)), REPEATS, seconds(4)), None);
        assert_eq!(pause(Some(seconds(600)), 0, seconds(3600)), None);
    }
}
