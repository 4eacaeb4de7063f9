//! Reads the JSON form of `switchyard.v1.Registry`, written as JSON or YAML.
//!
//! As in proto3 JSON, field names can be `camelCase` or `snake_case`, and enums are written by
//! name. Unknown keys are refused, so that a typo is not silently ignored.

use super::{Address, Chart, Error, KUBERNETES, Port, Protocol, Registrant};
use crate::{
    document::{
        Map, Node, Path, Value,
        form::{self, Setting, SettingMistake},
    },
    problem::quoted,
};

/// The entries of a registry. References between them are not checked yet.
#[derive(Default)]
pub struct Form {
    /// The registrants.
    pub registrants: Vec<Registrant>,
    /// The models.
    pub models: Vec<Model>,
    /// The registrant of models that are not listed; empty for none.
    pub default_registrant: String,
}

/// A model in the JSON form.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Model {
    /// The name.
    pub name: String,
    /// The version; empty for any.
    pub version: String,
    /// The registrant's name.
    pub registrant: String,
    /// The chart that it needs.
    pub chart: Option<Chart>,
    /// Whether it contains only drawings.
    pub is_annotation: bool,
}

impl Form {
    /// Returns the entries of a planner without a registry.
    pub(super) fn builtin() -> Self {
        let model =
            Model { name: KUBERNETES.into(), registrant: KUBERNETES.into(), ..Model::default() };
        Self { models: vec![model], ..Self::default() }
    }
}

/// Reads the entries from a document, and leaves the values of charts to the caller.
pub(super) fn read_except_values(map: &Map<'_>) -> Result<Form, Error> {
    let mut form = Form::default();
    let root = Fields { map, path: Path::root() };
    root.known(&["registrants", "models", "default_registrant"])?;

    for fields in root.maps("registrants")? {
        form.registrants.push(registrant(&fields)?);
    }
    for fields in root.maps("models")? {
        form.models.push(model(&fields)?);
    }
    form.default_registrant = root.text("default_registrant")?;
    Ok(form)
}

fn registrant(fields: &Fields<'_, '_>) -> Result<Registrant, Error> {
    fields.known(&["name", "kind", "host", "port", "protocol"])?;

    let port = Port::of(fields.get("port"));

    let protocol = match fields.text("protocol")?.as_str() {
        "" | "ADAPTER_PROTOCOL_UNSPECIFIED" | "ADAPTER_PROTOCOL_AUTO" => Protocol::Auto,
        "ADAPTER_PROTOCOL_PROVISION" => Protocol::Provision,
        "ADAPTER_PROTOCOL_PROCESS_OAM" => Protocol::ProcessOam,
        other => {
            let message = format!(
                "unknown protocol {}; use ADAPTER_PROTOCOL_AUTO, ADAPTER_PROTOCOL_PROVISION or \
                 ADAPTER_PROTOCOL_PROCESS_OAM",
                quoted(other)
            );
            return Err(Error::new(fields.path.clone().key("protocol"), message));
        }
    };

    let address = Address::new(&fields.text("host")?, &port);
    Ok(Registrant { name: fields.text("name")?, kind: fields.text("kind")?, address, protocol })
}

fn model(fields: &Fields<'_, '_>) -> Result<Model, Error> {
    fields.known(&["name", "version", "registrant", "chart", "is_annotation"])?;

    let chart = match fields.map("chart")? {
        None => None,
        Some(chart) => {
            chart.known(&["url", "version", "namespace", "values"])?;
            let url = chart.text("url")?;
            let version = chart.text("version")?;
            let namespace = chart.text("namespace")?;
            Some(Chart { url, version, namespace, ..Chart::default() })
        }
    };

    Ok(Model {
        name: fields.text("name")?,
        version: fields.text("version")?,
        registrant: fields.text("registrant")?,
        chart,
        is_annotation: fields.flag("is_annotation")?,
    })
}

/// A map and its path. Field names are passed in `snake_case`.
struct Fields<'n, 't> {
    map: &'n Map<'t>,
    path: Path,
}

impl<'n, 't> Fields<'n, 't> {
    fn get(&self, name: &str) -> Option<&'n Node<'t>> {
        self.map.get(name).or_else(|| self.map.get(&camel(name)))
    }

    fn known(&self, names: &[&str]) -> Result<(), Error> {
        let unknown = self
            .map
            .iter()
            .find(|entry| !names.iter().any(|name| entry.key == *name || entry.key == camel(name)));
        match unknown {
            None => Ok(()),
            Some(entry) => Err(Error {
                field: self.path.clone().key(&entry.key).into(),
                message: format!("no such field; the fields are {}", names.join(", ")),
            }),
        }
    }

    /// Reads a field. Returns `None` if it is absent or null.
    fn read<T>(
        &self,
        name: &str,
        read: impl FnOnce(Setting<'n, &str>, &'n Node<'t>) -> Result<T, SettingMistake>,
    ) -> Result<Option<T>, Error> {
        let Some(node) = self.get(name).filter(|node| !node.is_null()) else { return Ok(None) };
        let value = read(Setting::new(name, node), node);
        value.map(Some).map_err(|mistake| Error::new(self.path.clone().key(name), mistake))
    }

    fn text(&self, name: &str) -> Result<String, Error> {
        let text = self.read(name, |setting, node| match &node.value {
            // `version: 1.20` in YAML.
            Value::Number(text) if name == "version" => Ok(&**text),
            _ => setting.text(),
        })?;
        Ok(text.unwrap_or_default().to_owned())
    }

    fn flag(&self, name: &str) -> Result<bool, Error> {
        Ok(self.read(name, |setting, _| setting.flag())?.unwrap_or_default())
    }

    fn map(&self, name: &str) -> Result<Option<Self>, Error> {
        let map =
            self.read(name, |setting, node| node.as_map().ok_or_else(|| setting.wrong("a map")))?;
        Ok(map.map(|map| Fields { map, path: self.path.clone().key(name) }))
    }

    fn maps(&self, name: &str) -> Result<Vec<Self>, Error> {
        let list =
            self.read(name, |setting, node| node.as_list().ok_or_else(|| setting.wrong("a list")))?;

        let items = list.unwrap_or_default().iter().enumerate().map(|(index, node)| {
            let path = self.path.clone().key(name).index(index);
            match node.as_map() {
                Some(map) => Ok(Fields { map, path }),
                None => Err(Error::new(path, form::wrong_type("the item", node, "a map"))),
            }
        });
        items.collect()
    }
}

/// Converts a field name to `camelCase`, as in proto3 JSON.
fn camel(name: &str) -> String {
    let mut out = String::with_capacity(name.len());
    let mut upper = false;
    for c in name.chars() {
        match c {
            '_' => upper = true,
            c if upper => {
                out.push(c.to_ascii_uppercase());
                upper = false;
            }
            c => out.push(c),
        }
    }
    out
}
