//! Computes the digest that a plan had before a client with the protos of an earlier release
//! dropped the fields that it does not know. Only defaults and derived fields are restored, so a
//! plan that lost anything else still does not match its id.

use serde::Deserialize;
use switchyard_proto::{
    derived,
    digest::PlanDigest,
    hooks,
    v1::{self, plan_step::Route},
};

use crate::plan::ManifestHead;

/// Starts the digest with the restored header. Returns `None` if the header has lost nothing: the
/// planner always fills in the defaults, so such a client is recognised by their absence.
pub(super) fn digest(header: &v1::PlanHeader) -> Option<PlanDigest> {
    let mut options = header.options.clone()?;
    derived::fill_defaults(&mut options);
    if Some(&options) == header.options.as_ref() {
        return None;
    }
    let mut header = v1::PlanHeader { options: Some(options), ..header.clone() };
    for warning in header.warnings.iter_mut().filter(|warning| warning.at.is_empty()) {
        warning.at.extend(derived::position_in(&warning.message));
    }
    Some(PlanDigest::new(&header))
}

/// Adds the restored step to the digest, and leaves the step as it was received.
pub(super) fn add_step(digest: &mut PlanDigest, step: &mut v1::PlanStep) {
    let received = step.object.clone();
    if received.is_none() {
        step.object = identity(step);
    }
    let had = step.hook_events.len();
    step.hook_events.extend(dropped_hook_events(step));
    digest.step(step);
    step.hook_events.truncate(had);
    step.object = received;
}

/// Returns the events of a hook's step that has none.
pub(super) fn dropped_hook_events(step: &v1::PlanStep) -> Vec<String> {
    match &step.route {
        Some(Route::Direct(route)) if step.hook_events.is_empty() => {
            hooks::event_names(&step.id, &route.manifest)
        }
        _ => Vec::new(),
    }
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
