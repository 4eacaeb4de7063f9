//! The file of a report, and the folder beside it for the pages that it links to.

use std::{
    fs::Permissions,
    io::{self, Write as _},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use tempfile::NamedTempFile;

use crate::{
    error::{Error, Result},
    output::{Screen, html},
    view::run::Run,
};

/// The file of `--report`. An earlier one is replaced only by a complete page.
pub(crate) struct ReportFile {
    pub(crate) path: PathBuf,
    file: NamedTempFile,
    /// Knows what must not be in the page.
    screen: Screen,
}

impl ReportFile {
    /// Fails before the run if the file cannot be written.
    pub(crate) fn prepare(path: &Path, screen: &Screen) -> Result<Self> {
        let unusable = |why: &dyn std::fmt::Display| {
            Error::Usage(format!("--report {}: {why}", path.display()))
        };
        // The page is renamed into place, which would also replace a device such as /dev/null, or a
        // design that was named by mistake.
        if path.exists()
            && !(path.is_file()
                && path
                    .extension()
                    .is_some_and(|extension| extension == "html" || extension == "htm"))
        {
            return Err(unusable(&"it exists, and is not an .html file"));
        }
        let folder =
            path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
        // As for any new file, the umask decides who may read it.
        let file = tempfile::Builder::new()
            .permissions(Permissions::from_mode(0o666))
            .tempfile_in(folder)
            .map_err(|error| unusable(&format!("cannot write there: {}", error.kind())))?;
        Ok(Self { path: path.to_owned(), file, screen: screen.shared() })
    }

    /// Does the same for the value of `--report`, if there is one.
    pub(crate) fn of_flag(path: Option<&Path>, screen: &Screen) -> Result<Option<Self>> {
        path.map(|path| Self::prepare(path, screen)).transpose()
    }

    pub(crate) fn write(self, run: &Run<'_>, preview: &Run<'_>) -> Result<()> {
        self.write_page(html::page(run, preview))
    }

    pub(crate) fn write_page(self, page: Result<String, askama::Error>) -> Result<()> {
        let Self { path, mut file, screen } = self;
        let page = page.map(|page| screen.for_output(&page));
        let written =
            page.map_err(io::Error::other).and_then(|page| file.write_all(page.as_bytes()));
        written
            .and_then(|()| file.persist(&path).map(drop).map_err(io::Error::from))
            .map_err(|source| Error::Report { path, source })
    }
}

/// The id comes from a server, so it must not choose the folder.
pub(crate) fn page_name(what: &str, id: &str) -> String {
    format!("{what}-{}.html", id.replace(|c: char| !c.is_ascii_alphanumeric() && c != '-', ""))
}

/// What is escaped of a folder's name in a link.
const IN_URL: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-');

/// The folder beside a page, for the pages that it links to.
pub(crate) struct Folder {
    path: PathBuf,
    url: String,
}

impl Folder {
    pub(crate) fn beside(page: &Path) -> Result<Self> {
        let name = format!("{}-runs", page.file_stem().unwrap_or_default().display());
        let path = page.with_file_name(&name);
        std::fs::create_dir_all(&path)
            .map_err(|source| Error::Report { path: path.clone(), source })?;
        Ok(Self { path, url: utf8_percent_encode(&name, IN_URL).to_string() })
    }

    /// Returns the file for the page of a run or a rollout, and the link to it.
    pub(crate) fn page(
        &self,
        what: &str,
        id: &str,
        screen: &Screen,
    ) -> Result<(ReportFile, String)> {
        let name = page_name(what, id);
        Ok((ReportFile::prepare(&self.path.join(&name), screen)?, format!("{}/{name}", self.url)))
    }
}
