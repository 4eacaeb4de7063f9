//! Dry runs of objects whose kind the cluster does not serve yet, because the design, or a
//! deployment before it, has its CRD. They are checked against the CRD's own schema. The cluster is
//! only asked whether the namespace exists. The same schema decides on an object that the cluster
//! refuses while the run would change its CRD.

use std::{collections::HashSet, sync::Arc};

use bytes::Bytes;
use itertools::Itertools as _;
use parking_lot::Mutex;
use serde_json::Value;
use switchyard_proto::v1::Evidence;
use switchyard_service::message;
use tokio::{
    sync::OnceCell,
    time::{Instant, timeout_at},
};

use crate::{
    actions::{
        AttemptRequest, AttemptResult, and_more,
        context::Context,
        shared_map::{self, SharedMap},
        task::{ObjectTask, applied_object, done, namespace_of},
    },
    kubernetes::objects::{Change, Cluster, object::read_metadata_only},
    plan::{ClusterIx, DirectObject, StepIx, Work},
    policy::{
        diff::schema::{Schema, Unusable},
        responses::{
            Failure, FailureCause, Reason,
            classify::{self, Subject, Verdict},
            first_causes,
        },
    },
};

/// Number of findings that the message itself names.
const NAMED: usize = 3;

type SchemaResult = Result<Arc<Schema>, Unusable>;

const NOT_CHECKED: &str =
    "its validation rules (x-kubernetes-validations) and admission were not checked";

/// The schemas of the plan's CRDs.
#[derive(Default)]
pub(in crate::actions) struct CrdSchemas {
    /// By CRD and version. Each is read once.
    read: SharedMap<(CrdId, String), OnceCell<SchemaResult>>,
    changed: Mutex<HashSet<(StepIx, ClusterIx)>>,
}

/// The CRD that an object's kind will have.
struct Crd<'a> {
    id: CrdId,
    /// Who brings it, such as `object issuers`.
    owner: String,
    manifest: &'a [u8],
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum CrdId {
    OfStep { step: StepIx, variant: u16 },
    Provided { source: usize, group: String, kind: String },
}

impl<'a> Crd<'a> {
    fn of(cx: &'a Context, object: &DirectObject, at: ClusterIx) -> Option<Self> {
        if let Some(by) = object.kind_by {
            let step = &cx.plan.steps[by];
            let crd = step.work_on(at).and_then(Work::object_or_hook)?;
            let id = CrdId::OfStep { step: by, variant: crd.variant };
            return Some(Self {
                id,
                owner: format!("object {}", step.component.name),
                manifest: &crd.manifest,
            });
        }
        let sources = &cx.plan.sources;
        let crd = sources.provided_crd(at, &object.head.api_version, &object.head.kind)?;
        let id = CrdId::Provided {
            source: sources.position(at)?,
            group: crd.group.clone(),
            kind: crd.kind.clone(),
        };
        Some(Self {
            id,
            owner: format!("deployment {}", crd.deployment),
            manifest: crd.manifest.as_bytes(),
        })
    }
}

impl CrdSchemas {
    /// Notes that a step would change its object on a cluster.
    pub(in crate::actions) fn note_change(&self, unit: (StepIx, ClusterIx)) {
        self.changed.lock().insert(unit);
    }

    /// Checks an object against the CRD in the design if the run would change that CRD, or against
    /// a provided one. Returns a note if the object matches.
    pub(super) async fn check_if_redefined(
        &self,
        task: &ObjectTask<'_>,
    ) -> Option<Result<String, Verdict>> {
        let crd = Crd::of(task.cx, task.object, task.at)?;
        if let CrdId::OfStep { step, .. } = crd.id
            && !self.changed.lock().contains(&(step, task.at))
        {
            return None;
        }
        let deadline = task.order.response_deadline;
        let version = task.subject.api_version.rsplit('/').next()?;
        let schema = timeout_at(deadline, self.schema(&crd, version)).await.ok()?.ok()?;
        let causes = judge(schema, task.object, deadline).await?;
        let owner = &crd.owner;
        Some(if causes.is_empty() {
            Ok(format!(
                "as checked against the schema of {owner}, which the run changes; {NOT_CHECKED}"
            ))
        } else {
            Err(does_not_match(&task.subject, owner, causes))
        })
    }

    /// Checks an object whose kind is `missing` against the CRD in the design.
    pub(super) async fn check(
        &self,
        cx: &Context,
        missing: Verdict,
        (object, at): (&DirectObject, ClusterIx),
        order: &AttemptRequest,
    ) -> AttemptResult {
        let (Some(crd), false) = (Crd::of(cx, object, at), cx.is_of_an_adapter(order)) else {
            return AttemptResult::ended(missing);
        };
        let cluster = cx.cluster(at);
        let subject = cx.subject(object, cluster);
        let failure = missing.failure();
        let owner = &crd.owner;
        let version = subject.api_version.rsplit('/').next().unwrap_or_default();
        let reading = self.schema(&crd, version);
        let schema = match timeout_at(order.response_deadline, reading).await {
            Ok(Ok(schema)) => schema,
            Ok(Err(Unusable::NotServed)) => {
                let text =
                    format!("{owner} defines kind {}, but not in version {version}", subject.kind);
                return AttemptResult::refused(Failure { message: text.into(), ..failure.clone() });
            }
            Ok(Err(Unusable::Unreadable)) => {
                let text =
                    message!("{}; the schema of its definition cannot be read", &failure.message);
                return AttemptResult::ended(missing.with_message(text));
            }
            Err(_) => return AttemptResult::ended(missing),
        };
        let subject = Subject {
            namespace: if schema.is_namespaced() { subject.namespace } else { "" },
            ..subject
        };
        if let Some(verdict) = without_namespace(cx, cluster, &subject, object, order).await {
            return AttemptResult::ended(verdict);
        }
        let Some(causes) = judge(schema, object, order.response_deadline).await else {
            return AttemptResult::ended(missing);
        };
        if !causes.is_empty() {
            return AttemptResult::ended(does_not_match(&subject, owner, causes));
        }
        let applied = applied_object(&subject, Change::Created);
        let note = format!(
            "as checked against the schema of {owner}, because kind {} does not exist before the \
             run; {NOT_CHECKED}",
            subject.kind
        );
        AttemptResult::done(done(&subject, applied, Evidence::Written), 0).with_warning(note)
    }

    async fn schema(&self, crd: &Crd<'_>, version: &str) -> SchemaResult {
        let cell = shared_map::entry(&self.read, (crd.id.clone(), version.to_owned()));
        let read = || async {
            let manifest = Bytes::copy_from_slice(crd.manifest);
            let version = version.to_owned();
            // A schema can be megabytes long.
            let read =
                tokio::task::spawn_blocking(move || Schema::of(&manifest, &version).map(Arc::new));
            read.await.unwrap_or(Err(Unusable::Unreadable))
        };
        cell.get_or_init(read).await.clone()
    }
}

/// Returns what is wrong with an object; `None` if that takes too long.
async fn judge(
    schema: Arc<Schema>,
    object: &DirectObject,
    deadline: Instant,
) -> Option<Vec<FailureCause>> {
    let manifest = object.manifest.clone();
    let judged = tokio::task::spawn_blocking(move || {
        serde_json::from_slice::<Value>(&manifest)
            .map(|object| schema.judge(&object))
            .unwrap_or_default()
    });
    timeout_at(deadline, judged).await.ok()?.ok()
}

/// Returns the verdict if the object's namespace would not exist in the run. None if it would, or
/// if that is unknown.
async fn without_namespace(
    cx: &Context,
    cluster: &Cluster,
    subject: &Subject<'_>,
    object: &DirectObject,
    order: &AttemptRequest,
) -> Option<Verdict> {
    if subject.namespace.is_empty() {
        return None;
    }
    if object.namespace_by.is_none() {
        let (namespace, resource) = namespace_of(subject);
        let deadline = order.response_deadline;
        let found = read_metadata_only(cluster, &namespace, &resource, deadline).await;
        if !matches!(found, Ok(None)) {
            return None;
        }
    }
    match cx.refine(classify::namespace_not_found(subject), subject, object, order) {
        // The run creates it.
        Verdict::Unknown(_) => None,
        verdict => Some(verdict),
    }
}

/// Returns the verdict on an object that does not match the schema of its kind.
fn does_not_match(subject: &Subject<'_>, owner: &str, causes: Vec<FailureCause>) -> Verdict {
    let mut named =
        causes.iter().take(NAMED).map(|FailureCause { field, message, .. }| match field.as_str() {
            "" => message.clone(),
            field => format!("{field}: {message}"),
        });
    let named = named.join("; ");
    let more = and_more("; ", causes.len().saturating_sub(NAMED));
    let text =
        format!("{} does not match the schema of {owner}: {named}{more}", classify::name(subject));
    let causes = first_causes(causes.into_iter());
    Verdict::Refused(Failure { causes, ..Failure::new(Reason::Invalid, text) })
}
