//! The API versions that Kubernetes no longer serves, and their successors.

/// Returns a sentence on when a kind was removed from this version, and what to use instead.
/// Returns `None` if it was not removed.
pub fn advice(api_version: &str, kind: &str) -> Option<String> {
    let release = removed_in(api_version, kind)?;
    let (group, _) = api_version.split_once('/')?;
    let instead = match (group, kind) {
        ("extensions", "Ingress" | "NetworkPolicy") => "use networking.k8s.io/v1".into(),
        ("extensions", "Deployment" | "DaemonSet" | "ReplicaSet") => "use apps/v1".into(),
        ("extensions", _) | (_, "PodSecurityPolicy") => "it has no successor".into(),
        ("autoscaling", _) => "use autoscaling/v2".into(),
        _ => format!("use {group}/v1"),
    };
    Some(format!("{kind} in {api_version} was removed in Kubernetes {release}; {instead}"))
}

/// Reports whether a kind was removed from this version so recently that some supported clusters
/// still serve it.
pub fn is_in_a_supported_release(api_version: &str, kind: &str) -> bool {
    const OLDEST_SUPPORTED: &str = "1.27";
    removed_in(api_version, kind).is_some_and(|release| release > OLDEST_SUPPORTED)
}

/// Returns the release of Kubernetes since which a kind is no longer served in this version
/// (<https://kubernetes.io/docs/reference/using-api/deprecation-guide/>).
fn removed_in(api_version: &str, kind: &str) -> Option<&'static str> {
    let (group, version) = api_version.split_once('/')?;
    Some(match (group.trim_end_matches(".k8s.io"), version, kind) {
        ("extensions" | "networking", "v1beta1", "Ingress" | "IngressClass") => "1.22",
        ("extensions", "v1beta1", _) | ("apps", "v1beta1" | "v1beta2", _) => "1.16",
        ("apiextensions" | "apiregistration" | "rbac.authorization", "v1beta1", _)
        | (
            "admissionregistration",
            "v1beta1",
            "MutatingWebhookConfiguration" | "ValidatingWebhookConfiguration",
        )
        | ("certificates", "v1beta1", "CertificateSigningRequest")
        | ("coordination", "v1beta1", "Lease")
        | ("scheduling", "v1beta1", "PriorityClass")
        | ("storage", "v1beta1", "CSIDriver" | "CSINode" | "StorageClass" | "VolumeAttachment") => {
            "1.22"
        }
        ("batch" | "discovery" | "events" | "node" | "policy", "v1beta1", _)
        | ("autoscaling", "v2beta1", _) => "1.25",
        ("autoscaling", "v2beta2", _) | ("flowcontrol.apiserver", "v1beta1", _) => "1.26",
        ("storage", "v1beta1", "CSIStorageCapacity") => "1.27",
        ("flowcontrol.apiserver", "v1beta2", _) => "1.29",
        ("flowcontrol.apiserver", "v1beta3", _) => "1.32",
        _ => return None,
    })
}
