//! Finds annotations of Helm and Argo CD whose values these tools would ignore, so that a hook is
//! skipped or an object is applied too early.

use switchyard_proto::hooks::{self, ARGO_CD, HELM, SYNC_WAVE, WEIGHT};

use super::findings::Severity;
use crate::{
    design::{Component, manifests::annotation, resembles},
    document::Path,
    problem::{Problem, ProblemCode, quoted},
};

/// Returns the mistakes in the annotations of a manifest.
pub(super) fn mistakes(object: &Component<'_>) -> Vec<(Severity, Problem)> {
    if !object.is_manifest() {
        return Vec::new();
    }

    let events = [HELM, ARGO_CD].into_iter().filter_map(|key| unknown_event(object, key));
    let numbers = [SYNC_WAVE, WEIGHT].into_iter().filter_map(|key| no_number(object, key));
    events.chain(numbers).collect()
}

fn unknown_event(object: &Component<'_>, key: &str) -> Option<(Severity, Problem)> {
    let mut events = annotation(object, key)?.split(',').map(str::trim);
    let known = hooks::known_events(key);
    let unknown =
        events.find(|event| !known.iter().any(|name| name.eq_ignore_ascii_case(event)))?;

    // Some charts turn a hook off with a made-up event.
    let (severity, advice) = match known.iter().find(|name| resembles(unknown, name)) {
        Some(meant) => (Severity::Mistake, format!("did you mean `{meant}`?")),
        None => (Severity::MistakeUnlessRendered, format!("the events are {}", known.join(", "))),
    };
    let why = format!("the event {} is unknown, so the hook is skipped; {advice}", quoted(unknown));
    Some((severity, problem(object, key, &why)))
}

fn no_number(object: &Component<'_>, key: &str) -> Option<(Severity, Problem)> {
    let value = annotation(object, key).filter(|value| value.parse::<i32>().is_err())?;

    let why = format!("{} is not a whole number, and would count as 0", quoted(value));
    Some((Severity::MistakeUnlessRendered, problem(object, key, &why)))
}

fn problem(object: &Component<'_>, key: &str, why: &str) -> Problem {
    let keys = ["metadata", "annotations", key];
    let value = object.configuration.find(&keys);
    let path = Path::root().keys(&keys);
    let message = format!("invalid annotation `{key}`: {why}");

    let at = value.map_or(object.at, |value| value.at);
    object.problem_at(ProblemCode::AnnotationInvalid, path, at, message)
}
