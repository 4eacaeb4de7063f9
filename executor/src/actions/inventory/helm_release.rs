//! The objects of a Helm release that a takeover's plan no longer has. They are left-overs of that
//! run. After a successful run, the unpruned objects get the ownership label, so that later
//! runs find them without Helm's record.

use std::sync::Arc;

use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use serde_json::Value;
use switchyard_proto::v1::{ObjectIdentity, ObjectRef, Outcome};
use switchyard_service::message;
use tokio::time::Instant;

use super::{Inventory, list::Labelled};
use crate::{
    actions::{LeftOver, LeftOverResult, context::Context},
    kubernetes::{
        client::discovery::{self, Absence},
        objects::{listing::Kind, metadata::MetadataPatcher, object},
    },
    plan::{ClusterIx, kind::group},
    policy::{
        ownership::tracking::Tracking,
        responses::{
            Failure,
            classify::{self, Subject, Verdict},
        },
    },
};

/// Number of concurrent requests on one cluster.
const AT_ONCE: usize = 8;

/// An object that cannot be read or labelled.
pub(in crate::actions) struct Unhandled {
    pub(super) object: ObjectRef,
    pub(super) failure: Failure,
}

/// Returns the objects that exist, still belong to the release, and have no step.
pub(super) async fn dropped(
    cx: &Context,
    at: ClusterIx,
    deadline: Instant,
) -> Result<Vec<Labelled>, Box<Unhandled>> {
    let is_planned = |object: &ObjectIdentity| {
        cx.plan.objects_on(at).any(|planned| {
            planned.head.metadata.name == object.name
                && planned.head.kind == object.kind
                && planned.head.group() == group(&object.api_version)
                && cx.plan.namespace_of(planned) == object.namespace
        })
    };

    let mut reads = Vec::new();
    for object in cx.plan.sources.release_objects_on(at).iter().filter(|object| !is_planned(object))
    {
        let reading = async move {
            read(cx, at, object, deadline).await.map_err(|verdict| {
                let ObjectIdentity { api_version, kind, namespace, name } = object.clone();
                unhandled(
                    ObjectRef { api_version, kind, namespace, name, ..Default::default() },
                    &verdict,
                )
            })
        };
        reads.push(reading.boxed());
    }

    let found: Vec<_> = stream::iter(reads).buffered(AT_ONCE).try_collect().await?;
    let is_dropped = |object: &Labelled| {
        cx.state.instance.inherits(&object.metadata)
            && cx.state.step_of(at, object.live()).is_none()
    };
    Ok(found.into_iter().flatten().filter(is_dropped).collect())
}

/// Labels the dropped objects that remain. Returns the first object for which that fails.
pub(in crate::actions) async fn adopt(
    cx: &Context,
    inventory: &Inventory,
    at: ClusterIx,
    deadline: Instant,
) -> Option<LeftOver> {
    let adopting = async {
        for found in dropped(cx, at, deadline).await? {
            let labelled = label(cx, at, &found, inventory.origin(cx, at, None), deadline).await;
            labelled.map_err(|verdict| unhandled(found.live().into(), &verdict))?;
        }
        Ok::<_, Box<Unhandled>>(())
    };
    let Unhandled { object, mut failure } = *adopting.await.err()?;

    failure.message = message!(
        "{} {} of the Helm release cannot be adopted: {}. Helm's record stays; repeat the takeover",
        &object.kind,
        &object.name,
        failure.message
    );
    Some(LeftOver {
        cluster: at,
        object,
        component: String::new(),
        fate: LeftOverResult::Failed(Outcome::Failed, failure),
        kept: None,
        warnings: Vec::new(),
    })
}

async fn label(
    cx: &Context,
    at: ClusterIx,
    found: &Labelled,
    origin: &str,
    deadline: Instant,
) -> Result<(), Verdict> {
    let Labelled { kind, metadata, .. } = found;
    if found.live().is_terminating() {
        return Ok(());
    }

    let cluster = cx.cluster(at);
    let instance = &cx.state.instance;
    let subject = &Subject::new(
        &cluster.name,
        &kind.api_version,
        &kind.kind,
        &metadata.namespace,
        &metadata.name,
    );
    let patcher =
        MetadataPatcher { cluster, subject, resource: &kind.resource, instance, deadline };
    patcher.adopt(metadata, &Tracking::new(instance, origin, found.live().address(), None)).await
}

/// Reads an object in any version that is served, since the release may be older than the cluster.
async fn read(
    cx: &Context,
    at: ClusterIx,
    ObjectIdentity { api_version, kind, namespace, name }: &ObjectIdentity,
    deadline: Instant,
) -> Result<Option<Labelled>, Verdict> {
    let cluster = cx.cluster(at);
    let subject = Subject::new(&cluster.name, api_version, kind, namespace, name);
    let undiscovered = |why: String| classify::discovery_failed(&subject, &why);

    let (api_version, resource) =
        match cluster.find(api_version, kind, Instant::now(), deadline).await {
            Ok(resource) => (api_version.clone(), resource),
            Err(discovery::Error::Failed(why)) => return Err(undiscovered(why.to_string())),
            Err(discovery::Error::Unknown { .. } | discovery::Error::NoVersion) => {
                match cluster.absence(api_version, kind, deadline).await {
                    Ok(Absence::Elsewhere(version, resource)) => (version, resource),
                    Ok(Absence::Proven) => return Ok(None),
                    Err(why) => return Err(undiscovered(why.to_string())),
                }
            }
        };

    let served = Arc::new(Kind { api_version, kind: kind.clone(), resource });
    let namespace = if served.resource.namespaced { namespace } else { "" };
    let subject = Subject::new(&cluster.name, &served.api_version, kind, namespace, name);
    let found: Option<Value> =
        object::read_whole(cluster, &subject, &served.resource, deadline).await?;
    Ok(found.map(|object| Labelled::new(&served, &object)))
}

fn unhandled(object: ObjectRef, verdict: &Verdict) -> Box<Unhandled> {
    Box::new(Unhandled { object, failure: verdict.failure().clone() })
}
