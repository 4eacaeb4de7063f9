//! Tells whether two archives contain the same chart.

use std::{collections::BTreeMap, fs::File, io, path::Path};

use flate2::read::GzDecoder;
use sha2::{Digest as _, Sha256};
use switchyard_service::digest::{self, Digest};

/// Returns the digest of the names and contents in an archive. Their times and their order differ
/// each time that helm packs a chart.
pub(super) fn digest(archive: &Path) -> io::Result<Digest> {
    let mut files = BTreeMap::new();
    for entry in tar::Archive::new(GzDecoder::new(File::open(archive)?)).entries()? {
        let mut entry = entry?;
        let name = entry.path_bytes().into_owned();
        let mut content = Sha256::new();
        io::copy(&mut entry, &mut content)?;
        // This file has the time of `helm dependency update`. The dependencies themselves are in
        // the archive.
        if !name.ends_with(b"/Chart.lock") {
            files.insert(name, content.finalize());
        }
    }
    Ok(digest::of(files.iter().flat_map(|(name, content)| [&name[..], &content[..]])))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digest_has_names_and_contents_but_no_times_and_no_order() {
        let of = |time, files: &[(&str, &str)]| {
            let packed = tempfile::NamedTempFile::new().unwrap();
            let mut archive = tar::Builder::new(flate2::write::GzEncoder::new(
                packed.as_file(),
                Default::default(),
            ));
            for (name, content) in files {
                let mut header = tar::Header::new_gnu();
                header.set_size(content.len() as u64);
                header.set_mtime(time);
                archive.append_data(&mut header, name, content.as_bytes()).unwrap();
            }
            archive.into_inner().unwrap().finish().unwrap();
            digest(packed.path()).unwrap()
        };
        let first = of(1, &[("web/a", "1"), ("web/b", "2"), ("web/Chart.lock", "Monday")]);

        assert_eq!(first, of(2, &[("web/Chart.lock", "Tuesday"), ("web/b", "2"), ("web/a", "1")]));
        assert_ne!(first, of(1, &[("web/a", "1"), ("web/b", "3")]));
        assert_ne!(first, of(1, &[("web/a", "1"), ("web/c", "2")]));
    }
}
