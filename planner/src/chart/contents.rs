//! Reads the files of a chart, for facts that helm does not report, or only in an extra call.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};

use flate2::read::GzDecoder;
use memchr::memmem;
use switchyard_proto::MAX_APP_VERSION;
use switchyard_service::helm::{read_yaml, release::ChartMetadata};
use walkdir::WalkDir;

use super::{output::is_in_crds, snapshot::Snapshot};

/// Bytes that are read of a chart on the user's disk.
const MAX_BYTES: usize = 256 << 20;
const FILE: &str = "Chart.yaml";
/// Levels of archives within archives that are read.
const DEEPEST: usize = 10;

/// What is known of a chart and its subcharts, including subcharts that the values turn off. A file
/// that cannot be read is left out, since helm reports it.
#[derive(Default)]
pub(super) struct Contents {
    pub(super) name: String,
    pub(super) version: String,
    /// The content of each file in a `crds` folder.
    pub(super) crds: Vec<String>,
    /// Whether a template or the values have `.Revision`.
    pub(super) has_revision: bool,
    /// `tpl` counts too, since it can take a template from any file or value.
    pub(super) asks_for_apis: bool,
    has_crd_template: bool,
    pub(super) has_lookup: bool,
    has_helm_annotation: bool,
    bytes_read: usize,
}

impl Contents {
    /// Takes a folder or an archive.
    pub(super) fn read(chart: &Path) -> Self {
        let mut contents = Self::default();
        if !chart.is_dir() {
            if let Ok(mut archive) = File::open(chart) {
                contents.add_archive(&mut archive, 0);
            }
            return contents;
        }

        // The folder may hold much else, such as a whole repository.
        for name in [FILE, "values.yaml", "templates", "crds", "charts"] {
            let files = WalkDir::new(chart.join(name)).follow_links(true).into_iter().flatten();
            for file in files.filter(|entry| entry.file_type().is_file()) {
                let path =
                    Path::new("chart").join(file.path().strip_prefix(chart).unwrap_or(file.path()));
                if let Ok(mut content) = File::open(file.path()) {
                    contents.add(&path.to_string_lossy(), &mut content, 0);
                }
            }
        }
        contents
    }

    pub(super) fn of(snapshot: &Snapshot) -> Self {
        let mut contents = Self::default();
        for (path, content) in snapshot.files() {
            if let Ok(text) = str::from_utf8(content) {
                contents.add_text(&format!("chart/{path}"), text, 0);
            }
        }
        contents
    }

    pub(super) fn may_have_crds(&self) -> bool {
        self.has_crd_template || !self.crds.is_empty()
    }

    /// Reports whether the chart may look up an object, and leave the object out if it lacks Helm's
    /// ownership annotations.
    pub(super) fn looks_for_helm_annotations(&self) -> bool {
        self.has_lookup && self.has_helm_annotation
    }

    fn add_archive(&mut self, archive: &mut dyn Read, depth: usize) {
        let mut archive = tar::Archive::new(GzDecoder::new(archive));
        for mut entry in archive.entries().into_iter().flatten().map_while(Result::ok) {
            let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
            self.add(&path, &mut entry, depth);
        }
    }

    /// `path` begins with the folder of a chart, which is within `depth` further archives.
    fn add(&mut self, path: &str, file: &mut dyn Read, depth: usize) {
        if path.ends_with(".tgz") && path.rsplit('/').nth(1) == Some("charts") {
            if depth < DEEPEST {
                self.add_archive(file, depth + 1);
            }
            return;
        }

        let Ok(text) =
            io::read_to_string(file.take(MAX_BYTES.saturating_sub(self.bytes_read) as u64))
        else {
            return;
        };
        self.bytes_read += text.len();
        self.add_text(path, &text, depth);
    }

    fn add_text(&mut self, path: &str, text: &str, depth: usize) {
        if is_in_crds(path) {
            self.crds.push(text.trim_start_matches('\u{feff}').to_owned());
        } else if path.contains("/templates/") || path.ends_with("/values.yaml") {
            self.has_revision |= contains(text, ".Revision");
            self.asks_for_apis |= contains(text, "APIVersions") || calls_tpl(text);
            self.has_crd_template |= contains(text, "kind: CustomResourceDefinition");
            self.has_lookup |= contains(text, "lookup");
            self.has_helm_annotation |= contains(text, "meta.helm.sh/release-");
        } else if depth == 0 && path.split_once('/').is_some_and(|(_, rest)| rest == FILE) {
            let ChartMetadata { name, version } = read_yaml(text).unwrap_or_default();
            if name.len().max(version.len()) <= MAX_APP_VERSION {
                self.name = name;
                self.version = version;
            }
        }
    }
}

fn contains(text: &str, word: &str) -> bool {
    memmem::find(text.as_bytes(), word.as_bytes()).is_some()
}

/// Reports whether a text has the word `tpl`, other than as the extension of a file.
fn calls_tpl(text: &str) -> bool {
    memmem::find_iter(text.as_bytes(), "tpl").any(|at| text[..at].ends_with([' ', '(', '{', '|']))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn version_is_that_of_the_chart_and_not_of_a_dependency() {
        let folder = tempfile::tempdir().unwrap();
        let chart = folder.path().join("web");
        let packed = folder.path().join("web.tgz");
        fs::create_dir_all(chart.join("charts/db")).unwrap();
        fs::write(chart.join("charts/db").join(FILE), "version: 9.0.0").unwrap();
        fs::write(chart.join(FILE), "dependencies:\n- {name: db, version: 9.0.0}\nversion: 1.10\n")
            .unwrap();
        let mut archive = tar::Builder::new(flate2::write::GzEncoder::new(
            File::create(&packed).unwrap(),
            Default::default(),
        ));
        archive.append_dir_all("web/charts", chart.join("charts")).unwrap();
        archive.append_path_with_name(chart.join(FILE), "web/Chart.yaml").unwrap();
        archive.into_inner().unwrap().finish().unwrap();

        let version = |path: &Path| Contents::read(path).version;
        assert_eq!(
            [version(&chart), version(&packed), version(&chart.join(FILE))],
            ["1.10", "1.10", ""]
        );
    }
}
