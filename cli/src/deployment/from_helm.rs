//! What the command adds to the takeover of a Helm release: a file with the release's values, and
//! the news that helm no longer lists the release.

use std::{
    fs,
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use switchyard_proto::v1::{GetChartFactsRequest, PlanSource};
use switchyard_service::digest;

use super::calls::Calls;
use crate::{
    error::{Error, Exit, Result},
    input::home,
    output::text,
    yaml,
};

pub(super) struct Takeover {
    /// The request that has found the release.
    asking: GetChartFactsRequest,
    /// The release's values as YAML; `None` if it has none, or they must not be saved.
    values: Option<String>,
}

impl Takeover {
    /// Returns `None` unless the source replaces a release.
    pub(super) fn of(asking: GetChartFactsRequest, source: &PlanSource) -> Option<Self> {
        let values = &source.replaces.as_ref()?.chart.as_ref()?.values;
        // Values that are kept encrypted must not reach a disk in plain text.
        let has_encrypted_values = !source.secret_values.is_empty();
        let values = if has_encrypted_values { None } else { serde_json::from_str(values).ok() };
        Some(Self { asking, values: values.as_ref().map(yaml::write) })
    }

    /// Saves the values before the run removes Helm's record, which may hold their only copy.
    pub(super) fn save_values(&self) -> Result<()> {
        let Some(values) = &self.values else { return Ok(()) };
        let saved = self.path_of(values).and_then(|path| write_private(&path, values));
        saved.map_err(|error| {
            Error::Cluster(format!("the values of the {} cannot be saved: {error}", self.label()))
        })
    }

    /// Reports the result after a run that has succeeded.
    pub(super) async fn end(&self, Calls { executor, screen, .. }: Calls<'_>) -> Exit {
        if let Some(path) = self.values.as_ref().and_then(|values| self.path_of(values).ok()) {
            screen.note(&text::remark(&format!(
                "the values of the release are in {}; give them to later deployments with --values, \
                 or use --reuse-values",
                path.display()
            )));
        }

        let label = self.label();
        let asking = GetChartFactsRequest { without_capabilities: true, ..self.asking.clone() };
        if executor.chart_facts(asking).await.is_ok_and(|facts| facts.release.is_none()) {
            screen.note(&text::remark(&format!(
                "the {label} is taken over, and helm no longer lists it"
            )));
            return Exit::Done;
        }

        screen.note(&text::caution(&format!(
            "the deployment has succeeded, but helm may still list the {label}. Repeat the command, \
             and do not run `helm uninstall`"
        )));
        Exit::Failed
    }

    fn label(&self) -> String {
        let GetChartFactsRequest { namespace, name, cluster, .. } = &self.asking;
        format!("Helm release {namespace}/{name} on cluster {cluster}")
    }

    /// A repeated takeover writes the same file, and other values never replace it.
    fn path_of(&self, values: &str) -> io::Result<PathBuf> {
        let GetChartFactsRequest { namespace, name, .. } = &self.asking;
        let file = format!("{namespace}-{name}-{}.yaml", digest::short(digest::of([values])));
        Ok(home::state_folder()?.join("values").join(file))
    }
}

/// Writes a file that only the user may read.
fn write_private(path: &Path, text: &str) -> io::Result<()> {
    let folder = path.parent().unwrap_or(path);
    fs::create_dir_all(folder)?;

    let mut draft = tempfile::NamedTempFile::new_in(folder)?;
    draft.write_all(text.as_bytes())?;
    draft.as_file().sync_all()?;
    draft.persist(path)?;
    Ok(())
}
