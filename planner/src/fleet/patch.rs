//! Which objects a patch hits, and what it may not change.

use std::collections::HashMap;

use switchyard_proto::hooks;

use super::{merge::merge, problem};
use crate::budget::{Budget, Spent};
use crate::design::{Component, manifests};
use crate::document::{At, Map, Node};
use crate::manifest;
use crate::problem::{Problems, quoted};

pub(crate) struct Patch {
    pub(super) target: Target,
    /// Its path in the fleet, and the position of its target.
    pub(super) field: String,
    pub(super) at: At,
    pub(super) merge: Map<'static>,
    /// Memory of `merge`.
    pub(super) bytes: usize,
}

pub(super) struct Target {
    written: String,
    kind: String,
    group: Option<String>,
    namespace: Option<String>,
    name: String,
}

/// A patch, whether it has hit, and an object that it has nearly hit.
type Tried<'f> = (&'f Patch, bool, Option<String>);

/// The patches of one plan, by the name of their target.
#[derive(Default)]
pub(crate) struct Patches<'f>(HashMap<&'f str, Vec<Tried<'f>>>);

impl Target {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let parts: Vec<_> = text.split('/').collect();
        let (kind, namespace, name) = match parts[..] {
            _ if parts.contains(&"") => return None,
            [kind, name] => (kind, None, name),
            [kind, namespace, name] => (kind, Some(namespace.into()), name),
            _ => return None,
        };
        let (kind, group) = kind.split_once('.').map_or((kind, None), |(kind, group)| (kind, Some(group.into())));
        Some(Self { written: text.into(), kind: kind.into(), group, namespace, name: name.into() })
    }
}

/// Returns a field that decides which object this is, or when it is applied. Both are settled before any patch.
pub(super) fn fixed_field(merge: &Node<'_>) -> Option<(String, At)> {
    let at = |keys: &[&str]| merge.get(keys).map(|node| (keys.join("."), node));
    let identity =
        [&["apiVersion"][..], &["kind"], &["metadata", "name"], &["metadata", "namespace"]].into_iter().filter_map(at);
    let replaced = [&["metadata"][..], &["metadata", "annotations"]]
        .into_iter()
        .filter_map(at)
        .filter(|it| it.1.as_map().is_none());
    let annotations = merge.get(&["metadata", "annotations"]).and_then(Node::as_map).into_iter().flat_map(Map::iter);
    let order = annotations
        .filter(|it| [hooks::HELM, hooks::ARGO_CD, manifests::DEPENDS_ON].iter().any(|key| it.key.starts_with(key)));
    identity
        .chain(replaced)
        .chain(order.map(|it| (it.key.to_string(), &it.node)))
        .map(|(key, node)| (key, node.at))
        .next()
}

impl<'f> FromIterator<&'f Patch> for Patches<'f> {
    fn from_iter<T: IntoIterator<Item = &'f Patch>>(all: T) -> Self {
        let mut patches = Self::default();
        all.into_iter().for_each(|it| patches.0.entry(&it.target.name).or_default().push((it, false, None)));
        patches
    }
}

impl Patches<'_> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Applies those that hit a component, whose object has this `name`.
    pub(crate) fn apply(
        &mut self,
        component: &mut Component<'_>,
        (name, default_namespace): (&str, &str),
        problems: &mut Problems,
        budget: &Budget,
    ) -> Result<(), Spent> {
        let group = manifest::group(&component.api_version);
        let given = manifest::namespace(component);
        let namespace = Some(given.as_deref().unwrap_or(default_namespace))
            .filter(|_| !manifest::is_cluster_scoped(group, &component.kind));
        for (Patch { target, field, merge: patch, bytes, .. }, has_hit, near) in
            self.0.get_mut(name).into_iter().flatten()
        {
            budget.check()?;
            let is_of_kind = target.kind.eq_ignore_ascii_case(&component.kind);
            if is_of_kind
                && target.group.as_ref().is_none_or(|it| it == group)
                && target.namespace.as_deref().is_none_or(|it| Some(it) == namespace)
            {
                *has_hit = true;
                budget.spend(*bytes)?;
                if let Err((at, why)) = merge(&mut component.configuration, patch, "") {
                    problems.push(problem(format!("{field}.merge"), at, why));
                }
            } else if near.is_none() || is_of_kind {
                *near = Some(quoted(
                    &[&*component.kind].into_iter().chain(namespace).chain([name]).collect::<Vec<_>>().join("/"),
                ));
            }
        }
        Ok(())
    }

    pub(crate) fn report_misses(self, problems: &mut Problems) {
        for (patch, _, near) in self.0.into_values().flatten().filter(|it| !it.1) {
            let advice = near.map_or("correct its `target`".into(), |it| format!("did you mean {it}?"));
            problems.push(problem(
                format!("{}.target", patch.field),
                patch.at,
                format!("the patch for {} hits no object; {advice}", quoted(&patch.target.written)),
            ));
        }
    }
}
