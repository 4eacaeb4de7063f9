//! Which objects a patch hits, and what it may not change.

use std::collections::HashSet;

use itertools::Itertools as _;
use switchyard_proto::hooks;

use super::{
    merge::{self, DIRECTIVE, MergeSlip, PatchError, RETAIN_KEYS},
    selector::Selector,
};
use crate::{
    design::{Component, manifests},
    document::{At, Map, Node, Value},
    manifest,
    problem::quoted,
};

/// The fields that say which object a manifest is. A patch may repeat them, as those for kustomize
/// do.
const HEAD: [&[&str]; 4] =
    [&["apiVersion"], &["kind"], &["metadata", "name"], &["metadata", "namespace"]];

pub(super) struct Patch {
    pub(super) target: PatchTarget,
    /// What it has of [`HEAD`].
    head: [Option<Node<'static>>; 4],
    /// The other fields; `None` if it drops the object.
    merge: Option<Map<'static>>,
}

/// What an object must have to be hit; `None` for anything.
#[derive(Default)]
pub(super) struct PatchTarget {
    pub(super) kind: Option<String>,
    group: Option<String>,
    namespace: Option<String>,
    pub(super) name: Option<String>,
    /// A valid selector.
    pub(super) labels: Option<String>,
}

/// A component, with the name and the namespace that its object will have.
pub(crate) struct PatchObject<'o, 't> {
    pub(crate) component: &'o mut Component<'t>,
    pub(crate) name: &'o str,
    pub(crate) namespace: &'o str,
}

impl PatchTarget {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let parts: Vec<_> = text.split('/').collect();
        let (kind, namespace, name) = match parts[..] {
            _ if parts.contains(&"") => return None,
            [kind] if super::selector::is_word(kind) => (kind, None, None),
            [kind, name] => (kind, None, Some(name.into())),
            [kind, namespace, name] => (kind, Some(namespace.into()), Some(name.into())),
            _ => return None,
        };
        let (kind, group) =
            kind.split_once('.').map_or((kind, None), |(kind, group)| (kind, Some(group.into())));
        Some(Self { kind: Some(kind.into()), group, namespace, name, labels: None })
    }

    /// Returns the object that a patch names itself; `None` if it lacks the kind or the name.
    pub(super) fn of_head(patch: &Node<'_>) -> Option<Self> {
        let [api_version, kind, name, namespace] =
            HEAD.map(|keys| patch.str_at(keys).map(str::to_owned));
        let group = api_version.map(|api_version| manifest::group(&api_version).to_owned());
        Some(Self { kind: Some(kind?), group, namespace, name: Some(name?), labels: None })
    }

    pub(super) fn is_of_kind(&self, object: &PatchObject<'_, '_>) -> bool {
        self.kind.as_ref().is_none_or(|kind| kind.eq_ignore_ascii_case(&object.component.kind))
    }

    pub(super) fn hits(&self, object: &PatchObject<'_, '_>) -> bool {
        let label = |key: &str| object.component.configuration.str_at(&["metadata", "labels", key]);
        self.is_of_kind(object)
            && self.name.as_ref().is_none_or(|name| name == object.name)
            && self.group.as_ref().is_none_or(|group| group == object.component.group())
            && self
                .namespace
                .as_ref()
                .is_none_or(|namespace| object.is_namespaced() && namespace == object.namespace)
            && self
                .labels
                .as_deref()
                .and_then(Selector::parse)
                .is_none_or(|selector| selector.matches(label))
    }

    /// Returns it as a message names it.
    pub(super) fn describe(&self) -> String {
        let group = self.group.as_ref().filter(|group| !group.is_empty());
        let kind = self.kind.iter().chain(group).join(".");
        let path = quoted(&[kind].iter().chain(&self.namespace).chain(&self.name).join("/"));
        match (&self.kind, &self.labels) {
            (_, None) => path,
            (None, Some(labels)) => format!("the labels {}", quoted(labels)),
            (Some(_), Some(labels)) => format!("{path} with the labels {}", quoted(labels)),
        }
    }
}

impl PatchObject<'_, '_> {
    fn is_namespaced(&self) -> bool {
        !manifest::is_cluster_scoped(self.component.group(), &self.component.kind)
    }

    /// Returns it as a target names it.
    pub(super) fn describe(&self) -> String {
        let kind = &*self.component.kind;
        let Self { name, namespace, .. } = self;
        quoted(&if self.is_namespaced() {
            format!("{kind}/{namespace}/{name}")
        } else {
            format!("{kind}/{name}")
        })
    }
}

impl Patch {
    pub(super) fn new(target: PatchTarget, mut merge: Map<'static>) -> Result<Self, PatchError> {
        let drops = merge.str_at(&[DIRECTIVE]) == Some("delete");
        if drops {
            merge.remove(DIRECTIVE);
        }
        if let Some((key, at)) = fixed_field(&merge) {
            return Err(cannot_replace(&key, at));
        }
        let head = HEAD.map(|keys| match (keys, merge.get_mut(keys[0])) {
            ([_, key], Some(Node { value: Value::Map(metadata), .. })) => metadata.remove(key),
            ([key], _) => merge.remove(key),
            _ => None,
        });
        Ok(Self { target, head, merge: if drops { None } else { Some(merge) } })
    }

    pub(super) fn drops(&self) -> bool {
        self.merge.is_none()
    }

    /// Applies it to an object that it hits.
    pub(super) fn apply(
        &self,
        object: &mut PatchObject<'_, '_>,
    ) -> Result<Vec<MergeSlip>, PatchError> {
        let Component { api_version, kind, configuration, .. } = &mut *object.component;
        let own = [&**api_version, &**kind, object.name, object.namespace];
        for ((keys, repeated), own) in HEAD.iter().zip(&self.head).zip(own) {
            if let Some(other) = repeated.as_ref().filter(|repeated| repeated.as_str() != Some(own))
            {
                return Err(cannot_replace(&keys.join("."), other.at));
            }
        }
        let Some(patch) = &self.merge else { return Ok(Vec::new()) };
        match (&**api_version, &**kind) {
            ("v1", "Secret") => remove_other_form(configuration, patch, ["data", "stringData"]),
            ("v1", "ConfigMap") => remove_other_form(configuration, patch, ["data", "binaryData"]),
            _ => {}
        }
        merge::merge(configuration, patch, manifest::schema::BuiltIn::of_kind(api_version, kind))
    }
}

/// Removes the keys that a patch has in one of two maps from the other one. The API server takes
/// both as one, and a password that is left in `stringData` would win over that in the patch's
/// `data`.
fn remove_other_form(object: &mut Map<'_>, patch: &Map<'_>, [one, other]: [&str; 2]) {
    for (of_patch, of_object) in [(one, other), (other, one)] {
        let Some(patched) = patch.get_map(of_patch) else { continue };
        let Some(values) = object.get_map_mut(of_object) else {
            continue;
        };
        let keys: HashSet<_> = patched.keys().collect();
        values.0.retain(|entry| !keys.contains(&*entry.key));
    }
}

fn cannot_replace(key: &str, at: At) -> PatchError {
    let why = "which says what the object is or when it is applied; leave it out";
    PatchError { at, message: format!("a patch cannot replace {}, {why}", quoted(key)) }
}

/// Returns what would change the annotations for hooks and dependencies, which are settled before
/// any patch, or would take away all of the metadata.
fn fixed_field(patch: &Map<'_>) -> Option<(String, At)> {
    let directive =
        |map: &Map<'_>| [DIRECTIVE, RETAIN_KEYS].into_iter().find_map(|key| Some(map.get(key)?.at));
    if let Some(at) = directive(patch) {
        return Some(("metadata".into(), at));
    }
    let mut map = patch;
    for (key, path) in [("metadata", "metadata"), ("annotations", "metadata.annotations")] {
        let node = map.get(key)?;
        let Some(inner) = node.as_map() else { return Some((path.into(), node.at)) };
        if let Some(at) = directive(inner) {
            return Some((path.into(), at));
        }
        map = inner;
    }
    let is_of_order = |key: &str| {
        [hooks::HELM, hooks::ARGO_CD, manifests::DEPENDS_ON]
            .iter()
            .any(|fixed| key.starts_with(fixed))
    };
    map.iter()
        .find(|entry| is_of_order(&entry.key))
        .map(|entry| (entry.key.to_string(), entry.node.at))
}
