//! Objects of a release, read from the manifest that helm recorded for it.

use std::collections::BTreeSet;

use serde_json::Value;
use tokio::time::Instant;

use super::{ChartTask, Failed, fetch::Fetched, release::ListedRelease};
use crate::{
    kubernetes::client::discovery,
    policy::responses::failure::{Failure, Reason},
};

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

impl ChartTask<'_> {
    /// Returns the objects of a release.
    pub(super) async fn objects(
        &self,
        release: &ListedRelease,
    ) -> Result<Vec<ReleaseObject>, Failed> {
        let manifest = self.manifest(release).await?;
        parsed(self, release, manifest).await
    }

    /// Returns the objects that a release would have after an upgrade.
    pub(super) async fn rendered(
        &self,
        chart: &Fetched,
        release: &ListedRelease,
    ) -> Result<Vec<ReleaseObject>, Failed> {
        let manifest = self.rendering(chart, release).await?;
        parsed(self, release, manifest).await
    }

    /// Reports whether a release of the chart serves the whole cluster: it has cluster-scoped
    /// objects, with which a second release would conflict.
    pub(super) async fn is_for_the_cluster(
        &self,
        chart: &Fetched,
        release: &ListedRelease,
    ) -> Result<bool, Failed> {
        if chart.about.has_crds {
            return Ok(true);
        }
        let objects = self.objects(release).await?;
        let kinds: BTreeSet<_> =
            objects.into_iter().map(|object| (object.api_version, object.kind)).collect();
        for (api_version, kind) in kinds {
            match self.cluster.find(&api_version, &kind, Instant::now(), self.bounds.deadline).await
            {
                Ok(resource) if !resource.namespaced => return Ok(true),
                // A kind that is not served has no objects.
                Ok(_) | Err(discovery::Error::Unknown { .. } | discovery::Error::NoVersion) => {}
                Err(discovery::Error::Failed(why)) => {
                    let text = format!(
                        "cannot determine whether {} serves the whole cluster: {why}",
                        self.place(release)
                    );
                    return Err(Failure::new(Reason::ChartFailed, text).into());
                }
            }
        }
        Ok(false)
    }
}

#[derive(Debug, thiserror::Error)]
enum ManifestError {
    #[error("a part of it is not valid YAML")]
    InvalidYaml,
    #[error(transparent)]
    Panic(#[from] tokio::task::JoinError),
}

/// Parses a manifest on a blocking thread: the largest have some MiB.
async fn parsed(
    task: &ChartTask<'_>,
    release: &ListedRelease,
    manifest: String,
) -> Result<Vec<ReleaseObject>, Failed> {
    let read = tokio::task::spawn_blocking(move || read(&manifest)).await;
    let read = read.map_err(ManifestError::from).and_then(|objects| objects);
    read.map_err(|why| {
        let text = format!("the manifest of {} cannot be read: {why}", task.place(release));
        Failure::new(Reason::ChartFailed, text).into()
    })
}

/// Parses a manifest: YAML documents, some of which may be lists.
fn read(manifest: &str) -> Result<Vec<ReleaseObject>, ManifestError> {
    let mut objects = Vec::new();
    for document in documents(manifest) {
        let value: Value = crate::clients::helm::archive::read_yaml(&document)
            .ok_or(ManifestError::InvalidYaml)?;
        gather(&value, &mut objects);
    }
    Ok(objects)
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
        read("---\n a: b\n  c: [").unwrap_err();
    }
}
