//! The folder of registrations: a file for each version of a model, in which each kind has one
//! address. Planners that share the folder take turns, so the latest registration wins whatever
//! their clocks say.

use std::{
    fs::{self, File},
    io,
    path::Path,
    time::SystemTime,
};

use http::StatusCode;
use uuid::Uuid;

use super::{Declined, request::Sent};
use crate::{
    problem::quoted,
    registry::{
        EntrySource,
        export::{self, StoredModel},
    },
};

/// Maximum number of files. Istio's adapter has about 150.
const MAX_VERSIONS: usize = 2_000;
/// Maximum number of kinds in one of them.
const MAX_KINDS: usize = 500;
/// Maximum size of all files, in bytes, since the planner holds their content in memory.
const MAX_BYTES: u64 = 32 << 20;

/// Creates the folder, and keeps other planners from writing to it until the result is dropped.
pub(super) fn lock(folder: &Path) -> io::Result<File> {
    fs::create_dir_all(folder)?;
    let file = File::options().create(true).append(true).open(folder.join(".lock"))?;
    file.lock().map(|()| file)
}

/// Writes nothing if the folder has the registration already.
pub(super) fn store(folder: &Path, sent: &Sent) -> Result<(), Declined> {
    let Sent { model, version, kind, registrant } = sent;
    let name = file_name(model, version);
    let path = folder.join(&name);
    let failed = |error| {
        Declined(
            StatusCode::SERVICE_UNAVAILABLE,
            format!("{name} in the planner's folder of registrations cannot be updated: {error}"),
        )
    };
    let now = humantime::format_rfc3339_seconds(SystemTime::now()).to_string();
    let mut new = StoredModel::new(
        model,
        version,
        EntrySource::Registration,
        Some(registrant),
        &now,
        std::slice::from_ref(kind),
    );

    let _turn = lock(folder).map_err(failed)?;
    let mut all = export::read(&path).map_err(failed)?;
    match all.iter_mut().find(|document| document.components.is_superset(&new.components)) {
        Some(former) if former.has_address_of(&new) => return Ok(()),
        Some(former) => former.components.retain(|component| component.component != *kind),
        None => {
            if let Some(limit) = reached_limit(folder, &all).map_err(failed)? {
                let why = format!(
                    "model {} cannot be registered, because the limit of {limit} is reached; \
                     delete files that are no longer needed from the planner's folder of \
                     registrations",
                    quoted(model)
                );
                return Err(Declined(StatusCode::INSUFFICIENT_STORAGE, why));
            }
        }
    }
    if let Some(own) = all.iter_mut().find(|document| document.has_address_of(&new)) {
        new.components.append(&mut own.components);
    }
    all.retain(|document| !document.components.is_empty());
    all.insert(0, new);
    export::write(&path, &all).map_err(failed)
}

/// Returns the limit that keeps another kind out of a file with these entries.
fn reached_limit(folder: &Path, entries: &[StoredModel]) -> io::Result<Option<String>> {
    let mut files = 0;
    let mut bytes = 0;
    for file in fs::read_dir(folder)? {
        let file = file?;
        files += usize::from(file.file_name().as_encoded_bytes().ends_with(b".json"));
        bytes += file.metadata()?.len();
    }
    Ok(if entries.iter().map(|document| document.components.len()).sum::<usize>() >= MAX_KINDS {
        Some(format!("{MAX_KINDS} kinds in one version"))
    } else if entries.is_empty() && files >= MAX_VERSIONS {
        Some(format!("{MAX_VERSIONS} versions of models"))
    } else {
        (bytes >= MAX_BYTES).then(|| format!("{} MiB", MAX_BYTES >> 20))
    })
}

/// Returns the name of the file for one version of a model. Existing files are found by this name,
/// so its format must not change. The name begins with the model and the version, cut short and
/// with special characters replaced, so that people can recognise the file. A digest of both
/// follows, because different models or versions can have the same beginning.
fn file_name(model: &str, version: &str) -> String {
    let plain = |text: &str| {
        text.chars()
            .take(64)
            .map(|c| if c.is_ascii_alphanumeric() { c } else { '-' })
            .collect::<String>()
    };
    let digest = Uuid::new_v5(&Uuid::NAMESPACE_OID, format!("{model}\n{version}").as_bytes());
    format!("{}_{}_{:016x}.json", plain(model), plain(version), digest.as_u64_pair().1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::registry::{Address, ModelKind, Registrant};

    fn kind(number: usize) -> ModelKind {
        ModelKind { kind: format!("K{number}"), api_version: "v1".into() }
    }

    fn stored(folder: &Path, version: &str, number: usize, port: u16) -> Result<(), String> {
        let registrant = Registrant {
            address: Address::At { host: "mesh".into(), port },
            ..Registrant::named("mesh")
        };
        store(
            folder,
            &Sent { model: "../m".into(), version: version.into(), kind: kind(number), registrant },
        )
        .map_err(|declined| declined.1)
    }

    #[test]
    fn limits_keep_new_entries_out_and_let_an_adapter_move() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        let kinds = (0..MAX_KINDS).map(kind).collect::<Vec<_>>();
        let full = StoredModel::new("../m", "1", EntrySource::Registration, None, "", &kinds);
        export::write(&folder.join(file_name("../m", "1")), &[full]).unwrap();
        assert!(stored(folder, "1", MAX_KINDS, 1).unwrap_err().contains("500 kinds"));
        (2..MAX_VERSIONS)
            .for_each(|number| fs::write(folder.join(format!("{number}.json")), "").unwrap());
        stored(folder, "2", 0, 1).unwrap();
        assert!(stored(folder, "3", 0, 1).unwrap_err().contains("2000 versions"));
        stored(folder, "2", 1, 1).unwrap();
        File::create(folder.join("2.json")).unwrap().set_len(MAX_BYTES).unwrap();
        assert!(stored(folder, "2", 2, 1).unwrap_err().contains("32 MiB"));
        assert_eq!([stored(folder, "1", 0, 2), stored(folder, "2", 0, 2)], [Ok(()), Ok(())]);
    }

    #[test]
    fn a_file_that_somebody_else_has_written_stays() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(file_name("../m", "1"));
        fs::write(&path, "models: []").unwrap();
        assert!(stored(folder.path(), "1", 0, 1).unwrap_err().contains("has not written"));
        assert_eq!(fs::read_to_string(path).unwrap(), "models: []");
    }
}
