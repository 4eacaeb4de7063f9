//! A digest of all that decides what helm renders, for a chart whose renderings cannot differ
//! otherwise.

use std::path::{Path, PathBuf};

use switchyard_proto::v1::ChartFacts;
use switchyard_service::digest::{self, Digest};

use super::{
    dependence::{ChartUses, Dependence},
    snapshot::{FileChoice, Snapshot},
};

/// The files of a chart as they were before it was rendered.
pub(super) struct Examined {
    /// Where the files were read; `None` if they are in memory, and so cannot change.
    origin: Option<(PathBuf, FileChoice)>,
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
        let snapshot = Snapshot::read(path, choice).ok()?;
        Some(Self { origin: Some((path.to_owned(), choice)), ..Self::of(&snapshot) })
    }

    pub(super) fn of(snapshot: &Snapshot) -> Self {
        Self { origin: None, uses: ChartUses::of(snapshot), digest: snapshot.digest() }
    }

    /// Reads the files again, and reports whether they are still the same.
    pub(super) fn is_current(&self) -> bool {
        self.origin.as_ref().is_none_or(|(path, choice)| {
            Snapshot::read(path, *choice).is_ok_and(|now| now.digest() == self.digest)
        })
    }
}

/// Returns the digest of what a chart can see of a cluster. Returns `None` if that is not known.
pub(super) fn of_cluster(facts: &ChartFacts, dependence: Dependence) -> Option<Digest> {
    if !dependence.on_version && !dependence.on_apis {
        return Some(Digest::default());
    }

    let mut parts = Vec::new();
    if dependence.on_version {
        parts.push(&facts.kube_version.as_ref()?.git_version);
    }
    if dependence.on_apis {
        if !facts.warnings.is_empty() {
            return None;
        }
        parts.extend(&facts.api_versions);
    }
    Some(digest::of(parts))
}
