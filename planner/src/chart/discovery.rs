//! The discovery documents with which helm fills `.Capabilities`. Pure.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;
use serde_json::{Value, json};
use switchyard_proto::v1::KubeVersion;

/// The name of a resource is this prefix and its kind, so that the path of a `lookup` has the kind.
pub(super) const RESOURCE_PREFIX: &str = "kind-";

/// Returns the documents by their paths. `names` are as in `.Capabilities.APIVersions`.
pub(super) fn documents(version: &KubeVersion, names: &BTreeSet<String>) -> HashMap<String, Bytes> {
    let KubeVersion { git_version, major, minor } = version;
    let version = json!({"gitVersion": git_version, "major": major, "minor": minor});
    let mut documents = vec![("/version".to_owned(), version)];

    let mut core = Vec::new();
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for (api_version, kinds) in kinds_by_version(names) {
        let root = if let Some((group, version)) = api_version.split_once('/') {
            let entry = json!({"groupVersion": api_version, "version": version});
            groups.entry(group).or_default().push(entry);
            "apis"
        } else {
            core.push(api_version);
            "api"
        };
        documents.push((format!("/{root}/{api_version}"), kinds_document(api_version, &kinds)));
    }

    let groups = groups.into_iter().map(|(name, versions)| {
            json!({"name": name, "preferredVersion": versions[0], "versions": versions})
        });
    let groups = Value::from_iter(groups);
    documents.extend([
        ("/api".into(), json!({"kind": "APIVersions", "versions": core})),
        ("/apis".into(), json!({"kind": "APIGroupList", "apiVersion": "v1", "groups": groups})),
    ]);

    documents.into_iter().map(|(path, document)| (path, document.to_string().into())).collect()
}

/// Takes names such as `v1`, `v1/Pod` and `apps/v1`, in order. A name that extends an earlier
/// name is a kind, since a kind need not begin with a capital.
fn kinds_by_version(names: &BTreeSet<String>) -> BTreeMap<&str, Vec<&str>> {
    let mut versions = BTreeMap::<_, Vec<_>>::new();
    for name in names {
        let (parent, last) = name.rsplit_once('/').unwrap_or_default();
        match versions.get_mut(parent) {
            Some(kinds) => kinds.push(last),
            None => _ = versions.insert(name.as_str(), Vec::new()),
        }
    }
    versions
}

/// Every kind is namespaced here, so that a `lookup` arrives with the namespace that it was given.
fn kinds_document(api_version: &str, kinds: &[&str]) -> Value {
    let resources = kinds.iter().map(|kind| {
        json!({
            "name": format!("{RESOURCE_PREFIX}{kind}"),
            "singularName": "",
            "kind": kind,
            "namespaced": true,
            "verbs": ["get", "list"],
        })
    });
    json!({
        "kind": "APIResourceList",
        "apiVersion": "v1",
        "groupVersion": api_version,
        "resources": Value::from_iter(resources),
    })
}
