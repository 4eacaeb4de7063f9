//! The part of the order of deletions that no reference shows. An undeploy, a prune and a rollback
//! all follow it.

use std::collections::HashSet;

use switchyard_proto::references::{self, Kind};

use super::{
    kind::{self, group},
    relations::{ACCOUNT, Relations, is_custom},
};

/// On each cluster, the deletions of one phase end before those of the next begin. Declared order
/// takes precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DeletionPhase {
    /// Webhook configurations and policy bindings. Without their backend or parameters, they can
    /// refuse every other deletion.
    Admission,
    /// Custom resources. One of the workloads may be the operator that clears their finalizers, or
    /// the server of their API.
    Custom,
    /// Workloads, bindings and the rest. Aggregated ClusterRoles are here, since Kubernetes applies
    /// such a role again when one of its parts is deleted.
    Main,
    /// What pods and bindings refer to.
    Used,
    /// What claims refer to.
    Storage,
    /// Namespaces and CRDs.
    Containers,
    /// The objects that give the run its rights. The run can delete nothing once the first of them
    /// is gone, so they are all deleted at once.
    OwnRights,
    /// Namespaces that hold some of the run's own rights.
    OwnNamespace,
}

/// An object that is to be deleted.
#[derive(Clone, Copy)]
pub(crate) struct RemovalTarget<'a> {
    pub(crate) api_version: &'a str,
    pub(crate) kind: &'a str,
    /// Ignored if the kind is cluster-scoped.
    pub(crate) namespace: &'a str,
    pub(crate) name: &'a str,
}

/// Who the run is to an API server.
#[derive(Default, PartialEq, Eq, serde::Deserialize)]
#[serde(default)]
pub(crate) struct KubernetesUser {
    pub(crate) username: String,
    groups: Vec<String>,
}

/// The objects that give the run its rights: its ServiceAccount, its bindings and their roles.
#[derive(Default)]
pub(crate) struct OwnRights {
    /// By kind, namespace and name.
    objects: HashSet<[String; 3]>,
    namespaces: HashSet<String>,
}

impl DeletionPhase {
    pub(crate) fn of(
        object: RemovalTarget<'_>,
        relations: &Relations,
        own_rights: &OwnRights,
    ) -> Self {
        let RemovalTarget { api_version, kind, name, .. } = object;
        match Kind::of(group(api_version), kind) {
            _ if own_rights.include(object) => Self::OwnRights,
            _ if kind::is_namespace(api_version, kind) && own_rights.namespaces.contains(name) => {
                Self::OwnNamespace
            }
            _ if kind::has_contents(api_version, kind) => Self::Containers,
            _ if kind::is_admission(api_version, kind) => Self::Admission,
            _ if is_custom(api_version) => Self::Custom,
            Some(Kind::PersistentVolume | Kind::StorageClass) => Self::Storage,
            Some(_) if !relations.is_aggregated => Self::Used,
            _ => Self::Main,
        }
    }
}

impl OwnRights {
    /// Adds the objects that give rights to `user`, and ignores the others.
    pub(crate) fn add<'a>(
        &mut self,
        user: &KubernetesUser,
        objects: impl Iterator<Item = (RemovalTarget<'a>, &'a Relations)>,
    ) {
        let account =
            user.username.strip_prefix(ACCOUNT).and_then(|account| account.split_once(':'));
        // Members of this group need no binding.
        let is_bound = !user.groups.iter().any(|group| group == "system:masters");

        for (
            RemovalTarget { api_version, kind, namespace, name },
            Relations { uses, users, groups, .. },
        ) in objects
        {
            let is_account = (api_version, kind) == ("v1", "ServiceAccount")
                && account == Some((namespace, name));
            let binds = users.contains(&user.username)
                || groups.iter().any(|group| user.groups.contains(group));
            if is_account || (is_bound && binds) {
                self.insert(kind, namespace, name);
                if !is_account {
                    for role in uses {
                        self.insert(role.kind.name(), namespace, &role.name);
                    }
                }
            }
        }
    }

    fn insert(&mut self, kind: &str, namespace: &str, name: &str) {
        let key = key(kind, namespace, name);
        self.namespaces.insert(key[1].clone());
        self.objects.insert(key);
    }

    pub(crate) fn include(
        &self,
        RemovalTarget { api_version, kind, namespace, name }: RemovalTarget<'_>,
    ) -> bool {
        !self.objects.is_empty()
            && ["", references::RBAC].contains(&group(api_version))
            && self.objects.contains(&key(kind, namespace, name))
    }
}

fn key(kind: &str, namespace: &str, name: &str) -> [String; 3] {
    [kind, if kind.starts_with("Cluster") { "" } else { namespace }, name].map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const RBAC: &str = "rbac.authorization.k8s.io/v1";

    fn phases(user: &KubernetesUser, objects: &[(&str, &str, &str, Value)]) -> Vec<DeletionPhase> {
        let objects = objects.iter().map(|(api_version, kind, name, body)| {
            (
                RemovalTarget { api_version, kind, namespace: "shop", name },
                Relations::of(api_version, kind, "shop", body),
            )
        });
        let objects = objects.collect::<Vec<_>>();
        let mut own = OwnRights::default();
        own.add(user, objects.iter().map(|(object, relations)| (*object, relations)));
        objects
            .iter()
            .map(|(object, relations)| DeletionPhase::of(*object, relations, &own))
            .collect()
    }

    #[test]
    fn only_the_rights_of_the_run_itself_go_last() {
        let binding = |role, subject| {
            json!({
                "roleRef": {"kind": "ClusterRole", "name": role},
                "subjects": [subject],
            })
        };
        let objects = [
            ("v1", "ServiceAccount", "ci", json!({})),
            (
                RBAC,
                "RoleBinding",
                "ci",
                binding("deploy", json!({"kind": "ServiceAccount", "name": "ci"})),
            ),
            (
                RBAC,
                "ClusterRoleBinding",
                "team",
                binding("view", json!({"kind": "Group", "name": "team"})),
            ),
            (RBAC, "ClusterRole", "deploy", json!({})),
            (RBAC, "ClusterRole", "view", json!({"aggregationRule": {}})),
            ("v1", "Namespace", "shop", json!({})),
            ("iam.example.com/v1", "ClusterRole", "deploy", json!({})),
        ];
        let user = |name: &str, groups: &[&str]| KubernetesUser {
            username: name.into(),
            groups: groups.iter().map(|group| group.to_string()).collect(),
        };
        use DeletionPhase::{Containers, Custom, Main, OwnNamespace, OwnRights as Own, Used};
        assert_eq!(
            phases(&user("system:serviceaccount:shop:ci", &[]), &objects),
            [Own, Own, Main, Own, Main, OwnNamespace, Custom]
        );
        assert_eq!(
            phases(&user("ada", &["team"]), &objects),
            [Used, Main, Own, Used, Own, Containers, Custom]
        );
        assert_eq!(
            phases(&user("ada", &["team", "system:masters"]), &objects),
            [Used, Main, Main, Used, Main, Containers, Custom]
        );
    }
}
