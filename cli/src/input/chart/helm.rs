//! Calls the user's helm.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Arc, LazyLock},
    thread,
};

use parking_lot::Mutex;
use switchyard_service::helm::{Major, Version, message};
use tokio::{
    process::Command,
    sync::{OnceCell, Semaphore},
};

use super::helm_version::RememberedVersion;
use crate::input::{
    error::ReadError,
    program::{self, Pipes, ProgramFailure},
};

/// Variables with which helm would use another cluster or identity, or print values.
const OVERRIDES: [&str; 9] = [
    "HELM_DEBUG",
    "HELM_KUBEAPISERVER",
    "HELM_KUBEASGROUPS",
    "HELM_KUBEASUSER",
    "HELM_KUBECAFILE",
    "HELM_KUBECONTEXT",
    "HELM_KUBEINSECURE_SKIP_TLS_VERIFY",
    "HELM_KUBETLS_SERVER_NAME",
    "HELM_KUBETOKEN",
];

/// Bounds the processes of helm, each of which takes some 100 MiB. They also wait for servers, so
/// few cores still get several.
static PROCESSES: LazyLock<Semaphore> = LazyLock::new(|| {
    Semaphore::new(thread::available_parallelism().map_or(1, usize::from).clamp(8, 16))
});

/// The version of each program, which all charts of a command share.
static VERSIONS: Mutex<BTreeMap<PathBuf, Arc<OnceCell<String>>>> = Mutex::new(BTreeMap::new());

pub(crate) struct Helm {
    program: PathBuf,
    version: Arc<OnceCell<String>>,
}

impl Helm {
    /// `program` is the value of `--helm`.
    pub(crate) fn new(program: Option<&Path>) -> Self {
        let program = program.unwrap_or(Path::new("helm")).to_owned();
        let mut versions = VERSIONS.lock();
        let version = versions.entry(program.clone()).or_default().clone();
        Self { program, version }
    }

    pub(super) fn command(&self) -> Command {
        let mut helm = Command::new(&self.program);
        for variable in OVERRIDES {
            helm.env_remove(variable);
        }
        helm
    }

    /// Returns helm's version. Fails if helm is too old.
    pub(super) async fn supported_version(&self) -> Result<Version, ReadError> {
        let text = self.version().await?.to_owned();
        let major = Major::of(&text).map_err(|_| ReadError::OldHelm(self.program.clone()))?;
        Ok(Version { text, major })
    }

    pub(super) async fn version(&self) -> Result<&str, ReadError> {
        Ok(self.version.get_or_try_init(|| self.find_version()).await?)
    }

    async fn find_version(&self) -> Result<String, ReadError> {
        let remembered = RememberedVersion::of(&self.program);
        if let Some(version) = remembered.as_ref().and_then(RememberedVersion::read) {
            return Ok(version);
        }

        let printed = self
            .run(self.command().args(["version", "--short"]), Pipes::default(), "tell its version")
            .await?;
        let version = String::from_utf8_lossy(&printed).into_owned();
        if let Some(remembered) = remembered {
            // Without the file, the next command only asks again.
            remembered.write(&version);
        }
        Ok(version)
    }

    /// Returns the program, unless it is the one on `PATH`.
    fn named_program(&self) -> Option<String> {
        if self.program == Path::new("helm") {
            None
        } else {
            Some(self.program.display().to_string())
        }
    }

    /// Returns the standard output. `purpose` follows "helm cannot" in an error.
    pub(super) async fn run(
        &self,
        helm: &mut Command,
        pipes: Pipes,
        purpose: &str,
    ) -> Result<Vec<u8>, ReadError> {
        let _permit = PROCESSES.acquire().await;
        program::output(helm, pipes).await.map_err(|failure| match failure {
            ProgramFailure::Missing => ReadError::NoHelm { program: self.named_program() },
            ProgramFailure::Said(said) => ReadError::Program {
                what: format!("helm cannot {purpose}"),
                said: switchyard_proto::with_presentable_urls(message::cause(&said)),
            },
        })
    }
}
