//! Takes over fields of other managers, so that the next apply removes those that the design does not have.

use serde_json::Value;
use switchyard_proto::v1::Existing;

use super::{
    Direct, Task,
    adjust::{TRIES, failed},
    held::PAUSE_UNSEEN,
    write::Write,
};
use crate::{
    kubernetes::objects::{
        Change,
        apply::{self, Applied, Marks, Outcome, Patch, Rehearsed},
    },
    mask::Secrets,
    policy::{
        diff::changes,
        fields::{
            self, filled, ignore,
            others::{self, Fate, Field, Taken},
        },
        ownership::{Owner, is_a_mark, is_of_a_design, manager_in},
        responses::{
            classify::{self, Verdict},
            failure::{Failure, Reason, capped},
        },
    },
    wire::Metadata,
};

impl Direct {
    pub(super) fn taken(&self) -> Taken<'_> {
        Taken::by(&self.plan.options)
    }

    /// Reports whether a conflict is only with managers whose fields the run takes over.
    pub(super) async fn takes_over_all(&self, task: &Task<'_>, conflict: &Failure) -> Result<bool, Verdict> {
        let takes_objects = self.plan.options.existing == Existing::TakeOver;
        let is_taken = |manager: &str| self.taken().has(manager) || (takes_objects && is_of_a_design(manager));
        if !conflict.causes.iter().all(|it| is_a_mark(&it.field) || manager_in(&it.message).is_some_and(is_taken)) {
            return Ok(false);
        }
        // A failure has only the first causes. A forced dry run shows everybody who would lose a field.
        let patch = Patch { force: true, ..self.patch(task).await };
        match self.try_out(task, &patch, Marks::Count, None).await.result {
            Ok(Rehearsed { before: Some(before), after: Some(after), .. }) => {
                Ok(!self.taken().is_exceeded(&before, &after))
            }
            Ok(_) | Err(Verdict::Refused(_)) => Ok(true),
            Err(verdict) => Err(verdict),
        }
    }

    /// Returns the object if an apply was refused as invalid only because of fields that the run removes anyway.
    pub(super) async fn obstructed<T>(&self, task: &Task<'_>, result: &Result<T, Verdict>) -> Option<Value> {
        let Err(Verdict::Refused(Failure { reason: Reason::Invalid, causes, .. })) = result else { return None };
        let options = &self.plan.options;
        let may_be = options.force_conflicts
            || !options.take_over_managers.is_empty()
            || causes.iter().any(|cause| cause.field.ends_with(".rollingUpdate"));
        if !may_be || self.is_of_an_adapter(task.order) {
            return None;
        }
        let live = self.records(task).read().await.ok()??;
        let is_of_another = matches!(self.state.instance.owner_of_planned(&Metadata::of(&live)), Owner::Design(_));
        let is_obstructed = self.taken().is_in(&live) || self.stale_strategy(task, &live).is_some();
        if !is_obstructed || fields::is_paused(&live) || (is_of_another && options.existing != Existing::TakeOver) {
            return None;
        }
        match self.validate_as_new(task, &live).await {
            // Updating needs no permission to create, and no quota.
            Err(verdict) if verdict.failure().reason != Reason::Forbidden => None,
            Ok(()) | Err(_) => Some(live),
        }
    }

    fn stale_strategy(&self, task: &Task<'_>, live: &Value) -> Option<Value> {
        filled::stale_strategy(&self.declared_beside(task, live), live)
    }

    /// Returns the fields of others in an object that the design has applied: those that go, and those that stay.
    async fn undeclared(&self, task: &Task<'_>, object: &Value) -> Result<(Vec<Field>, Vec<Field>), Verdict> {
        let declared = serde_json::from_slice(task.declared()).unwrap_or_default();
        let mut ignored = self.ignored(task, &declared, object).await?;
        ignored.extend(self.has_autoscaler(task.direct).then(fields::replicas));
        Ok(self.taken().undeclared(object, &self.manager, &ignore::paths(&declared, object, &ignored)))
    }

    /// Returns the warnings about fields. The keys of list items are values of the object, and may be secret.
    fn about(&self, task: &Task<'_>, object: &Value, fields: &[Field], fate: Fate) -> Vec<String> {
        if fields.is_empty() {
            return Vec::new();
        }
        let secrets = Secrets::between(&task.direct.manifest, object, &self.secrets);
        others::warnings(fields, fate).iter().map(|warning| capped(&secrets.mask(warning))).collect()
    }

    /// Adds to a dry run what a take-over would remove, and warns about what stays.
    pub(super) async fn rehearse_take_over(
        &self,
        task: &Task<'_>,
        outcome: &mut Outcome<Rehearsed>,
    ) -> Result<(), Verdict> {
        let Ok(Rehearsed { applied, diff, diff_left_out, before: Some(before), after: Some(after), .. }) =
            &mut outcome.result
        else {
            return Ok(());
        };
        let (go, stay) = self.undeclared(task, after).await?;
        outcome.warnings.extend(self.about(task, after, &go, Fate::WouldBeRemoved));
        outcome.warnings.extend(self.about(task, after, &stay, Fate::Stay));
        outcome.warnings.extend(fields::is_paused(before).then(|| PAUSE_UNSEEN.to_owned()));
        if !go.is_empty() {
            go.iter().for_each(|field| field.remove_from(after));
            let secrets = || Secrets::around(&task.direct.manifest, &self.secrets);
            (*diff, *diff_left_out) = changes::diff(Some(before), after, secrets);
            applied.change = Change::Configured;
        }
        Ok(())
    }
}

impl Write {
    /// Removes what obstructs an apply, and applies the object.
    pub(super) async fn clear_and_apply(&self, task: &Task<'_>, patch: &Patch<'_>, live: Value) -> Outcome<Applied> {
        match self.take_fields(task, patch, live).await {
            Ok(()) => self.direct.read_and_send(task, patch).await,
            Err(verdict) => failed(verdict),
        }
    }

    /// Completes the apply of an object that has other managers: takes over those that the run names, and warns about the rest.
    pub(super) async fn settle_with_others(
        &self,
        task: &Task<'_>,
        mut applied: Applied,
        warnings: &mut Vec<String>,
    ) -> Result<Applied, Verdict> {
        let direct = &self.direct;
        let Ok(object) = serde_json::from_slice::<Value>(&applied.body) else { return Ok(applied) };
        let (mut go, stay) = direct.undeclared(task, &object).await?;
        let is_paused = fields::is_paused(&object);
        if direct.taken().is_in(&object) && !is_paused {
            let patch = Patch { force: direct.plan.options.force_conflicts, ..direct.patch(task).await };
            self.take_fields(task, &patch, object.clone()).await?;
            let again = direct.read_and_send(task, &patch).await.result?;
            let after = serde_json::from_slice(&again.body).unwrap_or_default();
            go.retain(|field| field.has_changed(&object, &after));
            warnings.extend(direct.about(task, &object, &go, Fate::Removed));
            // A default that the design does not have may get another value, too.
            let has_changed = !go.is_empty() || object["spec"] != after["spec"] && again.change == Change::Configured;
            let change =
                if applied.change == Change::Unchanged && has_changed { Change::Configured } else { applied.change };
            applied = Applied { change, only_records: true, ..again };
        }
        warnings.extend(direct.about(task, &object, &stay, Fate::Stay));
        warnings.extend(is_paused.then(|| PAUSE_UNSEEN.to_owned()));
        Ok(applied)
    }

    /// Makes the design the owner of the fields that the run takes over. No value changes.
    async fn take_fields(&self, task: &Task<'_>, patch: &Patch<'_>, mut live: Value) -> Result<(), Verdict> {
        let direct = &self.direct;
        for _ in 0..TRIES {
            let owners = direct.taken().owners(&live, &direct.manager, direct.stale_strategy(task, &live).as_ref());
            let version = live["metadata"]["resourceVersion"].as_str().unwrap_or_default();
            if apply::set_owners(task.cluster, patch, &owners, version, task.order.answer_deadline).await {
                return Ok(());
            }
            match direct.records(task).read().await? {
                Some(now) if now["metadata"]["uid"] == live["metadata"]["uid"] => live = now,
                _ => break,
            }
        }
        let text = format!(
            "the managed fields of {} could not be changed: the object keeps changing, or the cluster refuses that",
            classify::name(&task.subject)
        );
        Err(classify::changed_meanwhile(&task.subject).with_message(text))
    }
}
