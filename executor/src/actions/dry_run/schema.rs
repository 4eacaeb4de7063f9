//! Dry runs of objects whose kind the cluster does not serve yet, because the design contains its CRD.
//! They are checked against the CRD's own schema. The cluster is only asked whether the namespace exists. The same schema decides on
//! an object that the cluster refuses while the run would change its CRD.

use std::{
    collections::{BTreeMap, HashSet},
    sync::{Arc, Mutex},
};

use serde_json::Value;
use switchyard_proto::v1::Evidence;
use tokio::{
    sync::OnceCell,
    time::{Instant, timeout_at},
};

use crate::{
    actions::{
        Attempt, Order,
        context::Context,
        task::{Task, done, namespace_of},
    },
    kubernetes::objects::{
        Change, Cluster,
        apply::Applied,
        object::{self, Found},
    },
    plan::{
        self, Work,
        target::{ClusterIx, StepIx},
    },
    policy::{
        diff::schema::{Schema, Unusable},
        responses::{
            classify::{self, Subject, Verdict},
            failure::{Cause, Failure, Reason, first_causes},
        },
    },
};

/// Number of findings that the message itself names.
const NAMED: usize = 3;

type Read = Result<Arc<Schema>, Unusable>;
type Once = Arc<OnceCell<Read>>;

const NOT_CHECKED: &str = "its validation rules (x-kubernetes-validations) and admission were not checked";

/// The schemas of the plan's CRDs.
#[derive(Default)]
pub(in crate::actions) struct Schemas {
    /// By step, variant and version. Each is read once.
    read: Mutex<BTreeMap<(StepIx, u16, String), Once>>,
    changed: Mutex<HashSet<(StepIx, ClusterIx)>>,
}

impl Schemas {
    /// Notes that a step would change its object on a cluster.
    pub(in crate::actions) fn note_change(&self, unit: (StepIx, ClusterIx)) {
        self.changed.lock().expect("nothing panics while it holds the lock").insert(unit);
    }

    /// Checks an object against the CRD in the design, if the run would change that CRD. Returns a note if the object matches.
    pub(super) async fn check_if_redefined(&self, task: &Task<'_>) -> Option<Result<String, Verdict>> {
        let is_changed = |by: &StepIx| {
            self.changed.lock().expect("nothing panics while it holds the lock").contains(&(*by, task.at))
        };
        let by = task.object.kind_by.filter(is_changed)?;
        let step = &task.cx.plan.steps[by];
        let deadline = task.order.answer_deadline;
        let version = task.subject.api_version.rsplit('/').next()?;
        let schema = timeout_at(deadline, self.schema(by, version, step.work_on(task.at)?.object_or_hook()?))
            .await
            .ok()?
            .ok()?;
        let causes = judge(schema, task.object, deadline).await?;
        let component = &step.component.name;
        Some(match causes.is_empty() {
            true => Ok(format!(
                "as checked against the schema of component {component}, which the run changes; {NOT_CHECKED}"
            )),
            false => Err(does_not_match(&task.subject, component, causes)),
        })
    }

    /// Checks an object whose kind is `missing` against the CRD in the design.
    pub(super) async fn check(
        &self,
        cx: &Context,
        missing: Verdict,
        (object, at): (&plan::Direct, ClusterIx),
        order: &Order,
    ) -> Attempt {
        let (Some(by), false) = (object.kind_by, cx.is_of_an_adapter(order)) else {
            return Attempt::ended(missing);
        };
        let cluster = cx.cluster(at);
        let subject = cx.subject(object, cluster);
        let failure = missing.failure();
        let step = &cx.plan.steps[by];
        let component = &step.component.name;
        let Some(definition) = step.work_on(at).and_then(Work::object_or_hook) else { return Attempt::ended(missing) };
        let version = subject.api_version.rsplit('/').next().unwrap_or_default();
        let reading = self.schema(by, version, definition);
        let schema = match timeout_at(order.answer_deadline, reading).await {
            Ok(Ok(schema)) => schema,
            Ok(Err(Unusable::NotServed)) => {
                let text = format!("component {component} defines kind {}, but not in version {version}", subject.kind);
                return Attempt::ended(Verdict::Refused(Failure { message: text, ..failure.clone() }));
            }
            Ok(Err(Unusable::Unreadable)) => {
                let text = format!("{}; the schema of its definition cannot be read", failure.message);
                return Attempt::ended(missing.with_message(text));
            }
            Err(_) => return Attempt::ended(missing),
        };
        let subject = Subject { namespace: if schema.is_namespaced() { subject.namespace } else { "" }, ..subject };
        if let Some(verdict) = without_namespace(cx, cluster, &subject, object, order).await {
            return Attempt::ended(verdict);
        }
        let Some(causes) = judge(schema, object, order.answer_deadline).await else { return Attempt::ended(missing) };
        if !causes.is_empty() {
            return Attempt::ended(does_not_match(&subject, component, causes));
        }
        let applied =
            Applied { change: Change::Created, namespace: subject.namespace.to_owned(), ..Applied::default() };
        let note = format!(
            "as checked against the schema of component {component}, because kind {} does not exist before the run; \
             {NOT_CHECKED}",
            subject.kind
        );
        Attempt { warnings: vec![note], ..Attempt::done(done(&subject, applied, Evidence::Written), 0) }
    }

    async fn schema(&self, by: StepIx, version: &str, definition: &plan::Direct) -> Read {
        let cell = {
            let mut schemas = self.read.lock().expect("nothing panics while it holds the lock");
            schemas.entry((by, definition.variant, version.to_owned())).or_default().clone()
        };
        let read = || async {
            let manifest = definition.manifest.clone();
            let version = version.to_owned();
            // A schema can be megabytes long.
            let read = tokio::task::spawn_blocking(move || Schema::of(&manifest, &version).map(Arc::new));
            read.await.unwrap_or(Err(Unusable::Unreadable))
        };
        cell.get_or_init(read).await.clone()
    }
}

/// Returns what is wrong with an object; `None` if that takes too long.
async fn judge(schema: Arc<Schema>, object: &plan::Direct, deadline: Instant) -> Option<Vec<Cause>> {
    let manifest = object.manifest.clone();
    let judged = tokio::task::spawn_blocking(move || {
        serde_json::from_slice::<Value>(&manifest).map(|it| schema.judge(&it)).unwrap_or_default()
    });
    timeout_at(deadline, judged).await.ok()?.ok()
}

/// Returns the verdict if the object's namespace would not exist in the run. None if it would, or if that is
/// unknown.
async fn without_namespace(
    cx: &Context,
    cluster: &Cluster,
    subject: &Subject<'_>,
    object: &plan::Direct,
    order: &Order,
) -> Option<Verdict> {
    if subject.namespace.is_empty() {
        return None;
    }
    if object.namespace_by.is_none() {
        let (namespace, resource) = namespace_of(subject);
        let deadline = order.answer_deadline;
        let found = object::read::<object::Bare>(cluster, &namespace, &resource, object::METADATA_ONLY, deadline).await;
        if !matches!(found, Ok(Found::NotThere)) {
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
fn does_not_match(subject: &Subject<'_>, component: &str, causes: Vec<Cause>) -> Verdict {
    let named = causes.iter().take(NAMED).map(|Cause { field, message, .. }| match field.as_str() {
        "" => message.clone(),
        field => format!("{field}: {message}"),
    });
    let named = named.collect::<Vec<_>>().join("; ");
    let more = if causes.len() > NAMED { format!("; and {} more", causes.len() - NAMED) } else { String::new() };
    let text = format!("{} does not match the schema of component {component}: {named}{more}", classify::name(subject));
    let causes = first_causes(causes.into_iter());
    Verdict::Refused(Failure { causes, ..Failure::new(Reason::Invalid, text) })
}
