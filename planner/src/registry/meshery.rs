//! Reads Meshery's own documents: connections (registrants), models, components, registrations, and
//! lists of them as returned by its REST API.
//!
//! Of a registrant's `metadata` only host and port are read. The rest, which includes whole
//! kubeconfigs, is never kept.

mod merge;

use std::collections::HashMap;

use base64::{Engine, engine::general_purpose::STANDARD};

use super::{Address, EntrySource, FileName, ModelKind, Port, Protocol, Registrant};
use crate::{
    design::is_no_id,
    document::{self, Limits, Map, Node, Text, Value},
    problem::quoted,
};

/// The key under which a model that Switchyard has written records its [`EntrySource`].
const SOURCE: &str = "switchyard.dev/source";

/// Entries read so far. Connections and models refer to each other by id, so all are collected
/// before any is resolved.
#[derive(Default)]
pub(crate) struct Gathering {
    connections: HashMap<String, Registrant>,
    models: Vec<ExportedModel>,
    /// Number of entries read, including disabled ones.
    understood: usize,
    /// The file that is being read.
    pub(super) file: FileName,
}

/// Two registrants of one model with different addresses.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "model {} {} has two registrants with different addresses, {} and {}; remove one of the two",
    quoted(.model), quoted(.version), quoted(.first), quoted(.second)
)]
pub struct Conflict {
    /// The model.
    pub model: String,
    /// Its version.
    pub version: String,
    /// Name and address of the first registrant.
    pub first: String,
    /// Name and address of the second registrant.
    pub second: String,
}

/// What one document says of a model.
pub(crate) struct ExportedModel {
    pub(crate) name: String,
    pub(crate) version: String,
    registrant: Option<Registrant>,
    kinds: Vec<ModelKind>,
    registrant_id: String,
    updated: String,
    /// The `source_uri` of the model and the `source_uri` of a component, each only if it is a
    /// chart.
    charts: [Option<String>; 2],
    is_annotation: bool,
    /// `None` unless Switchyard has written the document.
    source: Option<EntrySource>,
    file: FileName,
}

impl Gathering {
    /// Returns the number of entries read so far, including disabled ones.
    pub(crate) fn understood(&self) -> usize {
        self.understood
    }

    /// Reads a document. Returns false if it is not one of Meshery's registry documents.
    pub(crate) fn take(&mut self, node: &Node<'_>) -> bool {
        match &node.value {
            Value::List(list) => list.iter().fold(false, |any, node| self.take(node) | any),
            Value::Map(map) => self.take_map(map),
            _ => false,
        }
    }

    fn take_map(&mut self, map: &Map<'_>) -> bool {
        if map.has("entityType") && map.has("entity") {
            self.take_registration(map).ok();
            return true;
        }

        // Relationships have a kind and a model too, often without the model's version, and must
        // not be taken for components.
        if text(map, &["schemaVersion"]).starts_with("relationships.meshery.io/") {
            self.understood += 1;
            return true;
        }

        if is_model(map) {
            let components = map.get("components").and_then(Node::as_list).unwrap_or_default();
            self.take_model(
                map,
                &components.iter().filter_map(Node::as_map).collect::<Vec<_>>(),
                None,
            );
            return true;
        }

        if let Some(model) = model_of(map)
            && (map.has("component") || map.has("kind"))
        {
            self.take_model(model, &[map], None);
            return true;
        }

        let mut any = false;
        for key in ["registrants", "models", "components"] {
            if let Some(list) = map.get(key).filter(|node| node.as_list().is_some()) {
                any |= self.take(list) | list.as_list().is_some_and(<[_]>::is_empty);
            }
        }
        if any {
            return true;
        }

        let is_connection = text(map, &["schemaVersion"]).starts_with("connections.meshery.io/")
            || (map.has("kind") && map.has("metadata") && map.has("status"));
        if is_connection {
            let registrant = registrant(map);
            self.understood += usize::from(registrant.is_some() || is_off(map));
            if let Some(registrant) = registrant {
                self.connections.insert(id(map, "id"), registrant);
            }
        }
        is_connection
    }

    /// Reads what an adapter sends to register a component: its own connection, and the component
    /// in base64.
    fn take_registration(&mut self, map: &Map<'_>) -> Result<(), &'static str> {
        let bytes = STANDARD
            .decode(text(map, &["entity"]))
            .ok()
            .and_then(|bytes| String::from_utf8(bytes).ok());
        let bytes = bytes
            .filter(|entity| !entity.is_empty())
            .ok_or("`entity` must be the definition of a component, as JSON in base64")?;

        let (entity, _) = document::read(Text::new(&bytes), &Limits::default());
        let entity = entity
            .as_ref()
            .and_then(Node::as_map)
            .ok_or("`entity` does not decode to a JSON object")?;

        self.take_model(
            model_of(entity).ok_or("the component in `entity` has no `model` with a `name`")?,
            &[entity],
            sender(map),
        );
        Ok(())
    }

    fn take_model(&mut self, map: &Map<'_>, components: &[&Map<'_>], sender: Option<Registrant>) {
        let name = text(map, &["name"]);
        if name.is_empty() {
            return;
        }
        self.understood += 1;
        if matches!(text(map, &["status"]).as_str(), "ignored" | "duplicate") {
            return;
        }

        let version = match text(map, &["model", "version"]) {
            // In the format of old adapters, the model's own `version` is that of the software.
            version if version.is_empty() && !map.has("model") => text(map, &["version"]),
            version => version,
        };

        let embedded = ["registrant", "connection"].iter().find_map(|key| map.get_map(key));
        let registrant = sender.or_else(|| embedded.and_then(registrant));
        let mut registrant_ids =
            ["connection_id", "connectionId", "registrantId"].into_iter().map(|key| id(map, key));
        let mut times =
            ["updated_at", "updatedAt"].into_iter().filter_map(|key| embedded?.str_at(&[key]));

        self.models.push(ExportedModel {
            name,
            version,
            registrant,
            registrant_id: registrant_ids.find(|id| !id.is_empty()).unwrap_or_default(),
            updated: times.find(|time| !time.is_empty()).unwrap_or_default().into(),
            kinds: components.iter().filter_map(|component| kind(component)).collect(),
            charts: [
                read_chart_url(map),
                components.iter().find_map(|component| read_chart_url(component)),
            ],
            source: serde_json::from_value(text(map, &[SOURCE]).into())
                .ok()
                .filter(|source| *source != EntrySource::Configured),
            file: self.file.clone(),
            is_annotation: map.find(&["metadata", "isAnnotation"]).is_some_and(Node::is_true),
        });
    }
}

/// Returns the `source_uri` of a model or component, if it is a chart.
fn read_chart_url(map: &Map<'_>) -> Option<String> {
    Some(text(map, &["metadata", "source_uri"])).filter(|url| is_chart(url))
}

/// Returns the adapter that sends a registration.
pub(crate) fn sender(map: &Map<'_>) -> Option<Registrant> {
    ["connection", "host"].iter().find_map(|key| registrant(map.get_map(key)?))
}

/// Reads the component of a registration. Returns `None` if it is disabled or lacks a name.
pub(crate) fn registered(
    map: &Map<'_>,
) -> Result<Option<(ExportedModel, ModelKind)>, &'static str> {
    let mut gathering = Gathering::default();
    gathering.take_registration(map)?;
    Ok(gathering.models.pop().and_then(|mut model| model.kinds.pop().map(|kind| (model, kind))))
}

fn model_of<'n, 't>(component: &'n Map<'t>) -> Option<&'n Map<'t>> {
    let all = ["model", "modelReference"].into_iter().filter_map(|key| component.get_map(key));
    all.filter(|model| model.has("name")).min_by_key(|model| text(model, &["name"]).is_empty())
}

/// Returns the kind of a component, in today's format or that of old adapters.
fn kind(map: &Map<'_>) -> Option<ModelKind> {
    let (kind, api_version) = match map.get("component") {
        Some(_) => (text(map, &["component", "kind"]), text(map, &["component", "version"])),
        None => (text(map, &["kind"]), text(map, &["apiVersion"])),
    };
    // Old kinds end with the name of their model, as in `Gateway.Istio`.
    let kind = kind.split('.').next().filter(|kind| !kind.is_empty() && !is_off(map))?;
    Some(ModelKind { kind: kind.to_owned(), api_version })
}

fn is_model(map: &Map<'_>) -> bool {
    let stated = text(map, &["schemaVersion"]).starts_with("models.meshery.io/");
    let shaped =
        ["registrant", "connection_id", "registrantId", "hostID"].iter().any(|key| map.has(key))
            && !map.has("component")
            && !map.has("kind");
    map.has("name") && (stated || shaped)
}

/// Reports whether a registrant or a component is disabled.
fn is_off(map: &Map<'_>) -> bool {
    matches!(text(map, &["status"]).as_str(), "deleted" | "ignored")
}

/// Reads a registrant in the format of a connection or of the old host row. Returns `None` if it is
/// disabled, or has neither a name nor a kind.
fn registrant(map: &Map<'_>) -> Option<Registrant> {
    let kind = text(map, &["kind"]);
    let hostname = text(map, &["Hostname"]);
    if is_off(map) {
        return None;
    }

    let metadata = map.get_map("metadata");
    let places = [metadata, Some(map)];
    let port = places.iter().flatten().find_map(|map| map.get("port").or_else(|| map.get("Port")));
    let port = match Port::of(port) {
        // The old host row uses 0 for "no port".
        Port::Number(text) if text == "0" && !hostname.is_empty() => Port::Absent,
        port => port,
    };

    let host = ["host_name", "hostname", "host", "Hostname"];
    let host =
        places.iter().flatten().find_map(|map| host.iter().find_map(|key| map.get(key)?.as_str()));
    let address = Address::new(host.unwrap_or_default(), &port);

    let name = [text(map, &["name"]), text(map, &["hostname"]), hostname, kind.clone()];
    let name = name.into_iter().find(|name| !name.is_empty())?;
    let kind = if kind.is_empty() { name.clone() } else { kind };
    Some(Registrant { name, kind, address, protocol: Protocol::Auto })
}

pub(crate) fn is_chart(url: &str) -> bool {
    url.starts_with("oci://") || (url.starts_with("https://") && url.ends_with(".tgz"))
}

fn text(map: &Map<'_>, keys: &[&str]) -> String {
    map.str_at(keys).unwrap_or_default().to_owned()
}

/// Returns an id. The nil UUID counts as missing.
fn id(map: &Map<'_>, key: &str) -> String {
    map.str_at(&[key]).filter(|id| !is_no_id(id)).unwrap_or_default().to_owned()
}
