//! Says why TLS with the `url` of a Prometheus or a webhook fails, where rustls prints only the
//! name of an error.

use std::error::Error;

use rustls::{AlertDescription, CertificateError};

use crate::mask::sources;

/// Returns `None` unless the cause is one that stays until somebody changes a setting. `flag` names
/// the file of settings. The text does not name the host, which is the secret part of some URLs.
pub(super) fn explain(error: &(dyn Error + 'static), flag: &str) -> Option<String> {
    let error = sources::with_wrapped(error).find_map(|error| error.downcast_ref())?;
    Some(match error {
        rustls::Error::InvalidCertificate(error) if is_untrusted(error) => format!(
            "its certificate is not signed by a trusted authority; put that authority, or a \
             self-signed certificate itself, into `ca` of {flag}"
        ),
        rustls::Error::InvalidCertificate(error) => of_certificate(error).into(),
        rustls::Error::InvalidMessage(_) => {
            "it does not speak TLS; check the port, or use http://".into()
        }
        rustls::Error::AlertReceived(AlertDescription::CertificateRequired) => {
            "it asks for a client certificate, which is not supported; use a token".into()
        }
        _ => return None,
    })
}

fn is_untrusted(error: &CertificateError) -> bool {
    match error {
        CertificateError::UnknownIssuer | CertificateError::BadSignature => true,
        // A self-signed certificate is often that of an authority. rustls passes this error of its
        // verifier on without a type of its own.
        CertificateError::Other(other) => other.to_string().contains("CaUsedAsEndEntity"),
        _ => false,
    }
}

fn of_certificate(error: &CertificateError) -> &'static str {
    match error {
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "its certificate has expired; renew it"
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "its certificate is not valid yet; check the clock of this machine"
        }
        CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
            "its certificate is for another host than that of `url`; use a name that it has"
        }
        _ => "its certificate is malformed, or of a kind that is not supported; replace it",
    }
}

#[cfg(test)]
mod tests {
    use std::{io, sync::Arc};

    use super::*;

    #[test]
    fn only_a_lasting_failure_of_tls_is_explained() {
        let of_certificate = |error: CertificateError| {
            let wrapped = io::Error::other(io::Error::other(rustls::Error::from(error)));
            explain(&wrapped, "--webhooks").unwrap()
        };
        let of_verifier = rustls::OtherError(Arc::new(io::Error::other("CaUsedAsEndEntity")));
        assert!(of_certificate(CertificateError::Other(of_verifier)).contains("self-signed"));
        assert!(of_certificate(CertificateError::UnknownIssuer).contains("`ca` of --webhooks"));
        assert!(of_certificate(CertificateError::Expired).contains("has expired"));
        assert_eq!(explain(&io::Error::from(io::ErrorKind::ConnectionRefused), ""), None);
    }
}
