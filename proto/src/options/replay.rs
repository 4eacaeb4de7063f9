//! The options for a new run of a stored plan.

use crate::v1::{Existing, RunOptions, StoredPlan};

/// Whether a new run of a plan inherits an option from the plan's first run.
pub(super) enum Inheritance<T> {
    Inherited,
    /// The new run has the default value.
    NotInherited,
    /// A rollback has this value, and other runs inherit the option.
    ResetInRollback(T),
    /// A repair has this value, and other runs inherit the option.
    ResetInRepair(T),
    /// A rollback or a repair has the value that this function leaves. Somebody else may now own
    /// the objects and fields that the first run took over.
    WithoutTakeover(fn(T) -> T),
}

#[derive(Clone, Copy)]
pub(super) struct Purpose {
    is_rollback: bool,
    is_repair: bool,
}

impl<T: Default> Inheritance<T> {
    pub(super) fn apply(self, stored: T, purpose: Purpose) -> T {
        match self {
            Self::NotInherited => T::default(),
            Self::ResetInRollback(value) if purpose.is_rollback => value,
            Self::ResetInRepair(value) if purpose.is_repair => value,
            Self::WithoutTakeover(restrict) if purpose.is_rollback || purpose.is_repair => {
                restrict(stored)
            }
            Self::Inherited
            | Self::ResetInRollback(_)
            | Self::ResetInRepair(_)
            | Self::WithoutTakeover(_) => stored,
        }
    }
}

pub(super) fn existing(stored: i32) -> i32 {
    match Existing::try_from(stored) {
        Ok(Existing::Adopt | Existing::TakeOver) => Existing::Refuse.into(),
        _ => stored,
    }
}

/// Returns the options that the run inherits from `stored`, with those that `request` replaces.
pub fn replayed(stored: RunOptions, request: &StoredPlan) -> RunOptions {
    // Every field is named, so that a new field cannot be ignored.
    let StoredPlan {
        run_id: _,
        revision: _,
        revisions: _,
        dry_run: _,
        is_rollback,
        is_repair,
        force_conflicts,
        recreate_immutable,
        take_over_managers,
        keep_crds_in_use,
        prune,
        prune_at_most,
        delete_data,
        delete_data_of,
        wait,
        without_waiting,
        step_timeout,
        on_failure,
        on_disconnect,
        hooks,
        logs,
        report_diff,
        history_max,
    } = request;

    let purpose = Purpose { is_rollback: *is_rollback == Some(true), is_repair: *is_repair };
    let inherited = super::inherit_fields(stored, purpose);

    let mut managers = inherited.take_over_managers;
    for manager in take_over_managers {
        if !managers.contains(manager) {
            managers.push(manager.clone());
        }
    }

    RunOptions {
        is_rollback: is_rollback.unwrap_or(inherited.is_rollback),
        is_repair: *is_repair,
        force_conflicts: force_conflicts.unwrap_or(inherited.force_conflicts),
        recreate_immutable: recreate_immutable.unwrap_or(inherited.recreate_immutable),
        take_over_managers: managers,
        keep_crds_in_use: keep_crds_in_use.unwrap_or(inherited.keep_crds_in_use),
        prune: specified_or(*prune, inherited.prune),
        prune_at_most: prune_at_most.unwrap_or(inherited.prune_at_most),
        delete_data: *delete_data,
        delete_data_of: delete_data_of.clone(),
        require_ready: wait.unwrap_or(inherited.require_ready),
        wait_until_ready: wait.unwrap_or(inherited.wait_until_ready),
        without_waiting: *without_waiting,
        step_timeout: step_timeout.or(inherited.step_timeout),
        on_failure: specified_or(*on_failure, inherited.on_failure),
        on_disconnect: specified_or(*on_disconnect, inherited.on_disconnect),
        hooks: specified_or(*hooks, inherited.hooks),
        logs: specified_or(*logs, inherited.logs),
        report_diff: report_diff.unwrap_or(inherited.report_diff),
        history_max: history_max.unwrap_or(inherited.history_max),
        ..inherited
    }
}

/// Returns the requested value of an enum, unless it is unspecified.
fn specified_or(requested: i32, inherited: i32) -> i32 {
    if requested == 0 { inherited } else { requested }
}
