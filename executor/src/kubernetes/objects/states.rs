//! The latest state of the objects of a design. There is one watch per kind and namespace, shared
//! by all waits, or one per kind over all namespaces if there are many.

use switchyard_service::in_use::InUse;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::watch::{Receiver, Sender};
use tokio_util::task::AbortOnDropHandle;

use super::{
    Cluster,
    watch::{self, ObjectEvent, WatchSelector, WatchStart},
};
use crate::{kubernetes::client::discovery::Resource, policy::responses::classify::Subject};

/// Number of watches of a kind in single namespaces before the kind is watched over all namespaces.
const NAMESPACES: usize = 10;
/// Maximum number of watches per cluster. Further waits read their objects instead.
const MOST: usize = 90;

/// Last known state of an object.
#[derive(Clone)]
pub(crate) enum WatchedObjectState {
    /// Nothing is known yet.
    Nothing,
    There(Arc<Value>),
    /// The object was deleted in this state, or has lost the label that the watch selects.
    Gone(Arc<Value>),
    /// The kind cannot be watched, so the caller has to read the object.
    Refused,
}

/// The objects that a watch has shown so far.
#[derive(Default)]
struct WatchedObjects {
    /// By namespace and name.
    seen: BTreeMap<(String, String), Sender<WatchedObjectState>>,
    refused: bool,
}

/// The watches of one cluster that are in use.
#[derive(Default)]
pub(super) struct Watches {
    open: InUse<WatchKey, ObjectWatch>,
    /// Kinds that the credentials may not watch over all namespaces.
    narrow: Narrow,
}

/// API version and plural, and the objects that are watched.
type WatchedKind = ([String; 2], WatchSelector);

type Narrow = Arc<Mutex<BTreeSet<WatchedKind>>>;

/// Kind and namespace of a watch; all namespaces if that is empty.
type WatchKey = (WatchedKind, String);

struct ObjectWatch {
    objects: Arc<Mutex<WatchedObjects>>,
    /// Task that is aborted with the last wait. `None` if there were too many watches.
    _task: Option<AbortOnDropHandle<()>>,
}

/// Subscription to the states of one object.
pub(super) struct Looks {
    seen: Receiver<WatchedObjectState>,
    /// Whether the current state has not been returned yet.
    fresh: bool,
    /// Whether the watch covers all namespaces although the object is in one.
    is_wide: bool,
    _watch: Arc<ObjectWatch>,
}

impl Looks {
    /// Reports whether the watch covers all namespaces. If it is refused, a new subscription may
    /// succeed with a watch of one namespace.
    pub(super) fn is_wide(&self) -> bool {
        self.is_wide
    }

    /// Waits for the next state of the object. The first call returns the current one.
    pub(super) async fn next(&mut self) -> WatchedObjectState {
        if !std::mem::take(&mut self.fresh)
            && !matches!(*self.seen.borrow(), WatchedObjectState::Refused)
        {
            // This cannot fail: the sender lives as long as the watch, which `self` holds.
            self.seen.changed().await.ok();
        }
        self.seen.borrow_and_update().clone()
    }
}

impl Watches {
    /// Subscribes to the object `subject`, which must match `selector`.
    pub(super) fn looks(
        &self,
        cluster: &Cluster,
        subject: &Subject<'_>,
        resource: &Resource,
        selector: WatchSelector,
    ) -> Looks {
        let namespace = if resource.namespaced { subject.namespace } else { "" };
        let kind = ([subject.api_version, &resource.plural].map(str::to_owned), selector.clone());
        let key = (kind, namespace.to_owned());
        let is_wide = !namespace.is_empty() && !self.open.has(&key) && self.has_many(&key.0);
        let watched = if is_wide { "" } else { namespace };
        let (kind, _) = key;

        let are_enough = self.open.count(|_| true) >= MOST;
        let watch = self.open.get((kind.clone(), watched.to_owned()), || {
            if are_enough {
                return ObjectWatch::none();
            }
            let refused = is_wide.then(|| (self.narrow.clone(), kind));
            ObjectWatch::open(
                cluster,
                &Subject { namespace: watched, ..subject.clone() },
                resource,
                selector,
                refused,
            )
        });

        let seen = watch.objects.lock().entry(namespace, subject.name).subscribe();
        Looks { seen, fresh: true, is_wide, _watch: watch }
    }

    /// Reports whether one watch over all namespaces should replace further watches of a kind: the
    /// kind has many watches already, and the wide watch is not known to be forbidden.
    fn has_many(&self, kind: &WatchedKind) -> bool {
        self.open.count(|(watched, namespace)| watched == kind && !namespace.is_empty())
            >= NAMESPACES
            && !self.narrow.lock().contains(kind)
    }
}

impl ObjectWatch {
    /// Returns a watch that is refused, so callers read their objects instead.
    fn none() -> Self {
        Self {
            objects: Arc::new(Mutex::new(WatchedObjects {
                refused: true,
                ..WatchedObjects::default()
            })),
            _task: None,
        }
    }

    /// Watches the kind in the subject's namespace, or in all namespaces if the subject has none.
    /// If the watch is refused, records the kind in `refused`.
    fn open(
        cluster: &Cluster,
        subject: &Subject<'_>,
        resource: &Resource,
        selector: WatchSelector,
        refused: Option<(Narrow, WatchedKind)>,
    ) -> Self {
        let objects = Arc::<Mutex<WatchedObjects>>::default();
        let seen = objects.clone();
        let start = WatchStart::Current(selector);
        let task = watch::spawn(cluster, subject, resource, start, move |event| {
            record_event(&seen, refused.as_ref(), event);
        });
        Self { objects, _task: Some(task) }
    }
}

/// Passes an event of a watch on to the subscribers. If the watch has ended, records its kind in
/// `refused`.
fn record_event(
    objects: &Mutex<WatchedObjects>,
    refused: Option<&(Narrow, WatchedKind)>,
    event: ObjectEvent<Value>,
) {
    match event {
        ObjectEvent::Changed(object) => {
            let object = Arc::new(object);
            objects.lock().set(&object, WatchedObjectState::There(object.clone()));
        }
        ObjectEvent::Deleted(object) => {
            let object = Arc::new(object);
            objects.lock().set(&object, WatchedObjectState::Gone(object.clone()));
        }
        ObjectEvent::Ended => {
            if let Some((narrow, kind)) = refused {
                narrow.lock().insert(kind.clone());
            }
            objects.lock().refuse();
        }
    }
}

impl WatchedObjects {
    fn set(&mut self, object: &Value, look: WatchedObjectState) {
        let metadata = &object["metadata"];
        if let Some(name) = metadata["name"].as_str() {
            let namespace = metadata["namespace"].as_str().unwrap_or_default();
            self.entry(namespace, name).send_replace(look);
        }
    }

    fn refuse(&mut self) {
        self.refused = true;
        for seen in self.seen.values() {
            seen.send_replace(WatchedObjectState::Refused);
        }
    }

    fn entry(&mut self, namespace: &str, name: &str) -> &Sender<WatchedObjectState> {
        let first =
            if self.refused { WatchedObjectState::Refused } else { WatchedObjectState::Nothing };
        self.seen
            .entry((namespace.to_owned(), name.to_owned()))
            .or_insert_with(|| Sender::new(first))
    }
}
