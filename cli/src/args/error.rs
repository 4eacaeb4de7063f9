//! Mistakes on the command line that clap cannot find, because they depend on the input.

#[derive(Debug, thiserror::Error)]
pub(crate) enum FlagError {
    #[error(
        "--{flag} needs files or a chart; name the input with -f, -k or --chart, or leave --{flag} \
         out to {verb} the current revision"
    )]
    NeedsInput { flag: String, verb: String },
    #[error("--{flag} cannot be used with a project; its file says that, with the key `{key}`")]
    InProjectFile { flag: String, key: &'static str },
    #[error(
        "--{flag} cannot be used with a project, whose file describes its deployments; --var sets \
         its variables"
    )]
    NotForProject { flag: String },
    #[error("the deployment is on several clusters; choose one with --context, such as {example}")]
    SeveralClusters { example: String },
}
