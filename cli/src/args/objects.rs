//! The flags of the commands that print objects and values.

use std::path::PathBuf;

use super::{Credentials, Input, Name, Offline, ProjectArgs, ProjectPlace};

#[derive(Debug, clap::Args)]
pub(crate) struct Render {
    #[command(flatten)]
    pub(crate) input: Input,
    #[command(flatten)]
    pub(crate) project: ProjectArgs,
    /// Render a chart as an install, without contacting a cluster; --kube-version and
    /// --api-versions imply it
    #[arg(long)]
    pub(crate) offline: bool,
    #[command(flatten)]
    pub(crate) without_cluster: Offline,
    /// Namespace of the Leases, if you may not list them in all namespaces [default: kube-system]
    #[arg(long, value_name = "NAME")]
    pub(crate) lock_namespace: Option<String>,
    #[command(flatten)]
    pub(crate) output: ObjectOutput,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Get {
    #[command(flatten)]
    pub(crate) project: ProjectPlace,
    /// What to print
    #[arg(value_enum, requires = "deployment-name")]
    pub(crate) what: ContentArg,
    #[command(flatten)]
    pub(crate) name: Name,
    /// Number of the revision [default: the current one]
    #[arg(long, value_name = "N")]
    pub(crate) revision: Option<u32>,
    /// Instance of the deployment
    #[arg(long, value_name = "NAME")]
    pub(crate) instance: Option<String>,
    /// Namespace of the deployment; needed if several have this name
    #[arg(short, long, value_name = "NAME")]
    pub(crate) namespace: Option<String>,
    /// Context of the kubeconfig [default: the current context]
    #[arg(long, alias = "kube-context", value_name = "NAME")]
    pub(crate) context: Option<String>,
    /// Kubeconfig [default: $KUBECONFIG, or ~/.kube/config]
    #[arg(long, value_name = "PATH")]
    pub(crate) kubeconfig: Option<PathBuf>,
    /// Use this executor instead of one in this process; --context then names its context
    #[arg(long = "executor", env = "SWITCHYARD_EXECUTOR", value_name = "URL")]
    #[arg(conflicts_with_all = ["kubeconfig", "lock_namespace"])]
    pub(crate) url: Option<String>,
    /// Namespace of the Leases, if you may not list them in all namespaces [default: kube-system]
    #[arg(long, value_name = "NAME")]
    pub(crate) lock_namespace: Option<String>,
    #[command(flatten)]
    pub(crate) credentials: Credentials,
    #[command(flatten)]
    pub(crate) output: ObjectOutput,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum ContentArg {
    /// Its objects and hooks
    #[value(alias = "manifest")]
    Manifests,
    /// The values that were given for its chart
    Values,
    /// The NOTES.txt of its chart
    Notes,
}

#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct ObjectOutput {
    /// Format of the results; json gives one value per line
    #[arg(short = 'o', long = "output", value_enum, default_value_t, value_name = "FORMAT")]
    format: ObjectFormat,
    /// Print secret values too, in place of [redacted]
    #[arg(long)]
    pub(crate) show_secrets: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
enum ObjectFormat {
    #[default]
    Yaml,
    Json,
}

impl ObjectOutput {
    pub(crate) fn is_json(self) -> bool {
        self.format == ObjectFormat::Json
    }
}
