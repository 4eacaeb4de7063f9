//! Sends a request again that the API server has refused with 429, after the time that it asks for. Such a request was not carried
//! out, so this is safe for writes, too.

use http::{HeaderMap, Request, StatusCode, header};
use kube::client::Body;
use tokio::time::{Duration, Instant, sleep};

/// Highest number of times that a request is sent again. Some refusals never end, such as those of a kind whose conversion
/// webhook is down.
const REPEATS: u32 = 5;
/// Pause if the response names none.
const DEFAULT_PAUSE: Duration = Duration::from_secs(1);
/// Longest pause that is waited for, however far away the deadline is.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);

/// Repeats of one request.
pub(super) struct Repeats {
    pub(super) count: u32,
    deadline: Instant,
}

impl Repeats {
    pub(super) fn until(deadline: Instant) -> Self {
        Self { count: 0, deadline }
    }

    /// Waits for as long as a 429 asks, and reports whether to send the request again.
    pub(super) async fn wait(&mut self, status: StatusCode, headers: &HeaderMap) -> bool {
        if status != StatusCode::TOO_MANY_REQUESTS {
            return false;
        }
        let left = self.deadline.saturating_duration_since(Instant::now());
        let Some(pause) = pause(retry_after(headers), self.count, left) else { return false };
        self.count += 1;
        sleep(pause).await;
        true
    }
}

/// Returns the pause before the next repeat; `None` if there is to be none.
fn pause(asked: Option<Duration>, repeats: u32, left: Duration) -> Option<Duration> {
    Some(asked.unwrap_or(DEFAULT_PAUSE)).filter(|pause| repeats < REPEATS && *pause <= LONGEST_PAUSE && *pause < left)
}

/// Returns a copy of the request, unless its body is a stream.
pub(super) fn copy(request: &Request<Body>) -> Option<Request<Body>> {
    let mut copy = Request::new(request.body().try_clone()?);
    *copy.method_mut() = request.method().clone();
    *copy.uri_mut() = request.uri().clone();
    *copy.headers_mut() = request.headers().clone();
    Some(copy)
}

/// Returns a client that repeats throttled requests. It is for watches, whose response headers kube does not show.
pub(crate) fn repeating(client: kube::Client) -> kube::Client {
    let send = move |mut request: Request<Body>| {
        let client = client.clone();
        async move {
            let mut repeats = Repeats::until(Instant::now() + LONGEST_PAUSE);
            loop {
                let again = copy(&request);
                let (head, body) = client.send(request).await?.into_parts();
                if let Some(again) = again
                    && repeats.wait(head.status, &head.headers).await
                {
                    request = again;
                } else {
                    return Ok::<_, kube::Error>(http::Response::from_parts(head, body));
                }
            }
        }
    };
    kube::Client::new(tower::service_fn(send), "default")
}

/// Returns the delay of `Retry-After` (RFC 9110 section 10.2.3; API servers send seconds).
pub(super) fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    headers.get(header::RETRY_AFTER)?.to_str().ok()?.trim().parse().ok().map(Duration::from_secs)
}

#[cfg(test)]
mod tests {
    use super::*;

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
