//! The subcommands of `switchyard registry`.

use std::path::PathBuf;

use super::{Credentials, Output, examples};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Registry {
    /// Show who deploys which model, with which chart, and from where that is known
    #[command(after_help = examples::REGISTRY_LIST, alias = "ls")]
    List(Models),
    /// Write registry entries for Meshery's models, and for the kinds that clusters serve
    #[command(after_help = examples::REGISTRY_IMPORT)]
    Import(Import),
}

#[derive(Debug, clap::Args)]
pub(crate) struct Models {
    /// Only this model, with each of its versions
    pub(crate) model: Option<String>,
    /// Registry file, model archive, or folder of them
    #[arg(long, value_name = "PATH", required_unless_present = "planner")]
    pub(crate) registry: Option<PathBuf>,
    /// Show the registry of this planner, unless --registry is given
    #[arg(long, env = "SWITCHYARD_PLANNER", value_name = "URL")]
    pub(crate) planner: Option<String>,
    #[command(flatten)]
    pub(crate) credentials: Credentials,
    #[command(flatten)]
    pub(crate) output: Output,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Import {
    /// Folders, archives or files with Meshery's models
    #[arg(value_name = "MODELS")]
    pub(crate) models: Vec<PathBuf>,
    /// Contexts of the kubeconfig, one for each cluster [default: without MODELS, the current
    /// context]
    #[arg(long = "context", alias = "kube-context", value_name = "NAME", value_delimiter = ',')]
    pub(crate) contexts: Vec<String>,
    /// Kubeconfig [default: $KUBECONFIG, or ~/.kube/config]
    #[arg(long, value_name = "PATH")]
    pub(crate) kubeconfig: Option<PathBuf>,
    /// The file to write, which may be that of an earlier import [default: standard output]
    #[arg(short, long, value_name = "FILE.json")]
    pub(crate) output: Option<PathBuf>,
}
