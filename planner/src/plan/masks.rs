//! Refuses objects that have the mask of a secret value. They come from masked output, and would
//! overwrite the real value in the cluster.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use switchyard_proto::mask::{self, ALLOW_MASK, MASK};

use super::{
    draft::Draft,
    search::{self, TextPlace},
};
use crate::{
    design::Component,
    document::{Map, Path},
    problem::{ProblemCode, Problems},
};

/// Reports the first mask of each object.
pub(super) fn check(drafts: &[Draft<'_, '_>], problems: &mut Problems) {
    for Draft { component, .. } in drafts {
        let Some(place) = in_object(component) else { continue };

        problems.add(|| {
            let message = format!(
                "the mask {MASK} would be deployed in place of a secret value; if that text is \
                 intended, add the annotation `{ALLOW_MASK}: \"true\"`"
            );
            place.problem(component, ProblemCode::ValueMasked, message)
        });
    }
}

fn in_object(component: &Component<'_>) -> Option<TextPlace> {
    let object = &component.configuration;
    if object.str_at(&["metadata", "annotations", ALLOW_MASK]) == Some("true") {
        return None;
    }

    let in_plain_text = || search::in_map(object, &Path::root, mask::stands_for_a_value);
    match &*component.kind {
        // Its descriptions may well give examples of masked values.
        "CustomResourceDefinition" => None,
        "Secret" => in_encoded_data(object).or_else(in_plain_text),
        _ => in_plain_text(),
    }
}

fn in_encoded_data(secret: &Map<'_>) -> Option<TextPlace> {
    let entry = secret.get_map("data")?.iter().find(|entry| {
        let decoded = entry.node.as_str().and_then(|text| STANDARD.decode(text).ok());
        decoded.is_some_and(|bytes| mask::stands_for_a_value(&String::from_utf8_lossy(&bytes)))
    })?;
    Some(TextPlace { path: Path::root().key("data").key(&entry.key), at: entry.node.at })
}
