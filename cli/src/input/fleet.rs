//! Finds the contexts of a fleet, and the values that it has for a chart.

use std::{
    collections::HashMap,
    fs,
    io::Read as _,
    path::{Path, PathBuf},
};

use switchyard_planner::{
    budget::Budget,
    fleet::{self, Invalid},
};
use switchyard_proto::{
    MAX_FLEET_NAME,
    v1::{self, fleet_input::Source},
};
use switchyard_service::digest::{self, Digest};

use super::{
    error::{InputProblems, ReadError},
    files,
    home::IN_CLUSTER,
};

/// Clusters, and the files with the values that their overrides give a chart.
pub(crate) struct ClusterValueFiles {
    pub(crate) clusters: Vec<String>,
    pub(crate) files: Vec<PathBuf>,
}

pub(crate) struct Fleet {
    fleet: fleet::Fleet,
    file: v1::File,
    path: PathBuf,
    /// Whether the fleet may have `values`. It may if the command passes them to its chart, or has
    /// no files to which they could apply.
    pub(crate) takes_values: bool,
}

impl Fleet {
    /// Parses the fleet in `file`. `path` is the file in which the user has written that content.
    pub(crate) fn of(file: v1::File, path: &Path) -> Result<Self, ReadError> {
        let budget = Budget::of_document(file.content.len());
        let fleet = fleet::Fleet::read(&file.name, &file.content, &budget)
            .map_err(|invalid| problems_in(&file, invalid))?;
        Ok(Self { fleet, file, path: path.to_owned(), takes_values: true })
    }

    pub(crate) fn label(&self, cluster: &str, key: &str) -> Option<&str> {
        self.fleet.label(cluster, key)
    }

    pub(crate) fn selects(&self, selector: &str, cluster: &str) -> bool {
        self.fleet.selects(selector, cluster)
    }

    pub(crate) fn warnings(&self) -> Vec<v1::Problem> {
        self.fleet.doubts()
    }

    pub(crate) fn has_member(&self, cluster: &str) -> bool {
        self.fleet.groups(&[cluster.to_owned()], true).is_ok()
    }

    /// Fails if one of these clusters is not in the fleet.
    pub(crate) fn check_members(&self, clusters: &[String]) -> Result<(), ReadError> {
        self.fleet
            .groups(clusters, true)
            .map(drop)
            .map_err(|invalid| problems_in(&self.file, invalid))
    }

    /// Returns the names that stand for the clusters when no kubeconfig is read.
    pub(crate) fn names(&self) -> Vec<String> {
        self.fleet.names()
    }

    /// Returns the members of the fleet among `contexts`.
    pub(crate) fn members(&self, mut contexts: Vec<String>) -> Result<Vec<String>, ReadError> {
        // An executor with contexts does not list its own cluster, so that no pattern deploys to it
        // by accident.
        let in_cluster = IN_CLUSTER.to_owned();
        if self.fleet.names().contains(&in_cluster) && !contexts.contains(&in_cluster) {
            contexts.push(in_cluster);
        }
        self.fleet.members(&contexts).map_err(|invalid| problems_in(&self.file, invalid))
    }

    /// Returns the name of the fleet's file. The folder is left out, so that the name is the same
    /// in every CI job and a repeated `deploy` still joins its rollout.
    pub(crate) fn name(&self) -> Option<String> {
        let name = self.path.file_name()?.to_string_lossy();
        Some(name[..name.floor_char_boundary(MAX_FLEET_NAME)].to_owned())
    }

    pub(crate) fn has_stages(&self) -> bool {
        self.strategy(&[]).is_some()
    }

    /// Returns `None` if the fleet has no stages.
    pub(crate) fn strategy(&self, clusters: &[String]) -> Option<v1::Strategy> {
        self.fleet.strategy(clusters)
    }

    pub(crate) fn input(&self) -> v1::FleetInput {
        v1::FleetInput {
            source: Some(Source::File(self.file.clone())),
            values_applied: self.takes_values,
        }
    }

    /// Groups clusters by their values. Fails if one of them is not in the fleet.
    pub(crate) fn values(&self, clusters: &[String]) -> Result<Vec<ClusterValueFiles>, ReadError> {
        let mut groups_by_values = Vec::<ClusterValueFiles>::new();
        let mut positions = HashMap::new();
        for clusters in self
            .fleet
            .groups(clusters, self.takes_values)
            .map_err(|invalid| problems_in(&self.file, invalid))?
        {
            let files = self
                .fleet
                .values(&clusters[0], |name| self.readable_path(name))
                .map_err(|invalid| problems_in(&self.file, invalid))?;
            match *positions.entry(files.clone()).or_insert(groups_by_values.len()) {
                position if position < groups_by_values.len() => {
                    groups_by_values[position].clusters.extend(clusters)
                }
                _ => groups_by_values.push(ClusterValueFiles { clusters, files }),
            }
        }

        Ok(groups_by_values)
    }

    /// Returns the path of a file with values, or why the file cannot be read.
    fn readable_path(&self, name: &str) -> Result<PathBuf, ReadError> {
        let path = self.path_of(name);
        let read = fs::File::open(&path).and_then(|mut file| file.read(&mut [0]));
        match read {
            Ok(_) => Ok(path),
            Err(source) => Err(ReadError::Unreadable { path, source }),
        }
    }

    /// Returns the digest of the file and of the values that it names. A missing file is reported
    /// if a cluster needs it.
    pub(crate) fn digest(&self) -> Digest {
        let values = self
            .fleet
            .all_values()
            .map(|name| files::content(&self.path_of(name)).unwrap_or_default());
        digest::of([self.file.content.to_vec()].into_iter().chain(values))
    }

    /// Returns the path of a file with values. The leading `./` keeps helm from taking the name for
    /// a URL or for its standard input.
    fn path_of(&self, name: &str) -> PathBuf {
        Path::new(".").join(&self.path).with_file_name(name)
    }
}

fn problems_in(file: &v1::File, invalid: Invalid) -> ReadError {
    ReadError::Problems(InputProblems {
        problems: invalid.into_problems(),
        files: vec![file.clone()],
    })
}
