//! Defaults and checks of the settings that the server and the embedded executor share.

use std::{
    fmt::Display,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use switchyard_service::{config::ByteSize, dns_name, file, program};
use tonic::transport::{Certificate, ClientTlsConfig, Identity};

use crate::{
    clients::{
        helm::Helm,
        prometheus,
        webhook::{self, Webhook},
    },
    engine::history::{History, ProgramKind},
    policy::readiness::HealthRules,
    rollout::notice,
    store::{self, Store},
};

pub(crate) const MAX_RUNS: u16 = 64;
pub(crate) const MAX_PLAN_BYTES: ByteSize = ByteSize(256 << 20);
pub(crate) const PLAN_TIMEOUT: &str = "10m";
pub(crate) const PLANNER_TIMEOUT: &str = "1m";
pub(crate) const RETENTION: &str = "30d";
pub(crate) const LOCK_NAMESPACE: &str = "kube-system";
pub(crate) const RUN_LOCK: RunLock = RunLock::Lease;
pub(crate) const IN_EVERY_NAMESPACE: &str = "\
    configmaps/kube-root-ca.crt,configmaps/istio-ca-root-cert,serviceaccounts/default,\
    configmaps/openshift-service-ca.crt,serviceaccounts/builder,serviceaccounts/deployer,\
    rolebindings.rbac.authorization.k8s.io/system:deployers,\
    rolebindings.rbac.authorization.k8s.io/system:image-builders,\
    rolebindings.rbac.authorization.k8s.io/system:image-pullers";

/// Scope of the lock that prevents concurrent runs of a design on one cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum RunLock {
    /// All executors, by a Lease in each cluster.
    Lease,
    /// This process only.
    Process,
}

/// Reason why an executor did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A setting is invalid, or names a file that cannot be used.
    #[error(transparent)]
    Setting(#[from] program::Error),
    /// The store cannot be opened. Without one, the executor may start.
    #[error(transparent)]
    Store(program::Error),
}

impl From<StartError> for program::Error {
    fn from(error: StartError) -> Self {
        match error {
            StartError::Setting(error) | StartError::Store(error) => error,
        }
    }
}

/// Parses the name of a namespace: an RFC 1123 label (section 2.1), as Kubernetes requires.
pub(crate) fn namespace(text: &str) -> Result<String, &'static str> {
    dns_name::is_label(text)
        .then(|| text.to_owned())
        .ok_or("must be the name of a namespace: lower-case letters, digits and dashes")
}

/// Parses a time that has passed, by a clock that may be a minute ahead.
pub(crate) fn past_time(text: &str) -> Result<SystemTime, &'static str> {
    let time = humantime::parse_rfc3339(text)
        .map_err(|_| "must be a time in UTC, as `date -u +%FT%TZ` prints it")?;
    let has_passed = time <= SystemTime::now() + Duration::from_secs(60);
    has_passed
        .then_some(time)
        .ok_or("lies in the future; `date -u +%FT%TZ` prints the current time")
}

/// Returns the error for a flag whose file cannot be used.
pub(super) fn unusable_file(flag: &str, path: &Path, why: impl Display) -> program::Error {
    program::Error::usage(format!("{flag} {}: {why}", path.display()))
}

/// Returns the helm at `program`, or else the one on `PATH`.
pub(crate) fn helm(program: Option<PathBuf>) -> Result<Helm, program::Error> {
    switchyard_service::helm::Helm::of_flag(program.as_deref()).map(Helm::new)
}

/// Returns the shipped health rules, with those of the file at `path` if there is one.
pub(crate) fn health_rules(path: Option<&Path>) -> Result<HealthRules, program::Error> {
    let Some(path) = path else { return Ok(HealthRules::default()) };
    let usage = |why: &dyn Display| unusable_file("--health-rules", path, why);

    let text = file::text(path).map_err(|error| usage(&format!("it cannot be read: {error}")))?;
    HealthRules::parse(&text).map_err(|error| usage(&error))
}

/// Returns the Prometheus servers of `file`, if there is one.
pub(crate) fn prometheus(
    file: Option<&Path>,
    unlisted: prometheus::UnlistedUrlPolicy,
) -> Result<prometheus::Servers, program::Error> {
    prometheus::Servers::read(file, unlisted)
        .map_err(|why| unusable_file("--prometheus-config", file.unwrap_or(Path::new("")), why))
}

/// Returns the webhooks of `file`, if there is one.
pub(crate) fn webhooks(file: Option<&Path>) -> Result<Vec<Webhook>, program::Error> {
    let Some(file) = file else { return Ok(Vec::new()) };
    webhook::read(file, &notice::event_types())
        .map_err(|why| unusable_file("--webhooks", file, why))
}

/// Opens the store at `url`, if there is one.
pub(crate) async fn history(
    url: Option<&str>,
    key_file: Option<&Path>,
    retention: Duration,
    role: ProgramKind,
    webhooks: Vec<Webhook>,
) -> Result<Option<History>, StartError> {
    let Some(url) = url.filter(|url| *url != "none") else {
        if webhooks.is_empty() {
            return Ok(None);
        }
        return Err(program::Error::usage(
            "--webhooks is for rollouts, which need a store; name one with --store",
        )
        .into());
    };
    if retention.is_zero() {
        return Err(program::Error::usage(
            "--retention 0: runs would be deleted as they end; use a time such as 30d",
        )
        .into());
    }
    match Store::open(url, key_file).await {
        Ok(store) => Ok(Some(History::new(store, retention, role, webhooks))),
        Err(store::Error::Unavailable(why) | store::Error::DiskFull(why)) => {
            Err(StartError::Store(program::Error::failed(format!("--store: {why}"))))
        }
        Err(error) => Err(StartError::Store(program::Error::usage(format!("--store: {error}")))),
    }
}

/// Returns the TLS settings for connections to adapters; `None` means plaintext.
pub(crate) fn adapter_tls(
    ca: Option<&Path>,
    own: Option<(&Path, &Path)>,
) -> Result<Option<ClientTlsConfig>, program::Error> {
    let read = |flag: &str, path: &Path| {
        let unreadable = |error| {
            program::Error::usage(format!("{flag} {} cannot be read: {error}", path.display()))
        };
        file::lossy_text(path).map_err(unreadable)
    };
    let Some(ca) = ca else { return Ok(None) };
    let mut tls =
        ClientTlsConfig::new().ca_certificate(Certificate::from_pem(read("--adapter-ca", ca)?));
    if let Some((certificate, key)) = own {
        tls = tls.identity(Identity::from_pem(
            read("--adapter-cert", certificate)?,
            read("--adapter-key", key)?,
        ));
    }
    Ok(Some(tls))
}
