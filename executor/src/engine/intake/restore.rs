//! Computes the digest of a stored plan whose client dropped fields that its protos lacked.
//! Releases up to 8315666e accepted and stored such plans. Only defaults and derived fields are
//! restored, so a plan that lost anything else still does not match its id.

use bytes::Bytes;
use prost::Message as _;
use serde::Deserialize;
use switchyard_proto::{
    derived,
    digest::PlanDigest,
    hooks,
    v1::{self, plan_step::Route},
};

use crate::plan::ManifestHead;

/// Returns the digest that the planner computed; `None` if a step cannot be decoded.
pub(super) fn digest(header: &v1::PlanHeader, steps: &[Bytes]) -> Option<PlanDigest> {
    let mut header = header.clone();
    header.options.iter_mut().for_each(derived::fill_defaults);
    for warning in header.warnings.iter_mut().filter(|warning| warning.at.is_empty()) {
        warning.at.extend(position_in(&warning.message));
    }

    let mut digest = PlanDigest::new(&header);
    for step in steps {
        let mut step = v1::PlanStep::decode(step.clone()).ok()?;
        if step.object.is_none() {
            step.object = identity(&step);
        }
        if let Some(Route::Direct(route)) = &step.route {
            step.hook_events = hooks::event_names(&step.id, &route.manifest);
        }
        digest.step(&step);
    }
    Some(digest)
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Declaration {
    display_name: String,
    configuration: Configuration,
}

#[derive(Deserialize)]
struct Configuration {
    metadata: ConfigurationMetadata,
}

#[derive(Deserialize)]
struct ConfigurationMetadata {
    namespace: Option<String>,
}

fn identity(step: &v1::PlanStep) -> Option<v1::ObjectIdentity> {
    let v1::Component { api_version, kind, .. } = step.component.clone()?;
    let (name, namespace) = match step.route.as_ref()? {
        Route::Direct(route) => {
            let ManifestHead { metadata, .. } = serde_json::from_str(&route.manifest).ok()?;
            (metadata.name, metadata.namespace)
        }
        Route::Adapter(route) => {
            let Declaration { display_name, configuration } =
                serde_json::from_str(&route.declaration).ok()?;
            (display_name, configuration.metadata.namespace)
        }
    };
    let is_object = !api_version.is_empty() && !kind.is_empty() && !name.is_empty();
    is_object.then(|| v1::ObjectIdentity {
        api_version,
        kind,
        namespace: namespace.unwrap_or_default(),
        name,
    })
}

/// Returns the position that planners up to 8315666e appended to the message of a warning.
fn position_in(message: &str) -> Option<v1::Position> {
    let (_, position) = message.strip_suffix(')')?.rsplit_once(" (at line ")?;
    let (line, column) = position.split_once(", column ")?;
    Some(v1::Position { line: line.parse().ok()?, column: column.parse().ok()? })
}
