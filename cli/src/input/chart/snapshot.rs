//! The files of a chart at one moment, with its packed subcharts unpacked.

use std::{fs::File, io::Read, path::Path};

use flate2::read::GzDecoder;
use walkdir::WalkDir;

use crate::digest::{self, Digest};

/// What helm reads in a chart's folder without being asked by a template.
const OWN_FILES: [&str; 8] = [
    ".helmignore",
    "Chart.yaml",
    "charts",
    "crds",
    "requirements.yaml",
    "templates",
    "values.schema.json",
    "values.yaml",
];
/// Beyond these limits, reading the files would take longer than rendering them. A chart's folder
/// may hold a whole repository.
const MOST_BYTES: u64 = 32 << 20;
const MOST_FILES: usize = 5000;
/// Levels of archives within archives.
const DEEPEST: usize = 10;

/// Which files of a folder are read. An archive is always read whole.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FileChoice {
    Own,
    All,
}

#[derive(Default)]
pub(super) struct Snapshot {
    /// The contents with their paths within the chart, sorted by path.
    files: Vec<(String, Vec<u8>)>,
    bytes: u64,
}

impl Snapshot {
    /// Takes a folder or an archive. Returns `None` if any of it cannot be read.
    pub(super) fn read(chart: &Path, choice: FileChoice) -> Option<Self> {
        let mut snapshot = Self::default();
        if chart.is_dir() {
            snapshot.add_folder(chart, choice)?;
        } else {
            snapshot.add_archive("", &mut File::open(chart).ok()?, 0)?;
        }

        snapshot.files.sort_by(|(one, _), (other, _)| one.cmp(other));
        Some(snapshot)
    }

    pub(super) fn files(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.files.iter().map(|(path, content)| (path.as_str(), content.as_slice()))
    }

    pub(super) fn digest(&self) -> Digest {
        // This file has the time of `helm dependency update`, and no template can read it.
        let files = self.files().filter(|(path, _)| *path != "Chart.lock");
        digest::of(files.flat_map(|(path, content)| [path.as_bytes(), content]))
    }

    fn add_folder(&mut self, chart: &Path, choice: FileChoice) -> Option<()> {
        let is_chosen = |entry: &walkdir::DirEntry| {
            choice == FileChoice::All
                || entry.depth() != 1
                || OWN_FILES.iter().any(|name| entry.file_name() == *name)
        };

        for entry in WalkDir::new(chart).follow_links(true).into_iter().filter_entry(is_chosen) {
            let entry = entry.ok()?;
            if entry.file_type().is_dir() {
                continue;
            }
            // Opening a pipe would block.
            if !entry.file_type().is_file() {
                return None;
            }

            let path = entry.path().strip_prefix(chart).ok()?.to_str()?;
            self.add(path.to_owned(), &mut File::open(entry.path()).ok()?, 0)?;
        }
        Some(())
    }

    /// `prefix` takes the place of the one folder that the archive has at its top.
    fn add_archive(&mut self, prefix: &str, archive: &mut dyn Read, depth: usize) -> Option<()> {
        for entry in tar::Archive::new(GzDecoder::new(archive)).entries().ok()? {
            let mut entry = entry.ok()?;
            if entry.header().entry_type().is_dir() {
                continue;
            }

            let name = String::from_utf8(entry.path_bytes().into_owned()).ok()?;
            let (_, path) = name.split_once('/')?;
            // helm tidies such a path, and may then find a template in it.
            if name.contains('\\') || path.split('/').any(|part| matches!(part, "" | "." | "..")) {
                return None;
            }
            self.add(format!("{prefix}{path}"), &mut entry, depth)?;
        }
        Some(())
    }

    fn add(&mut self, path: String, file: &mut dyn Read, depth: usize) -> Option<()> {
        if self.files.len() >= MOST_FILES || depth > DEEPEST {
            return None;
        }

        let mut content = Vec::new();
        self.bytes += file.take(MOST_BYTES - self.bytes + 1).read_to_end(&mut content).ok()? as u64;
        if self.bytes > MOST_BYTES {
            return None;
        }

        if is_packed_subchart(&path) {
            return self.add_archive(&format!("{path}/"), &mut content.as_slice(), depth + 1);
        }
        self.files.push((path, content));
        Some(())
    }

    #[cfg(test)]
    pub(super) fn of(files: &[(&str, &str)]) -> Self {
        let files = files.iter().map(|&(path, text)| (path.into(), text.into())).collect();
        Self { files, bytes: 0 }
    }
}

/// Reports whether a path is like `charts/db.tgz` or `charts/db/charts/common.tgz`.
fn is_packed_subchart(path: &str) -> bool {
    let parts: Vec<_> = path.split('/').collect();
    path.ends_with(".tgz") && parts.chunks(2).all(|pair| matches!(pair, ["charts", _]))
}
