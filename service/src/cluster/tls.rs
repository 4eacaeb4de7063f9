//! TLS configuration that also accepts what client-go accepts and rustls does not: X.509 v1 client
//! certificates, and a server certificate that is itself the kubeconfig's certificate authority.

use std::sync::Arc;

use base64::{Engine, prelude::BASE64_STANDARD};
use kube::{Config, client::ConfigExt, config::AuthInfo};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_name,
    },
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject},
    server::ParsedCertificate,
    sign::{CertifiedKey, SingleCertAndKey},
};
use secrecy::ExposeSecret;

/// Returns the TLS configuration for a cluster.
pub(crate) fn config(config: &Config) -> Result<ClientConfig, kube::Error> {
    let mut tls = config
        .rustls_client_config()
        .or_else(|error| with_unparsed_certificate(config).ok_or(error))?;

    // With `root_cert_file`, kube's verifier follows the rotation of that file.
    if !config.accept_invalid_certs
        && config.root_cert_file.is_none()
        && let Some(verifier) = config.root_cert.as_deref().and_then(Pinning::new)
    {
        tls.dangerous().set_certificate_verifier(Arc::new(verifier));
    }
    Ok(tls)
}

/// Returns the client certificate, in PEM form.
pub fn client_certificate(user: &AuthInfo) -> Option<Vec<u8>> {
    pem(user.client_certificate_data.as_deref(), user.client_certificate.as_deref())
}

fn pem(data: Option<&str>, file: Option<&str>) -> Option<Vec<u8>> {
    match data {
        Some(data) => BASE64_STANDARD.decode(data).ok(),
        None => std::fs::read(file?).ok(),
    }
}

/// Returns a TLS configuration whose client certificate is not parsed. rustls parses a client
/// certificate only to compare it with the key, and its parser knows only X.509 v3. Here the bytes
/// of the certificate must contain the public key, and the server judges the rest.
fn with_unparsed_certificate(config: &Config) -> Option<ClientConfig> {
    let user = &config.auth_info;
    let chain: Vec<_> = CertificateDer::pem_slice_iter(&client_certificate(user)?)
        .collect::<Result<_, _>>()
        .ok()?;
    let key = pem(
        user.client_key_data.as_ref().map(|key| key.expose_secret()),
        user.client_key.as_deref(),
    )?;

    let mut anonymous = config.clone();
    anonymous.auth_info = AuthInfo::default();
    let mut tls = anonymous.rustls_client_config().ok()?;

    let key = tls
        .crypto_provider()
        .key_provider
        .load_private_key(PrivateKeyDer::from_pem_slice(&key).ok()?)
        .ok()?;
    let public = key.public_key()?.to_vec();
    chain.first()?.windows(public.len()).find(|part| **part == *public)?;

    tls.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, key)));
    Some(tls)
}

/// Verifier that also accepts a server certificate that is one of the trusted ones, byte for byte.
#[derive(Debug)]
struct Pinning {
    trusted: Vec<Vec<u8>>,
    inner: Arc<WebPkiServerVerifier>,
}

impl Pinning {
    fn new(trusted: &[Vec<u8>]) -> Option<Self> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(
            trusted.iter().map(|der| CertificateDer::from(der.as_slice())),
        );
        Some(Self {
            trusted: trusted.to_vec(),
            inner: WebPkiServerVerifier::builder(Arc::new(roots)).build().ok()?,
        })
    }
}

/// Reports whether only the place of a certificate in a chain is wrong. webpki checks the validity
/// period before it returns either of these errors, so an expired certificate is still refused.
fn is_about_the_chain(error: &CertificateError) -> bool {
    match error {
        CertificateError::UnknownIssuer => true,
        // rustls has no variant for it.
        CertificateError::Other(other) => format!("{other:?}").contains("CaUsedAsEndEntity"),
        _ => false,
    }
}

impl ServerCertVerifier for Pinning {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self.inner.verify_server_cert(certificate, intermediates, name, ocsp, now) {
            Err(Error::InvalidCertificate(error))
                if is_about_the_chain(&error)
                    && self.trusted.iter().any(|der| der[..] == certificate[..]) =>
            {
                verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
                Ok(ServerCertVerified::assertion())
            }
            verdict => verdict,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}
