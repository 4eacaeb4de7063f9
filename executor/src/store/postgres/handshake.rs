//! Says why a TLS handshake has failed, where rustls prints only the name of an error.

use rustls::{AlertDescription, CertificateError, Error};

const UNSUPPORTED_SIGNATURE: &str = "the server's certificate or one of its authorities uses a \
                                     key or a signature that is not supported, such as ECDSA with \
                                     P-521 or SHA-1; RSA with at least 2048 bits, ECDSA with \
                                     P-256 or P-384, and Ed25519 are";

/// Returns `None` if the text of rustls is good enough, or nothing better is known.
pub(super) fn explain(error: &Error) -> Option<&'static str> {
    match error {
        Error::InvalidCertificate(error) => of_certificate(error),
        Error::AlertReceived(alert) => of_alert(*alert),
        _ => None,
    }
}

fn of_certificate(error: &CertificateError) -> Option<&'static str> {
    Some(match error {
        CertificateError::UnknownIssuer => {
            "the server's certificate is not signed by a trusted authority; sslrootcert names a \
             file of authorities"
        }
        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            UNSUPPORTED_SIGNATURE
        }
        CertificateError::BadSignature => {
            "a signature of the server or of its certificate is wrong, or was made with an RSA key \
             of less than 2048 bits"
        }
        CertificateError::BadEncoding => "the server's certificate is malformed",
        CertificateError::UnhandledCriticalExtension => {
            "the server's certificate has a critical extension that is not supported"
        }
        // rustls passes this error of its verifier on without a type of its own.
        CertificateError::Other(other) if other.to_string().contains("CaUsedAsEndEntity") => {
            "the server presents the certificate of an authority, and sslrootcert does not have \
             that same certificate, or it has expired"
        }
        _ => return None,
    })
}

fn of_alert(alert: AlertDescription) -> Option<&'static str> {
    Some(match alert {
        AlertDescription::HandshakeFailure | AlertDescription::InsufficientSecurity => {
            "the server has no cipher, curve or type of key in common with this program; its \
             certificate needs a key that is RSA, ECDSA with P-256 or P-384, or Ed25519, and not \
             P-521"
        }
        AlertDescription::ProtocolVersion => {
            "the server has no version of TLS in common with this program, which has 1.2 and 1.3, \
             as far as ssl_min_protocol_version and ssl_max_protocol_version allow"
        }
        AlertDescription::UnknownCA
        | AlertDescription::BadCertificate
        | AlertDescription::CertificateUnknown => {
            "the server does not trust the certificate of sslcert"
        }
        AlertDescription::CertificateExpired => "the certificate of sslcert has expired",
        _ => return None,
    })
}
