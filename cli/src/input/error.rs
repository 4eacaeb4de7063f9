//! Why an input cannot be read. No message quotes a value that may be secret.

use std::{io, path::PathBuf};

use switchyard_planner::chart::{self, values::InvalidSetting};
use switchyard_proto::v1::{File, Problem};

use super::download;

/// The variable with the password for a chart's repository.
pub(super) const PASSWORD: &str = "SWITCHYARD_REPO_PASSWORD";
const INSTALL_HELM: &str =
    "install Helm 3.16 or later as https://helm.sh/docs/intro/install describes";

#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    #[error("the input has problems")]
    Problems(InputProblems),
    /// What helm, kustomize, sops or a post-renderer has said, in any number of lines.
    #[error("{what}")]
    Program { what: String, said: String },
    #[error("cannot start: {0}")]
    System(io::Error),

    #[error("cannot read {}: {source}", path.display())]
    Unreadable { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Download(#[from] download::Error),
    #[error("{url} is a URL, where a file is needed; download it first")]
    UrlForFile { url: String },
    #[error("{file} is not UTF-8; keep it in base64")]
    NotUtf8 { file: String },
    #[error("{} is empty", .0.display())]
    EmptyFile(PathBuf),
    #[error("the folder {} has no .yaml, .yml or .json file", .0.display())]
    EmptyFolder(PathBuf),
    #[error("with {file}, the input exceeds 256 MiB; split it into deployments")]
    TooLarge { file: String },
    #[error(
        "{folder} is built with kustomize or kubectl, and neither is on PATH; install one as \
         https://kubectl.docs.kubernetes.io/installation describes"
    )]
    NoKustomize { folder: String },

    #[error(
        "{file} is encrypted with SOPS, and sops is not on PATH; install it as \
         https://getsops.io/docs/ describes"
    )]
    NoSops { file: String },
    #[error(
        "not all encrypted values of {file} can be matched with their plain text, so they could \
         not be masked; write binary values as base64 text without `!!binary`, and use each key \
         once"
    )]
    Unmaskable { file: String },

    /// `program` is `None` if helm was looked for on `PATH`.
    #[error(
        "charts are rendered with helm, and {} was not found; {INSTALL_HELM}",
        program.as_deref().unwrap_or("it"),
    )]
    NoHelm { program: Option<String> },
    #[error("{} is too old; {INSTALL_HELM}", .0.display())]
    OldHelm(PathBuf),
    #[error(
        "the chart {chart} does not exist; name a folder, an archive, a URL, oci://REGISTRY/NAME \
         or REPOSITORY/NAME"
    )]
    NoChart { chart: String },
    #[error(
        "{path} is not a chart, which is a folder with a Chart.yaml or an archive of one; \
         manifests go after -f, and a kustomization after -k"
    )]
    NotAChart { path: String },
    #[error(
        "--username needs a password; give it with --password-file, --password-stdin or {PASSWORD}"
    )]
    NoPassword,
    #[error(
        "a login cannot be used with {chart}; name the repository with --repo, or give helm the \
         login with `helm repo add`"
    )]
    LoginWithoutRepository { chart: String },
    #[error(transparent)]
    InvalidSetting(#[from] InvalidSetting),
    #[error("the chart cannot be rendered")]
    Rendering(chart::Error),
    #[error("--post-renderer {} was not found; name a program on PATH, or its path", .0.display())]
    NoPostRenderer(PathBuf),
    #[error(
        "the post-renderer {} has printed nothing; it must print the manifests to deploy",
        .0.display(),
    )]
    SilentPostRenderer(PathBuf),

    #[error(
        "there is no project file {}; change to its folder, or name it with --project FILE",
        .0.display(),
    )]
    NoProject(PathBuf),
    #[error("the project has the environments {}; choose one with -e", .0.join(", "))]
    NoEnvironmentChosen(Vec<String>),
    #[error("the project has no environment {name}; {advice}")]
    UnknownEnvironment { name: String, advice: String },
    #[error("{place} has no deployment {name}; {advice}")]
    UnknownDeployment { place: String, name: String, advice: String },
    #[error("no deployment of {place} is left by --only, --except and --context")]
    NothingSelected { place: String },
    #[error("--var names {name}, which is no variable of the project; {advice}")]
    UnknownVariable { name: String, advice: String },
    #[error("--var {path}: `{key}` cannot be set in {parent}; give the whole value")]
    VariableNotAMap { path: String, key: String, parent: &'static str },
    #[error("--var {path}: the map has no key `{key}`; {advice} If not, add it in `vars`")]
    VariableKey { path: String, key: String, advice: String },
    /// `given_by` is the flag or the variable that has the value.
    #[error("{given_by} must be {wanted}, as the input {input} says")]
    InputType { input: String, given_by: String, wanted: &'static str },
}

/// Problems at lines of files.
#[derive(derive_more::Debug)]
// Problems and files may have values that were encrypted.
#[debug("{} problems", problems.len())]
pub(crate) struct InputProblems {
    pub(crate) problems: Vec<Problem>,
    /// Those of their files that the source map does not have.
    pub(crate) files: Vec<File>,
}

impl From<Vec<Problem>> for ReadError {
    fn from(problems: Vec<Problem>) -> Self {
        Self::Problems(InputProblems { problems, files: Vec::new() })
    }
}

impl From<chart::Error> for ReadError {
    fn from(error: chart::Error) -> Self {
        Self::Rendering(error)
    }
}
