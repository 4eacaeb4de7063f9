//! The files of a chart at one moment, with its packed subcharts unpacked.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};

use flate2::{Compression, read::MultiGzDecoder, write::GzEncoder};
use switchyard_service::digest::{self, Digest};
use tar::EntryType;
use walkdir::WalkDir;

use crate::problem::quoted;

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
/// The planner refuses a chart beyond these limits. The command has it rendered each time, since
/// its folder may hold a whole repository.
const MOST_BYTES: u64 = 32 << 20;
const MOST_FILES: usize = 5000;
/// Levels of archives within archives.
const DEEPEST: usize = 10;
/// Longest path in an archive, in bytes.
const LONGEST_PATH: usize = 1024;
/// Bytes of all archives together after decompression, with the headers of their entries.
const MOST_TAR_BYTES: u64 = MOST_BYTES + 4096 * MOST_FILES as u64;

/// Reason why the files of a chart cannot be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("it is not a packaged chart ({0}); send the .tgz file that `helm package` writes")]
    Unreadable(#[from] io::Error),
    #[error("it unpacks to more than {} MiB; remove files that it does not need", MOST_BYTES >> 20)]
    TooLarge,
    #[error("it has more than {MOST_FILES} files; remove files that it does not need")]
    TooManyFiles,
    #[error("its subcharts are nested more than {DEEPEST} levels deep")]
    TooDeep,
    #[error("{} in it is not an ordinary file in the chart's folder", quoted(.0))]
    NotAFile(String),
}

/// Which files of a folder are read. An archive is always read whole.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FileChoice {
    Own,
    All,
}

#[derive(Default)]
pub(crate) struct Snapshot {
    /// The contents with their paths within the chart, sorted by path.
    files: Vec<(String, Vec<u8>)>,
    bytes: u64,
    tar_bytes: u64,
}

impl Snapshot {
    /// Takes a folder or an archive.
    pub(super) fn read(chart: &Path, choice: FileChoice) -> Result<Self, Error> {
        if !chart.is_dir() {
            return Self::of_archive(File::open(chart)?);
        }

        let mut snapshot = Self::default();
        snapshot.add_folder(chart, choice)?;
        Ok(snapshot.sorted())
    }

    pub(crate) fn of_archive(archive: impl Read) -> Result<Self, Error> {
        let mut snapshot = Self::default();
        snapshot.add_archive("", archive, 0)?;
        Ok(snapshot.sorted())
    }

    fn sorted(mut self) -> Self {
        self.files.sort_by(|(one, _), (other, _)| one.cmp(other));
        self
    }

    /// Returns an archive with exactly these files. helm gets it in place of the caller's archive,
    /// which helm might read differently from the code that has checked it.
    pub(crate) fn pack(&self) -> io::Result<Vec<u8>> {
        let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::none()));
        for (path, content) in self.files() {
            let mut header = tar::Header::new_gnu();
            header.set_size(content.len() as u64);
            header.set_mode(0o644);
            archive.append_data(&mut header, format!("chart/{}", unpacked(path)), content)?;
        }
        archive.into_inner()?.finish()
    }

    /// Returns the size of all files.
    pub(crate) fn bytes(&self) -> usize {
        self.files.iter().map(|(_, content)| content.len()).sum()
    }

    pub(crate) fn files(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.files.iter().map(|(path, content)| (path.as_str(), content.as_slice()))
    }

    pub(crate) fn digest(&self) -> Digest {
        // This file has the time of `helm dependency update`, and no template can read it.
        let files = self.files().filter(|(path, _)| *path != "Chart.lock");
        digest::of(files.flat_map(|(path, content)| [path.as_bytes(), content]))
    }

    fn add_folder(&mut self, chart: &Path, choice: FileChoice) -> Result<(), Error> {
        let is_chosen = |entry: &walkdir::DirEntry| {
            choice == FileChoice::All
                || entry.depth() != 1
                || OWN_FILES.iter().any(|name| entry.file_name() == *name)
        };

        for entry in WalkDir::new(chart).follow_links(true).into_iter().filter_entry(is_chosen) {
            let entry = entry.map_err(io::Error::from)?;
            if entry.file_type().is_dir() {
                continue;
            }

            // Opening a pipe would block.
            let path = entry.path().strip_prefix(chart).ok().and_then(Path::to_str);
            let path = match path {
                Some(path) if entry.file_type().is_file() => path,
                _ => return Err(Error::NotAFile(entry.path().display().to_string())),
            };
            self.add(path.to_owned(), &mut File::open(entry.path())?, 0)?;
        }
        Ok(())
    }

    /// `prefix` takes the place of the one folder that the archive has at its top.
    fn add_archive(&mut self, prefix: &str, archive: impl Read, depth: usize) -> Result<(), Error> {
        // The reader of an archive would hold a header of any size in memory.
        let mut unpacked = Vec::new();
        let room = MOST_TAR_BYTES - self.tar_bytes;
        self.tar_bytes +=
            MultiGzDecoder::new(archive).take(room + 1).read_to_end(&mut unpacked)? as u64;
        if self.tar_bytes > MOST_TAR_BYTES {
            return Err(Error::TooLarge);
        }

        for entry in tar::Archive::new(unpacked.as_slice()).entries()? {
            let mut entry = entry?;
            let kind = entry.header().entry_type();
            if matches!(kind, EntryType::Directory | EntryType::XGlobalHeader) {
                continue;
            }

            let name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
            // The tar of macOS adds such a file beside the chart's folder.
            if name.starts_with("._") && !name.contains('/') {
                continue;
            }
            if !kind.is_file() {
                return Err(Error::NotAFile(name));
            }
            let Some(path) = within_folder(&name) else { return Err(Error::NotAFile(name)) };
            self.add(format!("{prefix}{path}"), &mut entry, depth)?;
        }
        Ok(())
    }

    fn add(&mut self, path: String, file: &mut dyn Read, depth: usize) -> Result<(), Error> {
        if self.files.len() >= MOST_FILES {
            return Err(Error::TooManyFiles);
        }
        if depth > DEEPEST {
            return Err(Error::TooDeep);
        }

        let mut content = Vec::new();
        self.bytes += file.take(MOST_BYTES - self.bytes + 1).read_to_end(&mut content)? as u64;
        if self.bytes > MOST_BYTES {
            return Err(Error::TooLarge);
        }

        if is_packed_subchart(&path) {
            return self.add_archive(&format!("{path}/"), content.as_slice(), depth + 1);
        }
        self.files.push((path, content));
        Ok(())
    }

    #[cfg(test)]
    pub(crate) fn of(files: &[(&str, &str)]) -> Self {
        let files = files.iter().map(|&(path, text)| (path.into(), text.into())).collect();
        Self { files, ..Self::default() }
    }
}

/// Returns the path of an entry without the folder at the top. Returns `None` for a path that helm
/// would tidy, since it may then find a template there.
fn within_folder(name: &str) -> Option<&str> {
    let (_, path) = name.split_once('/')?;
    let is_untidy = path.split('/').any(|part| matches!(part, "" | "." | ".."));
    (!is_untidy && !name.contains('\\') && name.len() <= LONGEST_PATH).then_some(path)
}

/// Reports whether a path is like `charts/db.tgz` or `charts/db/charts/common.tgz`.
fn is_packed_subchart(path: &str) -> bool {
    let parts: Vec<_> = path.split('/').collect();
    path.ends_with(".tgz") && parts.chunks(2).all(|pair| matches!(pair, ["charts", _]))
}

/// Renames the packed subcharts in a path, because helm expects an archive under such a name.
fn unpacked(path: &str) -> String {
    let mut renamed = String::new();
    for part in path.split_inclusive('/') {
        renamed.push_str(part);
        if renamed.strip_suffix('/').is_some_and(is_packed_subchart) {
            renamed.insert_str(renamed.len() - 1, ".d");
        }
    }
    renamed
}

#[cfg(test)]
mod tests {
    use super::*;

    fn archive(entries: &[(&str, EntryType, &[u8])]) -> Vec<u8> {
        let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
        for &(path, kind, content) in entries {
            // The builder would not write a path that leads out of the folder.
            let mut header = tar::Header::new_ustar();
            header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
            header.set_entry_type(kind);
            header.set_size(content.len() as u64);
            header.set_cksum();
            archive.append(&header, content).unwrap();
        }
        archive.into_inner().unwrap().finish().unwrap()
    }

    fn of_file(path: &str, content: &[u8]) -> Vec<u8> {
        archive(&[(path, EntryType::Regular, content)])
    }

    fn refusal(archive: &[u8]) -> Error {
        Snapshot::of_archive(archive).err().unwrap()
    }

    #[test]
    fn helm_gets_packed_subcharts_as_folders() {
        let common = of_file("common/values.yaml", b"a: 1");
        let db = of_file("db/charts/common.tgz", &common);
        let snapshot = Snapshot::of_archive(&*of_file("web/charts/db.tgz", &db)).unwrap();

        let packed = Snapshot::of_archive(&*snapshot.pack().unwrap()).unwrap();

        let wanted = ("charts/db.tgz.d/charts/common.tgz.d/values.yaml", &b"a: 1"[..]);
        assert_eq!(Vec::from_iter(packed.files()), [wanted]);
    }

    #[test]
    fn only_files_within_the_folder_are_accepted() {
        for path in ["web/../x", "web/templates/./a", "web//a", "web/a\\b", "Chart.yaml"] {
            assert!(matches!(refusal(&of_file(path, b"")), Error::NotAFile(_)), "{path}");
        }
        let link = archive(&[("web/link", EntryType::Symlink, b"")]);
        assert!(matches!(refusal(&link), Error::NotAFile(_)));
        assert!(matches!(refusal(b"<html>not found</html>"), Error::Unreadable(_)));
    }

    #[test]
    fn limits_count_subcharts_too() {
        let half = of_file("db/large", &vec![0; MOST_BYTES as usize / 2 + 1]);
        let two = ["web/charts/a.tgz", "web/charts/b.tgz"];
        let both = archive(&two.map(|path| (path, EntryType::Regular, &half[..])));
        assert!(matches!(refusal(&both), Error::TooLarge));

        let many = archive(&vec![("db/a", EntryType::Regular, &b""[..]); MOST_FILES + 1]);
        assert!(matches!(refusal(&of_file(two[0], &many)), Error::TooManyFiles));

        let nested = (0..=DEEPEST).fold(of_file("a/b", b""), |inner, _| of_file(two[0], &inner));
        assert!(matches!(refusal(&nested), Error::TooDeep));
    }
}
