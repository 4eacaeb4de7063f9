//! The watch loop: opens a watch, passes its events on, and opens it again after an interruption.
//!
//! Watches have their own connection: an API server accepts a hundred concurrent requests per
//! connection, and long-running watches would hold up writes.

use futures::TryStreamExt;
use http::{HeaderMap, HeaderValue, Request, header};
use kube::core::WatchEvent;
use serde::de::DeserializeOwned;
use serde_json::Value;
use switchyard_service::telemetry;
use tokio::time::{Duration, Instant, sleep_until, timeout};
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument;

use super::{Cluster, listing::encode, object};
use crate::{
    kubernetes::client::{RequestTarget, discovery::Resource},
    policy::responses::classify::Subject,
    wire::{IdentityItem, metadata_field},
};

/// Minimum time between two openings of a watch, so that a server that closes each one is not
/// overloaded.
const BETWEEN_OPENINGS: Duration = Duration::from_secs(1);
/// Time limit for opening a watch, with the pauses that a server may ask for.
const LONGEST_OPENING: Duration = Duration::from_secs(80);
/// Time without an event after which a watch of the current objects is opened again. A dead
/// connection cannot be distinguished from a quiet cluster.
const LONGEST_SILENCE: Duration = Duration::from_secs(10);

/// Where a watch begins, and begins again after an interruption.
pub(super) enum WatchStart {
    /// With the current objects that are selected. This needs no separate list and no resource
    /// version that could have expired (Kubernetes API concepts, "Get state and start at most
    /// recent").
    Current(WatchSelector),
    /// After a resource version, with all objects of the kind. No event is missed: if one may have
    /// been, the watch ends.
    After(String),
}

/// The objects that a watch is about.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum WatchSelector {
    /// The objects with the ownership label of this design.
    Design(String),
    Name(String),
}

/// What a watch shows.
#[derive(Debug, PartialEq)]
pub(super) enum ObjectEvent<T> {
    /// The object exists in this state.
    Changed(T),
    /// The object was deleted in this state, or is no longer selected.
    Deleted(T),
    /// The watch was refused or cannot be resumed. This is the last event.
    Ended,
}

/// The part of an object that a watch reads.
pub(super) trait WatchedObject: Clone + DeserializeOwned + Send + 'static {
    /// `Accept` header that asks for this part.
    const ACCEPT: &'static str;

    fn resource_version(&self) -> &str;
}

impl WatchedObject for Value {
    const ACCEPT: &'static str = "application/json";

    fn resource_version(&self) -> &str {
        metadata_field(self, "resourceVersion")
    }
}

impl WatchedObject for IdentityItem {
    const ACCEPT: &'static str = object::METADATA_ONLY;

    fn resource_version(&self) -> &str {
        &self.metadata.resource_version
    }
}

impl WatchStart {
    fn query(&self) -> String {
        let start = match self {
            Self::Current(WatchSelector::Design(id)) => {
                format!("labelSelector={}%3D{}", encode(object::DESIGN_LABEL), encode(id))
            }
            Self::Current(WatchSelector::Name(name)) => {
                format!("fieldSelector=metadata.name%3D{}", encode(name))
            }
            Self::After(version) => format!("resourceVersion={}", encode(version)),
        };
        format!("watch=1&allowWatchBookmarks=true&{start}")
    }

    fn longest_silence(&self) -> Duration {
        match self {
            Self::Current(_) => LONGEST_SILENCE,
            // Bookmarks keep the version from expiring, and they come only once a minute.
            Self::After(_) => Duration::MAX,
        }
    }

    /// Reports whether opening the watch again is pointless after a response with this status code.
    fn is_refused_by(&self, code: u16) -> bool {
        match self {
            Self::Current(_) => matches!(code, 401 | 403 | 404 | 405),
            // This includes a version that has expired.
            Self::After(_) => code < 500 && code != 429,
        }
    }

    fn advance_to(&mut self, seen: &str) {
        if let Self::After(version) = self {
            seen.clone_into(version);
        }
    }
}

/// Watches the subject's kind in its namespace, or in all if that is empty, until the returned task
/// is dropped.
pub(super) fn spawn<T: WatchedObject>(
    cluster: &Cluster,
    subject: &Subject<'_>,
    resource: &Resource,
    start: WatchStart,
    on_event: impl FnMut(ObjectEvent<T>) + Send + 'static,
) -> AbortOnDropHandle<()> {
    let path = object::collection(subject.api_version, resource, subject.namespace);
    let target = RequestTarget { name: "", ..object::target("WATCH", subject, resource, 1) };
    let span =
        cluster.span(&target, &format!("{path}?{}", start.query()).parse().unwrap_or_default());

    let mut headers = HeaderMap::new();
    headers.insert(header::ACCEPT, HeaderValue::from_static(T::ACCEPT));
    telemetry::inject(&span, &mut headers);

    let task = follow(cluster.watching(), path, headers, start, on_event);
    AbortOnDropHandle::new(tokio::spawn(task.instrument(span)))
}

async fn follow<T: WatchedObject>(
    client: kube::Client,
    path: String,
    headers: HeaderMap,
    mut start: WatchStart,
    mut on_event: impl FnMut(ObjectEvent<T>),
) {
    loop {
        let opened = Instant::now();
        let request = Request::get(format!("{path}?{}", start.query())).body(Vec::new());
        let mut request = request.expect("the path is escaped");
        request.headers_mut().extend(headers.clone());

        match timeout(LONGEST_OPENING, client.request_events::<T>(request)).await {
            Ok(Ok(events)) => {
                let mut events = std::pin::pin!(events);
                // On an error, a timeout or the end of the stream, the watch is opened again.
                while let Ok(Ok(Some(event))) =
                    timeout(start.longest_silence(), events.try_next()).await
                {
                    match event {
                        WatchEvent::Added(object) | WatchEvent::Modified(object) => {
                            start.advance_to(object.resource_version());
                            on_event(ObjectEvent::Changed(object));
                        }
                        WatchEvent::Deleted(object) => {
                            start.advance_to(object.resource_version());
                            on_event(ObjectEvent::Deleted(object));
                        }
                        WatchEvent::Bookmark(bookmark) => {
                            start.advance_to(&bookmark.metadata.resource_version)
                        }
                        // The version has expired, or the server has lost events.
                        WatchEvent::Error(_) if matches!(start, WatchStart::After(_)) => {
                            return on_event(ObjectEvent::Ended);
                        }
                        WatchEvent::Error(_) => break,
                    }
                }
            }
            Ok(Err(kube::Error::Api(status))) if start.is_refused_by(status.code) => {
                tracing::debug!(code = status.code, "the watch was refused");
                return on_event(ObjectEvent::Ended);
            }
            Ok(Err(_)) | Err(_) => tracing::debug!("the watch could not be opened"),
        }

        sleep_until(opened + BETWEEN_OPENINGS).await;
    }
}

#[cfg(test)]
mod tests {
    use std::{convert::Infallible, sync::Arc};

    use kube::client::Body;
    use parking_lot::Mutex;
    use serde_json::json;

    use super::*;

    fn at(version: &str) -> Value {
        json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"resourceVersion": version}})
    }

    fn stream(events: &[(&str, Value)]) -> (u16, String) {
        (
            200,
            events
                .iter()
                .map(|(kind, object)| json!({"type": kind, "object": object}).to_string() + "\n")
                .collect(),
        )
    }

    fn status(code: u16) -> Value {
        json!({"kind": "Status", "status": "Failure", "code": code})
    }

    /// Follows a watch whose openings get `responses`. Returns the last parameter of each opening,
    /// and the events.
    async fn followed(
        start: WatchStart,
        responses: Vec<(u16, String)>,
    ) -> (Vec<String>, Vec<ObjectEvent<Value>>) {
        let asked = Arc::new(Mutex::new(Vec::new()));
        let mut events = Vec::new();
        let noted = asked.clone();
        let mut responses = responses.into_iter();
        let server = tower::service_fn(move |request: Request<Body>| {
            noted
                .lock()
                .push(request.uri().query().unwrap().rsplit('&').next().unwrap().to_owned());
            let (code, body) = responses.next().expect("the watch has ended");
            let response =
                http::Response::builder().status(code).body(Body::from(body.into_bytes())).unwrap();
            std::future::ready(Ok::<_, Infallible>(response))
        });
        let client = kube::Client::new(server, "default");
        follow(client, "/api/v1/pods".into(), HeaderMap::new(), start, |event| events.push(event))
            .await;
        let asked = asked.lock().clone();
        (asked, events)
    }

    #[tokio::test(start_paused = true)]
    async fn watch_after_a_version_resumes_where_it_was_and_ends_if_events_were_lost() {
        let responses = vec![
            stream(&[("MODIFIED", at("2")), ("DELETED", at("3"))]),
            (503, status(503).to_string()),
            stream(&[("BOOKMARK", at("7"))]),
            stream(&[("ERROR", status(410))]),
        ];
        let (asked, events) = followed(WatchStart::After("1".into()), responses).await;
        assert_eq!(asked, [1, 3, 3, 7].map(|version| format!("resourceVersion={version}")));
        assert_eq!(
            events,
            [ObjectEvent::Changed(at("2")), ObjectEvent::Deleted(at("3")), ObjectEvent::Ended]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn watch_of_the_current_objects_begins_again_until_it_is_refused() {
        let responses = vec![
            stream(&[("ADDED", at("2")), ("ERROR", status(410))]),
            (429, status(429).to_string()),
            stream(&[("ADDED", at("3"))]),
            (403, status(403).to_string()),
        ];
        let (asked, events) =
            followed(WatchStart::Current(WatchSelector::Design("a&b".into())), responses).await;
        assert_eq!(asked, ["labelSelector=design%2Emeshery%2Eio%2Fid%3Da%26b"; 4]);
        assert_eq!(
            events,
            [ObjectEvent::Changed(at("2")), ObjectEvent::Changed(at("3")), ObjectEvent::Ended]
        );
    }
}
