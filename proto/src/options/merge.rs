//! The rules by which the options of two revisions are merged.

use std::time::Duration;

use crate::{
    DEFAULT_STEP_TIMEOUT,
    v1::{Existing, Hooks, Logs, Prune, RunOptions},
};

/// Returns the options for one run of two revisions. No cluster gets a permission that only the
/// other cluster had, and no cluster gets less time, fewer checks or a shorter history.
pub fn merged(one: RunOptions, other: RunOptions) -> RunOptions {
    // Each limit was chosen for the objects of its own clusters.
    let prune_limits_differ = one.prune_at_most != other.prune_at_most;

    let mut options = super::merge_fields(one, other);
    if prune_limits_differ {
        options.set_prune(Prune::Report);
    }
    options
}

/// Keeps the value if both revisions have it, and otherwise returns the default. This is the rule
/// for permissions.
pub(super) fn agreed<T: Default + PartialEq>(one: T, other: T) -> T {
    if one == other { one } else { T::default() }
}

/// Sets the option if either revision has it. This is the rule for checks.
pub(super) fn either(one: bool, other: bool) -> bool {
    one || other
}

pub(super) fn common(mut one: Vec<String>, other: Vec<String>) -> Vec<String> {
    one.retain(|item| other.contains(item));
    one
}

/// Zero means no limit.
pub(super) fn smallest_limit(one: u32, other: u32) -> u32 {
    [one, other].into_iter().filter(|limit| *limit > 0).min().unwrap_or_default()
}

pub(super) fn longest(
    one: Option<prost_types::Duration>,
    other: Option<prost_types::Duration>,
) -> Option<prost_types::Duration> {
    if one == other {
        return one;
    }

    let lengths = [one, other].map(|timeout| {
        timeout.and_then(|timeout| Duration::try_from(timeout).ok()).unwrap_or(DEFAULT_STEP_TIMEOUT)
    });
    lengths[0].max(lengths[1]).try_into().ok()
}

pub(super) fn existing(one: i32, other: i32) -> i32 {
    strictest([one, other], Existing::RefuseUnmarked, Existing::Refuse)
}

pub(super) fn hooks(one: i32, other: i32) -> i32 {
    strictest([one, other], Hooks::Never, Hooks::OnChange)
}

pub(super) fn logs(one: i32, other: i32) -> i32 {
    strictest([one, other], Logs::Never, Logs::AsAnnotated)
}

pub(super) fn prune(one: i32, other: i32) -> i32 {
    strictest([one, other], Prune::Report, Prune::Report)
}

/// Merges two values of an enum. If they differ, the result is `strict` if that is one of them, and
/// otherwise `usual`.
fn strictest<E: Copy + Into<i32>>(values: [i32; 2], strict: E, usual: E) -> i32 {
    if values[0] == values[1] {
        values[0]
    } else if values.contains(&strict.into()) {
        strict.into()
    } else {
        usual.into()
    }
}
