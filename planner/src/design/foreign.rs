//! Recognises documents that are easily taken for a design or a manifest, and says what to do with
//! them.

use crate::document::{Node, Value};
use switchyard_service::{
    message,
    message::{UserMessage, options::FLEET},
};

/// Keys under which Meshery's API has the text of a design.
pub(crate) const WRAPPERS: [&[&str]; 4] = [
    &["patternFile"],
    &["pattern_file"],
    &["patternData", "patternFile"],
    &["pattern_data", "pattern_file"],
];

pub(super) const COMPOSE: &str = "this is a Docker Compose file; convert it to Kubernetes \
                                  manifests first, for example with `kompose convert`";

/// Reports whether a document has the keys of a Meshery design, or of a response that contains one.
pub(crate) fn is_design(node: &Node<'_>) -> bool {
    let stated = node.str_at(&["schemaVersion"]);
    let mut keys = [["components"].as_slice(), &["services"]].into_iter().chain(WRAPPERS);
    keys.any(|keys| node.has(keys))
        || stated.is_some_and(|version| version.starts_with("designs.meshery.io/"))
        || search_results(node).is_some()
}

/// Returns the designs on a page of Meshery's search results.
pub(crate) fn search_results<'n, 't>(node: &'n Node<'t>) -> Option<&'n [Node<'t>]> {
    ["patterns", "designs"].into_iter().find_map(|key| node.get(&[key])?.as_list())
}

/// Reports whether the `services` of a document are those of Docker Compose. Those of a design have
/// a `type`.
pub(super) fn is_compose(node: &Node<'_>) -> bool {
    let Some(services) = node.get(&["services"]).and_then(Node::as_map) else { return false };
    let any_has = |key| services.iter().any(|service| service.node.has(&[key]));
    !any_has("type") && (any_has("image") || any_has("build"))
}

fn is_kustomization(node: &Node<'_>) -> bool {
    match node.str_at(&["apiVersion"]) {
        Some(version) => version.starts_with("kustomize.config.k8s.io/"),
        None => node.str_at(&["kind"]) == Some("Kustomization"),
    }
}

fn is_kubeconfig(node: &Node<'_>) -> bool {
    node.str_at(&["kind"]) == Some("Config") && node.str_at(&["apiVersion"]) == Some("v1")
}

pub(crate) fn is_project(node: &Node<'_>) -> bool {
    let has = |key| node.has(&[key]);
    has("deployments") && has("environments") && !has("kind") && !is_design(node)
}

/// Returns what to do with a document that is input for Kustomize, Helm or another flag of the
/// command, or `None` if it is not.
pub(crate) fn of_other_tool(node: &Node<'_>, file: &str) -> Option<UserMessage> {
    let name = file.rsplit(['/', '\\']).next().unwrap_or(file);
    let stem = name.split('.').next().unwrap_or(name);
    let has = |key| node.has(&[key]);
    let is_object = has("apiVersion") && has("kind");
    let is_chart = matches!(node.str_at(&["apiVersion"]), Some("v1" | "v2"))
        && (has("name") && has("version") && !has("kind"));
    if is_kustomization(node) || (!is_object && stem.eq_ignore_ascii_case("kustomization")) {
        Some(
            "this is a kustomization, not an object; use --kustomize FOLDER or -k FOLDER instead, \
             or the output of `kustomize build`"
                .into(),
        )
    } else if is_chart || (!is_object && stem == "Chart") {
        Some(
            "this describes a Helm chart, not an object; use --chart FOLDER instead, or the output \
             of `helm template`"
                .into(),
        )
    } else if !is_object
        && (stem == "values" || stem.starts_with("values-") || stem.ends_with("-values"))
    {
        Some(
            "these are values for a Helm chart, not an object; use --chart CHART --values FILE \
             instead, or the output of `helm template`"
                .into(),
        )
    } else if is_kubeconfig(node) {
        Some("this is a kubeconfig, not an object; leave it out, or give it to --kubeconfig".into())
    } else if is_project(node) {
        Some(
            "this is a Switchyard project file, not an object; give it to --project instead".into(),
        )
    } else if !has("kind") && has("clusters") && !is_design(node) {
        Some(message!("this is a fleet file, not an object; give it to {} instead", FLEET))
    } else {
        None
    }
}

/// Reports whether a document is meant as a Kubernetes manifest, even if it is incomplete.
pub(crate) fn is_manifest(node: &Node<'_>) -> bool {
    match (node.has(&["apiVersion"]), node.has(&["kind"])) {
        (false, false) => false,
        (true, true) if node.has(&["metadata", "name"]) => true,
        _ => !is_design(node) || is_kustomization(node),
    }
}

/// Returns why a document of a file cannot be among manifests, or `None` if it can.
pub(super) fn among_manifests(node: &Node<'_>, file: &str) -> Option<UserMessage> {
    of_other_tool(node, file).or_else(|| {
        let why = match &node.value {
            _ if is_manifest(node) => return None,
            _ if is_compose(node) => COMPOSE,
            _ if is_design(node) => {
                "this is a Meshery design, which cannot be combined with manifests or other \
                 designs; plan it by itself"
            }
            Value::Map(_) => {
                "this document has neither `apiVersion` nor `kind`, so it is not a Kubernetes \
                 object; add them, or leave the document out"
            }
            Value::List(_) => {
                "this document is a list, not a Kubernetes object; put `---` between objects, or \
                 make them the `items` of a `kind: List`"
            }
            _ => {
                "this document is a single value, not a Kubernetes object; remove it, or make it a \
                 comment"
            }
        };
        Some(why.into())
    })
}
