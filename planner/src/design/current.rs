//! Reads the current generation: `components`, `designs.meshery.io/v1beta1` and all later versions.
//! Their structure is the same.

use std::borrow::Cow;

use super::{
    Component, Design, Ignored, Layout, Position, Unread,
    fields::{ComponentReader, Context, scalar, wrong_type},
    is_group,
    reference::References,
};
use crate::{
    document::{Map, Node, Text, Value},
    problem::{Problem, ProblemCode, Problems},
};

pub(super) const LAYOUT: Layout = Layout {
    depends_on: &["metadata", "dependsOn"],
    configuration: &["configuration"],
    namespace: &["configuration", "metadata", "namespace"],
    labels: &["configuration", "metadata", "labels"],
    annotations: &["configuration", "metadata", "annotations"],
};

pub(super) fn read<'t>(
    mut map: Map<'t>,
    source: Option<Text<'t>>,
    references: References,
    problems: &mut Problems,
) -> Design<'t> {
    let components = map.remove("components");
    let mut top = |key: &'static str| {
        let Some(node) = map.get(key) else { return Cow::Borrowed("") };
        scalar(node, source).unwrap_or_else(|| {
            problems.push(wrong_type(node, key, "a string"));
            Cow::Borrowed("")
        })
    };
    let id = top("id");
    let name = top("name");
    let version = top("version");
    let ignored = map.get_map("services").filter(|services| !services.is_empty());
    let ignored =
        ignored.map(|services| Ignored { field: "services", count: services.iter().count() });
    let list = match components {
        None => Vec::new(),
        Some(Node { value: Value::Null, .. }) => Vec::new(),
        Some(Node { value: Value::List(list), .. }) => list,
        Some(node) => {
            problems.push(wrong_type(&node, "components", "a list"));
            Vec::new()
        }
    };
    let listed = Unread::Current(list.into_iter().enumerate());
    Design { version, ignored, ..Design::new(id, name, listed, references, source) }
}

pub(super) fn component<'t>(
    node: Node<'t>,
    index: usize,
    context: &Context<'t>,
    problems: &mut Problems,
) -> Option<Component<'t>> {
    let position = Position::Current(index);
    let at = node.at;
    let Value::Map(mut map) = node.value else {
        let path = position.path();
        let message = format!("`{path}` is {}; a component must be a map", node.value.type_name());
        problems.push(Problem::new(ProblemCode::WrongType, path, at, message));
        return None;
    };
    let given_id = context.plain(map.get("id"));
    let id = context.id(&given_id, &position);
    let name = context.plain(map.get("displayName"));
    let mut reader =
        ComponentReader { context, position: &position, id, name, problems, is_lenient: false };

    let id = reader.id(&map, &given_id);
    let name = reader.text(&map, &["displayName"]);
    reader.check_map(&map, &["metadata"]);
    let annotation = reader.flag(&map, &["metadata", "isAnnotation"]);
    let depends_on = reader.depends_on(map.find(LAYOUT.depends_on), LAYOUT.depends_on);
    reader.is_lenient = annotation;
    reader.check_map(&map, &["component"]);
    let kind = reader.text(&map, &["component", "kind"]);
    let api_version = reader.text(&map, &["component", "version"]);
    let annotation = annotation || is_group(&api_version, &kind);
    reader.is_lenient = annotation;
    reader.check_map(&map, &["model"]);
    reader.check_map(&map, &["modelReference"]);
    let model = reader.first(&map, [&["model", "name"], &["modelReference", "name"]]).of_its_map();
    let model_version = reader
        .first(&map, [&["model", "model", "version"], &["modelReference", "model", "version"]])
        .into_text();
    let (configuration, renamed, rest) = if annotation {
        Default::default()
    } else {
        let (configuration, renamed) =
            reader.configuration(map.remove("configuration"), LAYOUT.configuration, &kind);
        for model in ["model", "modelReference"] {
            forget_registrant(&mut map, model);
        }
        (configuration, renamed, map)
    };
    Some(Component {
        position,
        at,
        id,
        name,
        kind,
        api_version,
        model,
        model_version,
        annotation,
        depends_on,
        configuration,
        rest,
        renamed,
    })
}

/// Drops the registrant's metadata, in which whole kubeconfigs with private keys have been found.
fn forget_registrant(map: &mut Map<'_>, model: &str) {
    if let Some(model) = map.get_map_mut(model) {
        for key in ["registrant", "connection"] {
            if let Some(registrant) = model.get_map_mut(key) {
                registrant.remove("metadata");
            }
        }
    }
}
