//! TLS for the server, with certificate files that are reloaded when they change.

use std::{
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    time::{Duration, SystemTime},
};

use parking_lot::Mutex;
use rustls::{
    RootCertStore, ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    server::WebPkiClientVerifier,
};
use tokio::time::Instant;
use tokio_rustls::TlsAcceptor;

use crate::config::ServeArgs;

/// Minimum time between two checks of the files. They are checked only when a connection arrives.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// A client certificate, in DER, that the handshake has verified. Stored in the extensions of each
/// request of its connection.
#[derive(Clone)]
pub(crate) struct PeerCertificate(pub(crate) Arc<[u8]>);

/// Installs the cryptography provider of the process, unless there is one.
pub(crate) fn install_crypto() {
    // rustls panics at first use if two providers are compiled in and none is installed. A new
    // dependency could add a second one.
    let _ = rustls::crypto::ring::default_provider().install_default();
}

/// Reason why certificates or the key cannot be used. The text names the file.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file cannot be read.
    #[error("could not read {}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The file has no PEM section of the expected kind.
    #[error("{} contains no {wanted} in PEM format", path.display())]
    Empty {
        /// The file.
        path: PathBuf,
        /// The expected content.
        wanted: &'static str,
    },
    /// The file has an invalid certificate or key.
    #[error("{} contains an invalid {wanted}: {why}", path.display())]
    Invalid {
        /// The file.
        path: PathBuf,
        /// The expected content.
        wanted: &'static str,
        /// Description of the error.
        why: String,
    },
    /// The certificate has expired, so every client would reject it.
    #[error("the certificate in {} has expired", path.display())]
    Expired {
        /// The file.
        path: PathBuf,
    },
}

impl Error {
    fn path(&self) -> &Path {
        let (Self::Read { path, .. }
        | Self::Empty { path, .. }
        | Self::Invalid { path, .. }
        | Self::Expired { path }) = self;
        path
    }

    /// Returns the flag that names the file.
    pub(crate) fn flag(&self, args: &ServeArgs) -> &'static str {
        let is = |flag: &Option<PathBuf>| flag.as_deref() == Some(self.path());
        if is(&args.tls_cert) {
            "--tls-cert"
        } else if is(&args.tls_key) {
            "--tls-key"
        } else {
            "--tls-client-ca"
        }
    }
}

fn now() -> i64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_secs()).unwrap_or(i64::MAX)
}

/// Expiry time of the certificate in use, in seconds since 1970; 0 if there is none.
static EXPIRY: AtomicI64 = AtomicI64::new(0);

/// Returns the expiry time of the certificate in use, in seconds since 1970.
pub(crate) fn expiry() -> Option<i64> {
    Some(EXPIRY.load(Ordering::Relaxed)).filter(|at| *at != 0)
}

/// TLS configuration of the server, reloaded when its files change.
pub(crate) struct Tls {
    files: Files,
    current: Mutex<Current>,
}

struct Files {
    certificate: PathBuf,
    key: PathBuf,
    client_authority: Option<PathBuf>,
}

struct Current {
    config: Arc<ServerConfig>,
    stamp: Stamp,
    looked: Instant,
}

/// Identifies a version of the files: inode, time of change and length of each. All three are
/// needed: Kubernetes swaps a symbolic link, which changes the inode; an editor may write in place;
/// and the clock of a file system can be coarse.
type Stamp = Vec<Option<(u64, i64, i64, u64)>>;

impl Tls {
    /// Loads the files named in `args`. Returns `None` if there are none.
    pub(crate) fn from_args(args: &ServeArgs) -> Result<Option<Self>, Error> {
        let (Some(certificate), Some(key)) = (args.tls_cert.clone(), args.tls_key.clone()) else {
            return Ok(None);
        };
        let files = Files { certificate, key, client_authority: args.tls_client_ca.clone() };
        // Before loading, so that a change in between is noticed at the next check.
        let stamp = files.stamp();
        let config = files.load()?;
        Ok(Some(Self {
            files,
            current: Mutex::new(Current { config, stamp, looked: Instant::now() }),
        }))
    }

    /// Returns the configuration for the next connection. If changed files are invalid, logs a
    /// warning and keeps the previous configuration.
    fn current(&self, now: Instant) -> Arc<ServerConfig> {
        let mut current = self.current.lock();
        if now.duration_since(current.looked) >= LOOK_EVERY {
            current.looked = now;
            let stamp = self.files.stamp();
            if stamp != current.stamp {
                current.stamp = stamp;
                match self.files.load() {
                    Ok(config) => {
                        current.config = config;
                        tracing::info!("reloaded the TLS files");
                    }
                    Err(error) => {
                        tracing::warn!(
                            error = &error as &dyn std::error::Error,
                            "cannot use the changed TLS files; keeping the previous ones"
                        );
                    }
                }
            }
        }
        Arc::clone(&current.config)
    }

    /// Returns the acceptor for the next connection.
    pub(crate) fn acceptor(&self) -> TlsAcceptor {
        TlsAcceptor::from(self.current(Instant::now()))
    }
}

impl Files {
    fn stamp(&self) -> Stamp {
        let Self { certificate, key, client_authority } = self;
        [Some(certificate), Some(key), client_authority.as_ref()]
            .into_iter()
            .flatten()
            .map(|path| {
                let metadata = fs::metadata(path).ok()?;
                Some((metadata.ino(), metadata.ctime(), metadata.ctime_nsec(), metadata.len()))
            })
            .collect()
    }

    fn load(&self) -> Result<Arc<ServerConfig>, Error> {
        let Self { certificate, key, client_authority } = self;
        let chain = certificates(certificate)?;
        let expiry = chain.first().and_then(|first| not_after(first));
        if expiry.is_some_and(|expiry| expiry <= now()) {
            return Err(Error::Expired { path: certificate.clone() });
        }
        let private = private_key(key)?;
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_safe_default_protocol_versions()
            .map_err(|error| invalid(certificate, "certificate", &error))?;
        let builder = match client_authority {
            None => builder.with_no_client_auth(),
            Some(path) => {
                let mut roots = RootCertStore::empty();
                for authority in certificates(path)? {
                    roots.add(authority).map_err(|error| invalid(path, "certificate", &error))?;
                }
                let verifier =
                    WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider)
                        .build()
                        .map_err(|error| invalid(path, "certificate", &error))?;
                builder.with_client_cert_verifier(verifier)
            }
        };
        let mut config = builder
            .with_single_cert(chain, private)
            .map_err(|error| invalid(key, "private key", &error))?;
        config.alpn_protocols = vec![b"h2".to_vec()];
        EXPIRY.store(expiry.unwrap_or_default(), Ordering::Relaxed);
        Ok(Arc::new(config))
    }
}

/// Returns the expiry time of a certificate in seconds since 1970, or `None` if it cannot be
/// parsed.
fn not_after(der: &[u8]) -> Option<i64> {
    let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
    Some(certificate.validity().not_after.timestamp())
}

/// Reads the certificates of a PEM file, of which there must be at least one.
pub fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, Error> {
    let pem = read(path)?;
    let found: Vec<_> = CertificateDer::pem_slice_iter(&pem)
        .collect::<Result<_, _>>()
        .map_err(|error| invalid(path, "certificate", &error))?;
    if found.is_empty() {
        Err(Error::Empty { path: path.to_owned(), wanted: "certificate" })
    } else {
        Ok(found)
    }
}

pub(crate) fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, Error> {
    use rustls::pki_types::pem::Error as Pem;
    match PrivateKeyDer::from_pem_slice(&read(path)?) {
        Ok(key) => Ok(key),
        Err(Pem::NoItemsFound) => {
            Err(Error::Empty { path: path.to_owned(), wanted: "private key" })
        }
        // The parser's error is dropped, because it could quote the key.
        Err(_) => Err(Error::Invalid {
            path: path.to_owned(),
            wanted: "private key",
            why: "it is not valid PEM".to_owned(),
        }),
    }
}

pub(crate) fn read(path: &Path) -> Result<Vec<u8>, Error> {
    crate::file::lossy_text(path)
        .map(String::into_bytes)
        .map_err(|source| Error::Read { path: path.to_owned(), source })
}

fn invalid(path: &Path, wanted: &'static str, why: &dyn std::fmt::Display) -> Error {
    Error::Invalid { path: path.to_owned(), wanted, why: why.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_no_certificate_has_no_end() {
        for odd in
            [&b""[..], b"\x30", b"\x30\x80", b"\x30\x84\xff\xff\xff\xff", b"\x30\x02\x30\x00"]
        {
            assert_eq!(not_after(odd), None, "{odd:?}");
        }
    }

    /// Years from 2050 on are encoded differently.
    #[test]
    fn end_of_a_certificate_is_found() {
        let key = rcgen::KeyPair::generate().unwrap();
        for ((year, month, day), expected) in
            [((2031, 2, 3), 1_927_843_200), ((4096, 1, 1), 67_090_118_400)]
        {
            let mut params = rcgen::CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
            params.not_after = rcgen::date_time_ymd(year, month, day);
            assert_eq!(not_after(params.self_signed(&key).unwrap().der()), Some(expected));
        }
    }
}
