//! Decides which of the recorded deployments a project's command may touch. Pure.
//!
//! The labels of a record name its project, its environments, and the values from outside that its
//! name depends on.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use itertools::Itertools as _;
use switchyard_proto::{PROJECT_LABEL, v1};

use super::records::{NAME_LABEL, NamespacedName, Records, name_of};
use crate::labels::{DEPTH_LABEL, ENVIRONMENT_LABEL};

/// The further environments that have deployed it, with commas between them.
const SHARED_LABEL: &str = "switchyard.dev/project-shared-with";
/// [`Owner::values`], or [`ANY_VALUES`]. Records of 406ff50 lack it.
const VALUES_LABEL: &str = "switchyard.dev/project-values";

/// The values of a command whose names, namespaces and clusters all come from its files.
pub(crate) const NO_VALUES: &str = "none";
/// The values of a deployment that is the same whatever they are.
const ANY_VALUES: &str = "any";

/// A project in one environment.
#[derive(Clone, Copy)]
pub(crate) struct Owner<'a> {
    pub(crate) project: &'a str,
    pub(crate) environment: &'a str,
    /// The digest of the values from `--var` and the process's environment on which names,
    /// namespaces or clusters depend. Each set of values is an environment of its own.
    pub(crate) values: &'a str,
}

/// A deployment as another environment may declare it on one cluster.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Counterpart {
    pub(crate) environment: String,
    pub(crate) name: String,
    pub(crate) namespace: String,
    pub(crate) cluster: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Likeness {
    Same,
    /// It has other objects, or they cannot be read.
    Differs,
    /// The file does not have it there.
    Absent,
}

pub(crate) struct Ownership<'a> {
    pub(crate) owner: Owner<'a>,
    pub(crate) records: &'a Records,
    /// A counterpart that is missing here differs.
    pub(crate) likenesses: &'a HashMap<Counterpart, Likeness>,
}

/// Who has a deployment in place of the command's environment. The message follows "it belongs to".
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Holder {
    #[error("project {project} in environment {environment}")]
    Project { project: String, environment: String },
    #[error("environment {0}")]
    Environment(String),
    /// The same environment, with other values.
    #[error("this environment with other values of --var or of environment variables")]
    Values,
}

/// What an undeploy does on one cluster.
#[derive(PartialEq, Eq)]
pub(crate) enum Departure {
    Remove,
    /// Other environments have it too. The record gets these labels, which name only them.
    Leave(BTreeMap<String, String>),
    /// It stays as it is, since only others have it.
    Stay(Holder),
    Refuse(Holder),
}

/// A deployment of the project that its file no longer has on these clusters.
pub(crate) struct Removed {
    pub(crate) name: String,
    pub(crate) namespace: String,
    pub(crate) clusters: Vec<String>,
    pub(crate) depth: usize,
    /// Whether its record lacks the values, so that it may be of another set of them.
    pub(crate) may_be_anothers: bool,
}

impl Owner<'_> {
    /// Returns the labels of a run. `uses_values` says whether the deployment's name, namespace or
    /// objects depend on a variable that the names of the environment depend on.
    pub(crate) fn labels(
        self,
        deployment: &str,
        depth: usize,
        uses_values: bool,
        shared_with: &BTreeSet<String>,
    ) -> BTreeMap<String, String> {
        let mut labels = BTreeMap::from([
            (PROJECT_LABEL.into(), self.project.into()),
            (NAME_LABEL.into(), deployment.into()),
            (DEPTH_LABEL.into(), depth.to_string()),
            (VALUES_LABEL.into(), if uses_values { self.values } else { ANY_VALUES }.into()),
        ]);
        let others = shared_with.iter().map(String::as_str);
        set_environments(
            &mut labels,
            &Vec::from_iter([self.environment].into_iter().chain(others)),
        );
        labels
    }
}

fn set_environments(labels: &mut BTreeMap<String, String>, environments: &[&str]) {
    let Some((first, further)) = environments.split_first() else { return };
    labels.insert(ENVIRONMENT_LABEL.into(), (*first).into());
    labels.remove(SHARED_LABEL);
    if !further.is_empty() {
        labels.insert(SHARED_LABEL.into(), further.join(","));
    }
}

fn label<'r>(record: &'r v1::Deployment, key: &str) -> Option<&'r str> {
    record.labels.get(key).map(String::as_str)
}

fn environments_of(record: &v1::Deployment) -> impl Iterator<Item = &str> {
    let further =
        label(record, SHARED_LABEL).into_iter().flat_map(|names| names.split_terminator(','));
    label(record, ENVIRONMENT_LABEL).into_iter().chain(further)
}

fn counterpart(record: &v1::Deployment, environment: &str, cluster: &str) -> Counterpart {
    let place = NamespacedName { name: name_of(record), namespace: &record.default_namespace };
    place.counterpart(environment, cluster)
}

impl NamespacedName<'_> {
    fn counterpart(self, environment: &str, cluster: &str) -> Counterpart {
        Counterpart {
            environment: environment.to_owned(),
            name: self.name.to_owned(),
            namespace: self.namespace.to_owned(),
            cluster: cluster.to_owned(),
        }
    }
}

impl<'a> Ownership<'a> {
    /// Returns the counterparts whose likeness [`is_shared`](Self::is_shared) needs, for the
    /// `wanted` deployments and the deployments that the file no longer lists.
    pub(crate) fn questions_on_sharing<'p>(
        &self,
        clusters: &[String],
        environments: &[String],
        wanted: impl Fn(&str) -> Vec<NamespacedName<'p>>,
    ) -> BTreeSet<Counterpart> {
        let mut questions = BTreeSet::new();
        for cluster in clusters {
            for other in environments.iter().filter(|name| *name != self.owner.environment) {
                let of_file = wanted(cluster).into_iter();
                questions.extend(of_file.map(|place| place.counterpart(other, cluster)));
                questions
                    .extend(self.own(cluster).map(|record| counterpart(record, other, cluster)));
            }
        }
        questions
    }

    /// Reports whether another environment has a deployment on a cluster too, according to the file
    /// or to the record. An environment that cannot be read may have it.
    pub(crate) fn is_shared(&self, place: NamespacedName<'_>, cluster: &str) -> bool {
        let is_declared = self.likenesses.iter().any(|(other, likeness)| {
            *likeness != Likeness::Absent
                && *other == place.counterpart(&other.environment, cluster)
        });
        let is_recorded = match self.record(place, cluster) {
            Ok(None) => false,
            Ok(Some(record)) => {
                self.other_environments(record).next().is_some()
                    || self.is_of_other_values(record)
                    || (label(record, VALUES_LABEL) == Some(ANY_VALUES)
                        && self.owner.values != NO_VALUES)
            }
            Err(_) => true,
        };
        is_declared || is_recorded
    }

    /// Returns the counterparts whose likeness counts for a command with the deployments `wanted`.
    pub(crate) fn open_questions<'p>(
        &self,
        clusters: &[String],
        wanted: impl Fn(&str) -> Vec<NamespacedName<'p>>,
    ) -> BTreeSet<Counterpart> {
        let mut questions = BTreeSet::new();
        for cluster in clusters {
            let wanted = wanted(cluster);
            for record in self.of_project(cluster) {
                let mut others = self.other_environments(record).peekable();
                if others.peek().is_some()
                    && (self.has(record) || wanted.iter().any(|place| place.is_that_of(record)))
                {
                    questions.extend(others.map(|other| counterpart(record, other, cluster)));
                }
            }
        }
        questions
    }

    /// Returns the other environments that share a deployment on a cluster, if it may be deployed
    /// there.
    pub(crate) fn to_deploy(
        &self,
        place: NamespacedName<'_>,
        cluster: &str,
        uses_values: bool,
    ) -> Result<Vec<String>, Holder> {
        let Some(record) = self.record(place, cluster)? else { return Ok(Vec::new()) };

        let mut shared_with = Vec::new();
        for other in self.other_environments(record) {
            match self.likeness(record, other, cluster) {
                Likeness::Same => shared_with.push(other.to_owned()),
                Likeness::Absent if self.has(record) => {}
                Likeness::Absent | Likeness::Differs => {
                    return Err(Holder::Environment(other.to_owned()));
                }
            }
        }

        let is_anothers = match label(record, VALUES_LABEL) {
            Some(ANY_VALUES) => self.has_other_values(cluster),
            Some(values) => values != self.owner.values,
            None => false,
        };
        if uses_values && is_anothers && self.has(record) {
            Err(Holder::Values)
        } else {
            Ok(shared_with)
        }
    }

    pub(crate) fn to_undeploy(&self, place: NamespacedName<'_>, cluster: &str) -> Departure {
        match self.record(place, cluster) {
            Ok(Some(record)) => self.departure(record, cluster),
            Ok(None) => Departure::Remove,
            Err(holder) => Departure::Refuse(holder),
        }
    }

    /// Returns who has the deployment at a place, unless this environment has it too.
    pub(crate) fn holder(&self, place: NamespacedName<'_>, cluster: &str) -> Option<Holder> {
        match self.record(place, cluster) {
            Ok(record) => self.holder_in_project(record?),
            Err(holder) => Some(holder),
        }
    }

    /// Returns the records of this environment on a cluster.
    pub(crate) fn own(&self, cluster: &str) -> impl Iterator<Item = &'a v1::Deployment> {
        self.of_project(cluster).filter(|record| self.holder_in_project(record).is_none())
    }

    /// Returns the deployments that have left the file, those without needs first. `wanted` returns
    /// the deployments that the file has for a cluster.
    pub(crate) fn removed<'p>(
        &self,
        clusters: &[String],
        wanted: impl Fn(&str) -> Vec<NamespacedName<'p>>,
    ) -> Vec<Removed> {
        let mut removed = BTreeMap::new();
        for cluster in clusters {
            let wanted = wanted(cluster);
            // `--labels` can give any run these labels, but no project has an instance.
            // A run has the same labels on all its clusters, so an environment that shares a
            // deployment on one is also named on the others. Only the last to deploy it prunes it.
            let unwanted = self.own(cluster).filter(|record| {
                record.instance.is_empty()
                    && label(record, ENVIRONMENT_LABEL) == Some(self.owner.environment)
                    && !wanted.iter().any(|place| place.is_that_of(record))
                    && self.departure(record, cluster) == Departure::Remove
            });

            for record in unwanted {
                let name = name_of(record).to_owned();
                let namespace = record.default_namespace.clone();
                let entry = removed.entry((name.clone(), namespace.clone())).or_insert(Removed {
                    name,
                    namespace,
                    clusters: Vec::new(),
                    depth: 0,
                    may_be_anothers: false,
                });

                let depth = label(record, DEPTH_LABEL).and_then(|depth| depth.parse().ok());
                entry.depth = entry.depth.max(depth.unwrap_or_default());
                entry.clusters.push(cluster.clone());
                entry.may_be_anothers |=
                    self.owner.values != NO_VALUES && label(record, VALUES_LABEL).is_none();
            }
        }

        removed.into_values().sorted_by_key(|deployment| deployment.depth).collect()
    }

    fn departure(&self, record: &v1::Deployment, cluster: &str) -> Departure {
        let remaining: Vec<_> = self
            .other_environments(record)
            .filter(|other| self.likeness(record, other, cluster) != Likeness::Absent)
            .collect();

        match self.holder_in_project(record) {
            Some(Holder::Environment(other))
                if self.likeness(record, &other, cluster) == Likeness::Same =>
            {
                Departure::Stay(Holder::Environment(other))
            }
            Some(holder) => Departure::Refuse(holder),
            None if label(record, VALUES_LABEL) == Some(ANY_VALUES)
                && self.has_other_values(cluster) =>
            {
                Departure::Stay(Holder::Values)
            }
            None if remaining.is_empty() => Departure::Remove,
            None => {
                let mut labels: BTreeMap<_, _> = record.labels.clone().into_iter().collect();
                labels.retain(|key, _| key.starts_with(PROJECT_LABEL));
                set_environments(&mut labels, &remaining);
                // A record keeps a label of its project that a run lacks.
                labels.entry(SHARED_LABEL.into()).or_default();
                Departure::Leave(labels)
            }
        }
    }

    /// Returns the record at a place if it is of this project, and `None` if it is of no project.
    fn record(
        &self,
        place: NamespacedName<'_>,
        cluster: &str,
    ) -> Result<Option<&'a v1::Deployment>, Holder> {
        let Some(record) = self.records.find(place, cluster) else { return Ok(None) };
        match label(record, PROJECT_LABEL).zip(label(record, ENVIRONMENT_LABEL)) {
            None => Ok(None),
            Some((project, _)) if project == self.owner.project => Ok(Some(record)),
            Some((project, environment)) => {
                Err(Holder::Project { project: project.into(), environment: environment.into() })
            }
        }
    }

    fn holder_in_project(&self, record: &v1::Deployment) -> Option<Holder> {
        if !self.has(record) {
            let environment = label(record, ENVIRONMENT_LABEL).unwrap_or_default();
            Some(Holder::Environment(environment.to_owned()))
        } else if self.is_of_other_values(record) {
            Some(Holder::Values)
        } else {
            None
        }
    }

    fn of_project(&self, cluster: &str) -> impl Iterator<Item = &'a v1::Deployment> + use<'a> {
        let project = self.owner.project;
        // An undeploy leaves a record of the objects that it has to keep.
        self.records.on(cluster).iter().filter(move |record| {
            label(record, PROJECT_LABEL) == Some(project)
                && record.state() != v1::DeploymentState::Undeployed
        })
    }

    fn has(&self, record: &v1::Deployment) -> bool {
        environments_of(record).any(|environment| environment == self.owner.environment)
    }

    fn other_environments<'r>(&self, record: &'r v1::Deployment) -> impl Iterator<Item = &'r str> {
        environments_of(record).filter(|environment| *environment != self.owner.environment)
    }

    fn is_of_other_values(&self, record: &v1::Deployment) -> bool {
        label(record, VALUES_LABEL)
            .is_some_and(|values| values != ANY_VALUES && values != self.owner.values)
    }

    /// Reports whether the environment is also deployed on a cluster with other values.
    fn has_other_values(&self, cluster: &str) -> bool {
        self.of_project(cluster).any(|record| self.has(record) && self.is_of_other_values(record))
    }

    fn likeness(&self, record: &v1::Deployment, environment: &str, cluster: &str) -> Likeness {
        let counterpart = counterpart(record, environment, cluster);
        self.likenesses.get(&counterpart).copied().unwrap_or(Likeness::Differs)
    }
}
