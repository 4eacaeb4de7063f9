//! Checks the options of a plan, and fills in their defaults.

use switchyard_proto::{derived::fill_defaults, options::exceeded_limits, v1};

use super::{Error, invalid, known};

/// Refuses an unknown value or an exceeded limit. `parent` is the path of the message that has the
/// options.
pub(super) fn check(options: &v1::RunOptions, parent: &str) -> Result<(), Error> {
    known::<v1::OnDisconnect>(options.on_disconnect, &format!("{parent}.on_disconnect"))?;
    known::<v1::Existing>(options.existing, &format!("{parent}.existing"))?;
    known::<v1::Prune>(options.prune, &format!("{parent}.prune"))?;
    known::<v1::OnFailure>(options.on_failure, &format!("{parent}.on_failure"))?;
    known::<v1::Hooks>(options.hooks, &format!("{parent}.hooks"))?;
    known::<v1::Logs>(options.logs, &format!("{parent}.logs"))?;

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
