//! How an object relates to others, as far as its deletion and theirs depend on that.

use serde_json::Value;
use switchyard_proto::references::{self, Kind, Subject};

use super::kind::group;

/// An object that others refer to by name.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Name {
    pub(crate) kind: Kind,
    /// Empty if the kind is cluster-scoped.
    pub(crate) namespace: String,
    pub(crate) name: String,
}

/// The relations of a manifest or a live object.
#[derive(Clone, Debug, Default)]
pub(crate) struct Relations {
    pub(crate) uses: Vec<Name>,
    /// The users and groups that a binding gives rights to, by the names that authentication gives
    /// them.
    pub(crate) users: Vec<String>,
    pub(crate) groups: Vec<String>,
    /// Whether the object is a ClusterRole whose rules are collected from other ClusterRoles.
    pub(crate) is_aggregated: bool,
}

/// Start of the user name of a ServiceAccount. Its namespace and name follow, with a colon between
/// them.
pub(crate) const ACCOUNT: &str = "system:serviceaccount:";

impl Name {
    /// `namespace` is ignored if the kind is cluster-scoped.
    pub(crate) fn new(kind: Kind, namespace: &str, name: &str) -> Self {
        Self { kind, namespace: kind.namespace(namespace).to_owned(), name: name.to_owned() }
    }

    /// Returns the name of an object, if others can refer to objects of its kind.
    pub(crate) fn of(api_version: &str, kind: &str, namespace: &str, name: &str) -> Option<Self> {
        Some(Self::new(Kind::of(group(api_version), kind)?, namespace, name))
    }

    /// Reports whether a pod needs the object for as long as it runs, and not only in order to be
    /// created.
    pub(crate) fn is_needed_by_running_pods(&self) -> bool {
        matches!(
            self.kind,
            Kind::ServiceAccount | Kind::ConfigMap | Kind::Secret | Kind::PersistentVolumeClaim
        )
    }
}

impl Relations {
    pub(crate) fn of(api_version: &str, kind: &str, namespace: &str, object: &Value) -> Self {
        let group = group(api_version);
        let uses = references::of(group, kind, |key| object.get(key)).references;
        let mut relations = Self {
            uses: uses
                .iter()
                .map(|reference| Name::new(reference.kind, namespace, reference.name))
                .collect(),
            is_aggregated: Kind::of(group, kind) == Some(Kind::ClusterRole)
                && object["aggregationRule"].is_object(),
            ..Self::default()
        };

        if !references::is_binding(group, kind) {
            return relations;
        }

        let subjects = object.get("subjects");
        for subject in
            subjects.into_iter().flat_map(|subjects| references::subjects(subjects, namespace))
        {
            match subject {
                Subject::Account(namespace, name) => {
                    relations.users.push(format!("{ACCOUNT}{namespace}:{name}"))
                }
                Subject::User(name) => relations.users.push(name.to_owned()),
                Subject::Group(name) => relations.groups.push(name.to_owned()),
                _ => {}
            }
        }
        relations
    }

    /// Reports whether the metadata of an object of this kind show all of its relations.
    pub(crate) fn are_in_metadata(api_version: &str, kind: &str) -> bool {
        match Kind::of(group(api_version), kind) {
            Some(Kind::Secret) => true,
            Some(Kind::ClusterRole) => false,
            _ => !references::may_use(group(api_version), kind),
        }
    }
}

/// Reports whether pods can belong to an object of this kind: it is a workload, or its operator may
/// create some.
pub(crate) fn may_have_pods(api_version: &str, kind: &str) -> bool {
    references::is_workload(group(api_version), kind) || is_custom(api_version)
}

/// Reports whether the kinds of an API version are custom resources.
pub(crate) fn is_custom(api_version: &str) -> bool {
    references::is_custom(group(api_version))
}

/// Reports whether an object of this kind may be an operator, give one its rights, or lead to its
/// webhook.
pub(crate) fn may_serve_an_operator(api_version: &str, kind: &str) -> bool {
    let group = group(api_version);
    references::is_workload(group, kind)
        || references::is_binding(group, kind)
        || (group, kind) == ("", "Service")
}

/// Reports whether objects of this kind can be among the run's own rights.
pub(crate) fn may_give_rights(api_version: &str, kind: &str) -> bool {
    references::is_binding(group(api_version), kind)
        || (api_version, kind) == ("v1", "ServiceAccount")
}
