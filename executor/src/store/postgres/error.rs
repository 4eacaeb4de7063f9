//! Mistakes in the settings for PostgreSQL. No message repeats a value: in a URL with a mistake,
//! the password can be anywhere.

use std::io;

#[derive(Debug, thiserror::Error)]
pub(in crate::store) enum SettingError {
    #[error(
        "write postgres://USER:PASSWORD@HOST:PORT/DATABASE?sslmode=MODE, with special characters \
         in the password percent-encoded (%2F for /, %3F for ?, %23 for #, %40 for @, %26 for &)"
    )]
    Malformed,
    #[error("{0} is not supported, and ignoring it could make the connection less safe; remove it")]
    Unsupported(String),
    #[error("it has an unknown parameter; the known ones are {known}")]
    UnknownParameter { known: String },
    #[error("{0} must be a whole number")]
    NotANumber(String),
    #[error("{name} must be one of {choices}")]
    NotAChoice { name: String, choices: String },
    #[error("it names no user")]
    NoUser,
    #[error("its lists of hosts, addresses and ports differ in length")]
    ListLengths,
    #[error("hostaddr must be an IP address")]
    HostAddress,

    #[error("sslrootcert=system needs sslmode=verify-full")]
    SystemRootsWithoutVerification,
    #[error("sslnegotiation=direct needs sslmode=require, verify-ca or verify-full")]
    DirectWithoutTls,
    #[error(
        "sslmode=verify-ca needs sslrootcert, because anybody can get a certificate of a public \
         authority"
    )]
    VerifyCaWithoutRoots,
    #[error(
        "ssl_max_protocol_version must be TLSv1.2 or TLSv1.3, and not below \
         ssl_min_protocol_version"
    )]
    ProtocolVersions,
    #[error("~/.postgresql/root.crl exists, and lists of revoked certificates are not supported")]
    RevocationList,
    #[error(
        "sslkey must name the key of sslcert, in PEM form and not encrypted; it can be RSA, ECDSA \
         with P-256 or P-384, or Ed25519"
    )]
    Key,
    #[error("the file of {parameter} cannot be read ({kind})")]
    Unreadable { parameter: &'static str, kind: io::ErrorKind },
    #[error("the file of {parameter} has no certificate in PEM form")]
    NoCertificate { parameter: &'static str },
    #[error(transparent)]
    Tls(#[from] rustls::Error),
}
