//! Refuses objects that have the mask of a secret value. They come from masked output, and would
//! overwrite the real value in the cluster.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use switchyard_proto::mask::{self, ALLOW_MASK, MASK};

use super::draft::Draft;
use crate::design::Component;
use crate::document::{At, Map, Node, Path, Value};
use crate::problem::{Kind, Problem, Problems, Subcode};

/// One step from a value to a value within it.
enum Descent<'a> {
    Key(&'a str),
    Index(usize),
}

/// Where a mask is.
struct MaskPlace<'a> {
    /// The way to it, with the last step first.
    way_back: Vec<Descent<'a>>,
    at: At,
}

impl<'a> MaskPlace<'a> {
    fn of(node: &Node<'_>) -> Self {
        Self { way_back: Vec::new(), at: node.at }
    }

    fn below(mut self, descent: Descent<'a>) -> Self {
        self.way_back.push(descent);
        self
    }

    fn path_from(&self, start: Path) -> Path {
        self.way_back.iter().rev().fold(start, |path, descent| match descent {
            Descent::Key(key) => path.key(key),
            Descent::Index(index) => path.index(*index),
        })
    }
}

/// Reports the first mask of each object.
pub(super) fn check(drafts: &[Draft<'_, '_>], problems: &mut Problems) {
    for Draft { component, .. } in drafts {
        let Some(place) = in_object(component) else { continue };

        problems.add(|| {
            let position = &component.position;
            let field = place.path_from(position.field(position.layout().configuration));
            // Values that were added while reading have no position.
            let at = if place.at == At::START { component.at } else { place.at };
            let message = Subcode::ValueMasked.message(format_args!(
                "{MASK} would be deployed in place of a secret value; if that text is intended, \
                 add the annotation `{ALLOW_MASK}: \"true\"`"
            ));
            Problem::new(Kind::WrongType, field, at, message).of(component.subject())
        });
    }
}

fn in_object<'a>(component: &'a Component<'_>) -> Option<MaskPlace<'a>> {
    let object = &component.configuration;
    let metadata = object.get("metadata");
    let annotation = metadata.and_then(|metadata| metadata.get(&["annotations", ALLOW_MASK]));
    if annotation.and_then(Node::as_str) == Some("true") {
        return None;
    }

    match &*component.kind {
        // Its descriptions may well give examples of masked values.
        "CustomResourceDefinition" => None,
        "Secret" => in_encoded_data(object).or_else(|| in_map(object)),
        _ => in_map(object),
    }
}

fn in_encoded_data<'a>(secret: &'a Map<'_>) -> Option<MaskPlace<'a>> {
    let entry = secret.get("data")?.as_map()?.iter().find(|entry| {
        let decoded = entry.node.as_str().and_then(|text| STANDARD.decode(text).ok());
        decoded.is_some_and(|bytes| mask::stands_for_a_value(&String::from_utf8_lossy(&bytes)))
    })?;
    Some(MaskPlace::of(&entry.node).below(Descent::Key(&entry.key)).below(Descent::Key("data")))
}

fn in_map<'a>(map: &'a Map<'_>) -> Option<MaskPlace<'a>> {
    map.iter().find_map(|entry| Some(in_value(&entry.node)?.below(Descent::Key(&entry.key))))
}

fn in_value<'a>(node: &'a Node<'_>) -> Option<MaskPlace<'a>> {
    match &node.value {
        Value::String(text) if mask::stands_for_a_value(text) => Some(MaskPlace::of(node)),
        Value::List(items) => items
            .iter()
            .enumerate()
            .find_map(|(index, item)| Some(in_value(item)?.below(Descent::Index(index)))),
        Value::Map(map) => in_map(map),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => None,
    }
}
