//! Kinds that need special treatment.

pub(crate) use switchyard_proto::references::group;

pub(crate) const CRD: &str = "CustomResourceDefinition";

/// Reports whether the kind is PersistentVolumeClaim or PersistentVolume.
pub(crate) fn is_volume(api_version: &str, kind: &str) -> bool {
    api_version == "v1" && matches!(kind, "PersistentVolumeClaim" | "PersistentVolume")
}

pub(crate) fn is_stateful_set(api_version: &str, kind: &str) -> bool {
    (group(api_version), kind) == ("apps", "StatefulSet")
}

/// Reports whether the kind is CustomResourceDefinition.
pub(crate) fn is_crd(api_version: &str, kind: &str) -> bool {
    kind == CRD && group(api_version) == "apiextensions.k8s.io"
}

/// Reports whether the kind is Namespace.
pub(crate) fn is_namespace(api_version: &str, kind: &str) -> bool {
    (api_version, kind) == ("v1", "Namespace")
}

/// Reports whether deleting an object of the kind deletes the objects in it too.
pub(crate) fn has_contents(api_version: &str, kind: &str) -> bool {
    is_crd(api_version, kind) || is_namespace(api_version, kind)
}

/// Reports whether the object is a Namespace that Kubernetes reserves. No design owns one.
pub(crate) fn is_protected(api_version: &str, kind: &str, name: &str) -> bool {
    is_namespace(api_version, kind) && (name == "default" || name.starts_with("kube-"))
}

/// Reports whether objects of the kind make the API server call a webhook or apply a policy.
pub(crate) fn is_admission(api_version: &str, kind: &str) -> bool {
    group(api_version) == "admissionregistration.k8s.io"
        && (kind.ends_with("Configuration") || kind.ends_with("Binding"))
}

/// Reports whether an object of the kind does its work once, when it is created.
pub(crate) fn runs_to_an_end(api_version: &str, kind: &str) -> bool {
    matches!(
        (group(api_version), kind),
        ("batch", "Job")
            | ("", "Pod")
            | ("argoproj.io", "Workflow" | "AnalysisRun" | "Experiment")
            | ("tekton.dev", "PipelineRun" | "TaskRun")
    )
}

/// Reports whether the kind is Secret, whose values are all secret.
pub(crate) fn is_secret(api_version: &str, kind: &str) -> bool {
    (api_version, kind) == ("v1", "Secret")
}

/// Returns the name that the CRD of a kind has, if the kind is a custom one.
pub(crate) fn crd_name(api_version: &str, plural: &str) -> String {
    format!("{plural}.{}", group(api_version))
}
