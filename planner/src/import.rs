//! Makes a registry file of Meshery's models and of what clusters serve, for the `switchyard`
//! command.

use std::{io, path::Path};

use crate::registry::{
    EntrySource, KUBERNETES, ModelKind, Registrant,
    export::{self, StoredModel},
    file,
};

/// The entries so far.
#[derive(Debug, Default)]
pub struct Import(Vec<StoredModel>);

impl Import {
    /// Adds Meshery's models in a file, archive or folder. Returns the number of their entries, and
    /// the number of other files.
    pub fn add_models(&mut self, path: &Path) -> Result<(usize, usize), file::Error> {
        let file::Read { registry, skipped } = file::read(path)?;
        let before = self.0.len();
        self.0.extend(export::of_meshery(&registry));
        Ok((self.0.len() - before, skipped.len()))
    }

    /// Adds a cluster with the kinds that it serves, each after its apiVersion. As in Meshery, they
    /// are of the model `kubernetes`.
    pub fn add_cluster(&mut self, name: &str, kinds: Vec<(String, String)>) {
        let registrant = Registrant { kind: KUBERNETES.into(), ..Registrant::named(name) };
        let kinds: Vec<_> =
            kinds.into_iter().map(|(api_version, kind)| ModelKind { kind, api_version }).collect();
        self.0.push(StoredModel::new(
            KUBERNETES,
            "",
            EntrySource::Cluster,
            Some(&registrant),
            "",
            &kinds,
        ));
    }

    /// Returns the imported models as the text of a registry file.
    pub fn text(&self) -> String {
        export::text(&self.0)
    }

    /// Writes a new file, or replaces an earlier import.
    pub fn write(&self, path: &Path) -> io::Result<()> {
        if export::read(path)?.iter().any(|document| document.source == EntrySource::Registration) {
            return Err(io::Error::other("it has the registrations of an adapter"));
        }
        path.parent().map_or(Ok(()), std::fs::create_dir_all)?;
        export::write(path, &self.0)
    }
}
