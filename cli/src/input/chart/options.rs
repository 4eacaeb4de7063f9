//! How a chart is fetched and rendered, as flags or a project say.

use std::path::PathBuf;

use crate::input::download::TlsOptions;

/// Each field means what the flag of the same name does.
#[derive(Clone, Default)]
pub(crate) struct ChartOptions {
    pub(crate) values: ValueOptions,
    pub(crate) reuse_values: bool,
    pub(crate) reset_values: bool,
    /// Whether a project describes the chart. Its file alone decides the values.
    pub(crate) is_of_project: bool,
    pub(crate) skip_crds: bool,
    pub(crate) post_renderer: Option<PathBuf>,
    pub(crate) post_renderer_args: Vec<String>,
    pub(crate) dependency_update: bool,
    pub(crate) repo: Option<String>,
    pub(crate) version: Option<String>,
    pub(crate) devel: bool,
    pub(crate) verify: bool,
    pub(crate) keyring: Option<PathBuf>,
    pub(crate) username: Option<String>,
    /// `None` takes the password from the environment.
    pub(crate) password: Option<Password>,
    pub(crate) pass_credentials: bool,
    pub(crate) plain_http: bool,
    pub(crate) tls: TlsOptions,
}

#[derive(Clone)]
pub(crate) enum Password {
    Text(String),
    /// `-` is standard input.
    File(PathBuf),
}

/// Files with values, and settings in the syntax of helm's `--set` and its variants.
#[derive(Clone, Default)]
pub(crate) struct ValueOptions {
    pub(crate) files: Vec<PathBuf>,
    pub(crate) set: Vec<String>,
    pub(crate) set_string: Vec<String>,
    pub(crate) set_file: Vec<String>,
    pub(crate) set_json: Vec<String>,
    pub(crate) set_literal: Vec<String>,
}

impl ChartOptions {
    pub(crate) fn has_values(&self) -> bool {
        let ValueOptions { files, set, set_string, set_file, set_json, set_literal } = &self.values;
        let settings = [set, set_string, set_file, set_json, set_literal];
        !files.is_empty() || settings.iter().any(|lines| !lines.is_empty())
    }
}
