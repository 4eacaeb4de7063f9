//! Reads, lists and watches of a scripted cluster.

use std::io;

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http::{Response, header};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use serde_json::{Value, json};

use super::{
    ScriptedCluster,
    discovery::Discovery,
    objects::Objects,
    request::{ObjectRequest, Route},
    selector::Selector,
    status::Refusal,
};
use crate::fault::{Canned, Seen, body::ResponseBody};

pub(super) fn get_or_list(objects: &Objects, request: &ObjectRequest) -> Result<Canned, Refusal> {
    if request.name.is_empty() {
        return list(objects, request);
    }

    let key = request.key();
    let object = objects.get(&key).ok_or(Refusal::NotFound(key))?;
    Ok(Canned::status(200).json(&request.shown(object)))
}

fn list(objects: &Objects, request: &ObjectRequest) -> Result<Canned, Refusal> {
    // A continue token is the resource version of the list, and the number of objects so far.
    let (version, start) = match request.parameter("continue").split_once('-') {
        Some((version, start)) => (version.parse().ok(), start.parse().unwrap_or(0)),
        None if request.parameter("resourceVersionMatch") == "Exact" => {
            (request.parameter("resourceVersion").parse().ok(), 0)
        }
        None => (None, 0),
    };
    let version = version.unwrap_or(objects.version());
    let limit = request.parameter("limit").parse().unwrap_or(usize::MAX);

    let selector = Selector::of(request)?;
    let mut selected = objects.all_at(&request.resource.full_name(), version);
    selected.retain(|(key, object)| selector.selects(key, object));
    let page = selected.iter().skip(start).take(limit);
    let items: Vec<Value> = page.map(|(_, object)| item(request, object)).collect();

    let mut metadata = json!({"resourceVersion": version.to_string()});
    if start + items.len() < selected.len() {
        metadata["continue"] = format!("{version}-{}", start + items.len()).into();
    }

    let (kind, api_version) = if request.only_metadata {
        ("PartialObjectMetadata", "meta.k8s.io/v1")
    } else {
        (request.resource.kind.as_str(), request.resource.api_version.as_str())
    };
    Ok(Canned::status(200).json(&json!({
        "kind": format!("{kind}List"),
        "apiVersion": api_version,
        "metadata": metadata,
        "items": items,
    })))
}

/// Returns an object as an item of a list. There, objects of built-in kinds do not name their kind.
fn item(request: &ObjectRequest, object: &Value) -> Value {
    let mut item = request.shown(object);
    if let Some(fields) = item.as_object_mut()
        && !request.resource.is_custom
        && !request.only_metadata
    {
        fields.retain(|name, _| name != "kind" && name != "apiVersion");
    }
    item
}

/// Returns the response to a watch, whose body has no end.
pub(super) fn watch(
    cluster: ScriptedCluster,
    seen: &Seen,
) -> Result<Response<ResponseBody>, Refusal> {
    let (watch, first) = Watch::begin(cluster, seen)?;
    let later = stream::unfold(watch, |mut watch| async move { Some((watch.next().await, watch)) });
    let frames = stream::iter(first)
        .chain(later)
        .map(|event| Ok::<_, io::Error>(Frame::data(Bytes::from(format!("{event}\n")))));

    let mut response = Response::new(BodyExt::boxed(StreamBody::new(frames)));
    let json = header::HeaderValue::from_static("application/json");
    response.headers_mut().insert(header::CONTENT_TYPE, json);
    Ok(response)
}

struct Watch {
    cluster: ScriptedCluster,
    request: ObjectRequest,
    selector: Selector,
    /// The resource version up to which writes have been reported.
    version: usize,
}

impl Watch {
    /// Returns the watch and its first events. Without a resource version, these are the current
    /// objects.
    fn begin(cluster: ScriptedCluster, seen: &Seen) -> Result<(Self, Vec<Value>), Refusal> {
        let objects = cluster.objects();
        let Route::Objects(request) = Route::of(&Discovery::of(&objects), seen)? else {
            return Err(Refusal::NotServed);
        };
        let selector = Selector::of(&request)?;

        let mut first = Vec::new();
        let mut version = request.parameter("resourceVersion").parse().unwrap_or(0);
        if version == 0 {
            version = objects.version();
            for (key, object) in objects.all_at(&request.resource.full_name(), version) {
                if selector.selects(key, object) {
                    first.push(json!({"type": "ADDED", "object": request.shown(object)}));
                }
            }
        }

        drop(objects);
        Ok((Self { cluster, request, selector, version }, first))
    }

    async fn next(&mut self) -> Value {
        let mut written = self.cluster.objects().subscribe();
        loop {
            if let Some(event) = self.next_in_log() {
                return event;
            }
            // The watch keeps the sender alive.
            written.changed().await.ok();
        }
    }

    fn next_in_log(&mut self) -> Option<Value> {
        let objects = self.cluster.objects();
        loop {
            let write = objects.write_after(self.version)?;
            let before = objects.get_at(&write.key, self.version);
            self.version += 1;

            let was_selected =
                before.is_some_and(|before| self.selector.selects(&write.key, before));
            let is_selected =
                !write.is_deletion && self.selector.selects(&write.key, &write.object);
            let change = match (was_selected, is_selected) {
                (false, true) => "ADDED",
                (true, true) => "MODIFIED",
                (true, false) => "DELETED",
                (false, false) => continue,
            };
            return Some(json!({"type": change, "object": self.request.shown(&write.object)}));
        }
    }
}
