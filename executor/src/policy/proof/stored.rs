//! How an API server stores the values of its own kinds: it drops zero values, fills in defaults,
//! and respells quantities.
//!
//! Each rule names its fields, and gives the one value that is stored. What no rule covers is not
//! proven.

use serde_json::Value;

use crate::plan::{kind::group, quantity};

/// Groups with pod templates. Their kinds take an empty list for none; a NetworkPolicy gets a new
/// generation for it.
const WORKLOADS: [&str; 3] = ["", "apps", "batch"];
/// Other groups that no CustomResourceDefinition can have. Custom resources are stored as they are
/// written.
const OTHERS: [&str; 7] = [
    "admissionregistration.k8s.io",
    "apiextensions.k8s.io",
    "autoscaling",
    "networking.k8s.io",
    "policy",
    RBAC,
    "scheduling.k8s.io",
];
const RBAC: &str = "rbac.authorization.k8s.io";

/// Lists of a pod that are merged by key. Nobody owns an empty one.
const KEYED: [&str; 8] = [
    "env",
    "hostAliases",
    "imagePullSecrets",
    "initContainers",
    "ports",
    "topologySpreadConstraints",
    "volumeMounts",
    "volumes",
];

/// The last two keys of a path. List items have those of their list.
#[derive(Clone, Copy, Default)]
pub(super) struct PathSuffix<'a> {
    parent: &'a str,
    name: &'a str,
}

impl<'a> PathSuffix<'a> {
    pub(super) fn below(self, name: &'a str) -> Self {
        Self { parent: self.name, name }
    }
}

/// The rules for the kinds of one group.
#[derive(Clone, Copy)]
pub(super) struct NormalizationRules {
    drops_empty: bool,
}

impl NormalizationRules {
    /// Returns `None` for a group that has no rules.
    pub(super) fn of(api_version: &str) -> Option<Self> {
        let drops_empty = WORKLOADS.contains(&group(api_version));
        (drops_empty || OTHERS.contains(&group(api_version))).then_some(Self { drops_empty })
    }

    /// Reports whether this value is not stored.
    pub(super) fn drops(self, PathSuffix { parent, name }: PathSuffix<'_>, sent: &Value) -> bool {
        match (name, sent) {
            (_, Value::Null) => true,
            (
                "hostIPC" | "hostNetwork" | "hostPID" | "readOnly" | "stdin" | "tty",
                Value::Bool(false),
            ) => true,
            (
                "globalDefault" | "paused" | "preserveUnknownFields" | "publishNotReadyAddresses",
                Value::Bool(false),
            ) => true,
            ("hostPort" | "initialDelaySeconds" | "minReadySeconds", number) => {
                number.as_u64() == Some(0)
            }
            ("priorityClassName" | "subPath", text) => text == "",
            ("value", text) => matches!(parent, "env" | "tolerations") && text == "",
            ("apiGroup", text) => parent == "subjects" && text == "",
            ("annotations" | "labels", Value::Object(map)) => {
                parent == "metadata" && map.is_empty()
            }
            ("data" | "nodeSelector", Value::Object(map)) => self.drops_empty && map.is_empty(),
            (_, Value::Array(list)) => self.drops_empty && list.is_empty(),
            _ => false,
        }
    }

    /// Reports whether this value is neither stored nor owned.
    pub(super) fn ignores(self, PathSuffix { parent, name }: PathSuffix<'_>, sent: &Value) -> bool {
        self.drops_empty
            && matches!(parent, "spec" | "containers" | "initContainers")
            && KEYED.contains(&name)
            && sent.as_array().is_some_and(Vec::is_empty)
    }

    /// Reports whether a field that `holder` lacks gets this value. Only fields of values that are
    /// owned as a whole matter.
    pub(super) fn fills_in(
        self,
        PathSuffix { parent, name }: PathSuffix<'_>,
        holder: &Value,
        held: &Value,
    ) -> bool {
        match (parent, name) {
            ("fieldRef" | "volumeClaimTemplates", "apiVersion") => held == "v1",
            ("resourceFieldRef", "divisor") => held == "0",
            ("serviceAccountToken", "expirationSeconds") => held == 3600,
            ("ports", "protocol") => held == "TCP",
            ("rules", "scope") => held == "*",
            ("roleRef", "apiGroup") => held == RBAC,
            ("subjects", "apiGroup") => held == RBAC && holder["kind"] != "ServiceAccount",
            ("volumeClaimTemplates", "kind") => held == "PersistentVolumeClaim",
            ("volumeClaimTemplates", "status") => *held == serde_json::json!({"phase": "Pending"}),
            ("strategy" | "updateStrategy", "type") => held == "RollingUpdate",
            ("strategy" | "updateStrategy", "rollingUpdate") => {
                held.as_object().is_some_and(|update| {
                    update.iter().all(|(key, setting)| {
                        self.fills_in(PathSuffix { parent: name, name: key }, held, setting)
                    })
                })
            }
            ("rollingUpdate", "maxSurge") => held == "25%" || held == 0,
            ("rollingUpdate", "maxUnavailable") => held == "25%" || held == 1,
            ("rollingUpdate", "partition") => held == 0,
            ("spec", "volumeMode") => held == "Filesystem",
            ("metadata", "creationTimestamp") => held.is_null(),
            _ => false,
        }
    }

    /// Reports whether `held` is the spelling in which `sent` is stored.
    pub(super) fn respells(
        self,
        PathSuffix { parent, name }: PathSuffix<'_>,
        sent: &Value,
        held: &Value,
    ) -> bool {
        let is_quantity = matches!(parent, "limits" | "requests" | "hard" | "capacity")
            || matches!(
                (parent, name),
                ("emptyDir", "sizeLimit") | ("resourceFieldRef", "divisor")
            );
        let is_spelling_of =
            |text: &str| quantity::canonical(text).is_some_and(|stored| *held == stored);
        let is_default_text = || match name {
            "imagePullPolicy" => held == "IfNotPresent" || held == "Always",
            "externalTrafficPolicy" => held == "Cluster",
            "podManagementPolicy" => held == "OrderedReady",
            _ => false,
        };
        match sent {
            Value::String(text) if text.is_empty() => is_default_text(),
            Value::String(text) => is_quantity && is_spelling_of(text),
            Value::Number(number) => is_quantity && is_spelling_of(&number.to_string()),
            // A Role without rules.
            Value::Array(list) => {
                (parent, name) == ("", "rules") && list.is_empty() && held.is_null()
            }
            // A null is the same as no value, so it gets the default.
            Value::Null => match (name, held) {
                ("creationTimestamp" | "rules", held) => held.is_null(),
                ("metadata" | "resources", Value::Object(map)) => map.values().all(Value::is_null),
                ("replicas", held) => held == 1,
                ("rollingUpdate", held) => self.fills_in(PathSuffix { parent, name }, sent, held),
                _ => is_default_text(),
            },
            _ => false,
        }
    }
}
