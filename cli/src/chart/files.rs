//! Reads the files of a chart, for its version and its digest.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Read as _},
    path::Path,
};

use flate2::read::GzDecoder;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};
use switchyard_proto::MAX_APP_VERSION;

use crate::digest::{self, Digest};

const FILE: &str = "Chart.yaml";
/// Maximum number of bytes that are read of it.
const MOST: u64 = 1 << 20;

#[derive(Deserialize)]
struct Metadata {
    version: String,
}

/// Takes a folder or an archive. Asking helm would take as long as rendering a small chart.
pub(super) fn version(chart: &Path) -> Option<String> {
    let text = if chart.is_dir() {
        io::read_to_string(File::open(chart.join(FILE)).ok()?.take(MOST))
    } else {
        let mut archive = open(chart).ok()?;
        // Those of its dependencies lie deeper.
        let is_its_own = |path: &Path| path.ends_with(FILE) && path.iter().count() == 2;
        let mut entries = archive.entries().ok()?.map_while(Result::ok);
        io::read_to_string(entries.find(|entry| entry.path().is_ok_and(|path| is_its_own(&path)))?.take(MOST))
    };
    let Metadata { version } = switchyard_executor::embedded::read_as_helm(&text.ok()?)?;
    (version.len() <= MAX_APP_VERSION).then_some(version)
}

/// Returns the digest of the names and contents in an archive. Their times and their order differ each time that helm packs a chart.
pub(super) fn digest(archive: &Path) -> io::Result<Digest> {
    let mut files = BTreeMap::new();
    for entry in open(archive)?.entries()? {
        let mut entry = entry?;
        let name = entry.path_bytes().into_owned();
        let mut content = Sha256::new();
        io::copy(&mut entry, &mut content)?;
        // This file has the time of `helm dependency update`. The dependencies themselves are in the archive.
        if !name.ends_with(b"/Chart.lock") {
            files.insert(name, content.finalize());
        }
    }
    Ok(digest::of(files.iter().flat_map(|(name, content)| [&name[..], &content[..]])))
}

fn open(archive: &Path) -> io::Result<tar::Archive<GzDecoder<File>>> {
    Ok(tar::Archive::new(GzDecoder::new(File::open(archive)?)))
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
        fs::write(chart.join(FILE), "dependencies:\n- {name: db, version: 9.0.0}\nversion: 1.10\n").unwrap();
        let mut archive =
            tar::Builder::new(flate2::write::GzEncoder::new(File::create(&packed).unwrap(), Default::default()));
        archive.append_dir_all("web/charts", chart.join("charts")).unwrap();
        archive.append_path_with_name(chart.join(FILE), "web/Chart.yaml").unwrap();
        archive.into_inner().unwrap().finish().unwrap();

        assert_eq!([version(&chart), version(&packed)], [Some("1.10".to_owned()), Some("1.10".to_owned())]);
        assert_eq!(version(&chart.join(FILE)), None);
    }

    #[test]
    fn digest_has_names_and_contents_but_no_times_and_no_order() {
        let of = |time, files: &[(&str, &str)]| {
            let packed = tempfile::NamedTempFile::new().unwrap();
            let mut archive = tar::Builder::new(flate2::write::GzEncoder::new(packed.as_file(), Default::default()));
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
