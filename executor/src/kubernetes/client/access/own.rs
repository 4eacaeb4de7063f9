//! The executor's own kubeconfig, which is read again when its files change.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use kube::config::Kubeconfig;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use switchyard_service::{cluster::kubeconfig, file};

use super::Error;

pub(super) struct ExecutorKubeconfig {
    path: PathBuf,
    /// Digest of the files when they were last read, and the last usable content.
    last: Mutex<([u8; 32], Arc<Kubeconfig>)>,
}

impl ExecutorKubeconfig {
    pub(super) fn read(path: &Path) -> Result<Self, Error> {
        let last = Mutex::new((digest(path), Arc::new(read_own(path)?)));
        Ok(Self { path: path.to_owned(), last })
    }

    /// Returns the content that was last read.
    pub(super) fn last(&self) -> Arc<Kubeconfig> {
        self.last.lock().1.clone()
    }

    /// Reads the files again if they have changed. With `only_users`, a change of contexts or
    /// clusters is ignored: a command must deploy to the cluster that it has shown.
    pub(super) fn refresh(&self, only_users: bool) {
        let mut last = self.last.lock();
        let now = digest(&self.path);
        if std::mem::replace(&mut last.0, now) == now {
            return;
        }

        match read_own(&self.path) {
            // A file that is rewritten in place is empty for a moment.
            Ok(new) if new.contexts.is_empty() => {
                tracing::warn!(
                    "the kubeconfig has no contexts now; its previous content stays in use"
                );
            }
            Ok(new) if only_users && serialize_targets(&new) != serialize_targets(&last.1) => {}
            Ok(new) => last.1 = Arc::new(new),
            Err(error) => {
                tracing::warn!(%error, "the kubeconfig has changed; its previous content stays in \
                                        use")
            }
        }
    }

    /// Logs what is odd about the kubeconfig without making a context unusable.
    pub(super) fn warn(&self) {
        let kubeconfig = self.last();
        if kubeconfig.contexts.is_empty() {
            tracing::warn!("the kubeconfig is empty or has no contexts");
        }
    }
}

/// Returns the contexts and clusters of a kubeconfig in a form that can be compared.
fn serialize_targets(kubeconfig: &Kubeconfig) -> Option<serde_json::Value> {
    serde_json::to_value((&kubeconfig.current_context, &kubeconfig.contexts, &kubeconfig.clusters))
        .ok()
}

fn digest(path: &Path) -> [u8; 32] {
    let files =
        if path.exists() { vec![path.to_owned()] } else { std::env::split_paths(path).collect() };
    // A pipe can be read only once.
    let contents =
        files.iter().filter(|path| path.is_file()).filter_map(|path| file::lossy_text(path).ok());
    contents
        .fold(Sha256::new(), |digest, text| digest.chain_update(text).chain_update([0]))
        .finalize()
        .into()
}

pub(super) fn read_own(path: &Path) -> Result<Kubeconfig, Error> {
    kubeconfig::read(path).map_err(|error| Error::Unreadable(error.to_string()))
}
