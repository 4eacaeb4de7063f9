//! Builds the Kubernetes object of a component, or its declaration for an adapter.
//!
//! Everything in the design is kept as it was written: numbers, `null`, empty maps and the order of
//! keys. Only fields that the API server sets are removed, and the ownership metadata is added.

pub(crate) mod annotations;
mod clean;
mod exported;
mod marks;
mod name;
pub(crate) mod repair;
pub(crate) mod schema;
mod values;
mod versions;
pub(crate) mod yaml_text;

pub(crate) use clean::{Cleaned, Effect, Suspicion, clean, clean_manifest};
pub(crate) use marks::Marks;
pub(crate) use name::{Chosen, Rule, choose};
pub(crate) use versions::{instead_of, is_custom};

use std::borrow::Cow;

pub(crate) use crate::design::{
    identity::{Identity, Scopes, group, namespace},
    kinds::{is_cluster_scoped, is_list},
};
use crate::{
    budget::{Budget, Spent},
    design::{Component, Position},
    document::{At, Entry, Map, Node, Value, entries_to_json},
};

/// Returns the object of a component on the direct path as JSON.
///
/// The namespace is always written, even the default one, except for kinds known to be
/// cluster-scoped. For other kinds only the cluster knows, and the executor removes a namespace
/// that does not belong there.
pub(crate) fn object<'a>(
    component: Component<'a>,
    name: Cow<'a, str>,
    namespace: Option<Cow<'a, str>>,
    marks: &'a Marks,
    budget: &Budget,
) -> Result<String, Spent> {
    let Component { api_version, kind, mut configuration, id, .. } = component;
    let given = configuration.remove("metadata").map(|node| node.value);

    let mut metadata = Map::with_capacity(6);
    metadata.set("name", string_node(name));
    if let Some(namespace) = namespace {
        metadata.set("namespace", string_node(namespace));
    }
    if let Some(Value::Map(given)) = given {
        let rest =
            given.0.into_iter().filter(|entry| !matches!(entry.key.as_ref(), "name" | "namespace"));
        metadata.0.extend(rest);
    }
    marks.put(&mut metadata, id.into_text());

    let head = [
        ("apiVersion", string_node(api_version.into_text())),
        ("kind", string_node(kind.into_text())),
        ("metadata", Node::map(At::START, metadata)),
    ];
    let head = head.map(|(key, node)| Entry { key: Cow::Borrowed(key), node });
    entries_to_json(head.iter().chain(configuration.iter()), budget)
}

/// Returns the declaration for an adapter: the component in the format of the current generation,
/// with ownership metadata, as JSON. Legacy components are converted as Meshery does it, and their
/// traits that do not describe a drawing are added.
///
/// As on the direct path, `displayName` is the name of the object and the namespace is always
/// written: existing adapters have no default, and some of them panic without one.
pub(crate) fn declaration<'a>(
    component: Component<'a>,
    name: Cow<'a, str>,
    namespace: Option<Cow<'a, str>>,
    marks: &'a Marks,
    budget: &Budget,
) -> Result<String, Spent> {
    let Component {
        position,
        id,
        kind,
        api_version,
        model,
        model_version,
        mut configuration,
        rest,
        ..
    } = component;
    let id = id.into_text();

    let metadata = configuration.map_mut("metadata");
    match namespace {
        Some(namespace) => metadata.set("namespace", string_node(namespace)),
        None => _ = metadata.remove("namespace"),
    }
    marks.put(metadata, id.clone());
    let configuration = Node::map(At::START, configuration);

    let mut map = match position {
        Position::Current(_) | Position::Manifest => rest,
        Position::Legacy(_) => {
            let mut map = Map::default();
            map.set("schemaVersion", string_node("components.meshery.io/v1beta1".into()));
            map.set("version", string_node("v1.0.0".into()));
            map.set("format", string_node("JSON".into()));
            let of_model = map.map_mut("model");
            of_model.set("name", string_node(model.into_text()));
            of_model.map_mut("model").set("version", string_node(model_version));
            if !rest.is_empty() {
                map.set("traits", Node::map(At::START, rest));
            }
            map
        }
    };

    map.set("id", string_node(id));
    map.set("displayName", string_node(name));
    let definition = map.map_mut("component");
    definition.set("kind", string_node(kind.into_text()));
    definition.set("version", string_node(api_version.into_text()));
    map.set("configuration", configuration);
    entries_to_json(map.iter(), budget)
}

fn string_node(text: Cow<'_, str>) -> Node<'_> {
    Node::string(At::START, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_what_stands_before_the_version() {
        assert_eq!(group("v1"), "");
        assert_eq!(group("apps/v1"), "apps");
    }
}
