//! Finds the objects that a Kubernetes object uses. The planner orders steps by these references,
//! and the executor decides by them what is withheld, deleted and rolled back. Manifests and live
//! objects are read alike. Pure, and linear in the size of the object.
//!
//! An object also uses its Namespace, its CRD and its owners. These follow from its identity and
//! metadata, and are not listed here.

use serde_json::Value;

/// A JSON value, in the type in which the caller holds objects, such as [`Value`].
pub trait Tree {
    /// Returns a member of a map.
    fn member(&self, key: &str) -> Option<&Self>;
    /// Returns the items of a list, or the members of a map.
    fn children(&self) -> impl Iterator<Item = &Self>;
    /// Reports whether it is a list.
    fn is_list(&self) -> bool;
    /// Returns the string, if it is one.
    fn text(&self) -> Option<&str>;
    /// Reports whether it is `true`.
    fn is_true(&self) -> bool;
}

/// A kind whose objects are referred to by name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[allow(missing_docs, reason = "each is named like its kind")]
pub enum Kind {
    ServiceAccount,
    ConfigMap,
    Secret,
    PersistentVolumeClaim,
    PersistentVolume,
    StorageClass,
    PriorityClass,
    RuntimeClass,
    Role,
    ClusterRole,
}

/// An object that another one uses. If its kind is namespaced, it is in the namespace of its user.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reference<'a> {
    /// Its kind.
    pub kind: Kind,
    /// Its name.
    pub name: &'a str,
    /// Whether pods start without it.
    pub is_optional: bool,
}

/// All that an object uses.
#[derive(Default)]
pub struct Uses<'a> {
    /// Sorted, with one entry for each object.
    pub references: Vec<Reference<'a>>,
    /// Whether it is a Pod, or has a pod template.
    pub has_pods: bool,
}

/// Who a binding gives rights to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject<'a> {
    /// A ServiceAccount, by namespace and name.
    Account(&'a str, &'a str),
    /// A user.
    User(&'a str),
    /// A group.
    Group(&'a str),
}

/// The API group of roles and bindings.
pub const RBAC: &str = "rbac.authorization.k8s.io";

/// Each kind with its group and name, and whether it is namespaced.
const KINDS: [(Kind, &str, &str, bool); 10] = [
    (Kind::ServiceAccount, "", "ServiceAccount", true),
    (Kind::ConfigMap, "", "ConfigMap", true),
    (Kind::Secret, "", "Secret", true),
    (Kind::PersistentVolumeClaim, "", "PersistentVolumeClaim", true),
    (Kind::PersistentVolume, "", "PersistentVolume", false),
    (Kind::StorageClass, "storage.k8s.io", "StorageClass", false),
    (Kind::PriorityClass, "scheduling.k8s.io", "PriorityClass", false),
    (Kind::RuntimeClass, "node.k8s.io", "RuntimeClass", false),
    (Kind::Role, RBAC, "Role", true),
    (Kind::ClusterRole, RBAC, "ClusterRole", false),
];

// In the paths below, spaces separate the keys, and `*` stands for every item or member.

/// Where the kinds of Kubernetes have the spec of their pods.
const POD_SPECS: [(&str, &str, &str); 9] = [
    ("", "Pod", "spec"),
    ("", "PodTemplate", "template spec"),
    ("", "ReplicationController", "spec template spec"),
    ("apps", "DaemonSet", "spec template spec"),
    ("apps", "Deployment", "spec template spec"),
    ("apps", "ReplicaSet", "spec template spec"),
    ("apps", "StatefulSet", "spec template spec"),
    ("batch", "Job", "spec template spec"),
    ("batch", "CronJob", "spec jobTemplate spec template spec"),
];

/// Names in the spec of a pod, besides that of its account.
const IN_POD: [(&str, Kind); 10] = [
    ("priorityClassName", Kind::PriorityClass),
    ("runtimeClassName", Kind::RuntimeClass),
    ("imagePullSecrets * name", Kind::Secret),
    ("volumes * configMap name", Kind::ConfigMap),
    ("volumes * projected sources * configMap name", Kind::ConfigMap),
    ("volumes * projected sources * secret name", Kind::Secret),
    ("volumes * csi nodePublishSecretRef name", Kind::Secret),
    // Secret volumes, and the credentials of a dozen other types of volume.
    ("volumes * * secretName", Kind::Secret),
    ("volumes * * secretRef name", Kind::Secret),
    ("volumes * ephemeral volumeClaimTemplate spec storageClassName", Kind::StorageClass),
];
/// The name of a claim in a volume. Custom resources have volumes outside of pod templates too.
const CLAIM: &str = "persistentVolumeClaim claimName";

const CONTAINERS: [&str; 3] = ["containers", "initContainers", "ephemeralContainers"];
const IN_CONTAINER: [(&str, Kind); 4] = [
    ("env * valueFrom configMapKeyRef name", Kind::ConfigMap),
    ("env * valueFrom secretKeyRef name", Kind::Secret),
    ("envFrom * configMapRef name", Kind::ConfigMap),
    ("envFrom * secretRef name", Kind::Secret),
];

/// The annotation in which a token Secret names its ServiceAccount.
pub const TOKEN_ACCOUNT: &str = "kubernetes.io/service-account.name";

/// Names in other places, by group and kind of the object.
const IN_OBJECT: [(&str, &str, &str, Kind); 5] = [
    (
        "apps",
        "StatefulSet",
        "spec volumeClaimTemplates * spec storageClassName",
        Kind::StorageClass,
    ),
    ("", "PersistentVolumeClaim", "spec volumeName", Kind::PersistentVolume),
    ("", "PersistentVolumeClaim", "spec storageClassName", Kind::StorageClass),
    ("", "Secret", "metadata annotations kubernetes.io/service-account.name", Kind::ServiceAccount),
    ("", "ServiceAccount", "imagePullSecrets * name", Kind::Secret),
];

/// API groups of Kubernetes itself that have a dot in their names.
const BUILT_IN: [&str; 18] = [
    "admissionregistration.k8s.io",
    "apiextensions.k8s.io",
    "apiregistration.k8s.io",
    "authentication.k8s.io",
    "authorization.k8s.io",
    "certificates.k8s.io",
    "coordination.k8s.io",
    "discovery.k8s.io",
    "events.k8s.io",
    "flowcontrol.apiserver.k8s.io",
    "internal.apiserver.k8s.io",
    "networking.k8s.io",
    "node.k8s.io",
    RBAC,
    "resource.k8s.io",
    "scheduling.k8s.io",
    "storage.k8s.io",
    "storagemigration.k8s.io",
];

impl Kind {
    /// Returns the kind with this group and name, if its objects are referred to.
    pub fn of(group: &str, kind: &str) -> Option<Self> {
        KINDS.iter().find(|row| (row.2, row.1) == (kind, group)).map(|row| row.0)
    }

    /// Returns the kind with this [name](Self::name).
    pub fn named(kind: &str) -> Option<Self> {
        KINDS.iter().find(|row| row.2 == kind).map(|row| row.0)
    }

    /// Returns its name, such as `ConfigMap`.
    pub fn name(self) -> &'static str {
        KINDS[self as usize].2
    }

    /// Returns the namespace of an object of this kind: the namespace of the object that uses it,
    /// or an empty text if the kind is cluster-scoped.
    pub fn namespace(self, of_user: &str) -> &str {
        if KINDS[self as usize].3 { of_user } else { "" }
    }
}

/// Returns the group of an `apiVersion`, which is empty for the core group.
pub fn group(api_version: &str) -> &str {
    api_version.split_once('/').map_or("", |(group, _)| group)
}

/// Reports whether the kinds of an API group are not those of Kubernetes itself.
pub fn is_custom(group: &str) -> bool {
    group.contains('.') && !BUILT_IN.contains(&group)
}

/// Reports whether this is one of Kubernetes' own kinds that is a Pod or has a pod template.
pub fn is_workload(group: &str, kind: &str) -> bool {
    POD_SPECS.iter().any(|row| (row.1, row.0) == (kind, group))
}

/// Reports whether the kind is RoleBinding or ClusterRoleBinding.
pub fn is_binding(group: &str, kind: &str) -> bool {
    group == RBAC && kind.ends_with("RoleBinding")
}

/// Reports whether objects of a kind can use others, so that it is worth reading them.
pub fn may_use(group: &str, kind: &str) -> bool {
    is_workload(group, kind)
        || is_binding(group, kind)
        || is_custom(group)
        || IN_OBJECT.iter().any(|row| (row.1, row.0) == (kind, group))
}

/// Returns what an object uses. `top` returns a member of the object, such as `spec`.
pub fn of<'a, T: Tree + 'a>(
    group: &str,
    kind: &str,
    top: impl Fn(&str) -> Option<&'a T>,
) -> Uses<'a> {
    let mut uses = Uses::default();

    for (key, rest) in POD_SPECS
        .iter()
        .filter(|row| (row.1, row.0) == (kind, group))
        .map(|row| split_first_key(row.2))
    {
        let spec = rest.split_terminator(' ').fold(top(key), |node, key| node?.member(key));
        if let Some(spec) = spec {
            uses.add_pod(spec);
        }
    }

    for (_, _, path, used) in IN_OBJECT.iter().filter(|row| (row.1, row.0) == (kind, group)) {
        let (key, rest) = split_first_key(path);
        if let Some(node) = top(key) {
            uses.add(node, rest, *used);
        }
    }

    if is_binding(group, kind)
        && let Some(role) = top("roleRef")
        && let Some(used) = role.member("kind").and_then(|kind| Kind::of(RBAC, kind.text()?))
    {
        uses.add(role, "name", used);
    }

    // Only its CRD knows where a custom resource has pod templates, so they are recognised by their
    // containers.
    let mut pending = Vec::from_iter(top("spec").filter(|_| is_custom(group)));
    while let Some(node) = pending.pop() {
        if ["containers", "volumes"].iter().any(|key| node.member(key).is_some_and(T::is_list)) {
            uses.add_pod(node);
        }
        uses.add(node, CLAIM, Kind::PersistentVolumeClaim);
        pending.extend(node.children());
    }

    // Of several references to one object, a required one sorts first and stays.
    uses.references.sort_unstable();
    uses.references.dedup_by_key(|reference| (reference.kind, reference.name));
    uses
}

/// Returns the first key of a path, and the rest of the path.
fn split_first_key(path: &str) -> (&str, &str) {
    path.split_once(' ').unwrap_or((path, ""))
}

/// Returns the `subjects` of a binding in `namespace`.
pub fn subjects<'a, T: Tree>(
    subjects: &'a T,
    namespace: &'a str,
) -> impl Iterator<Item = Subject<'a>> {
    subjects.children().filter_map(move |subject| match read_text(subject, "kind")? {
        "ServiceAccount" => {
            let namespace = read_text(subject, "namespace").unwrap_or(namespace);
            Some(Subject::Account(namespace, read_text(subject, "name")?))
        }
        "User" => read_text(subject, "name").map(Subject::User),
        "Group" => read_text(subject, "name").map(Subject::Group),
        _ => None,
    })
}

impl<'a> Uses<'a> {
    fn add_pod<T: Tree>(&mut self, spec: &'a T) {
        let has_containers = spec.member("containers").is_some();
        self.has_pods |= has_containers;

        let account = read_text(spec, "serviceAccountName").or(read_text(spec, "serviceAccount"));
        let account = account.or(has_containers.then_some("default"));
        self.references.extend(account.map(|name| Reference {
            kind: Kind::ServiceAccount,
            name,
            is_optional: false,
        }));

        for (path, kind) in &IN_POD {
            self.add(spec, path, *kind);
        }
        read_items(spec, "volumes")
            .for_each(|volume| self.add(volume, CLAIM, Kind::PersistentVolumeClaim));
        for container in CONTAINERS.into_iter().flat_map(|key| read_items(spec, key)) {
            for (path, kind) in &IN_CONTAINER {
                self.add(container, path, *kind);
            }
        }
    }

    /// Adds the names at a path below `node`.
    fn add<T: Tree>(&mut self, node: &'a T, path: &str, kind: Kind) {
        match path.split_once(' ') {
            Some(("*", rest)) => node.children().for_each(|child| self.add(child, rest, kind)),
            Some((key, rest)) => {
                node.member(key).into_iter().for_each(|child| self.add(child, rest, kind))
            }
            None => {
                let Some(name) = read_text(node, path) else { return };
                let is_optional = node.member("optional").is_some_and(T::is_true);
                self.references.push(Reference { kind, name, is_optional });
            }
        }
    }
}

/// Returns the string under a key, unless the string is empty.
fn read_text<'a, T: Tree>(node: &'a T, key: &str) -> Option<&'a str> {
    node.member(key).and_then(T::text).filter(|text| !text.is_empty())
}

fn read_items<'a, T: Tree>(node: &'a T, key: &str) -> impl Iterator<Item = &'a T> {
    node.member(key).into_iter().flat_map(T::children)
}

impl Tree for Value {
    fn member(&self, key: &str) -> Option<&Self> {
        self.get(key)
    }

    fn children(&self) -> impl Iterator<Item = &Self> {
        self.as_array()
            .into_iter()
            .flatten()
            .chain(self.as_object().into_iter().flat_map(|map| map.values()))
    }

    fn is_list(&self) -> bool {
        self.is_array()
    }

    fn text(&self) -> Option<&str> {
        self.as_str()
    }

    fn is_true(&self) -> bool {
        *self == true
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Returns the references as text, with `?` after optional ones.
    fn used(group: &str, kind: &str, object: &Value) -> String {
        let text = |reference: &Reference<'_>| {
            format!(
                "{}/{}{}",
                reference.kind.name(),
                reference.name,
                if reference.is_optional { "?" } else { "" }
            )
        };
        of(group, kind, |key| object.get(key))
            .references
            .iter()
            .map(text)
            .collect::<Vec<_>>()
            .join(" ")
    }

    #[test]
    fn table_of_kinds_is_in_the_order_of_the_enum() {
        for (kind, group, name, _) in KINDS {
            assert_eq!(
                (Kind::of(group, name), Kind::named(name), kind.name()),
                (Some(kind), Some(kind), name)
            );
        }
        assert_eq!(Kind::of("iam.example.com", "Role"), None);
    }

    #[test]
    fn every_kind_with_pods_uses_all_that_they_name() {
        let spec = json!({
            "serviceAccountName": "robot",
            "priorityClassName": "high",
            "runtimeClassName": "vm",
            "imagePullSecrets": [{"name": "pull"}],
            "initContainers": [{
                "envFrom": [
                    {"configMapRef": {"name": "c1"}},
                    {"secretRef": {"name": "s1", "optional": true}},
                ],
            }],
            "containers": [{
                "env": [
                    {"name": "A", "value": "a"},
                    {"valueFrom": {"configMapKeyRef": {"name": "c1", "optional": true}}},
                    {"valueFrom": {"secretKeyRef": {"name": "s2"}}},
                ],
            }],
            "volumes": [
                {"configMap": {"name": "c2", "optional": true}},
                {"secret": {"secretName": "s3"}},
                {
                    "projected": {
                        "sources": [{"configMap": {"name": "c3"}}, {"secret": {"name": "s4"}}],
                    },
                },
                {"csi": {"nodePublishSecretRef": {"name": "s5"}}},
                {"rbd": {"secretRef": {"name": "s6"}}},
                {"persistentVolumeClaim": {"claimName": "data"}},
                {"ephemeral": {"volumeClaimTemplate": {"spec": {"storageClassName": "fast"}}}},
            ],
        });
        let wanted = "ServiceAccount/robot ConfigMap/c1 ConfigMap/c2? ConfigMap/c3 Secret/pull \
                      Secret/s1? Secret/s2 Secret/s3 Secret/s4 Secret/s5 Secret/s6 \
                      PersistentVolumeClaim/data StorageClass/fast PriorityClass/high \
                      RuntimeClass/vm";
        for (group, kind, path) in
            POD_SPECS.into_iter().chain([("a.example", "Database", "spec nodes pod spec")])
        {
            let object = path.rsplit(' ').fold(spec.clone(), |inner, key| json!({key: inner}));
            assert_eq!(used(group, kind, &object), wanted, "{kind}");
            assert!(
                may_use(group, kind) && of(group, kind, |key| object.get(key)).has_pods,
                "{kind}"
            );
        }
    }

    #[test]
    fn other_kinds_use_what_they_name() {
        let templates = json!({"volumeClaimTemplates": [{"spec": {"storageClassName": "fast"}}]});
        for (group, kind, object, wanted) in [
            ("", "Pod", json!({"spec": {"containers": []}}), "ServiceAccount/default"),
            (
                "",
                "PersistentVolumeClaim",
                json!({"spec": {"volumeName": "v", "storageClassName": ""}}),
                "PersistentVolume/v",
            ),
            ("apps", "StatefulSet", json!({"spec": templates}), "StorageClass/fast"),
            (
                "",
                "Secret",
                json!({"metadata": {"annotations": {TOKEN_ACCOUNT: "robot"}}}),
                "ServiceAccount/robot",
            ),
            (
                RBAC,
                "RoleBinding",
                json!({"roleRef": {"kind": "ClusterRole", "name": "view"}}),
                "ClusterRole/view",
            ),
            (
                "a.example",
                "Machine",
                json!({"spec": {"disk": {"persistentVolumeClaim": {"claimName": "d"}}}}),
                "PersistentVolumeClaim/d",
            ),
            ("", "ConfigMap", json!({"spec": {"containers": []}}), ""),
            (
                "apps",
                "Deployment",
                json!({"spec": {"template": {"spec": {"volumes": 7, "imagePullSecrets": [null]}}}}),
                "",
            ),
        ] {
            assert_eq!(used(group, kind, &object), wanted, "{object}");
        }
    }

    #[test]
    fn account_without_a_namespace_is_in_that_of_its_binding() {
        let listed = json!([
            {"kind": "ServiceAccount", "name": "a"},
            {"kind": "Group", "name": "g"},
            {"kind": "User"},
        ]);
        assert_eq!(
            subjects(&listed, "shop").collect::<Vec<_>>(),
            [Subject::Account("shop", "a"), Subject::Group("g")]
        );
    }
}
