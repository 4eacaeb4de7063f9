//! The dry run of an object that needs something which the run itself would create first.
//!
//! The API server processes a dry run like a write and only skips storing the result. So it cannot
//! judge an object in a new namespace, or a Pod with a new ServiceAccount, PriorityClass or
//! RuntimeClass. Such an object is tried in an existing namespace, and without these references.
//! Findings about the object itself apply to the real run too, and other findings do not.

use itertools::Itertools as _;
use serde_json::Value;
use switchyard_service::message;

use crate::{
    actions::task::ObjectTask,
    kubernetes::objects::{
        Change,
        apply::{DryRunApplied, OwnershipDiff, Patch, PatchOutcome, dry_run},
        object,
    },
    policy::responses::{
        Failure, Reason,
        classify::{Subject, Verdict},
    },
};

/// The namespace that replaces a missing one. Every cluster has it.
const TRIED_IN: &str = "default";
/// The name for a trial if the name of the object is taken.
const SPARE_NAME: &str = "switchyard-dry-run";

/// The kinds that an API server looks up when it admits a Pod. Each has the fields of the Pod's
/// spec that name the object, or must agree with it.
const LOOKED_UP: [(&str, &[&str]); 3] = [
    ("ServiceAccount", &["serviceAccountName", "serviceAccount"]),
    ("PriorityClass", &["priorityClassName", "priority", "preemptionPolicy"]),
    ("RuntimeClass", &["runtimeClassName", "overhead"]),
];

pub(super) struct Trial<'a> {
    task: &'a ObjectTask<'a>,
    lacks_namespace: bool,
    /// The entries of [`LOOKED_UP`] whose objects the run creates.
    left_out: Vec<(&'static str, &'static [&'static str])>,
}

impl<'a> Trial<'a> {
    /// Returns the trial that avoids what a dry run has found missing, if there is one.
    pub(super) fn after(task: &'a ObjectTask<'a>, missing: &Failure) -> Option<Self> {
        let left_out = LOOKED_UP.into_iter().filter(|(kind, _)| is_pod_with_new(task, kind));
        let left_out: Vec<_> = left_out.collect();

        let lacks_namespace = match missing.reason {
            Reason::NamespaceNotFound if creates_namespace(task) => true,
            Reason::NotFound if !left_out.is_empty() => false,
            _ => return None,
        };
        Some(Self { task, lacks_namespace, left_out })
    }

    /// Tries the object. An error in the object itself is an error in the real run too. Any other
    /// obstacle proves nothing, and the result is `None`.
    pub(super) async fn run(&self) -> Option<PatchOutcome<DryRunApplied>> {
        let task = self.task;
        let declared = task.parsed_manifest().await?;
        let namespace = if self.lacks_namespace { TRIED_IN } else { task.subject.namespace };
        let mut subject = Subject { namespace, ..task.subject.clone() };
        let mut outcome = self.try_as(declared.clone(), subject.clone()).await?;

        // An object with this name there proves only that the name is valid.
        let deadline = task.order.response_deadline;
        if !outcome.result.as_ref().is_ok_and(is_created)
            && let Ok(Some(_)) =
                object::read_metadata_only(task.cluster, &subject, &task.resource, deadline).await
        {
            subject.name = SPARE_NAME;
            outcome = self.try_as(declared.clone(), subject).await?;
        }

        let PatchOutcome { result, mut warnings } = outcome;
        let result = match result {
            Ok(mut tried) if is_created(&tried) => {
                self.restore(&mut tried, &declared);
                warnings.push(message!("tried {}, because {}", self.changes(), self.cause()));
                Ok(tried)
            }
            Err(Verdict::Refused(failure))
                if matches!(failure.reason, Reason::Invalid | Reason::TooLarge) =>
            {
                let message = message!("{} (tried {})", failure.message, self.changes());
                Err(Verdict::Refused(Failure { message, ..failure }))
            }
            Ok(_) | Err(_) => return None,
        };
        Some(PatchOutcome { result, warnings })
    }

    async fn try_as(
        &self,
        mut manifest: Value,
        subject: Subject<'_>,
    ) -> Option<PatchOutcome<DryRunApplied>> {
        let metadata = manifest.get_mut("metadata")?.as_object_mut()?;
        metadata.insert("namespace".into(), subject.namespace.into());
        metadata.insert("name".into(), subject.name.into());
        for field in self.left_out_fields() {
            manifest.get_mut("spec")?.as_object_mut()?.remove(field);
        }

        let task = self.task;
        let manifest = manifest.to_string().into();
        let patch = Patch { subject, manifest, ..task.patch(false).await };
        let deadline = task.order.response_deadline;
        Some(dry_run(task.cluster, &patch, OwnershipDiff::Count, None, deadline).await)
    }

    /// Gives a result the declared values of the fields that the trial has changed.
    fn restore(&self, tried: &mut DryRunApplied, declared: &Value) {
        let Subject { namespace, name, .. } = self.task.subject;
        tried.applied.namespace = namespace.to_owned();

        let Some(after) = &mut tried.after else { return };
        after["metadata"]["namespace"] = namespace.into();
        after["metadata"]["name"] = name.into();
        for field in self.left_out_fields() {
            if let Some(value) = declared["spec"].get(field) {
                after["spec"][field] = value.clone();
            }
        }
    }

    fn left_out_fields(&self) -> impl Iterator<Item = &'static str> {
        self.left_out.iter().flat_map(|(_, fields)| fields.iter().copied())
    }

    /// Describes how the trial differs from the real write.
    fn changes(&self) -> String {
        let kinds = self.left_out.iter().map(|(kind, _)| kind).join(" and ");
        match (self.lacks_namespace, self.left_out.is_empty()) {
            (true, true) => format!("in namespace {TRIED_IN}"),
            (true, false) => format!("in namespace {TRIED_IN} and without its {kinds}"),
            (false, _) => format!("without its {kinds}"),
        }
    }

    fn cause(&self) -> String {
        if self.lacks_namespace {
            format!("namespace {} does not exist before the run", self.task.subject.namespace)
        } else {
            "the run creates that first".to_owned()
        }
    }
}

fn is_created(tried: &DryRunApplied) -> bool {
    tried.applied.change == Change::Created
}

/// Reports whether the run itself, or a deployment before it, would create the object's namespace.
fn creates_namespace(task: &ObjectTask<'_>) -> bool {
    task.object.namespace_by.is_some()
        || task.cx.plan.sources.provide_namespace(task.at, task.subject.namespace)
        || (task.options().create_namespaces && !task.is_of_an_adapter())
}

/// Reports whether the object is a Pod that refers to an object of this kind in the same plan.
fn is_pod_with_new(task: &ObjectTask<'_>, kind: &str) -> bool {
    let plan = &task.cx.plan;
    let mut referred = task
        .object
        .refers_to
        .iter()
        .filter_map(|reference| plan.work_for(&plan.steps[reference.by], task.at)?.object());

    (task.subject.api_version, task.subject.kind) == ("v1", "Pod")
        && referred.any(|object| object.head.kind == kind)
}
