//! Errors and their sources.

use std::{error::Error, io, iter};

use crate::mask::Unmasked;

/// Returns the error and its sources, the innermost last.
pub(crate) fn sources<'a>(
    error: &'a (dyn Error + 'static),
) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    iter::successors(Some(error), |&error| error.source())
}

/// Like [`sources`], but includes the errors that an `io::Error` wraps, which its `source()` skips.
pub(crate) fn with_wrapped<'a>(
    error: &'a (dyn Error + 'static),
) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    iter::successors(Some(error), |&error| {
        match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
            Some(wrapped) => Some(wrapped as _),
            None => error.source(),
        }
    })
}

/// Returns the innermost cause, which helps people most:
/// "connection refused", "invalid peer certificate: UnknownIssuer".
///
/// The debug data that a peer may send when it closes a connection (RFC 9113 section 6.8) is left
/// out, since it may contain anything.
pub(crate) fn innermost(error: &(dyn Error + 'static)) -> Unmasked {
    let error = sources(error).last().unwrap_or(error);
    match error.downcast_ref::<h2::Error>().and_then(h2::Error::reason) {
        Some(reason) => reason.to_string().into(),
        None => error.to_string().into(),
    }
}
