//! Reads a registry from a file, an archive, or a folder of them.

use std::{
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use super::{
    FileName, Form, Registry, form,
    meshery::{Conflict, Gathering},
    values,
};
use crate::{
    archive,
    document::{self, Limits, Map, Node, Text, Value},
    encoding,
};

/// Reason why a registry cannot be read. Every message names the file.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file or folder cannot be opened.
    #[error("cannot read {path}")]
    Read {
        /// The file or folder.
        path: PathBuf,
        /// The reason.
        #[source]
        source: io::Error,
    },
    /// A file is not valid JSON or YAML, or is an archive that cannot be read.
    #[error("{path}: {message}")]
    Syntax {
        /// The file.
        path: PathBuf,
        /// The mistake, with line and column.
        message: String,
    },
    /// An entry is invalid, contradicts another, or refers to a missing one.
    #[error("{path}: {source}")]
    Entry {
        /// The file or folder.
        path: PathBuf,
        /// The mistake.
        source: super::Error,
    },
    /// A file contains no registry.
    #[error(
        "{path} is not a registry: it has neither the fields of switchyard.v1.Registry nor \
         Meshery's connections, models or components"
    )]
    NoRegistry {
        /// The file or folder.
        path: PathBuf,
    },
    /// A file contains entries, but none of them can be read.
    #[error(
        "{path} contains registry entries, but none of them has the form of \
         switchyard.v1.Registry or of Meshery's connections, models or components"
    )]
    NoEntry {
        /// The file.
        path: PathBuf,
    },
    /// Two files set a default registrant.
    #[error("{path} sets `default_registrant` a second time; keep only one")]
    SecondDefault {
        /// The file.
        path: PathBuf,
    },
    /// Meshery's documents contradict each other.
    #[error("{path}: {source}")]
    Conflict {
        /// The file or folder.
        path: PathBuf,
        /// The mistake.
        source: Conflict,
    },
}

/// Result of [`read`].
#[derive(Debug)]
pub struct Read {
    /// The registry.
    pub registry: Registry,
    /// Files of the folder that contain no registry entries.
    pub skipped: Vec<PathBuf>,
}

/// Metadata that distinguishes versions of a file or folder. Cheap enough to be read every second.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Stamp(Vec<(PathBuf, u64, u64, i64, i64)>);

/// A registry file is larger than this only by mistake.
const LIMITS: Limits = Limits::for_bytes(256 << 20);

/// Reads the registry at `path`.
pub fn read(path: &Path) -> Result<Read, Error> {
    read_all(&Paths::of(path))
}

/// Where a planner's entries are.
pub(crate) struct Paths {
    /// `None` stands for the built-in entries.
    pub(crate) registry: Option<PathBuf>,
    /// The folder in which the registrations of adapters are stored. It may lie within the
    /// registry.
    pub(crate) registrations: Option<PathBuf>,
}

impl Paths {
    pub(super) fn of(registry: &Path) -> Self {
        Self { registry: Some(registry.into()), registrations: None }
    }

    /// Returns the path that messages about the whole registry name.
    pub(super) fn main(&self) -> &Path {
        self.roots().next().map_or(Path::new(""), PathBuf::as_path)
    }

    fn roots(&self) -> impl Iterator<Item = &PathBuf> {
        self.registry.iter().chain(&self.registrations)
    }

    fn files(&self) -> Result<Vec<PathBuf>, Error> {
        // Deleting the folder of registrations is the way to forget them.
        let roots = self
            .registry
            .iter()
            .chain(self.registrations.iter().filter(|folder| folder.try_exists().unwrap_or(true)));
        let mut all = roots.map(|root| files(root)).collect::<Result<Vec<_>, _>>()?.concat();
        all.sort_unstable();
        all.dedup();
        Ok(all)
    }

    /// Returns the name of a file relative to its root. Callers see this name, and need not know
    /// the paths on the planner's disk.
    fn name_of(&self, file: &Path) -> FileName {
        let within = self
            .roots()
            .find_map(|root| file.strip_prefix(root).ok())
            .map(Path::as_os_str)
            .filter(|relative_path| !relative_path.is_empty());
        FileName(within.or(file.file_name()).unwrap_or_default().to_string_lossy().into())
    }
}

pub(super) fn read_all(paths: &Paths) -> Result<Read, Error> {
    let path = paths.main();
    let mut entries = LoadedEntries::default();
    let mut skipped = Vec::new();
    if paths.registry.is_none() {
        entries.whole = Form::builtin();
        entries.files = vec![FileName::default()];
    }

    for file in paths.files()? {
        let in_folder = file != path;
        entries.gathering.file = paths.name_of(&file);
        let bytes = switchyard_service::file::bytes(&file, LIMITS.bytes)
            .map_err(|source| read_error(&file, source))?;

        let taken = match archive::unpack(&bytes, LIMITS.bytes) {
            Ok(None) => entries.take(&file, &bytes)?,
            Ok(Some(documents)) => entries.take_archive(&file, &documents, in_folder)?,
            // Archives of other things may lie in the registry's folder, and are skipped. A damaged
            // or oversized archive may be a model, so it is an error.
            Err(error)
                if in_folder
                    && !error.is_limit()
                    && !matches!(error, archive::Error::Damaged(_)) =>
            {
                tracing::warn!(
                    file = %file.display(),
                    %error,
                    "an archive in the registry folder is skipped",
                );
                false
            }
            Err(error) => return Err(syntax_error(&file, &error)),
        };
        if !taken {
            skipped.push(file);
        }
    }

    if skipped.iter().any(|file| file == path) {
        return Err(Error::NoRegistry { path: path.into() });
    }

    let LoadedEntries { whole, files, gathering } = entries;
    let registry = Registry::from_files(whole, None, &files)
        .map_err(|source| Error::Entry { path: path.into(), source })?;
    let registry = gathering
        .into_registry(registry)
        .map_err(|source| Error::Conflict { path: path.into(), source })?;
    Ok(Read { registry, skipped })
}

/// The entries of the files read so far.
#[derive(Default)]
struct LoadedEntries {
    whole: Form,
    /// The file of each model of `whole`.
    files: Vec<FileName>,
    gathering: Gathering,
}

impl LoadedEntries {
    /// Reads the files of an archive. Returns false if none of them is part of a registry.
    fn take_archive(
        &mut self,
        file: &Path,
        documents: &[archive::Entry],
        in_folder: bool,
    ) -> Result<bool, Error> {
        let mut any = false;
        for archive::Entry { name, content } in documents {
            if !name.is_empty() {
                any |= self.take(&file.join(name.escape_debug().to_string()), content)?;
            } else if !in_folder
                || archive::is_document_name(&file.with_extension("").to_string_lossy())
            {
                any |= self.take(file, content)?;
            }
        }
        Ok(any)
    }

    /// Reads a JSON or YAML file. Returns false if it is not part of a registry.
    fn take(&mut self, file: &Path, bytes: &[u8]) -> Result<bool, Error> {
        let Self { whole, files, gathering } = self;
        let decoded = encoding::decode(bytes).map_err(|error| syntax_error(file, &error))?;
        let text = Text::new(&decoded);
        let (node, mut problems) = document::read(text, &LIMITS);
        crate::problem::settle(&mut problems, Some(text));
        if let Some(problem) = problems.first() {
            return Err(syntax_error(file, problem));
        }

        match &node {
            Some(root @ Node { value: Value::Map(map), .. }) if is_form(map) => {
                let mut form = form::read_except_values(map)
                    .map_err(|source| Error::Entry { path: file.into(), source })?;
                values::add_to_charts(&decoded, root, &mut form.models, &LIMITS)
                    .map_err(|source| Error::Entry { path: file.into(), source })?;

                whole.registrants.extend(form.registrants);
                whole.models.extend(form.models);
                files.resize(whole.models.len(), gathering.file.clone());
                if !form.default_registrant.is_empty() {
                    if !whole.default_registrant.is_empty() {
                        return Err(Error::SecondDefault { path: file.into() });
                    }
                    whole.default_registrant = form.default_registrant;
                }
                Ok(true)
            }
            Some(node) => {
                let before = gathering.understood();
                let taken = gathering.take(node);
                // Ignoring the file would change the routes of all its models without notice.
                if taken && gathering.understood() == before && holds_entries(node) {
                    return Err(Error::NoEntry { path: file.into() });
                }
                Ok(taken)
            }
            None => Ok(false),
        }
    }
}

fn syntax_error(file: &Path, mistake: &dyn std::fmt::Display) -> Error {
    Error::Syntax { path: file.into(), message: mistake.to_string() }
}

pub(super) fn stamp_all(paths: &Paths) -> Result<Stamp, Error> {
    let stamps = paths.files()?.into_iter().map(|file| match fs::metadata(&file) {
        Ok(data) => Ok((
            file,
            data.ino(),
            data.len(),
            data.mtime_nsec() + data.mtime() * 1_000_000_000,
            data.ctime_nsec(),
        )),
        Err(source) => Err(read_error(&file, source)),
    });
    stamps.collect::<Result<_, _>>().map(Stamp)
}

/// Returns the file itself, or the JSON files, YAML files and archives of a folder sorted by name.
/// Names that start with a dot are skipped: a mounted ConfigMap has such folders, and links to the
/// files in them.
fn files(path: &Path) -> Result<Vec<PathBuf>, Error> {
    if !fs::metadata(path).map_err(|source| read_error(path, source))?.is_dir() {
        return Ok(vec![path.to_owned()]);
    }

    let mut files = Vec::new();
    let mut folders = vec![path.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).map_err(|source| read_error(&folder, source))? {
            let path = entry.map_err(|source| read_error(&folder, source))?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            if name.starts_with('.') {
                continue;
            }

            let data = fs::metadata(&path).map_err(|source| read_error(&path, source))?;
            let link = fs::symlink_metadata(&path).is_ok_and(|data| data.is_symlink());
            if data.is_dir() && !link {
                folders.push(path);
            } else if data.is_file()
                && (archive::is_document_name(&name) || archive::is_archive_name(&name))
            {
                files.push(path);
            }
        }
    }
    Ok(files)
}

fn read_error(path: &Path, source: io::Error) -> Error {
    Error::Read { path: path.to_owned(), source }
}

/// Reports whether a document is meant to be in the JSON form, and not a list from Meshery's REST
/// API. The latter has page numbers, or entries with values that only Meshery's entries have. The
/// values decide and not the keys, because a stray key in the JSON form is a mistake that must be
/// reported.
fn is_form(map: &Map<'_>) -> bool {
    let form = ["registrants", "models", "default_registrant", "defaultRegistrant"]
        .iter()
        .any(|key| map.has(key));
    let paged = ["page", "pageSize", "page_size", "totalCount", "total_count"]
        .iter()
        .any(|key| map.has(key));
    let entries =
        ["registrants", "models"].iter().filter_map(|key| map.get(key)?.as_list()).flatten();
    form && !paged && !entries.filter_map(Node::as_map).any(is_mesherys)
}

fn is_mesherys(entry: &Map<'_>) -> bool {
    let described = !read_text(entry, "status").is_empty()
        || has_map(entry, "metadata")
        || has_map(entry, "summary");
    has_map(entry, "registrant")
        || read_text(entry, "schemaVersion").contains(".meshery.io/")
        || (!read_text(entry, "id").is_empty() && described)
}

fn read_text<'n>(entry: &'n Map<'_>, key: &str) -> &'n str {
    entry.str_at(&[key]).unwrap_or_default()
}

fn has_map(entry: &Map<'_>, key: &str) -> bool {
    entry.get_map(key).is_some()
}

/// Reports whether a document lists any entries.
fn holds_entries(node: &Node<'_>) -> bool {
    let lists = ["registrants", "models", "components"];
    has_items(node)
        || node
            .as_map()
            .is_some_and(|map| lists.iter().any(|key| map.get(key).is_some_and(has_items)))
}

fn has_items(node: &Node<'_>) -> bool {
    node.as_list().is_some_and(|list| !list.is_empty())
}
