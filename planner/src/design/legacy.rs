//! Reads the legacy generation, used until 2024: a map of `services`.
//!
//! Services are converted as Meshery does it, with three differences. Dependencies refer to the
//! *keys* of services, so the key is kept beside the name (Meshery loses it, and with it the
//! order). `isAnnotation` of the service counts as well as the one in `traits.meshmap`. Traits that
//! do not describe a drawing are kept for adapters.

use std::borrow::Cow;

use switchyard_proto::derived;

use super::{
    Component, Design, Ignored, Layout, Position, Unread,
    fields::{ComponentReader, Context, Field, scalar, wrong_type},
    is_group, is_no_id,
    reference::References,
};
use crate::{
    document::{At, Entry, Map, Node, Text, Value},
    problem::{Problem, ProblemCode, Problems, Subject},
};

pub(super) const LAYOUT: Layout = Layout {
    depends_on: &["dependsOn"],
    configuration: &["settings"],
    namespace: &["namespace"],
    labels: &["labels"],
    annotations: &["annotations"],
};

pub(super) fn read<'t>(
    mut map: Map<'t>,
    at: At,
    source: Option<Text<'t>>,
    references: References,
    problems: &mut Problems,
) -> Design<'t> {
    let text = |key| map.get(key).and_then(|node| scalar(node, source)).unwrap_or_default();
    let id = text("patternID");
    let name = text("name");
    let version = text("version");
    let id = if is_no_id(&id) { text("id") } else { id };
    let ignored =
        map.get("components").and_then(Node::as_list).filter(|components| !components.is_empty());
    let ignored =
        ignored.map(|components| Ignored { field: "components", count: components.len() });
    let services = match map.remove("services") {
        Some(Node { value: Value::Map(services), .. }) => services.0,
        Some(node) => {
            let problem = wrong_type(&node, "services", "a map");
            problems.push(Problem { at: at.max(node.at), ..problem });
            Vec::new()
        }
        None => Vec::new(),
    };
    let listed = Unread::Legacy(services.into_iter());
    Design { version, ignored, ..Design::new(id, name, listed, references, source) }
}

pub(super) fn component<'t>(
    Entry { key, node }: Entry<'t>,
    context: &Context<'t>,
    problems: &mut Problems,
) -> Option<Component<'t>> {
    let position = Position::Legacy(key.clone());
    let at = node.at;
    let Value::Map(mut map) = node.value else {
        let path = position.path();
        let message = format!("`{path}` is {}; a service must be a map", node.value.type_name());
        let subject = Subject::new(&derived::id(&context.design, &path.to_string()), &key);
        problems.push(Problem::new(ProblemCode::WrongType, path, at, message).of(subject));
        return None;
    };
    let drawn_id = map.str_at(&["traits", "meshmap", "id"]);
    let drawn_id =
        drawn_id.filter(|id| uuid::Uuid::try_parse(id).is_ok() && !is_no_id(id)).map(str::to_owned);
    let given_id = drawn_id.map_or_else(|| context.plain(map.get("id")), Cow::Owned);
    let name = Some(context.plain(map.get("name"))).filter(|name| !name.is_empty()).unwrap_or(key);
    let id = context.id(&given_id, &position);
    let mut reader = ComponentReader {
        context,
        position: &position,
        id,
        name: name.clone(),
        problems,
        is_lenient: false,
    };

    let id = reader.id(&map, &given_id);
    let name = Field::new(reader.text(&map, &["name"]).location, name);
    reader.check_map(&map, &["traits", "meshmap"]);
    let drawn = reader.flag(&map, &["traits", "meshmap", "meshmodel-metadata", "isAnnotation"]);
    let annotation = reader.flag(&map, &["isAnnotation"]) || drawn;
    let depends_on = reader
        .depends_on(map.get("dependsOn").or_else(|| map.get("depends On")), LAYOUT.depends_on);
    reader.is_lenient = annotation;
    let kind = reader.text(&map, &["type"]).map(without_suffix);
    let api_version = reader.text(&map, &["apiVersion"]);
    let annotation = annotation || is_group(&api_version, &kind);
    reader.is_lenient = annotation;
    let model = reader.text(&map, &["model"]);
    let model_version = reader.text(&map, &["version"]).into_text();
    let (configuration, renamed, rest) = if annotation {
        Default::default()
    } else {
        let (mut configuration, renamed) =
            reader.configuration(map.remove("settings"), LAYOUT.configuration, &kind);
        metadata(&mut reader, &mut map, &mut configuration);
        let mut traits = match map.remove("traits") {
            Some(Node { value: Value::Map(traits), .. }) => traits,
            _ => Map::default(),
        };
        traits.remove("meshmap");
        (configuration, renamed, traits)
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

/// Removes the suffix of a kind such as `Deployment.K8s`. References were resolved before, so this
/// never cuts a path.
fn without_suffix(kind: Cow<'_, str>) -> Cow<'_, str> {
    match kind {
        Cow::Borrowed(kind) => Cow::Borrowed(kind.split('.').next().unwrap_or(kind)),
        Cow::Owned(mut kind) => {
            kind.truncate(kind.find('.').unwrap_or(kind.len()));
            Cow::Owned(kind)
        }
    }
}

/// Moves the service's namespace, labels and annotations to where the current generation has them.
/// They replace the values in the settings; the rest of `settings.metadata` is kept.
fn metadata<'t>(
    reader: &mut ComponentReader<'_, 't>,
    map: &mut Map<'t>,
    configuration: &mut Map<'t>,
) {
    let namespace = reader.text(map, LAYOUT.namespace);
    let mut parts = Vec::new();
    if !namespace.is_empty() {
        let at = namespace.location.at.unwrap_or(At::START);
        parts.push(("namespace", Node::string(at, namespace.into_text())));
    }
    for (key, keys) in [("labels", LAYOUT.labels), ("annotations", LAYOUT.annotations)] {
        let node = map.remove(key);
        let at = node.as_ref().map_or(At::START, |node| node.at);
        let mut labels = reader.map(node, keys);
        if !labels.is_empty() {
            reader.resolve(&mut labels, keys);
            // Meshery reads all of these as strings in this generation.
            for Entry { node, .. } in &mut labels.0 {
                if let (Value::Bool(_) | Value::Number(_), Some(text)) =
                    (&node.value, scalar(node, reader.context.source))
                {
                    node.value = Value::String(text);
                }
            }
            parts.push((key, Node::map(at, labels)));
        }
    }
    if parts.is_empty() {
        return;
    }
    let metadata = configuration.map_mut("metadata");
    for (key, node) in parts {
        metadata.set(key, node);
    }
}
