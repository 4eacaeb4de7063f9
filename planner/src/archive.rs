//! Finds the designs, manifests or models in an archive.
//!
//! Meshery exports a design or a model as a tar.gz file, or as an image in a tar file whose layer
//! is such a file. Everything is read in memory, so a name is only a label and cannot lead out of a
//! folder.

mod image;

use std::{collections::BTreeMap, io::Read};

use flate2::bufread::MultiGzDecoder;

use crate::problem::quoted;

/// Limit for the entries of an archive and of all archives in it. A large model has about a
/// thousand.
const MAX_ENTRIES: usize = 20_000;
/// Limit for archives within each other. An archive of exported models has three levels.
const MAX_DEPTH: usize = 4;
/// Size of a tar header, and of the unit that contents are padded to.
const BLOCK: usize = 512;

/// A file of an archive.
#[derive(PartialEq, Eq, derive_more::Debug)]
// Leaves out the content, which may be secret.
#[debug("{name:?} ({} bytes)", content.len())]
pub struct Entry {
    /// The path in the archive. Empty if the archive is a single compressed file.
    pub name: String,
    /// The bytes, for [`crate::encoding::decode`].
    pub content: Vec<u8>,
}

/// Reason why an archive cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The unpacked size exceeds this number of bytes.
    #[error(
        "the archive unpacks to more than {0} bytes, which is the limit; remove the files that \
         are not needed"
    )]
    TooLarge(usize),
    /// The archive has too many entries.
    #[error(
        "the archive has more than {MAX_ENTRIES} entries, which is the limit; remove the files \
         that are not needed"
    )]
    TooManyEntries,
    /// Archives are nested too deep.
    #[error(
        "archives are nested more than {MAX_DEPTH} levels deep, which is the limit; use the inner \
         archive"
    )]
    TooDeep,
    /// The archive is damaged in the way described.
    #[error("the archive is damaged: {0}; export or download it again")]
    Damaged(String),
    /// The archive has the named format, which is not read.
    #[error(
        "{0} files are not supported; unpack the file and use its contents, or pack them as tar \
         or tar.gz"
    )]
    Format(&'static str),
    /// The archive is or contains a Helm chart.
    #[error("the archive contains a Helm chart; render it with `helm template` and use the output")]
    HelmChart,
    /// The named entry would be read if it were a regular file.
    #[error(
        "{} in the archive is a link or a special file; pack the file itself, as `tar \
         --dereference --hard-dereference` does",
        quoted(.0)
    )]
    NotAFile(String),
    /// The archive is an image, but not one that only carries files.
    #[error("the archive {0}; export a single design or model, or pack the files as tar or tar.gz")]
    Image(&'static str),
    /// The archive contains nothing to read.
    #[error(
        "the archive contains no .yaml, .yml or .json file; check that it is the right archive"
    )]
    Empty,
}

impl Error {
    /// Reports whether the archive exceeds a limit, as opposed to being invalid.
    pub(crate) fn is_limit(&self) -> bool {
        matches!(self, Self::TooLarge(_) | Self::TooManyEntries | Self::TooDeep)
    }
}

/// Returns the JSON and YAML files of an archive, at least one and sorted by name, or `None` if
/// `bytes` is not an archive.
///
/// Reads tar, gzip, images in a tar file, and archives within archives. Hidden files and Artifact
/// Hub's package description are left out. `max_bytes` limits both what is decompressed and what is
/// returned.
pub fn unpack(bytes: &[u8], max_bytes: usize) -> Result<Option<Vec<Entry>>, Error> {
    if format(bytes).is_none() {
        return Ok(None);
    }
    let found = ArchiveReader { max_bytes, decompressed: 0, kept: 0, entries: 0 }
        .archive(bytes, 1, false)?;
    if found.is_empty() {
        return Err(Error::Empty);
    }
    Ok(Some(found.into_iter().map(|(name, content)| Entry { name, content }).collect()))
}

/// Reports whether a file name is that of a JSON or YAML file.
pub(crate) fn is_document_name(name: &str) -> bool {
    has_extension(name, &["json", "yaml", "yml"])
}

/// Reports whether a file name is that of an archive. That includes formats that are refused, so
/// that none is overlooked.
pub(crate) fn is_archive_name(name: &str) -> bool {
    has_extension(name, &["tar", "tgz", "gz", "zip", "xz", "zst", "bz2"])
}

fn has_extension(name: &str, extensions: &[&str]) -> bool {
    name.rsplit_once('.')
        .is_some_and(|(_, end)| extensions.iter().any(|known| end.eq_ignore_ascii_case(known)))
}

#[derive(PartialEq)]
enum ArchiveFormat {
    Tar,
    Gzip,
    Unsupported(&'static str),
}

fn format(bytes: &[u8]) -> Option<ArchiveFormat> {
    let magic = bytes.get(257..).unwrap_or_default();
    match bytes {
        [0x1f, 0x8b, ..] => Some(ArchiveFormat::Gzip),
        [b'P', b'K', 3, 4, ..] | [b'P', b'K', 5, 6, ..] => Some(ArchiveFormat::Unsupported("zip")),
        [0xfd, b'7', b'z', b'X', b'Z', ..] => Some(ArchiveFormat::Unsupported("xz")),
        [0x28, 0xb5, 0x2f, 0xfd, ..] => Some(ArchiveFormat::Unsupported("zstd")),
        [b'B', b'Z', b'h', _, b'1', b'A', b'Y', b'&', ..] => {
            Some(ArchiveFormat::Unsupported("bzip2"))
        }
        // A tar file without entries consists of zeros.
        _ if magic.starts_with(b"ustar\0")
            || magic.starts_with(b"ustar  \0")
            || bytes.starts_with(&[0; BLOCK]) =>
        {
            Some(ArchiveFormat::Tar)
        }
        _ => None,
    }
}

/// The entries of one tar file by name, without folders. Links and special files have no content.
type Files<'a> = BTreeMap<String, Option<&'a [u8]>>;
/// The files to return, by name.
type ExtractedFiles = BTreeMap<String, Vec<u8>>;

/// Counts what an archive and all archives in it have used of the limits.
struct ArchiveReader {
    max_bytes: usize,
    decompressed: usize,
    kept: usize,
    entries: usize,
}

impl ArchiveReader {
    /// Reads an archive. Anything else is a single file without a name.
    fn archive(
        &mut self,
        bytes: &[u8],
        depth: usize,
        is_layer: bool,
    ) -> Result<ExtractedFiles, Error> {
        let compressed = format(bytes) == Some(ArchiveFormat::Gzip);
        let plain = if compressed { &self.decompress(bytes)?[..] } else { bytes };
        match format(plain) {
            None => {
                self.keep(plain.len())?;
                Ok(ExtractedFiles::from([(String::new(), plain.to_vec())]))
            }
            Some(ArchiveFormat::Unsupported(name)) => Err(Error::Format(name)),
            Some(_) if depth > MAX_DEPTH => Err(Error::TooDeep),
            Some(ArchiveFormat::Gzip) => self.archive(plain, depth + 1, is_layer),
            Some(ArchiveFormat::Tar) => {
                let files = self.list(plain, compressed)?;
                match image::layers(&files)? {
                    Some(layers) => self.layers(&layers, depth),
                    None => self.select(&files, depth, is_layer),
                }
            }
        }
    }

    fn decompress(&mut self, bytes: &[u8]) -> Result<Vec<u8>, Error> {
        let left = (self.max_bytes - self.decompressed) as u64;
        let mut plain = Vec::new();
        let read = MultiGzDecoder::new(bytes).take(left.saturating_add(1)).read_to_end(&mut plain);
        read.map_err(|_| Error::Damaged("its gzip data is incomplete or invalid".into()))?;
        self.decompressed += plain.len();
        if self.decompressed > self.max_bytes {
            Err(Error::TooLarge(self.max_bytes))
        } else {
            Ok(plain)
        }
    }

    fn keep(&mut self, bytes: usize) -> Result<(), Error> {
        self.kept += bytes;
        if self.kept > self.max_bytes { Err(Error::TooLarge(self.max_bytes)) } else { Ok(()) }
    }

    /// Lists a tar file. Of two entries with one name the later one counts, as it does for `tar`.
    fn list<'a>(&mut self, bytes: &'a [u8], known_complete: bool) -> Result<Files<'a>, Error> {
        // The library's messages quote the bytes of the header, which in a damaged archive may be
        // those of a secret.
        let invalid =
            |_: std::io::Error| Error::Damaged("a tar header is incomplete or invalid".into());
        let cut_off = || Error::Damaged("it is cut off".into());
        let mut files = Files::new();
        let mut end = 0;
        let mut archive = tar::Archive::new(bytes);
        for entry in archive.entries().map_err(invalid)? {
            let entry = entry.map_err(invalid)?;
            self.entries += 1;
            if self.entries > MAX_ENTRIES {
                return Err(Error::TooManyEntries);
            }
            let start = usize::try_from(entry.raw_file_position()).map_err(|_| cut_off())?;
            let size = usize::try_from(entry.size()).map_err(|_| cut_off())?;
            let kind = entry.header().entry_type();
            let mut content = None;
            if kind.is_file() {
                content =
                    Some(bytes.get(start..).and_then(|rest| rest.get(..size)).ok_or_else(cut_off)?);
            }
            end = start + content.map_or(0, <[u8]>::len).next_multiple_of(BLOCK);
            if !kind.is_dir() && !kind.is_pax_global_extensions() {
                let path = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
                let parts: Vec<_> =
                    path.split(['/', '\\']).filter(|part| !matches!(*part, "" | ".")).collect();
                files.insert(parts.join("/"), content);
            }
        }
        // Only the closing block of zeros tells a whole tar file from one that was cut off between
        // two entries.
        if !known_complete && bytes.len() < end + BLOCK {
            return Err(cut_off());
        }
        Ok(files)
    }

    /// Reads the layers of an image. A file of a later layer replaces that of an earlier one.
    fn layers(
        &mut self,
        layers: &[image::Layer<'_>],
        depth: usize,
    ) -> Result<ExtractedFiles, Error> {
        let mut found = ExtractedFiles::new();
        for layer in layers {
            for (name, content) in self.archive(layer.content, depth + 1, true)? {
                if !name.is_empty() {
                    found.insert(name, content);
                } else if layers.len() == 1
                    || (is_document_name(&layer.name) && !is_description(&layer.name))
                {
                    found.insert(layer.name.clone(), content);
                } else if !layer.name.contains('.') {
                    return Err(Error::Image(
                        "is an image with a layer that is neither an archive nor a named file",
                    ));
                }
            }
        }
        Ok(found)
    }

    /// Chooses the files to read.
    fn select(
        &mut self,
        files: &Files<'_>,
        depth: usize,
        is_layer: bool,
    ) -> Result<ExtractedFiles, Error> {
        if files.keys().any(|name| base_name(name) == "Chart.yaml") {
            return Err(Error::HelmChart);
        }
        if is_layer && files.keys().any(|name| base_name(name).starts_with(".wh.")) {
            return Err(Error::Image("is a container image whose layers delete files"));
        }
        let files: Vec<_> = files.iter().filter(|(name, _)| !is_description(name)).collect();
        // Meshery names the file after the design, so it may start with a dot or lack an extension.
        let is_design = is_layer && files.len() == 1;
        let mut found = ExtractedFiles::new();
        for (name, content) in files {
            let hidden = name.split('/').any(|part| part.starts_with('.') && part != "..");
            if !is_design && (hidden || !(is_document_name(name) || is_archive_name(name))) {
                continue;
            }
            let content = content.ok_or_else(|| Error::NotAFile(name.clone()))?;
            for (inner, content) in self.archive(content, depth + 1, false)? {
                if inner.is_empty()
                    && !is_design
                    && !is_document_name(name.strip_suffix(".gz").unwrap_or(name))
                {
                    // A compressed log, for example. A file that is named like an archive of files
                    // must be one.
                    if has_extension(name, &["gz"]) && !name.ends_with(".tar.gz") {
                        continue;
                    }
                    return Err(Error::Damaged(format!(
                        "{} in it is not an archive",
                        quoted(name)
                    )));
                }
                self.keep(name.len())?;
                found.insert(
                    if inner.is_empty() { name.clone() } else { format!("{name}/{inner}") },
                    content,
                );
            }
        }
        Ok(found)
    }
}

fn base_name(name: &str) -> &str {
    name.rsplit_once('/').map_or(name, |(_, base)| base)
}

/// Reports whether a file is the description for Artifact Hub that Meshery exports with a design.
pub(crate) fn is_description(name: &str) -> bool {
    matches!(base_name(name), "artifacthub-pkg.yml" | "artifacthub-pkg.yaml")
}
