//! Finds the objects that are not written at all: those that are paused, and those that are only created.

use serde_json::Value;
use switchyard_proto::v1::{Evidence, Existing};

use super::{Direct, Task, done};
use crate::{
    actions::{Attempt, Done, Observed},
    kubernetes::objects::{Change, apply::Applied},
    policy::{
        deletion::Live,
        fields,
        ownership::{Owner, tracking::Tracking},
        responses::classify::{self, Verdict},
    },
    wire::Metadata,
};

const PAUSED: &str =
    "it is paused and was left as it is; remove its annotation `switchyard.dev/apply: paused` to resume";
/// Warning for a paused object that no list has shown.
pub(super) const PAUSE_UNSEEN: &str = "it has the annotation `switchyard.dev/apply: paused`, which did not prevent the write, \
                                       because the run did not know the object as the design's";
const NOT_ADOPTED: &str =
    "it is create-only and exists without the design's mark, so it is neither adopted nor removed with the design";

/// An object that stays as it is.
pub(super) struct Held {
    pub(super) applied: Applied,
    pub(super) evidence: Evidence,
    pub(super) warnings: Vec<String>,
    /// Token for its state, in a dry run.
    token: String,
}

/// What an object looked like before the write, as far as the write depends on it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Signs {
    pub(super) is_paused: bool,
    pub(super) is_terminating: bool,
    /// Whether the manifest has to be adjusted to the live object, even without ignored fields.
    pub(super) needs_adjusting: bool,
    /// Hashes of its content and of the part that the design has applied, unless it is proven to be as planned.
    pub(super) content: Option<(u64, u64)>,
}

impl Direct {
    /// Returns the signs of an object. One that `is_proven` to match its manifest drops no field.
    pub(super) fn signs(&self, manifest: &[u8], live: &Value, is_proven: bool) -> Signs {
        Signs {
            is_paused: fields::is_paused(live),
            is_terminating: !live["metadata"]["deletionTimestamp"].is_null(),
            needs_adjusting: !is_proven && fields::needs_adjusting(manifest, live),
            content: (!is_proven).then(|| (fields::content(live), fields::applied_content(live, &self.manager))),
        }
    }

    /// Completes the task with what is known of its object, and returns the object if it stays as it is. It is read only if it is
    /// paused or create-only, or the list of its kind has failed.
    pub(super) async fn look(&self, task: &mut Task<'_>) -> Result<Option<Box<Held>>, Verdict> {
        if self.is_of_an_adapter(task.order) {
            return Ok(None);
        }
        let seen = self.seen(task).await;
        let is_create_only = task.policy.is_create_only;
        if let Some(seen) = seen {
            task.signs = Some(seen.signs);
            let is_plain = !seen.signs.is_paused && !seen.signs.is_terminating;
            if is_create_only && is_plain {
                let (applied, token) = (seen.as_applied(), seen.observed.clone());
                return Ok(Some(Box::new(Held { applied, evidence: Evidence::Listed, warnings: Vec::new(), token })));
            }
        }
        let may_be_held = is_create_only || seen.is_some_and(|seen| seen.signs.is_paused);
        if !may_be_held && (seen.is_some() || !self.is_unlisted(task)) {
            return Ok(None);
        }
        let live = match Box::pin(self.records(task).read()).await {
            Ok(Some(live)) => live,
            Err(verdict) if may_be_held || matches!(verdict, Verdict::Again { .. }) => return Err(verdict),
            Ok(None) | Err(_) => return Ok(None),
        };
        if seen.is_none() {
            task.tracking = Tracking::of(&self.plan.design.id, &Metadata::of(&live), &task.address());
            // An earlier attempt may have written what is read now. Applying it again shows whether it has.
            if task.order.lost_since.is_some() && !fields::is_paused(&live) && task.tracking.is_some() {
                return Ok(None);
            }
            let signs = self.signs(&task.direct.manifest, &live, false);
            task.signs = Some(Signs { content: signs.content.filter(|_| task.order.attempt == 1), ..signs });
        }
        self.held(task, &live)
    }

    /// Returns an object that no list has shown if it is paused, and the run would get past a conflict with it.
    pub(super) async fn held_in_conflict(&self, task: &Task<'_>) -> Option<Box<Held>> {
        let options = &self.plan.options;
        let may_force =
            options.force_conflicts || options.existing == Existing::TakeOver || !options.take_over_managers.is_empty();
        if !may_force || task.signs.is_some() || self.is_of_an_adapter(task.order) {
            return None;
        }
        self.held(task, &self.records(task).read().await.ok()??).ok()?
    }

    /// Decides whether a live object stays as it is.
    pub(super) fn held(&self, task: &Task<'_>, live: &Value) -> Result<Option<Box<Held>>, Verdict> {
        let is_paused = fields::is_paused(live);
        if !is_paused && !task.policy.is_create_only {
            return Ok(None);
        }
        let (metadata, existing, subject) = (Metadata::of(live), self.plan.options.existing, &task.subject);
        if metadata.deletion_timestamp.is_some() {
            return Err(classify::being_deleted(subject));
        }
        let is_ours = match self.state.instance.owner_of_planned(&metadata) {
            _ if task.is_protected() => true,
            Owner::Ours => true,
            // It is refused or shared, as any other.
            Owner::Design(_) if existing != Existing::TakeOver => return Ok(None),
            Owner::Nobody if existing == Existing::RefuseUnmarked => return Err(classify::unmarked(subject)),
            Owner::Design(_) | Owner::Nobody => false,
        };
        if is_paused {
            let (api_version, kind, plural) = (subject.api_version, subject.kind, &task.resource.plural);
            self.judge(task.at, Some(task.order.step)).paused(Live { api_version, kind, plural, metadata: &metadata });
        }
        let warning = if is_paused { Some(PAUSED) } else { (!is_ours).then_some(NOT_ADOPTED) };
        let Metadata { namespace, uid, resource_version, .. } = metadata;
        let body = live.to_string().into();
        Ok(Some(Box::new(Held {
            applied: Applied {
                change: Change::Unchanged,
                namespace,
                uid,
                resource_version,
                body,
                ..Applied::default()
            },
            evidence: Evidence::Read,
            warnings: warning.into_iter().map(String::from).collect(),
            token: if self.plan.dry_run { self.token(task.direct, Some(live)) } else { String::new() },
        })))
    }
}

impl Held {
    /// Returns the result of a dry run or a comparison.
    pub(super) fn observed(self, task: &Task<'_>, standing: switchyard_proto::v1::Standing) -> Attempt {
        let done = Done { evidence: self.evidence, ..done(&task.subject, self.applied, Vec::new()) };
        let observed = Some(Box::new(Observed { token: self.token, standing, ..Observed::default() }));
        Attempt { observed, ..Attempt::new(Ok(done), 0, self.warnings) }
    }
}
