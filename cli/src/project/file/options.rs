//! The options that a project's file gives a deployment.

use std::time::Duration;

use switchyard_planner::document::Map;
use switchyard_proto::{
    LONGEST_STEP, MAX_HISTORY,
    options::{DECLARATIONS, Declaration},
    v1::{Existing, Hooks, RunOptions},
};

use super::reader::{ProjectReader, field};

/// Returns the keys of the options. `defaults` can have them too.
pub(super) fn keys() -> Vec<&'static str> {
    DECLARATIONS.iter().filter_map(|option| option.project_key).collect()
}

const HOOKS: [(&str, Hooks); 3] =
    [("on-change", Hooks::OnChange), ("always", Hooks::Always), ("never", Hooks::Never)];
const EXISTING: [(&str, Existing); 5] = [
    ("refuse", Existing::Refuse),
    ("adopt", Existing::Adopt),
    ("share", Existing::Share),
    ("take-over", Existing::TakeOver),
    ("refuse-unmarked", Existing::RefuseUnmarked),
];

#[derive(Default)]
pub(crate) struct Options {
    timeout: Option<Duration>,
    hooks: Option<Hooks>,
    existing: Option<Existing>,
    /// The boolean options that the file turns on.
    switches: Vec<Declaration>,
    take_over_managers: Vec<String>,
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
            switches: DECLARATIONS
                .iter()
                .filter(|option| option.is_switch())
                .filter(|option| option.project_key.is_some_and(|key| is_on(reader, fields, key)))
                .copied()
                .collect(),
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

        // `--wait=false` and `--wait-until-ready` take precedence over the key `wait`.
        let flags_require_ready = options.require_ready;
        for option in &self.switches {
            if let Some(switch) = option.switch(options) {
                *switch = true;
            }
        }
        if options.wait_until_ready || options.without_waiting {
            options.require_ready = flags_require_ready;
        }

        options.take_over_managers.extend_from_slice(&self.take_over_managers);
        options.app_version = self.app_version.clone().unwrap_or_default();
    }
}

/// Reads a boolean option, which is off if it is absent or invalid.
pub(super) fn is_on(reader: &mut ProjectReader<'_>, fields: &Map<'static>, key: &str) -> bool {
    field(fields, key).and_then(|field| reader.flag(field)).unwrap_or(false)
}
