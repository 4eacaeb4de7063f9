//! The flags that name a Helm chart and its values.

use std::path::{Path, PathBuf};

use crate::input::{
    chart::options::{ChartOptions, Password, ValueOptions},
    download::TlsOptions,
};

#[derive(Clone, Default, PartialEq, Eq, clap::Args, derive_more::Debug)]
#[group(id = "chart-flags")]
// Values and URLs may hold passwords.
#[debug("ChartArgs")]
pub(crate) struct ChartArgs {
    /// Helm chart, rendered for each cluster: a folder, an archive, a URL, oci://… or
    /// REPOSITORY/NAME
    #[arg(long = "chart", value_name = "CHART", conflicts_with = "kustomize")]
    pub(crate) reference: Option<PathBuf>,
    /// Version of the chart, or a range such as ^16.2 [default: the latest]
    #[arg(long, value_name = "VERSION")]
    version: Option<String>,
    /// File or URL with values for the chart; - is standard input, and later files take precedence
    #[arg(long, value_name = "FILE")]
    values: Vec<PathBuf>,
    /// Values as for helm, such as image.tag=v2; commas separate several; can be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// The same, but every value is a string
    #[arg(long, value_name = "KEY=VALUE")]
    set_string: Vec<String>,
    /// The same, but every value is read from a file
    #[arg(long, value_name = "KEY=FILE")]
    set_file: Vec<String>,
    /// The same, but every value is JSON
    #[arg(long, value_name = "KEY=JSON")]
    set_json: Vec<String>,
    /// One value, in which commas and backslashes mean nothing special
    #[arg(long, value_name = "KEY=VALUE")]
    set_literal: Vec<String>,
    /// Keep the values of the last deployment, beneath those that are given
    #[arg(long, alias = "reset-then-reuse-values")]
    reuse_values: bool,
    /// Go back to the chart's defaults for all values that are not given [default: without any
    /// values, the last ones are kept]
    #[arg(long, conflicts_with = "reuse_values")]
    pub(crate) reset_values: bool,
    /// Leave out the `crds` folder of the chart
    #[arg(long)]
    skip_crds: bool,
    /// Program that gets the rendered manifests on standard input, and prints those to deploy
    #[arg(long, value_name = "PROGRAM")]
    post_renderer: Option<PathBuf>,
    /// An argument for that program; can be repeated
    #[arg(long, value_name = "ARGUMENT", requires = "post_renderer", allow_hyphen_values = true)]
    post_renderer_args: Vec<String>,
    /// Download the dependencies that the chart's folder lacks, without changing that folder
    #[arg(long)]
    dependency_update: bool,
    /// Repository that has the chart
    #[arg(long, value_name = "URL")]
    repo: Option<String>,
    /// Let the latest version be a prerelease
    #[arg(long)]
    devel: bool,
    /// Check the chart's signature
    #[arg(long)]
    verify: bool,
    /// Public keys for --verify [default: that of helm]
    #[arg(long, value_name = "FILE", requires = "verify")]
    keyring: Option<PathBuf>,
    /// User at the repository or registry; the password comes from --password-file or
    /// SWITCHYARD_REPO_PASSWORD
    #[arg(long, value_name = "NAME")]
    username: Option<String>,
    /// File with the password of --username, or - for standard input
    #[arg(long, value_name = "FILE", requires = "username")]
    password_file: Option<PathBuf>,
    /// The same as --password-file -
    #[arg(long, requires = "username", conflicts_with = "password_file")]
    password_stdin: bool,
    /// Send the login of --repo also to another server that has its charts
    #[arg(long, requires = "repo")]
    pass_credentials: bool,
    /// Reach an oci:// registry without TLS
    #[arg(long)]
    plain_http: bool,
    #[command(flatten)]
    pub(crate) tls: Tls,
}

/// How the server of a chart or of a URL is reached.
#[derive(Clone, Default, PartialEq, Eq, clap::Args)]
pub(crate) struct Tls {
    /// PEM file with the authorities that the servers of charts and URLs are verified with
    /// [default: those of the system]
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// PEM file with a client certificate for those servers
    #[arg(long, value_name = "FILE", requires = "key_file")]
    cert_file: Option<PathBuf>,
    /// PEM file with the key of --cert-file
    #[arg(long, value_name = "FILE", requires = "cert_file")]
    key_file: Option<PathBuf>,
    /// Do not verify those servers; clusters still are
    #[arg(long)]
    insecure_skip_tls_verify: bool,
}

/// What a command needs to plan without a cluster.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct Offline {
    /// Kubeconfig [default: $KUBECONFIG, or ~/.kube/config]
    #[arg(long, value_name = "PATH")]
    pub(crate) kubeconfig: Option<PathBuf>,
    /// The helm program for charts [default: the one on PATH]
    #[arg(long, value_name = "PATH")]
    pub(crate) helm: Option<PathBuf>,
    /// Version of Kubernetes that a chart sees without a cluster, such as 1.34 [default: that of
    /// helm]
    #[arg(long, value_name = "VERSION")]
    pub(crate) kube_version: Option<String>,
    /// APIs that it sees besides those of Kubernetes, such as monitoring.coreos.com/v1
    #[arg(long, value_name = "API", value_delimiter = ',')]
    pub(crate) api_versions: Vec<String>,
}

impl ChartArgs {
    pub(crate) fn options(&self) -> ChartOptions {
        let flags = self.clone();
        let values = ValueOptions {
            files: self.values_files(),
            set: flags.set,
            set_string: flags.set_string,
            set_file: flags.set_file,
            set_json: flags.set_json,
            set_literal: flags.set_literal,
        };

        ChartOptions {
            values,
            reuse_values: flags.reuse_values,
            reset_values: flags.reset_values,
            is_of_project: false,
            skip_crds: flags.skip_crds,
            post_renderer: flags.post_renderer,
            post_renderer_args: flags.post_renderer_args,
            dependency_update: flags.dependency_update,
            repo: flags.repo,
            version: flags.version,
            devel: flags.devel,
            verify: flags.verify,
            keyring: flags.keyring,
            username: flags.username,
            password: self.password_file().map(Password::File),
            pass_credentials: flags.pass_credentials,
            plain_http: flags.plain_http,
            tls: self.tls.options(),
        }
    }

    /// Reports whether a flag is given that means nothing without a chart.
    pub(crate) fn has_options(&self) -> bool {
        *self
            != Self { reference: self.reference.clone(), tls: self.tls.clone(), ..Self::default() }
    }

    /// Returns the file with the password.
    pub(crate) fn password_file(&self) -> Option<PathBuf> {
        if self.password_stdin { Some("-".into()) } else { self.password_file.clone() }
    }

    /// Returns the files and URLs of `--values`. Commas separate several, unless the comma is part
    /// of a file's name or of a URL.
    pub(crate) fn values_files(&self) -> Vec<PathBuf> {
        self.values.iter().flat_map(|path| split_sources(path)).collect()
    }
}

/// Splits one argument of `--values` into its files and URLs.
fn split_sources(path: &Path) -> Vec<PathBuf> {
    match path.to_str() {
        Some(list)
            if !path.exists() && (!list.contains("://") || list.split(',').all(is_source)) =>
        {
            list.split(',').map(PathBuf::from).collect()
        }
        _ => vec![path.to_owned()],
    }
}

fn is_source(text: &str) -> bool {
    text == "-" || text.contains("://") || Path::new(text).exists()
}

impl Tls {
    pub(crate) fn options(&self) -> TlsOptions {
        let Self { ca_file, cert_file, key_file, insecure_skip_tls_verify } = self.clone();
        TlsOptions { ca_file, cert_file, key_file, insecure_skip_tls_verify }
    }
}

impl Offline {
    /// Reports whether a flag describes a cluster.
    pub(crate) fn describes_cluster(&self) -> bool {
        self.kube_version.is_some() || !self.api_versions.is_empty()
    }
}
