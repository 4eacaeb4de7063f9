//! Writes entries as a list of Meshery's models that has only what routing needs. Registrations and
//! imports are stored like this.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, Write as _},
    path::Path,
};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::{Address, EntrySource, ModelKind, Registrant, Registry};

/// One version of a model, with one registrant.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct StoredModel {
    name: String,
    model: Value,
    #[serde(rename = "switchyard.dev/source")]
    pub(crate) source: EntrySource,
    registrant: Value,
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    metadata: Map<String, Value>,
    pub(crate) components: BTreeSet<StoredComponent>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct StoredComponent {
    pub(crate) component: ModelKind,
}

impl StoredModel {
    pub(crate) fn new(
        name: &str,
        version: &str,
        source: EntrySource,
        registrant: Option<&Registrant>,
        updated: &str,
        kinds: &[ModelKind],
    ) -> Self {
        let registrant = registrant.map(|registrant| {
            json!({
                "name": registrant.name,
                "kind": registrant.kind,
                "updated_at": updated,
                "metadata": address(&registrant.address),
            })
        });

        let components =
            kinds.iter().map(|kind| StoredComponent { component: kind.clone() }).collect();
        let model = json!({"version": version});
        let registrant = registrant.unwrap_or_default();
        Self { name: name.into(), model, source, registrant, metadata: Map::new(), components }
    }

    pub(crate) fn has_address_of(&self, other: &Self) -> bool {
        self.registrant["metadata"] == other.registrant["metadata"]
    }
}

fn address(address: &Address) -> Value {
    match address {
        Address::None => json!({}),
        Address::At { host, port } => json!({"host": host, "port": port}),
        Address::Unusable { host, .. } => json!({"host": host, "port": "invalid"}),
    }
}

/// Returns the entries of a registry that come from Meshery's documents.
pub(crate) fn of_meshery(registry: &Registry) -> Vec<StoredModel> {
    let mut all = Vec::new();
    for name in registry.names() {
        for (entry, registrant, _) in
            registry.entries(&name).filter(|(model, ..)| model.source == EntrySource::Meshery)
        {
            let mut document = StoredModel::new(
                &name,
                &entry.version,
                entry.source,
                registrant,
                &entry.updated,
                &entry.kinds,
            );
            document
                .metadata
                .extend(entry.chart.as_ref().map(|chart| ("source_uri".into(), json!(chart.url))));
            document
                .metadata
                .extend(entry.is_annotation.then(|| ("isAnnotation".into(), json!(true))));
            all.push(document);
        }
    }
    all
}

/// Reads a file that [`write`](fn@write) has written. A file that does not exist counts as empty.
pub(crate) fn read(path: &Path) -> io::Result<Vec<StoredModel>> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        // The parser's message could quote a secret of a foreign file.
        bytes => serde_json::from_slice(&bytes?)
            .map_err(|_| io::Error::other("it has content that Switchyard has not written")),
    }
}

/// Returns JSON with a line for each entry.
pub(crate) fn text(documents: &[StoredModel]) -> String {
    let lines: Vec<_> = documents
        .iter()
        .map(|document| serde_json::to_string(document).expect("all keys are strings"))
        .collect();
    format!("[\n{}\n]\n", lines.join(",\n"))
}

/// Replaces a file atomically, so that a planner reads either the old or the new version whole,
/// also after a power cut.
pub(crate) fn write(path: &Path, documents: &[StoredModel]) -> io::Result<()> {
    // A registry skips names that start with a dot.
    let draft = path.with_file_name(format!(".{}", uuid::Uuid::new_v4()));
    let written = File::create_new(&draft).and_then(|mut file| {
        file.write_all(text(documents).as_bytes())?;
        file.sync_all()?;
        fs::rename(&draft, path)
    });

    written.inspect_err(|_| _ = fs::remove_file(&draft))?;
    File::open(path.with_file_name("."))?.sync_all()
}
