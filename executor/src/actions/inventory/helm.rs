//! Finds the objects that Helm has labelled. That is one request for each kind and namespace, where
//! a read before each new object would double the requests of an install.

use std::{collections::HashSet, sync::Arc};

use tokio::{sync::OnceCell, time::Instant};

use super::Inventory;
use crate::{
    actions::context::Context,
    kubernetes::{
        client::discovery::Resource,
        objects::{
            listing::{self, Kind},
            object::{self, METADATA_ONLY, ReadResult},
        },
    },
    plan::{Plan, target::ClusterIx},
    policy::{ownership::helm::LABEL, responses::classify::Subject},
    wire::{Bare, Metadata},
};

/// What is known of Helm's objects of one kind in one namespace.
pub(super) type HelmNamesCell = Arc<OnceCell<HelmObjectNames>>;

pub(super) enum HelmObjectNames {
    Listed(HashSet<String>),
    /// No list was sent, since one read tells as much.
    NotListed,
    Failed,
}

impl Inventory {
    /// Reports whether an object has Helm's label, or that is not known.
    pub(in crate::actions) async fn may_be_of_helm(
        &self,
        cx: &Context,
        at: ClusterIx,
        (subject, resource): (&Subject<'_>, &Resource),
        deadline: Instant,
    ) -> bool {
        let cluster = cx.cluster(at);
        let key = (at, [subject.api_version, subject.kind, subject.namespace].map(String::from));
        let cell = self
            .of_helm
            .lock()
            .expect("nothing panics while it holds the lock")
            .entry(key)
            .or_default()
            .clone();
        let list = async || {
            // The kind has just been listed, and the API server can hold back another list for 100
            // ms until its cache is current. It answers a read at once.
            if is_alone(&cx.plan, at, subject, resource) {
                return HelmObjectNames::NotListed;
            }
            let kind = Kind {
                api_version: subject.api_version.into(),
                kind: subject.kind.into(),
                resource: resource.clone(),
            };
            match listing::labelled(cluster, &kind, subject.namespace, LABEL, deadline).await {
                Ok(found) => HelmObjectNames::Listed(
                    found.into_iter().map(|metadata| metadata.name).collect(),
                ),
                Err(_) => HelmObjectNames::Failed,
            }
        };
        match cell.get_or_init(list).await {
            HelmObjectNames::Listed(names) => names.contains(subject.name),
            HelmObjectNames::NotListed => {
                match object::read(cluster, subject, resource, METADATA_ONLY, deadline).await {
                    Ok(ReadResult::There(Bare { metadata })) => has_label(&metadata),
                    Ok(ReadResult::NotThere) => false,
                    Err(_) => true,
                }
            }
            HelmObjectNames::Failed => true,
        }
    }
}

fn has_label(metadata: &Metadata) -> bool {
    let (key, value) = LABEL;
    metadata.labels.get(key).is_some_and(|found| found == value)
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
