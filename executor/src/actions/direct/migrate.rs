//! Applies objects whose fields are still under a former field manager: that of format version 1, or that of a former owner.
//!
//! The response to the apply shows such a manager, so objects without one cost no further request.

use serde_json::Value;

use super::{Direct, Task};
use crate::{
    kubernetes::objects::{
        Change,
        apply::{Applied, Marks, Outcome, Patch, Rehearsed},
    },
    mask::Secrets,
    policy::{
        diff::{
            changes::{self, FieldDiff, Shown},
            compare,
        },
        ownership::{MARKS, is_of_a_design, manager_in, managers},
        proof::revert,
        responses::{
            classify::Verdict,
            failure::{Cause, Failure, Reason},
        },
    },
};

impl Direct {
    /// Returns the object if former managers may be why an apply was refused. Beside conflicting, they keep fields that the manifest
    /// has dropped, and these can make the object invalid.
    pub(super) async fn unmigrated<T>(&self, task: &Task<'_>, result: &Result<T, Verdict>) -> Option<Value> {
        let Err(Verdict::Refused(Failure { reason, causes, .. })) = result else { return None };
        if !(*reason == Reason::Invalid || causes.iter().any(is_with_a_design)) {
            return None;
        }
        self.records(task).read().await.ok()?.filter(|object| managers::needs_migration(object, &self.state.instance))
    }

    /// Migrates an object that was just applied and applies it again, which removes the fields that only former managers had.
    pub(super) async fn finish_migration(
        &self,
        task: &Task<'_>,
        patch: &Patch<'_>,
        applied: Applied,
    ) -> Result<Applied, Verdict> {
        let object = serde_json::from_slice(&applied.body).unwrap_or_default();
        if !managers::needs_migration(&object, &self.state.instance) {
            return Ok(applied);
        }
        self.records(task).migrate(object, &self.manager).await?;
        let again = self.send(task, patch).await.result?;
        Ok(Applied { change: Change::Configured, ..again })
    }

    /// Applies the object in a dry run, with the result that it would have after a migration.
    pub(super) async fn dry_run(&self, task: &Task<'_>, force: bool, before: Option<Value>) -> Outcome<Rehearsed> {
        let patch = Patch { force, ..self.patch(task).await };
        let mut outcome = self.try_out(task, &patch, Marks::Count, before).await;
        let unmigrated = match &outcome.result {
            Ok(it) => it.before.as_ref().filter(|it| managers::needs_migration(it, &self.state.instance)).cloned(),
            refused => Box::pin(self.unmigrated(task, refused)).await,
        };
        if let Some(object) = unmigrated {
            // A dry run cannot migrate, but an apply as the former manager has the same result. If the fields are spread over
            // several of ours, only force gets past the others.
            let manager = former_appliers(&object, &self.manager).next().unwrap_or(&self.manager);
            let causes = outcome.result.as_ref().err().map(|verdict| &verdict.failure().causes[..]).unwrap_or_default();
            let force = force || causes.iter().all(is_with_a_design);
            let patch = Patch { manager, force, ..patch };
            outcome = Box::pin(self.try_out(task, &patch, Marks::Count, Some(object.clone()))).await;
        }
        if !self.is_of_an_adapter(task.order)
            && let Err(verdict) = Box::pin(self.rehearse_take_over(task, &mut outcome)).await
        {
            outcome.result = Err(verdict);
        }
        if let Ok(Rehearsed { applied, diff, after: Some(after), .. }) = &mut outcome.result
            && managers::needs_migration(after, &self.state.instance)
        {
            for manager in former_appliers(after, &self.manager).chain([self.manager.as_str()]) {
                for field in self.dropped_fields(task, after, manager) {
                    if diff.iter().all(|known| known.path != field.path) {
                        diff.push(field);
                        applied.change = Change::Configured;
                    }
                }
            }
        }
        let is_a_mark =
            |field: &FieldDiff| MARKS.iter().any(|mark| field.path == changes::join("metadata.annotations", mark));
        // A run knows that only our annotations have changed if it has seen the object before.
        if let Ok(Rehearsed { applied, diff, before: Some(_), .. }) = &mut outcome.result
            && task.signs.is_some()
            && diff.iter().all(is_a_mark)
        {
            (applied.change, *diff) = (Change::Unchanged, Vec::new());
        }
        outcome
    }

    /// Returns the fields that a manager has applied and the design no longer declares.
    pub(super) fn dropped_fields(&self, task: &Task<'_>, object: &Value, manager: &str) -> Vec<FieldDiff> {
        let declared = self.declared_beside(task, object);
        let applied = revert::manifest(object, object, manager);
        let mut dropped = compare::differences(&applied, &declared);
        dropped.retain(|it| it.found.is_none());
        let secrets = Secrets::between(&task.direct.manifest, object, &self.secrets);
        let dropped = compare::to_diffs(&dropped, |text| secrets.mask(text)).into_iter();
        dropped.map(|it| FieldDiff { before: it.after, after: Shown::default(), ..it }).collect()
    }
}

fn is_with_a_design(cause: &Cause) -> bool {
    manager_in(&cause.message).is_some_and(is_of_a_design)
}

/// Returns the former managers that have applied the object. Their names go into a query, so those with other characters than
/// ours are left out.
fn former_appliers<'a>(object: &'a Value, manager: &'a str) -> impl Iterator<Item = &'a str> {
    let names = managers::former(object, manager)
        .filter(|it| it["operation"] == "Apply")
        .filter_map(|it| it["manager"].as_str());
    names.filter(|name| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/-_.".contains(&byte)))
}
