//! TLS to PostgreSQL, with libpq's modes and files. The files are read for each connection, so
//! renewed ones need no restart.

use std::{io::ErrorKind, path::PathBuf, sync::Arc};

use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    SupportedProtocolVersion,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{WebPkiSupportedAlgorithms, ring, verify_tls13_signature_with_raw_key},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject as _},
    server::ParsedCertificate,
    sign::{CertifiedKey, SingleCertAndKey},
};
use switchyard_service::file::lossy_text;
use tokio_postgres::config::SslMode;
use x509_parser::prelude::{X509Certificate, X509Version, parse_x509_certificate};

use super::{error::SettingError, url::Parameters};

/// The value of `sslrootcert` that stands for the system's authorities.
const SYSTEM: &str = "system";
static ONLY_TLS12: &[&SupportedProtocolVersion] = &[&rustls::version::TLS12];
static ONLY_TLS13: &[&SupportedProtocolVersion] = &[&rustls::version::TLS13];

#[derive(Clone, Copy, PartialEq, Eq)]
enum PostgresTlsMode {
    Disable,
    Allow,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

pub(super) struct Tls {
    mode: PostgresTlsMode,
    versions: &'static [&'static SupportedProtocolVersion],
    sends_name: bool,
    authorities: File,
    certificate: File,
    key: File,
}

/// A file that a parameter names, or else one in `~/.postgresql`.
struct File {
    parameter: &'static str,
    named: Option<String>,
    by_default: &'static str,
}

#[derive(Debug)]
struct Verifier {
    /// `None` accepts any certificate.
    trusted: Option<Vec<CertificateDer<'static>>>,
    checks_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Tls {
    pub(super) fn of(parameters: &Parameters) -> Result<Self, SettingError> {
        let modes = [
            ("disable", PostgresTlsMode::Disable),
            ("allow", PostgresTlsMode::Allow),
            ("prefer", PostgresTlsMode::Prefer),
            ("require", PostgresTlsMode::Require),
            ("verify-ca", PostgresTlsMode::VerifyCa),
            ("verify-full", PostgresTlsMode::VerifyFull),
        ];
        let mode = match (parameters.choice("sslmode", &modes)?, parameters.get("sslrootcert")) {
            (None | Some(PostgresTlsMode::VerifyFull), Some(SYSTEM)) => PostgresTlsMode::VerifyFull,
            (_, Some(SYSTEM)) => return Err(SettingError::SystemRootsWithoutVerification),
            (mode, _) => mode.unwrap_or(PostgresTlsMode::Prefer),
        };
        // Direct negotiation only saves a round trip, so the usual one serves as well. libpq
        // refuses it with a mode that allows plaintext.
        let is_direct = parameters
            .choice("sslnegotiation", &[("postgres", false), ("direct", true)])?
            == Some(true);
        if is_direct
            && matches!(
                mode,
                PostgresTlsMode::Disable | PostgresTlsMode::Allow | PostgresTlsMode::Prefer
            )
        {
            return Err(SettingError::DirectWithoutTls);
        }
        let file = |parameter, by_default| File {
            parameter,
            named: parameters.get(parameter).map(String::from),
            by_default,
        };
        Ok(Self {
            mode,
            versions: versions(parameters)?,
            sends_name: parameters.get("sslsni") != Some("0"),
            authorities: file("sslrootcert", "root.crt"),
            certificate: file("sslcert", "postgresql.crt"),
            key: file("sslkey", "postgresql.key"),
        })
    }

    /// Returns how to connect, and how to try again if that is refused.
    pub(super) fn attempts(&self) -> (SslMode, Option<SslMode>) {
        match self.mode {
            PostgresTlsMode::Disable => (SslMode::Disable, None),
            PostgresTlsMode::Allow => (SslMode::Disable, Some(SslMode::Require)),
            PostgresTlsMode::Prefer => (SslMode::Prefer, Some(SslMode::Disable)),
            PostgresTlsMode::Require | PostgresTlsMode::VerifyCa | PostgresTlsMode::VerifyFull => {
                (SslMode::Require, None)
            }
        }
    }

    /// Returns the configuration for an attempt, or what is wrong with a file.
    pub(super) fn config(&self, attempt: SslMode) -> Result<ClientConfig, SettingError> {
        let provider = Arc::new(ring::default_provider());
        let is_used = attempt != SslMode::Disable;
        let verifier = Verifier {
            trusted: if is_used { self.trusted()? } else { Some(Vec::new()) },
            checks_name: self.mode == PostgresTlsMode::VerifyFull,
            algorithms: provider.signature_verification_algorithms,
        };
        let builder = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(self.versions);
        let builder = builder?.dangerous();
        let mut config =
            builder.with_custom_certificate_verifier(Arc::new(verifier)).with_no_client_auth();
        config.enable_sni = self.sends_name;
        if is_used && let Some(chain) = self.certificate.certificates()? {
            let key = self.key.read()?.and_then(|text| PrivateKeyDer::from_pem_slice(&text).ok());
            let key = key.and_then(|key| provider.key_provider.load_private_key(key).ok());
            let key = key.ok_or(SettingError::Key)?;
            config.client_auth_cert_resolver =
                Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, key)));
        }
        Ok(config)
    }

    /// A file of authorities counts in every mode, and replaces those of the system.
    fn trusted(&self) -> Result<Option<Vec<CertificateDer<'static>>>, SettingError> {
        let is_system = self.authorities.named.as_deref() == Some(SYSTEM);
        match (if is_system { None } else { self.authorities.certificates()? }, self.mode) {
            (Some(_), _) if in_home("root.crl").is_some_and(|list| list.exists()) => {
                Err(SettingError::RevocationList)
            }
            (None, PostgresTlsMode::VerifyFull) => {
                Ok(Some(rustls_native_certs::load_native_certs().certs))
            }
            (None, PostgresTlsMode::VerifyCa) => Err(SettingError::VerifyCaWithoutRoots),
            (trusted, _) => Ok(trusted),
        }
    }
}

fn versions(
    parameters: &Parameters,
) -> Result<&'static [&'static SupportedProtocolVersion], SettingError> {
    let names = [("TLSv1", 0), ("TLSv1.1", 1), ("TLSv1.2", 2), ("TLSv1.3", 3)];
    let lowest = parameters.choice("ssl_min_protocol_version", &names)?.unwrap_or(2);
    let highest = parameters.choice("ssl_max_protocol_version", &names)?.unwrap_or(3);
    match (lowest, highest) {
        (..=2, 3) => Ok(rustls::ALL_VERSIONS),
        (..=2, 2) => Ok(ONLY_TLS12),
        (_, 3) => Ok(ONLY_TLS13),
        _ => Err(SettingError::ProtocolVersions),
    }
}

fn in_home(name: &str) -> Option<PathBuf> {
    Some(std::env::home_dir()?.join(".postgresql").join(name))
}

impl File {
    /// Unlike in libpq, a named file must exist: a slip in its name would turn a check off.
    fn read(&self) -> Result<Option<Vec<u8>>, SettingError> {
        let path = match &self.named {
            Some(path) => Some(path.into()),
            None => in_home(self.by_default).filter(|path| path.exists()),
        };
        let unread = |kind: ErrorKind| SettingError::Unreadable { parameter: self.parameter, kind };
        path.map(|path: PathBuf| {
            lossy_text(&path).map(String::into_bytes).map_err(|error| unread(error.kind()))
        })
        .transpose()
    }

    fn certificates(&self) -> Result<Option<Vec<CertificateDer<'static>>>, SettingError> {
        let Some(text) = self.read()? else { return Ok(None) };
        let all = CertificateDer::pem_slice_iter(&text)
            .collect::<Result<Vec<_>, _>>()
            .ok()
            .filter(|all| !all.is_empty());
        all.map(Some).ok_or(SettingError::NoCertificate { parameter: self.parameter })
    }
}

/// rustls's own parser takes only version 3, and OpenSSL before 3.2 signs version 1 by default.
fn parse(certificate: &[u8]) -> Result<X509Certificate<'_>, Error> {
    Ok(parse_x509_certificate(certificate).map_err(|_| CertificateError::BadEncoding)?.1)
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(trusted) = &self.trusted else { return Ok(ServerCertVerified::assertion()) };
        let fields = parse(certificate)?;
        if fields.version() != X509Version::V3 {
            let text = "only certificates of X.509 version 3 can be verified; give the server one \
                        with a subjectAltName";
            return Err(Error::General(text.into()));
        }
        let parsed = ParsedCertificate::try_from(certificate)?;
        let is_its_own_authority =
            fields.subject() == fields.issuer() && trusted.contains(certificate);
        if !(is_its_own_authority && fields.validity().is_valid()) {
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(trusted.iter().cloned());
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &roots,
                intermediates,
                now,
                self.algorithms.all,
            )?;
        }
        if self.checks_name {
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let fields = parse(certificate)?;
        let key = &fields.public_key().subject_public_key.data;
        let of_scheme =
            self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let is_valid = of_scheme
            .flat_map(|(_, all)| *all)
            .any(|algorithm| algorithm.verify_signature(key, message, signed.signature()).is_ok());
        is_valid
            .then(HandshakeSignatureValid::assertion)
            .ok_or(CertificateError::BadSignature.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature_with_raw_key(
            message,
            &parse(certificate)?.public_key().raw.into(),
            signed,
            &self.algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
