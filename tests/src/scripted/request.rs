//! What a request to a scripted cluster is about, by its path and query.

use std::collections::BTreeMap;

use http::{Method, header};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use super::{
    discovery::{Discovery, Resource},
    objects::ObjectKey,
    status::Refusal,
};
use crate::fault::{Canned, Seen};

pub(super) enum Route {
    /// The response does not depend on objects.
    Document(Canned),
    Objects(ObjectRequest),
}

/// A request for one object, or for a collection.
pub(super) struct ObjectRequest {
    pub(super) resource: Resource,
    /// Empty for all namespaces, and for a kind without them.
    pub(super) namespace: String,
    /// Empty for a collection.
    pub(super) name: String,
    /// Whether the caller asks for metadata alone.
    pub(super) only_metadata: bool,
    parameters: BTreeMap<String, String>,
}

impl Route {
    pub(super) fn of(discovery: &Discovery, seen: &Seen) -> Result<Self, Refusal> {
        let accept = seen.header(&header::ACCEPT);
        let aggregated = accept.contains("as=APIGroupDiscoveryList");
        if seen.method == Method::GET
            && let Some(document) = discovery.document(&seen.path, aggregated)
        {
            return Ok(Self::Document(Canned::status(200).json(&document)));
        }
        if seen.path.starts_with("/openapi/") {
            return Err(Refusal::Unsupported("schemas are not recorded"));
        }
        if let Some(status) = review_status(&seen.path) {
            let mut review: Value = serde_json::from_slice(&seen.body)?;
            review["status"] = status;
            return Ok(Self::Document(Canned::status(201).json(&review)));
        }

        let mut request = ObjectRequest::at(discovery, &seen.path).ok_or(Refusal::NotServed)?;
        if request.name.contains('/') || request.resource.plural.ends_with("reviews") {
            return Err(Refusal::Unsupported("there are no subresources and no other users"));
        }

        request.only_metadata = accept.contains("as=PartialObjectMetadata");
        request.parameters = seen
            .query
            .split('&')
            .filter_map(|parameter| parameter.split_once('='))
            .map(|(name, value)| (name.to_owned(), decode(&value.replace('+', " "))))
            .collect();
        Ok(Self::Objects(request))
    }
}

/// Returns the result of a review of the caller, who is an administrator.
fn review_status(path: &str) -> Option<Value> {
    match path {
        "/apis/authentication.k8s.io/v1/selfsubjectreviews" => {
            let groups = ["system:masters", "system:authenticated"];
            Some(json!({"userInfo": {"username": "sandbox-admin", "groups": groups}}))
        }
        "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews" => Some(json!({"allowed": true})),
        _ => None,
    }
}

impl ObjectRequest {
    /// Returns the request for a path, if it is served. The name includes any subresource.
    pub(super) fn at(discovery: &Discovery, path: &str) -> Option<Self> {
        let segments: Vec<&str> = path.trim_matches('/').split('/').collect();
        let (api_version, rest) = match segments.as_slice() {
            ["api", version, rest @ ..] => ((*version).to_owned(), rest),
            ["apis", group, version, rest @ ..] => (format!("{group}/{version}"), rest),
            _ => return None,
        };
        let (namespace, plural, name) = match rest {
            ["namespaces", namespace, plural, name @ ..] => (*namespace, plural, name),
            [plural, name @ ..] => ("", plural, name),
            [] => return None,
        };

        let resources = discovery.resources(&api_version);
        let resource = resources.into_iter().find(|resource| resource.plural == *plural)?;
        let lacks_namespace = resource.namespaced && namespace.is_empty() && !name.is_empty();
        if lacks_namespace || !resource.namespaced && !namespace.is_empty() {
            return None;
        }

        Some(Self {
            resource,
            namespace: decode(namespace),
            name: decode(&name.join("/")),
            only_metadata: false,
            parameters: BTreeMap::new(),
        })
    }

    /// Returns a parameter of the query, or an empty string.
    pub(super) fn parameter(&self, name: &str) -> &str {
        self.parameters.get(name).map_or("", String::as_str)
    }

    pub(super) fn key(&self) -> ObjectKey {
        ObjectKey {
            resource: self.resource.full_name(),
            namespace: self.namespace.clone(),
            name: self.name.clone(),
        }
    }

    /// Returns an object in the form and the version that the caller has asked for.
    pub(super) fn shown(&self, object: &Value) -> Value {
        if self.only_metadata {
            return json!({
                "kind": "PartialObjectMetadata",
                "apiVersion": "meta.k8s.io/v1",
                "metadata": object["metadata"],
            });
        }

        let mut object = object.clone();
        object["apiVersion"] = self.resource.api_version.as_str().into();
        object
    }
}

fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}
