//! Determines why a request got no response, from the types in an error's chain of sources. The
//! texts of errors are not used: they differ between systems and versions, and may quote what a
//! peer sent.

use std::{error::Error, io, time::Duration};

use rustls::AlertDescription;

use super::breaker::BreakerOpenError;
use crate::{
    clients::addresses::{Denied, NotResolved},
    mask::sources::with_wrapped,
    policy::responses::classify::Obstacle,
};

/// Error for a connection that took longer than this.
#[derive(Debug, thiserror::Error)]
#[error("no connection within {} s", .0.as_secs())]
pub(super) struct TooLate(pub(super) Duration);

/// Returns the innermost obstacle among an error and its sources.
pub(super) fn of(error: &(dyn Error + 'static)) -> Obstacle {
    with_wrapped(error).filter_map(named).last().unwrap_or_default()
}

/// Returns the obstacle of this error, without its sources.
fn named(error: &(dyn Error + 'static)) -> Option<Obstacle> {
    if let Some(open) = error.downcast_ref::<BreakerOpenError>() {
        return Some(open.obstacle);
    }
    if error.is::<Denied>() {
        return Some(Obstacle::Denied);
    }
    if error.is::<NotResolved>() {
        return Some(Obstacle::NotResolved);
    }
    if error.is::<TooLate>() || error.is::<tokio::time::error::Elapsed>() {
        return Some(Obstacle::Timeout);
    }

    if let Some(error) = error.downcast_ref::<rustls::Error>() {
        return of_tls(error);
    }
    if let Some(error) = error.downcast_ref::<hyper::Error>() {
        if error.is_timeout() {
            return Some(Obstacle::Timeout);
        }
        let ended = error.is_incomplete_message() || error.is_closed() || error.is_canceled();
        return ended.then_some(Obstacle::Reset);
    }
    if let Some(error) = error.downcast_ref::<h2::Error>() {
        // The peer has closed the stream or the connection. Local errors are neither.
        let ended = error.is_reset() || error.is_go_away();
        return error.get_io().and_then(|error| named(error)).or(ended.then_some(Obstacle::Reset));
    }

    let error = error.downcast_ref::<io::Error>().filter(|error| error.get_ref().is_none())?;
    match error.kind() {
        io::ErrorKind::ConnectionRefused => Some(Obstacle::Refused),
        io::ErrorKind::TimedOut => Some(Obstacle::Timeout),
        io::ErrorKind::ConnectionReset
        | io::ErrorKind::ConnectionAborted
        | io::ErrorKind::BrokenPipe
        | io::ErrorKind::NotConnected
        | io::ErrorKind::UnexpectedEof => Some(Obstacle::Reset),
        _ => None,
    }
}

/// Returns [`Obstacle::Certificate`] if TLS failed because of a certificate, be it the server's or
/// ours.
fn of_tls(error: &rustls::Error) -> Option<Obstacle> {
    match error {
        rustls::Error::InvalidCertificate(_)
        | rustls::Error::InvalidCertRevocationList(_)
        | rustls::Error::NoCertificatesPresented
        | rustls::Error::UnsupportedNameType => Some(Obstacle::Certificate),
        rustls::Error::AlertReceived(alert) if is_about_our_certificate(*alert) => {
            Some(Obstacle::Certificate)
        }
        _ => None,
    }
}

fn is_about_our_certificate(alert: AlertDescription) -> bool {
    matches!(
        alert,
        AlertDescription::NoCertificate
            | AlertDescription::BadCertificate
            | AlertDescription::UnsupportedCertificate
            | AlertDescription::CertificateRevoked
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnknownCA
            | AlertDescription::CertificateUnobtainable
            | AlertDescription::BadCertificateStatusResponse
            | AlertDescription::BadCertificateHashValue
            | AlertDescription::CertificateRequired
    )
}

#[cfg(test)]
mod tests {
    use tower::BoxError;

    use super::*;

    /// An error wrapped as connectors do it.
    #[derive(Debug, thiserror::Error)]
    #[error("client error (Connect)")]
    struct Wrapped(#[source] BoxError);

    fn wrapped(error: impl Into<BoxError>) -> BoxError {
        Wrapped(Wrapped(error.into()).into()).into()
    }

    #[test]
    fn obstacle_is_read_from_the_types_of_errors() {
        let io = |kind| io::Error::from(kind);
        let no_such_name = io::Error::other("failed to lookup address information");
        let issuer = rustls::Error::InvalidCertificate(rustls::CertificateError::UnknownIssuer);
        let expired = rustls::Error::AlertReceived(AlertDescription::CertificateExpired);
        let cases: [(BoxError, Obstacle); 10] = [
            (wrapped(io(io::ErrorKind::ConnectionRefused)), Obstacle::Refused),
            (wrapped(io::Error::other(NotResolved::from(no_such_name))), Obstacle::NotResolved),
            (wrapped(io::Error::new(io::ErrorKind::InvalidData, issuer)), Obstacle::Certificate),
            (wrapped(expired), Obstacle::Certificate),
            (wrapped(TooLate(Duration::ZERO)), Obstacle::Timeout),
            (wrapped(io(io::ErrorKind::TimedOut)), Obstacle::Timeout),
            (wrapped(io(io::ErrorKind::ConnectionReset)), Obstacle::Reset),
            (wrapped(h2::Error::from(h2::Reason::INTERNAL_ERROR)), Obstacle::Other),
            (wrapped(io::Error::other(Denied::Private)), Obstacle::Denied),
            // The text does not count: a peer may have chosen it.
            (wrapped("connection refused: certificate lookup"), Obstacle::Other),
        ];
        for (error, wanted) in cases {
            assert_eq!(of(&*error), wanted, "{error:?}");
        }
    }
}
