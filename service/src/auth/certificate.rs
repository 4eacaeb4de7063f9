//! The identity in a client certificate.

use std::{sync::Arc, time::SystemTime};

use x509_parser::{
    certificate::X509Certificate, extensions::GeneralName, x509::AttributeTypeAndValue,
};

use super::Identity;

/// The group that Kubernetes adds to every authenticated user.
const AUTHENTICATED: &str = "system:authenticated";

/// A client certificate that the TLS handshake has verified.
#[derive(Clone)]
pub(crate) struct ClientCertificate {
    identity: Option<Arc<Identity>>,
    /// In seconds since 1970.
    expiry: u64,
}

impl ClientCertificate {
    /// Reads a verified certificate. Returns `None` if it cannot be parsed.
    pub(crate) fn read(der: &[u8]) -> Option<Self> {
        let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
        let identity =
            identity(&certificate).filter(|identity| !identity.is_anonymous()).map(Arc::new);
        Some(Self {
            identity,
            expiry: certificate.validity().not_after.timestamp().try_into().ok()?,
        })
    }

    /// Returns the caller, or why there is none.
    pub(super) fn caller(self, now: SystemTime) -> Result<Arc<Identity>, &'static str> {
        // A connection can last longer than its certificate.
        if now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs() > self.expiry {
            return Err("the client certificate has expired; connect again with a new one");
        }
        self.identity.ok_or(
            "the client certificate names no user; it needs one common name or one SPIFFE id",
        )
    }
}

/// Returns the SPIFFE id if there is one, because the subject of such a certificate is not meant to
/// identify anybody. Otherwise returns the common name, with the organizations as groups, as
/// Kubernetes does.
fn identity(certificate: &X509Certificate<'_>) -> Option<Identity> {
    let alternatives = certificate.subject_alternative_name().ok()?;
    let spiffe_ids: Vec<_> = alternatives
        .iter()
        .flat_map(|extension| &extension.value.general_names)
        .filter_map(|name| match name {
            GeneralName::URI(uri) if uri.starts_with("spiffe://") => Some((*uri).to_owned()),
            _ => None,
        })
        .collect();

    let subject = certificate.subject();
    let (names, mut groups) = if spiffe_ids.is_empty() {
        (texts(subject.iter_common_name())?, texts(subject.iter_organization())?)
    } else {
        (spiffe_ids, Vec::new())
    };
    let [name] = <[String; 1]>::try_from(names).ok()?;

    if !groups.iter().any(|group| group == AUTHENTICATED) {
        groups.push(AUTHENTICATED.to_owned());
    }
    Some(Identity::new(name, groups))
}

fn texts<'a, 'der: 'a>(
    values: impl Iterator<Item = &'a AttributeTypeAndValue<'der>>,
) -> Option<Vec<String>> {
    values.map(|value| value.as_str().ok().map(str::to_owned)).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_certificate_ends_on_an_open_connection_too() {
        let mut params = rcgen::CertificateParams::default();
        params.not_after = rcgen::date_time_ymd(2031, 2, 3);
        let der = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
        let certificate = ClientCertificate::read(der.der()).unwrap();
        let end = SystemTime::UNIX_EPOCH + Duration::from_secs(1_927_843_200);
        assert!(certificate.clone().caller(end).is_ok());
        assert!(certificate.caller(end + Duration::from_secs(1)).unwrap_err().contains("expired"));
    }
}
