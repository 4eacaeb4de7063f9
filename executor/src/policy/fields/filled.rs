//! Fields that the API server has filled in. Nobody owns them, so no apply removes them, even when
//! they contradict the manifest.

use serde_json::Value;

use crate::{
    plan::kind::group,
    policy::{
        managed_fields::{entries, path, set},
        ownership::is_of_a_design,
    },
};

/// Places of the pod spec in the workloads of Kubernetes.
const POD_SPECS: [&[&str]; 2] =
    [&["spec", "template", "spec"], &["spec", "jobTemplate", "spec", "template", "spec"]];
/// Two names for one field. The API server fills each from the other.
const ACCOUNT: [&str; 2] = ["serviceAccountName", "serviceAccount"];

/// A service account that would stay, although the manifest has another one or none.
pub(crate) struct RetainedServiceAccount {
    spec: &'static [&'static str],
    wanted: String,
}

impl RetainedServiceAccount {
    /// Sets both fields, so that neither is filled from the former value of the other.
    pub(crate) fn set(&self, manifest: &mut Value) {
        for field in ACCOUNT {
            let path: Vec<_> =
                self.spec.iter().chain([&field]).map(|key| (*key).to_owned()).collect();
            path::put(manifest, &path, Some(self.wanted.as_str().into()));
        }
    }
}

/// Reports whether a kind of this apiVersion may have a pod template that the API server fills in.
pub(crate) fn may_have_pods(api_version: &str, kind: &str) -> bool {
    matches!((group(api_version), kind), ("apps" | "batch", _) | ("", "ReplicationController"))
}

/// Returns the service account that applying would leave in place, unless it is there because
/// somebody else wants it.
pub(crate) fn stale_account(declared: &Value, live: &Value) -> Option<RetainedServiceAccount> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    if !may_have_pods(&text(&declared["apiVersion"]), &text(&declared["kind"])) {
        return None;
    }
    POD_SPECS.into_iter().find_map(|spec| {
        let [declared, found] =
            [declared, live].map(|object| spec.iter().fold(object, |value, key| &value[key]));
        let [name, wanted] = ACCOUNT.map(|field| text(&declared[field]));
        let is_stale =
            declared.is_object() && name.is_empty() && text(&found[ACCOUNT[0]]) != wanted;
        let is_of_others = |field: &&str| {
            let keys = [spec, &[*field]].concat();
            entries(live).any(|entry| !is_of_a_design(entry.manager) && entry.has(&keys))
        };
        (is_stale && found.is_object() && !ACCOUNT.iter().any(is_of_others))
            .then_some(RetainedServiceAccount { spec, wanted })
    })
}

/// Reports whether an apply has removed a map that the manifest has as `{}`. It does that if the
/// map loses its last member, and the next apply would add the map again, which restarts pods.
pub(crate) fn lacks_empty_map(declared: &Value, applied: &Value) -> bool {
    // API servers store none of these if they are empty.
    const DROPPED: [&str; 10] = [
        "annotations",
        "binaryData",
        "data",
        "labels",
        "limits",
        "matchLabels",
        "nodeSelector",
        "requests",
        "status",
        "stringData",
    ];
    let mut pending = vec![(declared, applied)];
    while let Some(pair) = pending.pop() {
        match pair {
            (Value::Object(members), Value::Null) if members.is_empty() => return true,
            (Value::Object(members), Value::Object(_)) => {
                let stored = members.iter().filter(|(key, _)| !DROPPED.contains(&key.as_str()));
                pending.extend(stored.map(|(key, member)| (member, &pair.1[key])));
            }
            (Value::Array(declared), Value::Array(applied)) => {
                pending.extend(declared.iter().zip(applied))
            }
            _ => {}
        }
    }
    false
}

/// Returns the parameters of a rolling update, as a tree of managed fields, if the manifest has a
/// strategy that forbids them.
pub(crate) fn stale_strategy(declared: &Value, live: &Value) -> Option<Value> {
    declared["apiVersion"].as_str().filter(|version| group(version) == "apps")?;
    ["strategy", "updateStrategy"].into_iter().find_map(|field| {
        let strategy = &declared["spec"][field];
        strategy["type"].as_str().filter(|strategy_type| {
            *strategy_type != "RollingUpdate" && strategy["rollingUpdate"].is_null()
        })?;
        Some(set::of_map(
            &["spec", field, "rollingUpdate"],
            live["spec"][field]["rollingUpdate"].as_object()?,
        ))
    })
}

/// Reports whether the API server would give a field of `parent` this value anyway. Helm 3 and
/// client-side kubectl own such defaults, and naming them would bury the fields that matter.
pub(super) fn is_default(parent: &Value, key: &str, value: &Value) -> bool {
    match key {
        "apiVersion" => parent.get("fieldPath").is_some() && value == "v1",
        "backoffLimit" => value == 6,
        "completionMode" => value == "NonIndexed",
        "completions" | "parallelism" | "replicas" | "failedJobsHistoryLimit" => value == 1,
        "successThreshold" | "timeoutSeconds" => value == 1,
        "concurrencyPolicy" => value == "Allow",
        "defaultMode" => value == 0o644,
        "dnsPolicy" => value == "ClusterFirst",
        "enableServiceLinks" | "allocateLoadBalancerNodePorts" => value == true,
        "externalTrafficPolicy" | "internalTrafficPolicy" => value == "Cluster",
        "failureThreshold" | "successfulJobsHistoryLimit" => value == 3,
        "imagePullPolicy" => {
            let image =
                parent["image"].as_str().unwrap_or_default().rsplit('/').next().unwrap_or_default();
            value
                == if image.ends_with(":latest") || !image.contains(':') {
                    "Always"
                } else {
                    "IfNotPresent"
                }
        }
        "kubernetes.io/metadata.name" | "serviceAccount" => true,
        "manualSelector" | "suspend" => value == false,
        "maxSurge" | "maxUnavailable" => value == "25%",
        "partition" => value == 0,
        "periodSeconds" | "revisionHistoryLimit" => value == 10,
        "podManagementPolicy" => value == "OrderedReady",
        "podReplacementPolicy" => value == "TerminatingOrFailed",
        "progressDeadlineSeconds" => value == 600,
        "protocol" => value == "TCP",
        "restartPolicy" => parent.get("containers").is_some() && value == "Always",
        "schedulerName" => value == "default-scheduler",
        "scheme" => value == "HTTP",
        "sessionAffinity" => value == "None",
        "targetPort" => *value == parent["port"],
        "terminationGracePeriodSeconds" => value == 30,
        "terminationMessagePath" => value == "/dev/termination-log",
        "terminationMessagePolicy" => value == "File",
        "type" => matches!(value.as_str(), Some("RollingUpdate" | "ClusterIP" | "Opaque")),
        "volumeMode" => value == "Filesystem",
        "whenDeleted" | "whenScaled" => value == "Retain",
        _ => false,
    }
}
