//! A digest of all that decides what helm renders, for a chart whose renderings cannot differ
//! otherwise.

use std::path::{Path, PathBuf};

use switchyard_proto::v1::GetClusterResponse;

use super::{
    dependence::{ChartUses, Dependence},
    snapshot::{FileChoice, Snapshot},
};
use crate::digest::{self, Digest};

/// The files of a chart as they were before it was rendered.
pub(super) struct Examined {
    path: PathBuf,
    choice: FileChoice,
    pub(super) uses: ChartUses,
    pub(super) digest: Digest,
}

impl Examined {
    pub(super) fn read(path: &Path) -> Option<Self> {
        let own = Self::read_choice(path, FileChoice::Own)?;
        if path.is_dir() && own.uses.needs_all_files() {
            Self::read_choice(path, FileChoice::All)
        } else {
            Some(own)
        }
    }

    fn read_choice(path: &Path, choice: FileChoice) -> Option<Self> {
        let snapshot = Snapshot::read(path, choice)?;
        let uses = ChartUses::of(&snapshot);
        Some(Self { path: path.to_owned(), choice, uses, digest: snapshot.digest() })
    }

    /// Reads the files again, and reports whether they are still the same.
    pub(super) fn is_current(&self) -> bool {
        Snapshot::read(&self.path, self.choice).is_some_and(|now| now.digest() == self.digest)
    }
}

/// Returns the digest of what a chart can see of a cluster. Returns `None` if that is not known.
pub(crate) fn of_cluster(cluster: &GetClusterResponse, dependence: Dependence) -> Option<Digest> {
    let mut parts = Vec::new();
    if dependence.on_version {
        parts.push(&cluster.cluster.as_ref()?.version);
    }

    if dependence.on_apis {
        if !cluster.warnings.is_empty() {
            return None;
        }
        parts.extend(&cluster.api_versions);
    }
    Some(digest::of(parts))
}
