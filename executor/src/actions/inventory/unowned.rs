//! Finds the existing objects that no design owns. That is one request for each kind and namespace,
//! where a read before each new object would double the requests of an install.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{sync::OnceCell, time::Instant};

use super::Inventory;
use crate::{
    actions::{context::Context, kind_of},
    kubernetes::{client::discovery::Resource, objects::listing},
    plan::{ClusterIx, Plan},
    policy::{
        ownership::{Owner, owner},
        responses::classify::Subject,
    },
    wire::Metadata,
};

/// Time for which a list stands in for reads. Others go on creating objects during a long run.
const FRESH: Duration = Duration::from_secs(5);

/// A cluster, an apiVersion, a kind and a namespace.
type Collection = (ClusterIx, [String; 3]);
/// The names of the unowned objects of a collection, or `None` if each object has to be read.
type Names = Arc<OnceCell<Option<HashSet<String>>>>;

/// The latest list of each collection, and when it was asked for.
#[derive(Default)]
pub(super) struct UnownedLists(Mutex<HashMap<Collection, (Instant, Names)>>);

impl UnownedLists {
    fn current(&self, collection: Collection) -> Names {
        let mut lists = self.0.lock();
        let new = || (Instant::now(), Names::default());
        let latest = lists.entry(collection).or_insert_with(new);
        if latest.0.elapsed() > FRESH {
            *latest = new();
        }
        latest.1.clone()
    }
}

impl Inventory {
    /// Reports whether an object exists without an ownership label, or that is not known.
    pub(in crate::actions) async fn may_be_unowned(
        &self,
        cx: &Context,
        at: ClusterIx,
        (subject, resource): (&Subject<'_>, &Resource),
        deadline: Instant,
    ) -> bool {
        let list = async || {
            // The kind has just been listed, and the API server can hold back another list for 100
            // ms until its cache is current. It answers a read at once.
            if is_alone(&cx.plan, at, subject, resource) {
                return None;
            }
            let kind = kind_of(subject, resource);
            let is_unowned = |metadata: &Metadata| owner(metadata, "") == Owner::Nobody;
            listing::names_where(cx.cluster(at), &kind, subject.namespace, deadline, is_unowned)
                .await
        };

        let place = [subject.api_version, subject.kind, subject.namespace].map(String::from);
        let names = self.unowned.current((at, place));
        names.get_or_init(list).await.as_ref().is_none_or(|names| names.contains(subject.name))
    }
}

/// Reports whether the plan has no other object of the same kind in the same namespace of the
/// cluster.
fn is_alone(plan: &Plan, at: ClusterIx, subject: &Subject<'_>, resource: &Resource) -> bool {
    !plan.objects_on(at).any(|other| {
        other.head.kind == subject.kind
            && other.head.metadata.name != subject.name
            && (!resource.namespaced || plan.namespace_of(other) == subject.namespace)
    })
}
