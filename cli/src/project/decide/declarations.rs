//! All objects that a project's file declares, in any of its environments. Pure.

use std::{collections::HashMap, fmt};

use switchyard_proto::references;

/// An object on a cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ClusterObject {
    pub(crate) cluster: String,
    pub(crate) api_version: String,
    pub(crate) kind: String,
    /// A plan has one for every custom resource, even if its kind turns out to be cluster-scoped.
    pub(crate) namespace: String,
    pub(crate) name: String,
}

/// A deployment of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Declarer {
    pub(crate) name: String,
    /// `None` for the environment of the command.
    pub(crate) environment: Option<String>,
    /// Its position, if the command deploys or undeploys it.
    pub(crate) member: Option<usize>,
}

/// A deployment that has no plan, so that its objects are not known.
pub(crate) struct Unplanned {
    pub(crate) declarer: Declarer,
    pub(crate) namespace: String,
    pub(crate) clusters: Vec<String>,
}

#[derive(Default)]
pub(crate) struct Declarations {
    declarers: Vec<Declarer>,
    /// By cluster, group, kind and name: each namespace, with a position in `declarers`.
    objects: HashMap<[String; 4], Vec<(String, usize)>>,
    pub(crate) unplanned: Vec<Unplanned>,
}

impl ClusterObject {
    /// Reports whether this is the Namespace of another object, or may be its CRD.
    pub(crate) fn contains(&self, other: &Self) -> bool {
        let has_it = match self.kind.as_str() {
            "Namespace" => self.name == other.namespace,
            "CustomResourceDefinition" => self
                .name
                .split_once('.')
                .is_some_and(|(_, group)| group == references::group(&other.api_version)),
            _ => false,
        };
        has_it && self.cluster == other.cluster
    }

    pub(crate) fn is_container(&self) -> bool {
        matches!(self.kind.as_str(), "Namespace" | "CustomResourceDefinition")
    }

    fn key(&self) -> [String; 4] {
        [&self.cluster, references::group(&self.api_version), &self.kind, &self.name]
            .map(str::to_owned)
    }
}

impl fmt::Display for ClusterObject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cluster, kind, namespace, name, .. } = self;
        if namespace.is_empty() {
            write!(f, "{kind} {name} on {cluster}")
        } else {
            write!(f, "{kind} {namespace}/{name} on {cluster}")
        }
    }
}

impl fmt::Display for Declarer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.environment {
            Some(environment) => write!(f, "deployment {} of environment {environment}", self.name),
            None => write!(f, "deployment {}", self.name),
        }
    }
}

impl Declarations {
    pub(crate) fn add(
        &mut self,
        declarer: Declarer,
        objects: impl IntoIterator<Item = ClusterObject>,
    ) {
        let position = self.declarers.len();
        self.declarers.push(declarer);
        for object in objects {
            self.objects.entry(object.key()).or_default().push((object.namespace, position));
        }
    }

    /// Returns the deployments that declare an object which a cluster has.
    pub(crate) fn of<'d>(&'d self, live: &'d ClusterObject) -> impl Iterator<Item = &'d Declarer> {
        self.objects
            .get(&live.key())
            .into_iter()
            .flatten()
            .filter(|(namespace, _)| live.namespace.is_empty() || *namespace == live.namespace)
            .map(|&(_, position)| &self.declarers[position])
    }
}
