//! The kinds that a scripted cluster serves: those of a recorded API server, and those of its own
//! CRDs.

use std::{collections::BTreeMap, sync::LazyLock};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::objects::Objects;

/// `Accept` header that asks for aggregated discovery.
pub const AGGREGATED: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";

pub(super) const CRDS: &str = "customresourcedefinitions.apiextensions.k8s.io";

/// A response of a real API server: one line of `discovery.jsonl`.
#[derive(Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Recording {
    /// The path of the request.
    pub path: String,
    /// Whether the request asked for [aggregated discovery](AGGREGATED).
    pub aggregated: bool,
    /// The body of the response.
    pub body: Value,
}

impl Recording {
    /// Creates the recording of a response.
    pub fn new(path: &str, aggregated: bool, body: Value) -> Self {
        Self { path: path.to_owned(), aggregated, body }
    }
}

/// The recorded bodies, by path and whether they are aggregated.
static RECORDED: LazyLock<BTreeMap<(String, bool), Value>> = LazyLock::new(|| {
    let lines = include_str!("discovery.jsonl").lines();
    let recordings = lines.map(|line| serde_json::from_str(line).expect("a line is a recording"));
    recordings.map(|Recording { path, aggregated, body }| ((path, aggregated), body)).collect()
});

/// A kind in one of its versions.
#[derive(Clone, Debug)]
pub(super) struct Resource {
    pub(super) api_version: String,
    pub(super) kind: String,
    pub(super) plural: String,
    pub(super) namespaced: bool,
    pub(super) has_status: bool,
    pub(super) is_custom: bool,
}

impl Resource {
    /// Returns its group, which is empty for the core group.
    pub(super) fn group(&self) -> &str {
        self.api_version.split_once('/').map_or("", |(group, _)| group)
    }

    /// Returns its name with its group, as in `configmaps` or `deployments.apps`.
    pub(super) fn full_name(&self) -> String {
        match self.group() {
            "" => self.plural.clone(),
            group => format!("{}.{group}", self.plural),
        }
    }

    fn version(&self) -> &str {
        self.api_version.rsplit('/').next().unwrap_or_default()
    }
}

/// The kinds that are served now.
pub(super) struct Discovery {
    custom: Vec<Resource>,
}

impl Discovery {
    pub(super) fn of(objects: &Objects) -> Self {
        let crds = objects.all_at(CRDS, objects.version());
        Self { custom: crds.into_iter().flat_map(|(_, crd)| served_by(crd)).collect() }
    }

    /// Returns the kinds of a group version.
    pub(super) fn resources(&self, api_version: &str) -> Vec<Resource> {
        let Some(list) = RECORDED.get(&(path_of(api_version), false)) else {
            let custom = self.custom.iter().filter(|custom| custom.api_version == api_version);
            return custom.cloned().collect();
        };

        let names: Vec<&str> = items(&list["resources"]).map(|item| text(&item["name"])).collect();
        items(&list["resources"])
            .filter(|item| !text(&item["name"]).contains('/'))
            .map(|item| Resource {
                api_version: api_version.to_owned(),
                kind: text(&item["kind"]).to_owned(),
                plural: text(&item["name"]).to_owned(),
                namespaced: item["namespaced"] == true,
                has_status: names.contains(&&*format!("{}/status", text(&item["name"]))),
                is_custom: false,
            })
            .collect()
    }

    /// Returns the kind of an object.
    pub(super) fn resource_of(&self, object: &Value) -> Option<Resource> {
        let resources = self.resources(text(&object["apiVersion"]));
        resources.into_iter().find(|resource| object["kind"] == *resource.kind)
    }

    /// Returns the discovery document at `path`, if there is one.
    pub(super) fn document(&self, path: &str, aggregated: bool) -> Option<Value> {
        let aggregated = aggregated && matches!(path, "/api" | "/apis");
        let Some(mut document) = RECORDED.get(&(path.to_owned(), aggregated)).cloned() else {
            return self.custom_document(path.strip_prefix("/apis/")?);
        };

        match path {
            "/apis" if aggregated => {
                let groups = self.custom_groups().map(|group| self.aggregated_group(group));
                document["items"].as_array_mut()?.extend(groups);
            }
            "/apis" => {
                let groups = self.custom_groups().map(|group| self.plain_group(group));
                document["groups"].as_array_mut()?.extend(groups);
            }
            "/openapi/v3" => {
                for Resource { api_version, .. } in &self.custom {
                    let url = format!("/openapi/v3/apis/{api_version}?hash=0");
                    document["paths"][format!("apis/{api_version}")]["serverRelativeURL"] =
                        url.into();
                }
            }
            _ => {}
        }
        Some(document)
    }

    /// Returns the document of a group of CRDs, or of one of its versions.
    fn custom_document(&self, name: &str) -> Option<Value> {
        if self.custom_groups().any(|group| group == name) {
            let mut group = self.plain_group(name);
            group["kind"] = "APIGroup".into();
            group["apiVersion"] = "v1".into();
            return Some(group);
        }

        let mut listed = Vec::new();
        for resource in self.custom.iter().filter(|resource| resource.api_version == name) {
            let Resource { kind, plural, namespaced, .. } = resource;
            listed.push(
                json!({"name": plural, "namespaced": namespaced, "kind": kind, "verbs": VERBS}),
            );
            if resource.has_status {
                listed.push(json!({
                    "name": format!("{plural}/status"),
                    "namespaced": namespaced,
                    "kind": kind,
                    "verbs": STATUS_VERBS,
                }));
            }
        }
        if listed.is_empty() {
            return None;
        }

        Some(json!({
            "kind": "APIResourceList", "apiVersion": "v1", "groupVersion": name, "resources": listed,
        }))
    }

    fn custom_groups(&self) -> impl Iterator<Item = &str> {
        distinct(self.custom.iter().map(Resource::group))
    }

    fn versions_of<'a>(&'a self, group: &'a str) -> impl Iterator<Item = &'a str> {
        let of_group = self.custom.iter().filter(move |resource| resource.group() == group);
        distinct(of_group.map(Resource::version))
    }

    fn plain_group(&self, group: &str) -> Value {
        let versions: Vec<Value> = self
            .versions_of(group)
            .map(
                |version| json!({"groupVersion": format!("{group}/{version}"), "version": version}),
            )
            .collect();
        json!({"name": group, "versions": versions, "preferredVersion": versions[0]})
    }

    fn aggregated_group(&self, group: &str) -> Value {
        let mut versions = Vec::new();
        for version in self.versions_of(group) {
            let resources = self.resources(&format!("{group}/{version}"));
            let resources: Vec<Value> = resources.iter().map(aggregated_resource).collect();
            versions
                .push(json!({"version": version, "resources": resources, "freshness": "Current"}));
        }
        json!({"metadata": {"name": group}, "versions": versions})
    }
}

const VERBS: [&str; 8] =
    ["delete", "deletecollection", "get", "list", "patch", "create", "update", "watch"];
const STATUS_VERBS: [&str; 3] = ["get", "patch", "update"];

fn aggregated_resource(resource: &Resource) -> Value {
    let kind =
        json!({"group": resource.group(), "version": resource.version(), "kind": resource.kind});
    let mut described = json!({
        "resource": resource.plural,
        "responseKind": kind,
        "scope": if resource.namespaced { "Namespaced" } else { "Cluster" },
        "verbs": VERBS,
    });

    if resource.has_status {
        described["subresources"] =
            json!([{"subresource": "status", "responseKind": kind, "verbs": STATUS_VERBS}]);
    }
    described
}

/// Returns the kind of a CRD in each version that it serves.
fn served_by(crd: &Value) -> impl Iterator<Item = Resource> {
    let spec = &crd["spec"];
    items(&spec["versions"]).filter(|version| version["served"] == true).map(|version| Resource {
        api_version: format!("{}/{}", text(&spec["group"]), text(&version["name"])),
        kind: text(&spec["names"]["kind"]).to_owned(),
        plural: text(&spec["names"]["plural"]).to_owned(),
        namespaced: spec["scope"] == "Namespaced",
        has_status: version["subresources"]["status"].is_object(),
        is_custom: true,
    })
}

fn path_of(api_version: &str) -> String {
    let root = if api_version.contains('/') { "apis" } else { "api" };
    format!("/{root}/{api_version}")
}

fn distinct<'a>(names: impl Iterator<Item = &'a str>) -> impl Iterator<Item = &'a str> {
    let mut seen = std::collections::BTreeSet::new();
    names.filter(move |name| seen.insert(*name))
}

/// Returns the items of a list, and none for anything else.
pub(super) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Returns a string, and an empty one for anything else.
pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
