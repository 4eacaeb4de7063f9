//! Which Kubernetes object a component is.

use std::{
    borrow::Cow,
    collections::{HashMap, HashSet},
};

use itertools::Itertools as _;

use super::Component;

/// Identity of an object. It does not include the API version, nor the namespace of kinds known to
/// be cluster-scoped.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Identity<'a> {
    /// The API group; empty for the core group.
    pub group: &'a str,
    /// The kind.
    pub kind: &'a str,
    /// The namespace; empty for a cluster-scoped kind.
    pub namespace: &'a str,
    /// The object's name.
    pub name: &'a str,
}

/// The cluster-scoped kinds that a design defines, by group.
pub(crate) struct Scopes(HashMap<String, HashSet<String>>);

impl Scopes {
    pub(crate) fn of<'c, 't: 'c>(components: impl Iterator<Item = &'c Component<'t>>) -> Self {
        let defined = |Component { kind, api_version, configuration, .. }: &Component<'_>| {
            if &**kind != "CustomResourceDefinition" || group(api_version) != "apiextensions.k8s.io"
            {
                return None;
            }
            let spec = configuration.get("spec")?;
            let group = spec.str_at(&["group"])?;
            let kind = spec.str_at(&["names", "kind"])?;
            (spec.str_at(&["scope"])? == "Cluster").then(|| (group.to_owned(), kind.to_owned()))
        };
        Self(components.filter_map(defined).into_grouping_map().collect())
    }

    pub(crate) fn is_cluster_scoped(&self, group: &str, kind: &str) -> bool {
        self.0.get(group).is_some_and(|kinds| kinds.contains(kind))
    }
}

/// Returns the API group of an apiVersion; empty for the core group.
pub(crate) fn group(api_version: &str) -> &str {
    api_version.rsplit_once('/').map_or("", |(group, _)| group)
}

/// Returns the namespace in a component's configuration, if there is one.
pub(crate) fn namespace<'t>(component: &Component<'t>) -> Option<Cow<'t, str>> {
    let node = component.configuration.find(&["metadata", "namespace"])?;
    node.to_text().filter(|namespace| !namespace.is_empty())
}
