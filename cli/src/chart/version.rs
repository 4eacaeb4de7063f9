//! Reads the version of a chart. Asking helm would take as long as rendering a small chart.

use std::{
    fs::File,
    io::{self, Read as _},
    path::Path,
};

use serde::Deserialize;
use switchyard_proto::MAX_APP_VERSION;

const FILE: &str = "Chart.yaml";
/// Maximum number of bytes that are read of it.
const MOST: u64 = 1 << 20;

#[derive(Deserialize)]
struct Metadata {
    version: String,
}

/// Takes a folder or an archive.
pub(super) fn read(chart: &Path) -> Option<String> {
    let text = if chart.is_dir() {
        io::read_to_string(File::open(chart.join(FILE)).ok()?.take(MOST))
    } else {
        let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(File::open(chart).ok()?));
        // Those of its dependencies lie deeper.
        let is_its_own = |path: &Path| path.ends_with(FILE) && path.iter().count() == 2;
        let mut entries = archive.entries().ok()?.map_while(Result::ok);
        io::read_to_string(entries.find(|entry| entry.path().is_ok_and(|path| is_its_own(&path)))?.take(MOST))
    };
    let Metadata { version } = switchyard_executor::embedded::read_as_helm(&text.ok()?)?;
    (version.len() <= MAX_APP_VERSION).then_some(version)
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

        assert_eq!([read(&chart), read(&packed)], [Some("1.10".to_owned()), Some("1.10".to_owned())]);
        assert_eq!(read(&chart.join(FILE)), None);
    }
}
