//! The flags of the commands that read what clusters record of their deployments.

use std::path::PathBuf;

use super::{Credentials, Output, pair};

/// Where deployments are looked for.
#[derive(Debug, clap::Args)]
pub(crate) struct Clusters {
    /// Contexts of the kubeconfig, one for each cluster [default: the current context; with
    /// --executor, all of its own]
    #[arg(long = "context", alias = "kube-context", value_name = "NAME", value_delimiter = ',')]
    pub(crate) contexts: Vec<String>,
    /// All contexts of the kubeconfig
    #[arg(long, conflicts_with = "contexts")]
    pub(crate) all_contexts: bool,
    /// Only deployments in this namespace [default: all that you may read]
    #[arg(short, long, value_name = "NAME")]
    pub(crate) namespace: Option<String>,
    /// Kubeconfig [default: $KUBECONFIG, or ~/.kube/config]
    #[arg(long, value_name = "PATH")]
    pub(crate) kubeconfig: Option<PathBuf>,
    /// Use this executor instead of one in this process; --context then names its contexts
    #[arg(long = "executor", env = "SWITCHYARD_EXECUTOR", value_name = "URL")]
    #[arg(conflicts_with_all = ["kubeconfig", "lock_namespace", "health_rules"])]
    pub(crate) url: Option<String>,
    /// Namespace of the Leases, if you may not list them in all namespaces [default: kube-system]
    #[arg(long, value_name = "NAME")]
    pub(crate) lock_namespace: Option<String>,
    /// Rules in CEL that say when objects of a kind are ready
    #[arg(long, value_name = "FILE")]
    pub(crate) health_rules: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) credentials: Credentials,
    #[command(flatten)]
    pub(crate) output: Output,
}

#[derive(Debug, clap::Args)]
pub(crate) struct List {
    /// Only deployments whose last run has these labels
    #[arg(short = 'l', long, value_name = "KEY=VALUE", value_delimiter = ',', value_parser = pair)]
    pub(crate) selector: Vec<(String, String)>,
    #[command(flatten)]
    pub(crate) clusters: Clusters,
}

/// One deployment, on any number of clusters.
#[derive(Debug, clap::Args)]
pub(crate) struct DeploymentArgs {
    /// Name of the deployment; or the id of its Meshery design
    #[arg(value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    deployment: Option<String>,
    /// The same as NAME, as the other commands take it
    #[arg(long, conflicts_with = "deployment", hide = true)]
    name: Option<String>,
    /// Only this instance [default: all]
    #[arg(long, value_name = "NAME")]
    pub(crate) instance: Option<String>,
    #[command(flatten)]
    pub(crate) clusters: Clusters,
}

impl DeploymentArgs {
    pub(crate) fn name(&self) -> &str {
        self.deployment.as_deref().or(self.name.as_deref()).unwrap_or_default()
    }
}
