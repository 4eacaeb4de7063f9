//! Recognizes the objects of Helm releases. Pure.

use super::{Instance, is_of_a_design};
use crate::wire::Metadata;

/// The annotations with which Helm names the release.
const RELEASE_NAME: &str = "meta.helm.sh/release-name";
const RELEASE_NAMESPACE: &str = "meta.helm.sh/release-namespace";
/// The field managers of the helm program and of Flux.
pub(crate) const MANAGERS: [&str; 2] = ["helm", "helm-controller"];

#[derive(Clone, Copy, derive_more::Display)]
#[display("the Helm release {namespace}/{name}")]
pub(crate) struct Release<'a> {
    name: &'a str,
    namespace: &'a str,
}

/// Reports whether a field manager is Helm. The manager is named after the program that uses Helm's
/// library, such as `terraform-provider-helm`.
pub(crate) fn is_manager(manager: &str) -> bool {
    manager.contains("helm") && !is_of_a_design(manager)
}

impl<'a> Release<'a> {
    /// Returns the release that the annotations of an object name.
    pub(crate) fn of(metadata: &'a Metadata) -> Option<Self> {
        let name = metadata.annotations.get(RELEASE_NAME).filter(|name| !name.is_empty())?;
        Some(Self {
            name,
            namespace: metadata.annotations.get(RELEASE_NAMESPACE).map_or("", String::as_str),
        })
    }

    /// Returns the release that the annotations name, but only if Helm has written the object too.
    /// The annotations alone may come from an exported manifest.
    pub(crate) fn managing(metadata: &'a Metadata) -> Option<Self> {
        let is_written_by_helm =
            metadata.managed_fields.iter().any(|entry| is_manager(&entry.manager));
        if is_written_by_helm { Self::of(metadata) } else { None }
    }

    /// Reports whether the release has the name and the namespace of a deployment.
    pub(crate) fn is(self, instance: &Instance) -> bool {
        self.name == instance.release && self.namespace == instance.default_namespace
    }
}
