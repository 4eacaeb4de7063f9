//! Checks the options of a plan, and fills in their defaults.

use switchyard_proto::{
    derived::fill_defaults,
    options::{exceeded_limits, unknown_values},
    v1,
};

use super::{Error, invalid, unknown_value};

/// Refuses an unknown value or an exceeded limit. `parent` is the path of the message that has the
/// options.
pub(super) fn check(options: &v1::RunOptions, parent: &str) -> Result<(), Error> {
    if let Some((option, value)) = unknown_values(options).next() {
        return Err(unknown_value(&format!("{parent}.{option}"), value));
    }

    match exceeded_limits(options).into_iter().next() {
        Some(limit) => invalid(format!("{parent}.{}", limit.option), limit.rule),
        None => Ok(()),
    }
}

/// Returns the options with their defaults, and with the options that others imply.
pub(super) fn complete(mut options: v1::RunOptions, start: &v1::Start) -> v1::RunOptions {
    fill_defaults(&mut options);
    if options.default_namespace.is_empty() {
        options.default_namespace = "default".into();
    }
    if options.hooks() == v1::Hooks::Unspecified {
        options.set_hooks(v1::Hooks::OnChange);
    }
    if options.on_disconnect() == v1::OnDisconnect::Unspecified {
        // A caller who can find the run again must not lose it with the connection.
        options.set_on_disconnect(if start.request_id.is_empty() {
            v1::OnDisconnect::Stop
        } else {
            v1::OnDisconnect::Continue
        });
    }

    options.wait_until_ready |= options.require_ready;
    options
}
