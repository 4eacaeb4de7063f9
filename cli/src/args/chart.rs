//! The flags that name a Helm chart and its values.

use std::{fmt, path::PathBuf};

#[derive(Clone, Default, clap::Args)]
#[group(id = "chart-flags")]
pub(crate) struct Chart {
    /// Helm chart to render for each cluster: a folder, an archive, a URL, oci://… or REPOSITORY/NAME
    #[arg(long = "chart", value_name = "CHART", conflicts_with = "kustomize", help_heading = "Chart")]
    pub(crate) reference: Option<PathBuf>,
    /// Version of the chart, or a range such as ^16.2 [default: the latest]
    #[arg(long, value_name = "VERSION", help_heading = "Chart")]
    pub(crate) version: Option<String>,
    /// Repository that has the chart
    #[arg(long, value_name = "URL", help_heading = "Chart")]
    pub(crate) repo: Option<String>,
    /// Reach an oci:// registry without TLS
    #[arg(long, help_heading = "Chart")]
    pub(crate) plain_http: bool,
    /// File or URL with values, or - for standard input; can be repeated, and later ones take precedence
    #[arg(long, value_name = "FILE", help_heading = "Chart")]
    pub(crate) values: Vec<PathBuf>,
    /// Values as for helm, such as image.tag=v2,replicas=3; can be repeated
    #[arg(long, value_name = "KEY=VALUE", help_heading = "Chart")]
    pub(crate) set: Vec<String>,
    /// The same, but every value is a string
    #[arg(long, value_name = "KEY=VALUE", help_heading = "Chart")]
    pub(crate) set_string: Vec<String>,
    /// The same, but every value is read from a file
    #[arg(long, value_name = "KEY=FILE", help_heading = "Chart")]
    pub(crate) set_file: Vec<String>,
    /// Leave out the `crds` folder of the chart
    #[arg(long, help_heading = "Chart")]
    pub(crate) skip_crds: bool,
}

impl Chart {
    pub(crate) fn has_values(&self) -> bool {
        !(self.values.is_empty() && self.set.is_empty() && self.set_string.is_empty() && self.set_file.is_empty())
    }

    /// Reports whether a flag is given that means nothing without a chart.
    pub(crate) fn has_options(&self) -> bool {
        self.has_values() || self.version.is_some() || self.repo.is_some() || self.plain_http || self.skip_crds
    }
}

impl fmt::Debug for Chart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Values and URLs may hold passwords.
        f.debug_struct("Chart").finish_non_exhaustive()
    }
}
