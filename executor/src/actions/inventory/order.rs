//! The order in which left-overs are removed. Pure.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap, HashSet},
};

use super::list::Labelled;
use crate::plan::kind::group;

/// Part of the order that the kind of an object decides.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    /// Webhook configurations and policy bindings. Without their backend or parameters, they can refuse every other deletion.
    Admission,
    /// Objects that a left-over APIService serves. They cannot be deleted without it and its backend.
    Aggregated,
    Main,
    /// Namespaces and CRDs.
    Containers,
}

/// Groups objects of a design in the order of their removal: by [`Phase`], and dependents first. Among equals, an object that
/// waits for an operator goes before what may be that operator, and a claim after what may mount it.
pub(in crate::actions) fn waves<'a>(
    design: &str,
    objects: impl Iterator<Item = &'a Labelled>,
) -> Vec<Vec<&'a Labelled>> {
    let (objects, components): (Vec<_>, Vec<_>) = objects.map(|it| (it, it.live().component(design))).unzip();
    let depths = depths(&components);
    let needed: HashSet<_> = components.iter().flat_map(|(_, depends_on)| depends_on).collect();
    let services = objects
        .iter()
        .filter(|it| (group(&it.kind.api_version), &*it.kind.kind) == ("apiregistration.k8s.io", "APIService"));
    // The name of an APIService is `version.group`.
    let aggregated: HashSet<_> = services.filter_map(|it| Some(it.metadata.name.split_once('.')?.1)).collect();
    let mut waves = BTreeMap::<_, Vec<_>>::new();
    for (&found, (component, _)) in objects.iter().zip(&components) {
        let (group, kind) = (group(&found.kind.api_version), &found.kind.kind);
        let phase = match group {
            _ if found.live().has_contents() => Phase::Containers,
            // Declared order takes precedence.
            _ if needed.contains(component) => Phase::Main,
            "admissionregistration.k8s.io" if kind.ends_with("Configuration") || kind.ends_with("Binding") => {
                Phase::Admission
            }
            _ if aggregated.contains(group) => Phase::Aggregated,
            _ => Phase::Main,
        };
        let has_operator = found.metadata.finalizers.iter().any(|it| !it.contains("kubernetes.io/"));
        let is_claim = kind.starts_with("PersistentVolume");
        let rank = (is_claim, is_claim || !has_operator);
        waves.entry((phase, Reverse(depths[component.as_str()]), rank)).or_default().push(found);
    }
    waves.into_values().collect()
}

/// Returns for each component the length of the longest chain of dependencies among these.
fn depths(components: &[(String, Vec<String>)]) -> HashMap<&str, usize> {
    let mut depths: HashMap<_, _> = components.iter().map(|(id, _)| (id.as_str(), 0)).collect();
    // One round per link of the longest chain. The bound also ends a cycle, which objects of several versions can form.
    for _ in 0..components.len() {
        let mut grew = false;
        for (id, depends_on) in components {
            let below = depends_on.iter().filter_map(|id| depths.get(id.as_str())).max();
            let depth = below.map_or(0, |depth| depth + 1).min(components.len());
            if depth > depths[id.as_str()] {
                depths.insert(id, depth);
                grew = true;
            }
        }
        if !grew {
            break;
        }
    }
    depths
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::json;

    use super::*;
    use crate::{
        kubernetes::{client::discovery::Resource, objects::listing::Kind},
        policy::{ownership::COMPONENT_ID, proof::DEPENDS_ON},
    };

    const WEBHOOK: (&str, &str) = ("admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration");
    const DEPLOYMENT: (&str, &str) = ("apps/v1", "Deployment");

    fn found((api_version, kind): (&str, &str), name: &str, depends_on: &str) -> Labelled {
        let resource = Resource { plural: kind.to_lowercase(), namespaced: false, has_status: false };
        let kind = Arc::new(Kind { api_version: api_version.into(), kind: kind.into(), resource });
        Labelled::new(
            &kind,
            &json!({"metadata": {"name": name, "annotations": {COMPONENT_ID: name, DEPENDS_ON: depends_on}}}),
        )
    }

    fn order(objects: &[Labelled]) -> Vec<String> {
        let names =
            |wave: Vec<&Labelled>| wave.iter().map(|it| it.metadata.name.as_str()).collect::<Vec<_>>().join(" ");
        waves("design", objects.iter()).into_iter().map(names).collect()
    }

    #[test]
    fn what_needs_a_backend_goes_before_it() {
        let objects = [
            found(("v1", "Namespace"), "shop", ""),
            found(("v1", "ConfigMap"), "settings", ""),
            found(DEPLOYMENT, "backend", "settings"),
            found(("apiregistration.k8s.io/v1", "APIService"), "v1.a.example", ""),
            found(("a.example/v1", "Widget"), "widget", ""),
            found(WEBHOOK, "webhook", ""),
            found(("admissionregistration.k8s.io/v1", "ValidatingAdmissionPolicyBinding"), "binding", ""),
        ];
        assert_eq!(order(&objects), ["webhook binding", "widget", "backend", "settings v1.a.example", "shop"]);
    }

    #[test]
    fn declared_dependent_goes_before_a_webhook() {
        assert_eq!(order(&[found(WEBHOOK, "webhook", ""), found(DEPLOYMENT, "web", "webhook")]), ["web", "webhook"]);
    }
}
