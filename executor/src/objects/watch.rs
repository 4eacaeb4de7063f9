//! Watches the objects of a design. There is one watch per kind and namespace, shared by all waits, or one per kind over all
//! namespaces if there are many. Watches have their own connection: an API server accepts a hundred concurrent requests per
//! connection, and long-running watches would hold up writes (case 253).
//!
//! A watch without a resource version begins with the current objects. So after an interruption it is simply opened again, with no
//! separate list and no resource version that could have expired (Kubernetes API concepts, "Get state and start at most recent").

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard},
};

use futures::TryStreamExt;
use http::{HeaderMap, Request};
use kube::core::WatchEvent;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use switchyard_service::telemetry;
use tokio::{
    sync::watch,
    time::{Duration, Instant, sleep_until, timeout},
};
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument;

use super::{Cluster, object};
use crate::{
    answers::classify::Subject,
    cluster::{Target, discovery::Resource},
    in_use::InUse,
};

/// Minimum time between two openings of a watch, so that a server that closes each one is not overloaded (case 59).
const BETWEEN_OPENINGS: Duration = Duration::from_secs(1);
/// Time without an event after which a watch is opened again, which shows the current objects. A dead connection cannot be
/// distinguished from a quiet cluster (case 59).
const LONGEST_SILENCE: Duration = Duration::from_secs(10);

/// Number of watches of a kind in single namespaces before the kind is watched over all namespaces.
const NAMESPACES: usize = 10;
/// Maximum number of watches per cluster. Further waits read their objects instead.
const MOST: usize = 90;

/// Last known state of an object.
#[derive(Clone, Debug)]
pub(crate) enum Look {
    /// Nothing is known yet.
    Nothing,
    There(Arc<Value>),
    /// The object was deleted.
    Gone,
    /// The kind cannot be watched, so the caller has to read the object.
    Refused,
}

/// The objects that a watch has shown so far.
#[derive(Default)]
struct Objects {
    /// By namespace and name.
    seen: BTreeMap<(String, String), watch::Sender<Look>>,
    refused: bool,
}

/// The watches of one cluster that are in use.
#[derive(Default)]
pub(super) struct Watches {
    open: InUse<Key, Watch>,
    /// Kinds that the credentials may not watch over all namespaces.
    narrow: Narrow,
}

/// API version, plural, design.
type Kind = [String; 3];

type Narrow = Arc<Mutex<BTreeSet<Kind>>>;

/// Kind and namespace of a watch; all namespaces if that is empty.
type Key = (Kind, String);

struct Watch {
    objects: Arc<Mutex<Objects>>,
    /// Task that is aborted with the last wait. `None` if there were too many watches.
    _task: Option<AbortOnDropHandle<()>>,
}

/// Subscription to the states of one object.
pub(super) struct Looks {
    seen: watch::Receiver<Look>,
    /// Whether the current state has not been returned yet.
    fresh: bool,
    /// Whether the watch covers all namespaces although the object is in one.
    is_wide: bool,
    _watch: Arc<Watch>,
}

impl Looks {
    /// Reports whether the watch covers all namespaces. If it is refused, a new subscription may succeed with a watch of one
    /// namespace.
    pub(super) fn is_wide(&self) -> bool {
        self.is_wide
    }

    /// Waits for the next state of the object. The first call returns the current one.
    pub(super) async fn next(&mut self) -> Look {
        if !std::mem::take(&mut self.fresh) && !matches!(*self.seen.borrow(), Look::Refused) {
            // This cannot fail: the sender lives as long as the watch, which `self` holds.
            self.seen.changed().await.ok();
        }
        self.seen.borrow_and_update().clone()
    }
}

impl Watches {
    /// Subscribes to the object `subject`, which must carry the design's mark.
    pub(super) fn looks(
        &self,
        cluster: &Cluster,
        subject: &Subject<'_>,
        resource: &Resource,
        design_id: &str,
    ) -> Looks {
        let namespace = if resource.namespaced { subject.namespace } else { "" };
        let kind = [subject.api_version, &resource.plural, design_id].map(str::to_owned);
        let own = (kind, namespace.to_owned());
        let is_wide = !namespace.is_empty() && !self.open.has(&own) && self.has_many(&own.0);
        let watched = if is_wide { "" } else { namespace };
        let (kind, _) = own;
        let are_enough = self.open.count(|_| true) >= MOST;
        let watch = self.open.get((kind.clone(), watched.to_owned()), || {
            if are_enough {
                return Watch::none();
            }
            let refused = is_wide.then(|| (self.narrow.clone(), kind));
            Watch::open(cluster, &Subject { namespace: watched, ..subject.clone() }, resource, design_id, refused)
        });
        let seen = lock(&watch.objects).entry((namespace, subject.name)).subscribe();
        Looks { seen, fresh: true, is_wide, _watch: watch }
    }

    /// Reports whether one watch over all namespaces should replace further ones: there are many, and it is not known to be
    /// forbidden.
    fn has_many(&self, kind: &Kind) -> bool {
        self.open.count(|(its, namespace)| its == kind && !namespace.is_empty()) >= NAMESPACES
            && !self.narrow.lock().expect("nothing panics while it holds the lock").contains(kind)
    }
}

impl Watch {
    /// Returns a watch that is refused, so callers read their objects instead.
    fn none() -> Self {
        Self { objects: Arc::new(Mutex::new(Objects { refused: true, ..Objects::default() })), _task: None }
    }

    /// Watches the kind in the subject's namespace, or in all if that is empty. If it is refused, records the kind in `refused`.
    fn open(
        cluster: &Cluster,
        subject: &Subject<'_>,
        resource: &Resource,
        design_id: &str,
        refused: Option<(Narrow, Kind)>,
    ) -> Self {
        let objects = Arc::<Mutex<Objects>>::default();
        let mut path = object::collection(subject.api_version, resource, subject.namespace);
        path.push_str("?watch=1&allowWatchBookmarks=true&labelSelector=");
        path.extend(utf8_percent_encode(object::DESIGN_LABEL, NON_ALPHANUMERIC));
        path.push_str("%3D");
        path.extend(utf8_percent_encode(design_id, NON_ALPHANUMERIC));
        let target = Target { name: "", ..object::target("WATCH", subject, resource, 1) };
        let span = cluster.span(&target, &path.parse().unwrap_or_default());
        let mut headers = HeaderMap::new();
        telemetry::inject(&span, &mut headers);
        let following =
            follow(crate::cluster::throttle::repeating(cluster.watching().kube()), path, headers, objects.clone());
        let task = {
            let objects = objects.clone();
            async move {
                following.await;
                if let Some((narrow, kind)) = refused {
                    narrow.lock().expect("nothing panics while it holds the lock").insert(kind);
                }
                lock(&objects).refuse();
            }
        };
        Self { objects, _task: Some(AbortOnDropHandle::new(tokio::spawn(task.instrument(span)))) }
    }
}

/// Keeps a watch open and stores the objects that it shows. Returns when the watch is refused.
async fn follow(client: kube::Client, path: String, headers: HeaderMap, objects: Arc<Mutex<Objects>>) {
    loop {
        let opened = Instant::now();
        let mut request = Request::get(&path).body(Vec::new()).expect("the path is escaped");
        request.headers_mut().extend(headers.clone());
        match timeout(LONGEST_SILENCE, client.request_events::<Value>(request)).await {
            Ok(Ok(events)) => {
                let mut events = std::pin::pin!(events);
                // On an error, a timeout or the end of the stream, the watch is opened again.
                while let Ok(Ok(Some(event))) = timeout(LONGEST_SILENCE, events.try_next()).await {
                    lock(&objects).take(event);
                }
            }
            Ok(Err(kube::Error::Api(status))) if matches!(status.code, 401 | 403 | 404 | 405) => {
                tracing::debug!(code = status.code, "the watch was refused");
                return;
            }
            Ok(Err(_)) => tracing::debug!("the watch could not be opened"),
            Err(_) => tracing::debug!("the watch was not answered"),
        }
        sleep_until(opened + BETWEEN_OPENINGS).await;
    }
}

impl Objects {
    fn take(&mut self, event: WatchEvent<Value>) {
        let (object, look) = match event {
            WatchEvent::Added(object) | WatchEvent::Modified(object) => {
                let object = Arc::new(object);
                (object.clone(), Look::There(object))
            }
            WatchEvent::Deleted(object) => (Arc::new(object), Look::Gone),
            WatchEvent::Bookmark(_) | WatchEvent::Error(_) => return,
        };
        let metadata = &object["metadata"];
        if let Some(name) = metadata["name"].as_str() {
            let namespace = metadata["namespace"].as_str().unwrap_or_default();
            self.entry((namespace, name)).send_replace(look);
        }
    }

    fn refuse(&mut self) {
        self.refused = true;
        for seen in self.seen.values() {
            seen.send_replace(Look::Refused);
        }
    }

    fn entry(&mut self, (namespace, name): (&str, &str)) -> &watch::Sender<Look> {
        let first = if self.refused { Look::Refused } else { Look::Nothing };
        self.seen.entry((namespace.to_owned(), name.to_owned())).or_insert_with(|| watch::Sender::new(first))
    }
}

fn lock(objects: &Mutex<Objects>) -> MutexGuard<'_, Objects> {
    objects.lock().expect("nothing panics while it holds the lock")
}
