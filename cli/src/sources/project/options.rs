//! The options that a project's file gives a deployment.

use std::time::Duration;

use switchyard_planner::document::Map;
use switchyard_proto::{
    LONGEST_STEP, MAX_HISTORY,
    v1::{Existing, Hooks, RunOptions},
};

use super::reader::{ProjectReader, field};

/// The keys that `defaults` can have too.
pub(super) const KEYS: &[&str] = &[
    "namespace",
    "createNamespace",
    "wait",
    "timeout",
    "hooks",
    "existing",
    "forceConflicts",
    "takeOverManagers",
    "recreateImmutable",
    "keepCrdsInUse",
    "historyMax",
    "appVersion",
];

const HOOKS: [(&str, Hooks); 3] =
    [("on-change", Hooks::OnChange), ("always", Hooks::Always), ("never", Hooks::Never)];
const EXISTING: [(&str, Existing); 5] = [
    ("refuse", Existing::Refuse),
    ("adopt", Existing::Adopt),
    ("share", Existing::Share),
    ("take-over", Existing::TakeOver),
    ("refuse-unmarked", Existing::RefuseUnmarked),
];

#[derive(Clone, Debug, Default)]
pub(crate) struct Options {
    timeout: Option<Duration>,
    hooks: Option<Hooks>,
    existing: Option<Existing>,
    create_namespace: bool,
    wait: bool,
    force_conflicts: bool,
    take_over_managers: Vec<String>,
    recreate_immutable: bool,
    keep_crds_in_use: bool,
    pub(crate) history_max: Option<u32>,
    pub(super) app_version: Option<String>,
}

impl Options {
    /// Reads only the options that count for an undeploy, so that an undeploy does not need the
    /// variables of the other options.
    pub(super) fn for_undeploy(reader: &mut ProjectReader<'_>, fields: &Map<'static>) -> Self {
        Self {
            timeout: field(fields, "timeout")
                .and_then(|field| reader.duration(field, LONGEST_STEP)),
            hooks: field(fields, "hooks").and_then(|field| reader.choice(field, &HOOKS)),
            ..Self::default()
        }
    }

    pub(super) fn for_deploy(reader: &mut ProjectReader<'_>, fields: &Map<'static>) -> Self {
        let Self { timeout, hooks, .. } = Self::for_undeploy(reader, fields);
        Self {
            timeout,
            hooks,
            create_namespace: is_on(reader, fields, "createNamespace"),
            wait: is_on(reader, fields, "wait"),
            force_conflicts: is_on(reader, fields, "forceConflicts"),
            recreate_immutable: is_on(reader, fields, "recreateImmutable"),
            keep_crds_in_use: is_on(reader, fields, "keepCrdsInUse"),
            existing: field(fields, "existing").and_then(|field| reader.choice(field, &EXISTING)),
            take_over_managers: reader
                .texts(field(fields, "takeOverManagers"))
                .into_iter()
                .map(|(name, _)| name)
                .collect(),
            history_max: field(fields, "historyMax")
                .and_then(|field| reader.number(field, MAX_HISTORY)),
            app_version: field(fields, "appVersion").and_then(|field| reader.version(field)),
        }
    }

    /// Adds these options to the options of the flags, which take precedence.
    /// `has_existing` says whether `existing` comes from a flag, and is not just the default.
    pub(crate) fn add_to(&self, options: &mut RunOptions, has_existing: bool) {
        options.step_timeout =
            options.step_timeout.or(self.timeout.and_then(|timeout| timeout.try_into().ok()));
        if options.hooks() == Hooks::Unspecified && !options.keep_objects {
            options.set_hooks(self.hooks.unwrap_or_default());
        }
        if let Some(existing) = self.existing
            && !has_existing
        {
            options.set_existing(existing);
        }

        options.create_namespaces |= self.create_namespace;
        options.require_ready |= self.wait && !options.wait_until_ready && !options.without_waiting;
        options.force_conflicts |= self.force_conflicts;
        options.take_over_managers.extend_from_slice(&self.take_over_managers);
        options.recreate_immutable |= self.recreate_immutable;
        options.keep_crds_in_use |= self.keep_crds_in_use;
        options.app_version = self.app_version.clone().unwrap_or_default();
    }
}

/// Reads a boolean option, which is off if it is absent or invalid.
pub(super) fn is_on(reader: &mut ProjectReader<'_>, fields: &Map<'static>, key: &str) -> bool {
    field(fields, key).and_then(|field| reader.flag(field)).unwrap_or(false)
}
