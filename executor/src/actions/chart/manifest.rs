//! Objects of a release, read from the manifest that helm recorded for it.

use serde_json::Value;

use super::Failed;
use crate::policy::responses::{Failure, Reason};

/// Object of a release, with the fields that matter here.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ReleaseObject {
    pub(super) api_version: String,
    pub(super) kind: String,
    /// Empty if the manifest names none.
    pub(super) namespace: String,
    pub(super) name: String,
    /// Whether helm keeps it when the release is removed.
    pub(super) is_kept: bool,
}

/// Parses a manifest on a blocking thread: the largest have some MiB. `place` names it in errors.
pub(super) async fn parse(manifest: String, place: &str) -> Result<Vec<ReleaseObject>, Failed> {
    let why = match tokio::task::spawn_blocking(move || read(&manifest)).await {
        Ok(Some(objects)) => return Ok(objects),
        Ok(None) => "a part of it is not valid YAML".to_owned(),
        Err(panic) => panic.to_string(),
    };
    let text = format!("the manifest of {place} cannot be read: {why}");
    Err(Failure::new(Reason::ChartFailed, text).into())
}

/// Parses a manifest: YAML documents, some of which may be lists. Returns `None` if one is invalid.
fn read(manifest: &str) -> Option<Vec<ReleaseObject>> {
    let mut objects = Vec::new();
    for document in documents(manifest) {
        let value: Value = switchyard_service::helm::read_yaml(&document)?;
        gather(&value, &mut objects);
    }
    Some(objects)
}

/// Returns the documents that hold more than comments.
fn documents(manifest: &str) -> Vec<String> {
    let mut documents = vec![String::new()];
    for line in manifest.lines() {
        // What follows a separator on its line belongs to the document.
        let begun = line
            .strip_prefix("---")
            .filter(|rest| rest.is_empty() || rest.starts_with([' ', '\t']));
        let line = begun.map_or(line, |rest| {
            documents.push(String::new());
            rest
        });
        if let Some(document) = documents.last_mut() {
            document.push_str(line);
            document.push('\n');
        }
    }
    let has_content = |line: &str| !line.trim().is_empty() && !line.trim_start().starts_with('#');
    documents.retain(|document| document.lines().any(has_content));
    documents
}

fn gather(value: &Value, objects: &mut Vec<ReleaseObject>) {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    if let Some(items) = value["items"].as_array()
        && text(&value["kind"]).ends_with("List")
    {
        return items.iter().for_each(|item| gather(item, objects));
    }
    objects.push(ReleaseObject {
        api_version: text(&value["apiVersion"]),
        kind: text(&value["kind"]),
        namespace: text(&value["metadata"]["namespace"]),
        name: text(&value["metadata"]["name"]),
        is_kept: value["metadata"]["annotations"]["helm.sh/resource-policy"].is_string(),
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_of_a_manifest_are_found() {
        let manifest = "# a comment\n---\n# Source: a/templates/a.yaml\napiVersion: v1\nkind: \
                        Namespace\nmetadata:\n  name: \"a\"\n--- {apiVersion: v1, kind: Secret, \
                        metadata: {name: b}}\n---\n\n---\nkind: List\nitems:\n- kind: \
                        CustomResourceDefinition\n  apiVersion: apiextensions.k8s.io/v1\n  \
                        metadata: {name: c.d, annotations: {helm.sh/resource-policy: \
                        Keep}}\n---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: \
                        e}\ndata:\n  text: |\n    ---\n    kind: Namespace\n";
        let found = read(manifest).unwrap();
        let found: Vec<_> = found
            .iter()
            .map(|object| (object.kind.as_str(), &*object.name, object.is_kept))
            .collect();
        let wanted = [
            ("Namespace", "a", false),
            ("Secret", "b", false),
            ("CustomResourceDefinition", "c.d", true),
            ("ConfigMap", "e", false),
        ];
        assert_eq!(found, wanted);
        assert_eq!(
            read("kind: Pod\nmetadata: {name: a, labels: {x: y, x: y}, name: b}").unwrap()[0].name,
            "b"
        );
        assert_eq!(read("---\n a: b\n  c: ["), None);
    }
}
