//! The limits of options, which the planner and the executor both enforce.

use std::time::Duration;

use crate::{
    LONGEST_STEP, MAX_APP_VERSION, MAX_FLEET_NAME, MAX_HISTORY,
    v1::{Existing, Hooks, Logs, OnDisconnect, OnFailure, Prune, RunOptions},
};

/// Maximum number of names in `take_over_managers`.
const MAX_MANAGERS: usize = 32;
const MAX_MANAGER_BYTES: usize = 128;

/// An option whose value is not allowed.
pub struct ExceededLimit {
    /// The name of the field in `RunOptions`.
    pub option: &'static str,
    /// The allowed values, in words that follow the name.
    pub rule: String,
}

/// Returns the name and the number of each enum option whose value this release does not know.
pub fn unknown_values(options: &RunOptions) -> impl Iterator<Item = (&'static str, i32)> {
    let errors = [
        ("on_disconnect", OnDisconnect::try_from(options.on_disconnect).err()),
        ("existing", Existing::try_from(options.existing).err()),
        ("prune", Prune::try_from(options.prune).err()),
        ("on_failure", OnFailure::try_from(options.on_failure).err()),
        ("hooks", Hooks::try_from(options.hooks).err()),
        ("logs", Logs::try_from(options.logs).err()),
    ];
    errors.into_iter().filter_map(|(option, error)| Some((option, error?.0)))
}

/// Returns the options that exceed their limits.
pub fn exceeded_limits(options: &RunOptions) -> Vec<ExceededLimit> {
    let mut exceeded = Vec::new();
    let mut report = |option, rule: String| exceeded.push(ExceededLimit { option, rule });

    let managers = &options.take_over_managers;
    if managers.len() > MAX_MANAGERS || managers.iter().any(|name| name.len() > MAX_MANAGER_BYTES) {
        let rule =
            format!("must be at most {MAX_MANAGERS} names of at most {MAX_MANAGER_BYTES} bytes");
        report("take_over_managers", rule);
    }
    if options.step_timeout.is_some_and(|timeout| !is_valid_timeout(timeout)) {
        let rule = "must be more than 0 and at most 7 days; omit it for the default";
        report("step_timeout", rule.into());
    }
    if options.history_max > MAX_HISTORY {
        report("history_max", format!("must be at most {MAX_HISTORY}"));
    }
    if options.app_version.len() > MAX_APP_VERSION {
        report("app_version", format!("must have at most {MAX_APP_VERSION} bytes"));
    }
    if options.fleet_name.len() > MAX_FLEET_NAME {
        report("fleet_name", format!("must have at most {MAX_FLEET_NAME} bytes"));
    }
    exceeded
}

/// The upper limit also ensures that adding the timeout to an instant cannot overflow.
fn is_valid_timeout(timeout: prost_types::Duration) -> bool {
    Duration::try_from(timeout).is_ok_and(|length| !length.is_zero() && length <= LONGEST_STEP)
}
