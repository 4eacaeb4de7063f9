//! A cluster of `--executor`, of which the command knows only the version and the APIs.
//!
//! helm gets these as discovery documents, and an error for anything else. So a `lookup` fails
//! instead of finding nothing, wherever the chart has it, and no password is generated anew.

use std::{
    collections::{BTreeMap, HashMap},
    sync::atomic::{AtomicBool, Ordering},
};

use bytes::Bytes;
use serde_json::{Value, json};
use switchyard_proto::v1::GetClusterResponse;

pub(crate) struct DescribedCluster {
    pub(crate) response: GetClusterResponse,
    /// By path.
    documents: HashMap<String, Bytes>,
    was_asked_for_more: AtomicBool,
}

impl DescribedCluster {
    pub(crate) fn new(response: &GetClusterResponse) -> Self {
        let version = response.cluster.as_ref().map_or("", |cluster| &cluster.version);
        let mut documents = vec![("/version".to_owned(), version_document(version))];

        let mut core = Vec::new();
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for (api_version, kinds) in kinds_by_version(&response.api_versions) {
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

        let texts =
            documents.into_iter().map(|(path, document)| (path, document.to_string().into()));
        Self {
            response: response.clone(),
            documents: texts.collect(),
            was_asked_for_more: AtomicBool::new(false),
        }
    }

    pub(super) fn document(&self, path: &str) -> Option<Bytes> {
        self.documents.get(path).cloned()
    }

    /// Notes that helm has asked for something that only the cluster itself knows.
    pub(super) fn note_other_request(&self) {
        self.was_asked_for_more.store(true, Ordering::Relaxed);
    }

    pub(super) fn was_asked_for_more(&self) -> bool {
        self.was_asked_for_more.load(Ordering::Relaxed)
    }
}

/// Takes names such as `v1`, `v1/Pod` and `apps/v1`, in order. A name is that of a kind if it
/// continues an earlier one, since a kind need not begin with a capital.
fn kinds_by_version(names: &[String]) -> BTreeMap<&str, Vec<&str>> {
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

fn version_document(version: &str) -> Value {
    let mut numbers = version.trim_start_matches('v').split('.');
    let major = numbers.next().unwrap_or_default();
    let minor = numbers.next().unwrap_or_default();
    json!({"gitVersion": version, "major": major, "minor": minor})
}

/// The names of the resources are made up. Only a `lookup` would use them.
fn kinds_document(api_version: &str, kinds: &[&str]) -> Value {
    let resources = kinds.iter().map(|kind| {
        json!({
            "name": format!("kind-{}", kind.to_lowercase()),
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
