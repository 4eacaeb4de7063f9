//! Handling of existing objects that do not belong to the design, or not to it alone (D13, L1).
//!
//! The common case needs no extra request: if somebody else owns fields, the API server itself reports a conflict. Only
//! then is the object read.

use switchyard_proto::v1::Existing;

use super::{Direct, Task};
use crate::{
    kubernetes::objects::{
        apply::{Applied, Marks, Patch},
        object::{self, Found, METADATA_ONLY},
    },
    plan::kind,
    policy::{
        ownership::{Conflict, Owner, is_a_mark},
        responses::{
            classify::{self, Verdict},
            failure::Failure,
        },
    },
    wire::{Bare, Metadata},
};

/// Number of fields that are named if an object of another design does not match the declaration.
const NAMED: usize = 5;

/// Resolution of a conflict over fields that is not a failure.
pub(super) enum Settled {
    /// The request is repeated with force.
    Force {
        /// The design that the object is taken from, if it has one.
        from: Option<String>,
    },
    /// The object stays as it is: it belongs to another design and matches the declaration.
    Shared { applied: Applied, with: Box<str>, read: Box<Metadata> },
}

impl Direct {
    /// Resolves a conflict over fields. `force_conflicts` and `take_over_managers` take fields from other managers, and only EXISTING_TAKE_OVER
    /// takes an object from another design.
    pub(super) async fn settle(&self, task: &Task<'_>, failure: Failure) -> Result<Settled, Verdict> {
        let Some(conflict) = Conflict::of(&failure.causes) else { return Err(Verdict::Refused(failure)) };
        let forces = self.plan.options.force_conflicts || self.is_of_an_adapter(task.order);
        let takes_over = self.plan.options.existing == Existing::TakeOver;
        let other = match !task.is_protected() && (conflict.over_the_mark || !conflict.designs.is_empty()) {
            true => self.other_design(task, &conflict, &failure).await?,
            false => None,
        };
        // Our own annotations get another manager when a backup is restored.
        let only_marks = failure.causes.iter().all(|cause| is_a_mark(&cause.field));
        let may_take =
            conflict.others && (other.is_none() || takes_over) && !self.plan.options.take_over_managers.is_empty();
        let forces = forces || (may_take && Box::pin(self.takes_over_all(task, &failure)).await?);
        match other {
            None if forces || only_marks || (takes_over && !conflict.others) => Ok(Settled::Force { from: None }),
            Some(_) if takes_over && (forces || !conflict.others) => Ok(Settled::Force { from: other }),
            None => Err(Verdict::Refused(failure)),
            // It would take fields from others as well, which was not asked for.
            Some(_) if takes_over => Err(Verdict::Refused(failure)),
            Some(other) if self.shares(task) => self.share(task, other, failure).await,
            Some(other) => Err(classify::owned_by_design(&task.subject, &other, &[], failure)),
        }
    }

    /// Returns the other design that the object belongs to. If it carries no mark at all, a design that owns fields
    /// counts.
    async fn other_design(
        &self,
        task: &Task<'_>,
        conflict: &Conflict<'_>,
        failure: &Failure,
    ) -> Result<Option<String>, Verdict> {
        let Some(metadata) = read(task).await? else {
            return Err(classify::gone_meanwhile(failure.clone()));
        };
        if metadata.deletion_timestamp.is_some() {
            return Err(classify::being_deleted(&task.subject));
        }
        Ok(match self.state.instance.owner_of_planned(&metadata) {
            Owner::Ours => None,
            Owner::Design(other) => Some(other.to_owned()),
            Owner::Nobody => {
                conflict.designs.iter().find(|design| **design != self.plan.design.id).map(|&design| design.to_owned())
            }
        })
    }

    /// Reports whether a matching object of another design is accepted: always for namespaces and definitions, which
    /// many designs contain.
    pub(super) fn shares(&self, task: &Task<'_>) -> bool {
        let subject = &task.subject;
        kind::is_namespace(subject.api_version, subject.kind)
            || kind::is_definition(subject.api_version, subject.kind)
            || self.plan.options.existing == Existing::Share
    }

    /// Checks with a dry run whether the object matches the declaration, apart from the marks: no field may change.
    pub(super) async fn share(&self, task: &Task<'_>, other: String, conflict: Failure) -> Result<Settled, Verdict> {
        let patch = Patch { force: true, ..self.patch(task).await };
        let rehearsed = self.try_out(task, &patch, Marks::Aside, None).await.result;
        let rehearsed = match rehearsed {
            Ok(rehearsed) => rehearsed,
            Err(Verdict::Refused(_)) => return Err(classify::owned_by_design(&task.subject, &other, &[], conflict)),
            Err(verdict) => return Err(verdict),
        };
        if rehearsed.diff.is_empty() {
            let Some(read) = rehearsed.before.as_ref().map(Metadata::of).filter(|it| it.deletion_timestamp.is_none())
            else {
                return Err(classify::gone_meanwhile(conflict));
            };
            return Ok(Settled::Shared { applied: rehearsed.applied, with: other.into(), read: read.into() });
        }
        let differs: Vec<_> = rehearsed.diff.iter().take(NAMED).map(|field| field.path.as_str()).collect();
        Err(classify::owned_by_design(&task.subject, &other, &differs, conflict))
    }

    /// Refuses an existing object without a design's mark, if the plan does not adopt those. The object is read before
    /// the write, unless a list by the mark has shown it (L3).
    pub(super) async fn refuse_unmarked(&self, task: &Task<'_>) -> Result<(), Verdict> {
        if self.plan.options.existing != Existing::RefuseUnmarked || task.listed.is_some() || task.is_protected() {
            return Ok(());
        }
        match Box::pin(read(task)).await? {
            Some(metadata) if self.state.instance.owner_of_planned(&metadata) == Owner::Nobody => {
                Err(classify::unmarked(&task.subject))
            }
            _ => Ok(()),
        }
    }
}

/// Warning for an existing object that carried no design's mark.
pub(super) const ADOPTED: &str =
    "it existed before and carried no design's mark; it now belongs to the design and is removed with it";

/// Returns the warning for an object that belonged to another design.
pub(super) fn taken_over(design: &str) -> String {
    format!("it belonged to design {design} and was taken over")
}

async fn read(task: &Task<'_>) -> Result<Option<Metadata>, Verdict> {
    let Task { cluster, order, subject, resource, .. } = task;
    match object::read::<Bare>(cluster, subject, resource, METADATA_ONLY, order.answer_deadline).await? {
        Found::There(Bare { metadata }) => Ok(Some(metadata)),
        Found::NotThere => Ok(None),
    }
}
