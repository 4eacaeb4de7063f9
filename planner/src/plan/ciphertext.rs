//! Finds objects with a value that SOPS has encrypted, which would overwrite the real value in the
//! cluster.

use switchyard_service::ciphertext::{self, ALLOW_CIPHERTEXT, has_ciphertext};

use super::{
    draft::Draft,
    search::{self, TextPlace},
};
use crate::{
    design::Component,
    document::Path,
    files::Origins,
    problem::{ProblemCode, Problems},
};

/// Reports the first ciphertext of each object as a problem.
pub(super) fn refuse(drafts: &[Draft<'_, '_>], origins: &Origins, problems: &mut Problems) {
    for Draft { component, .. } in drafts {
        if origins.handling(component.at).is_deployed {
            continue;
        }
        let Some(place) = in_object(component) else { continue };

        problems.add(|| place.problem(component, ProblemCode::ValueEncrypted, message()));
    }
}

fn message() -> String {
    format!(
        "a value that SOPS has encrypted would reach the cluster as it is; if the application \
         decrypts it, add the annotation `{ALLOW_CIPHERTEXT}: \"true\"`"
    )
}

fn in_object(component: &Component<'_>) -> Option<TextPlace> {
    let object = &component.configuration;
    let annotation = object.str_at(&["metadata", "annotations", ALLOW_CIPHERTEXT]);
    let has_sops_section = object.has("sops");
    if ciphertext::is_intended(&component.kind, has_sops_section, annotation) {
        return None;
    }

    search::in_map(object, &Path::root, |text| has_ciphertext(text.as_bytes()))
}
