//! How an object relates to others, as far as its deletion and theirs depend on that.

use serde_json::Value;
use switchyard_proto::references::{self, Kind, Subject, Tree as _};

use super::kind::group;

/// An object that others refer to by name.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Name {
    pub(crate) kind: Kind,
    /// Empty if the kind is cluster-scoped.
    pub(crate) namespace: String,
    pub(crate) name: String,
}

/// The relations of a manifest or a live object.
#[derive(Clone, Default)]
pub(crate) struct Relations {
    pub(crate) uses: Vec<Name>,
    /// The users and groups that a binding gives rights to, by the names that authentication gives
    /// them.
    pub(crate) users: Vec<String>,
    pub(crate) groups: Vec<String>,
    /// Whether the object is a ClusterRole whose rules are collected from other ClusterRoles.
    pub(crate) is_aggregated: bool,
}

/// The group of the Gateway API.
const GATEWAY_API: &str = "gateway.networking.k8s.io";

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

    /// Reports whether the users of the object are searched before it is deleted.
    pub(crate) fn can_be_in_use(&self) -> bool {
        can_be_in_use(self.kind)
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

        relations.uses.extend(named_secrets(group, kind, namespace, &object["spec"]));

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
            }
        }
        relations
    }

    /// Reports whether the metadata of an object of this kind show all of its relations.
    pub(crate) fn are_in_metadata(api_version: &str, kind: &str) -> bool {
        match Kind::of(group(api_version), kind) {
            Some(Kind::Secret) => true,
            Some(Kind::ClusterRole) => false,
            _ if names_secrets(group(api_version), kind) => false,
            _ => !references::may_use(group(api_version), kind),
        }
    }
}

/// Reports whether a pod needs objects of this kind for as long as it runs, and not only in order
/// to be created.
pub(crate) fn can_be_in_use(kind: Kind) -> bool {
    matches!(
        kind,
        Kind::ServiceAccount | Kind::ConfigMap | Kind::Secret | Kind::PersistentVolumeClaim
    )
}

/// Reports whether [`named_secrets`] reads objects of this kind.
pub(super) fn names_secrets(group: &str, kind: &str) -> bool {
    matches!(
        (group, kind),
        ("networking.k8s.io", "Ingress") | (GATEWAY_API, "Gateway") | ("", "PersistentVolume")
    )
}

/// Returns the certificates of an Ingress or Gateway, or the credentials of a PersistentVolume.
/// These objects can be created before their Secrets, so only deletions depend on the references.
fn named_secrets(group: &str, kind: &str, namespace: &str, spec: &Value) -> Vec<Name> {
    if !names_secrets(group, kind) {
        return Vec::new();
    }

    let mut secrets = Vec::new();
    let mut add = |name: &Value, other_namespace: &Value| {
        let namespace = other_namespace.as_str().unwrap_or(namespace);
        secrets.extend(name.as_str().map(|name| Name::new(Kind::Secret, namespace, name)));
    };
    match kind {
        "Ingress" => spec["tls"].children().for_each(|tls| add(&tls["secretName"], &Value::Null)),
        "Gateway" => spec["listeners"]
            .children()
            .flat_map(|listener| listener["tls"]["certificateRefs"].children())
            .filter(|reference| reference["kind"].as_str().is_none_or(|kind| kind == "Secret"))
            .for_each(|reference| add(&reference["name"], &reference["namespace"])),
        // Each type of volume is a member of the spec, with fields such as `nodeStageSecretRef`.
        _ => {
            for source in spec.children() {
                add(&source["secretName"], &source["secretNamespace"]);
                let fields = source.as_object().into_iter().flatten();
                fields
                    .filter(|(key, _)| key.to_ascii_lowercase().ends_with("secretref"))
                    .for_each(|(_, reference)| add(&reference["name"], &reference["namespace"]));
            }
        }
    }
    secrets
}

/// Returns the prefixes of the PVCs of a StatefulSet. The ordinal of a pod completes each name.
pub(crate) fn claim_prefixes(stateful_set: &Value) -> Vec<String> {
    let name = stateful_set["metadata"]["name"].as_str().unwrap_or_default();
    let templates = stateful_set["spec"]["volumeClaimTemplates"].children();
    templates
        .filter_map(|template| Some(format!("{}-{name}-", template["metadata"]["name"].as_str()?)))
        .collect()
}

/// Returns the ordinal in the name of a PVC, if the name begins with one of the [`claim_prefixes`].
pub(crate) fn claim_ordinal(prefixes: &[String], claim: &str) -> Option<u64> {
    prefixes.iter().find_map(|prefix| claim.strip_prefix(prefix)?.parse().ok())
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn certificates_and_volume_credentials_are_used_in_their_own_namespace() {
        let certificates = json!([
            {"name": "a"},
            {"kind": "Secret", "name": "b", "namespace": "certs"},
            {"kind": "ConfigMap", "name": "c"},
        ]);
        let csi = json!({"driver": "d", "nodeStageSecretRef": {"name": "a", "namespace": "keys"}});
        for (api_version, kind, spec, wanted) in [
            (
                "networking.k8s.io/v1",
                "Ingress",
                json!({"tls": [{"secretName": "a"}, {}]}),
                "shop/a",
            ),
            (
                "gateway.networking.k8s.io/v1",
                "Gateway",
                json!({"listeners": [{"port": 80}, {"tls": {"certificateRefs": certificates}}]}),
                "shop/a certs/b",
            ),
            ("v1", "PersistentVolume", json!({"csi": csi, "accessModes": ["x"]}), "keys/a"),
            (
                "v1",
                "PersistentVolume",
                json!({"azureFile": {"secretName": "a", "secretNamespace": "keys"}}),
                "keys/a",
            ),
        ] {
            let uses = Relations::of(api_version, kind, "shop", &json!({"spec": spec})).uses;
            let uses: Vec<_> =
                uses.iter().map(|used| format!("{}/{}", used.namespace, used.name)).collect();
            assert_eq!(uses.join(" "), wanted, "{kind}");
        }
    }
}
