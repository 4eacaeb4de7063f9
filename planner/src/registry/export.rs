//! Writes entries as a list of Meshery's models that has only what routing needs. Registrations and imports are stored like this.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::{Address, Kind, Registrant, Registry, Source};

/// One version of a model, with one registrant.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Document {
    name: String,
    model: Value,
    #[serde(rename = "switchyard.dev/source")]
    pub(crate) source: Source,
    registrant: Value,
    #[serde(default, skip_serializing_if = "Map::is_empty")]
    metadata: Map<String, Value>,
    pub(crate) components: BTreeSet<Component>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Component {
    pub(crate) component: Kind,
}

impl Document {
    pub(crate) fn new(
        (name, version): (&str, &str),
        source: Source,
        registrant: Option<&Registrant>,
        updated: &str,
        kinds: &[Kind],
    ) -> Self {
        let registrant = registrant.map(
            |it| json!({"name": it.name, "kind": it.kind, "updated_at": updated, "metadata": address(&it.address)}),
        );
        let components = kinds.iter().map(|kind| Component { component: kind.clone() }).collect();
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
pub(crate) fn of_meshery(registry: &Registry) -> Vec<Document> {
    let mut all = Vec::new();
    for name in registry.names() {
        for (entry, registrant, _) in registry.entries(&name).filter(|(it, ..)| it.source == Source::Meshery) {
            let mut document =
                Document::new((&name, &entry.version), entry.source, registrant, &entry.updated, &entry.kinds);
            document.metadata.extend(entry.chart.as_ref().map(|chart| ("source_uri".into(), json!(chart.url))));
            document.metadata.extend(entry.is_annotation.then(|| ("isAnnotation".into(), json!(true))));
            all.push(document);
        }
    }
    all
}

/// Reads a file that [`write`](fn@write) has written. One that does not exist is empty.
pub(crate) fn read(path: &Path) -> io::Result<Vec<Document>> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        // The parser's message could quote a secret of a foreign file.
        bytes => serde_json::from_slice(&bytes?)
            .map_err(|_| io::Error::other("it has content that Switchyard has not written")),
    }
}

/// Returns JSON with a line for each entry.
pub(crate) fn text(documents: &[Document]) -> String {
    let lines: Vec<_> = documents.iter().map(|it| serde_json::to_string(it).expect("all keys are strings")).collect();
    format!("[\n{}\n]\n", lines.join(",\n"))
}

/// Replaces a file, so that a planner reads either version whole, also after a power cut.
pub(crate) fn write(path: &Path, documents: &[Document]) -> io::Result<()> {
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
