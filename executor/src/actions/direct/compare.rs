//! Compares a step's object with what a cluster has, and changes nothing (L5).
//!
//! What the lists prove to be as planned needs no request. For the others the API server computes the differences itself, in a dry
//! run of the apply. Where it refuses that, as without permission to patch, the object is compared field by field.

use serde_json::Value;
use switchyard_proto::v1::{Evidence, Existing, Standing};

use super::{Direct, Settled, Task, done, listed::Seen};
use crate::{
    actions::{Attempt, Done, Observed, Order},
    kubernetes::{
        client::discovery::Absence,
        objects::{
            Change,
            apply::Applied,
            object::{self, Found},
        },
    },
    mask::Secrets,
    plan::{self, target::ClusterIx},
    policy::{
        diff::{
            changes::FieldDiff,
            compare,
            owners::{self, FieldOwner},
        },
        ownership::{Owner, is_of_a_design},
        proof::DESIGN_VERSION,
        responses::{
            classify::{self, Verdict},
            failure::{Failure, Reason, capped},
        },
    },
    wire::Metadata,
};

/// Maximum number of fields that a message names.
const NAMED: usize = 3;

/// Compares the direct steps of one plan, and the objects of adapter steps. Nothing here writes.
pub(crate) struct Compare {
    pub(super) direct: Direct,
}

/// Differences between an object and the plan.
#[derive(Default)]
struct Differences {
    fields: Vec<FieldDiff>,
    left_out: u32,
    warnings: Vec<String>,
}

impl Direct {
    /// Compares the declared fields with those of the object, and finds fields that the design has applied and no longer declares.
    pub(super) fn differences_by_field(&self, task: &Task<'_>, found: &Value) -> Vec<FieldDiff> {
        let declared = self.declared_beside(task, found);
        let differences = compare::differences(&declared, found);
        let secrets = Secrets::between(&task.direct.manifest, found, &self.secrets);
        let mut fields = compare::to_diffs(&differences, |text| secrets.mask(text));
        fields.extend(self.dropped_fields(task, found, &self.manager));
        fields
    }
}

impl Compare {
    pub(crate) fn new(direct: Direct) -> Self {
        // Whatever other components would provide does not exist yet.
        Self { direct: Direct { in_light: |_, verdict, _| verdict, ..direct } }
    }

    pub(crate) async fn compare(&self, object: &plan::Direct, cluster: ClusterIx, order: &Order) -> Attempt {
        let act = async |task: Task<'_>| self.task(task).await;
        let mut attempt = Box::pin(self.direct.attempt((object, cluster), order, act)).await;
        let fails = attempt.observed.as_ref().is_some_and(|observed| self.would_fail(observed));
        self.direct.state.predict(order.step, cluster, fails || self.direct.stays_stalled(order.step, cluster));
        match &attempt.result {
            // An object of a kind that no version serves does not exist.
            Err(verdict)
                if attempt.observed.is_none() && self.is_without_kind(verdict, object, cluster, order).await =>
            {
                self.absent(object, verdict.failure().message.clone())
            }
            Err(Verdict::Again { .. }) => attempt,
            Err(verdict) if attempt.observed.is_none() => {
                attempt.result = Err(Verdict::Unknown(verdict.failure().clone()));
                attempt.observed = Some(Box::new(Observed { standing: Standing::Unknown, ..Observed::default() }));
                attempt
            }
            Ok(_) | Err(_) => attempt,
        }
    }

    /// Reports whether deploying an object in this state would fail, so that nothing would be pruned.
    fn would_fail(&self, Observed { standing, diff, .. }: &Observed) -> bool {
        let options = &self.direct.plan.options;
        let conflicts = |field: &FieldDiff| {
            !field.before.text.is_empty()
                && !field.after.text.is_empty()
                && field
                    .changed_by
                    .as_ref()
                    .is_some_and(|by| !is_of_a_design(&by.manager) && !self.direct.taken().has(&by.manager))
        };
        match standing {
            Standing::OfAnotherDesign => options.existing != Existing::TakeOver,
            Standing::BeingDeleted => true,
            _ => !options.force_conflicts && diff.iter().any(conflicts),
        }
    }

    /// Reports whether the verdict is that the kind is unknown, and that is proven.
    async fn is_without_kind(&self, verdict: &Verdict, object: &plan::Direct, at: ClusterIx, order: &Order) -> bool {
        let (cluster, head) = (&self.direct.sites[at].cluster, &object.head);
        verdict.failure().reason == Reason::KindUnknown
            && matches!(
                cluster.absence(&head.api_version, &head.kind, order.answer_deadline).await,
                Ok(Absence::Proven)
            )
    }

    async fn task(&self, mut task: Task<'_>) -> Attempt {
        let Task { cluster, order, .. } = task;
        let (subject, resource) = (&task.subject, &task.resource);
        let is_of_an_adapter = self.direct.is_of_an_adapter(order);
        let seen = if is_of_an_adapter { None } else { self.direct.seen(&task).await };
        if let Some(seen) = seen
            && seen.verdict.is_ok()
            && !seen.signs.is_paused
        {
            return as_asked(&task, seen.as_applied(), Evidence::Listed, seen.observed.clone(), None);
        }
        let found = match seen.and_then(Seen::object) {
            Some(object) => object,
            None => {
                let deadline = order.answer_deadline;
                match object::read::<Value>(cluster, subject, resource, "application/json", deadline).await {
                    Ok(Found::There(object)) => object,
                    Ok(Found::NotThere) => {
                        return self.absent(task.direct, format!("{} does not exist", classify::name(subject)));
                    }
                    Err(verdict) => return Attempt::ended(verdict),
                }
            }
        };
        task.signs = (!is_of_an_adapter).then(|| self.direct.signs(&task.direct.manifest, &found, false));
        let task = &task;
        let Ok(metadata) = serde_json::from_value::<Metadata>(found["metadata"].clone()) else {
            return Attempt::ended(classify::unexpected_answer(subject, "it is not an object"));
        };
        let token = self.direct.token(task.direct, Some(&found));
        let name = classify::name(subject);
        let differs = |standing, text: String, differences: Differences| {
            let applied = applied(&metadata);
            let Differences { fields: diff, left_out: diff_left_out, warnings } = differences;
            let object = done(subject, applied, Vec::new()).object;
            let observed = Observed { token: token.clone(), standing, object, diff, diff_left_out };
            Attempt { observed: Some(Box::new(observed)), warnings, ..Attempt::ended(not_as_asked(text)) }
        };
        if metadata.deletion_timestamp.is_some() {
            return differs(Standing::BeingDeleted, format!("{name} is being deleted"), Differences::default());
        }
        if !is_of_an_adapter && let Ok(Some(held)) = self.direct.held(task, &found) {
            return held.observed(task, Standing::AsAsked);
        }
        if let Owner::Design(other) = self.direct.state.instance.owner_of_planned(&metadata)
            && !task.is_protected()
        {
            if self.direct.shares(task)
                && let Ok(Settled::Shared { applied, with, .. }) =
                    self.direct.share(task, other.to_owned(), Failure::new(Reason::OwnedByDesign, "")).await
            {
                return as_asked(task, applied, Evidence::Read, token, Some(with));
            }
            let text = format!("{name} belongs to design {other}");
            return differs(Standing::OfAnotherDesign, text, Differences::default());
        }
        let differences = match is_of_an_adapter {
            true => Ok(self.by_field(task, &found)),
            false => self.by_the_api_server(task, &found).await,
        };
        match differences {
            Err(verdict) => Attempt::ended(verdict),
            Ok(Differences { fields, warnings, .. }) if fields.is_empty() => {
                let attempt = as_asked(task, applied(&metadata), Evidence::Read, token, None);
                Attempt { warnings, ..attempt }
            }
            Ok(mut differences) => {
                for field in &mut differences.fields {
                    field.changed_by = owners::owner(&found, &field.path).map(Box::new);
                }
                differs(Standing::Differs, format!("{name} differs: {}", describe(&differences)), differences)
            }
        }
    }

    /// Has the API server compute what applying the object would change, conflicts included.
    async fn by_the_api_server(&self, task: &Task<'_>, found: &Value) -> Result<Differences, Verdict> {
        let outcome = self.direct.dry_run(task, true, Some(found.clone())).await;
        match outcome.result {
            Ok(rehearsed) => {
                let version = format!("metadata.annotations[\"{DESIGN_VERSION}\"]");
                // A new version of the design is no reason to write (L4).
                let fields = rehearsed.diff.into_iter().filter(|field| field.path != version).collect();
                Ok(Differences { fields, left_out: rehearsed.diff_left_out, warnings: outcome.warnings })
            }
            Err(Verdict::Refused(failure)) => {
                let mut differences = self.by_field(task, found);
                differences.warnings.extend(outcome.warnings);
                differences.warnings.push(match failure.reason {
                    Reason::Forbidden => "compared field by field, because the credentials may not patch it".to_owned(),
                    _ => format!(
                        "compared field by field, because the API server refuses to apply it: {}",
                        failure.message
                    ),
                });
                Ok(differences)
            }
            Err(verdict) => Err(verdict),
        }
    }

    fn by_field(&self, task: &Task<'_>, found: &Value) -> Differences {
        Differences { fields: self.direct.differences_by_field(task, found), ..Differences::default() }
    }

    /// Returns the result for an object that does not exist.
    fn absent(&self, object: &plan::Direct, text: String) -> Attempt {
        let token = self.direct.token(object, None);
        let observed = Observed { token, standing: Standing::Absent, ..Observed::default() };
        Attempt { observed: Some(Box::new(observed)), ..Attempt::ended(not_as_asked(text)) }
    }
}

/// Returns the result for an object that is as planned.
fn as_asked(task: &Task<'_>, applied: Applied, evidence: Evidence, token: String, with: Option<Box<str>>) -> Attempt {
    let done = Done { evidence, shared_with: with, ..done(&task.subject, applied, Vec::new()) };
    let observed = Observed { token, standing: Standing::AsAsked, ..Observed::default() };
    Attempt { observed: Some(Box::new(observed)), ..Attempt::done(done, 0) }
}

pub(super) fn applied(metadata: &Metadata) -> Applied {
    Applied {
        change: Change::Unchanged,
        namespace: metadata.namespace.clone(),
        uid: metadata.uid.clone(),
        resource_version: metadata.resource_version.clone(),
        ..Applied::default()
    }
}

fn not_as_asked(text: String) -> Verdict {
    Verdict::Refused(Failure::new(Reason::NotAsAsked, capped(&text)))
}

/// Describes who last wrote a field, such as ` (last written by kubectl through scale at 2026-12-21T03:14:00Z)`.
pub(super) fn describe_owner(owner: &FieldOwner) -> String {
    let through = if owner.subresource.is_empty() { String::new() } else { format!(" through {}", owner.subresource) };
    let at = if owner.time.is_empty() { String::new() } else { format!(" at {}", owner.time) };
    format!(" (last written by {}{through}{at})", owner.manager)
}

/// Describes the first differences, such as `spec.replicas is 5, planned: 3`, each with who wrote it.
fn describe(Differences { fields, left_out, .. }: &Differences) -> String {
    let named = fields.iter().take(NAMED).map(|field| {
        let by = field.changed_by.as_deref().map(describe_owner).unwrap_or_default();
        format!("{} is {}, planned: {}{by}", field.path, field.before.in_sentence(), field.after.in_sentence())
    });
    let mut text = named.collect::<Vec<_>>().join("; ");
    let more = fields.len().saturating_sub(NAMED) + *left_out as usize;
    if more > 0 {
        text.push_str(&format!("; and {more} more"));
    }
    text
}
