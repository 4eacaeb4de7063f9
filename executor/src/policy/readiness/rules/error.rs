//! Mistakes in health rules.

/// A mistake in a file of rules. Rules are numbered from 1.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FileError {
    #[error("not valid YAML: {0}")]
    Yaml(Box<serde_saphyr::Error>),
    #[error(
        "not valid YAML: {0}; YAML reads a value that begins with `!` as a tag, so put such an \
         expression in quotes"
    )]
    UnquotedNegation(Box<serde_saphyr::Error>),
    #[error("expected a list of rules, each with apiVersion, kind and current")]
    NotAList,
    #[error("rule {number}: {error}")]
    Fields { number: usize, error: serde_json::Error },
    #[error("rule {number} ({name}): {error}")]
    Rule { number: usize, name: String, error: RuleError },
}

#[derive(Debug, PartialEq, thiserror::Error)]
pub(crate) enum RuleError {
    #[error("rule {first} is for the same kind; versions do not count")]
    Duplicate { first: usize },
    #[error("`current` is missing")]
    NoCurrent,
    #[error("apiVersion must be GROUP/VERSION, such as {group}/v1")]
    NoVersion { group: String },
    #[error("`kind` is empty; leave it out for all kinds of the group")]
    EmptyKind,
    #[error("`kind` must be written as in a manifest, with a capital letter, such as Deployment")]
    LowerCaseKind,
    #[error(
        "`kind` must be the name of one kind, such as Deployment; its group belongs in `apiVersion`"
    )]
    MalformedKind,
    #[error("the apiVersion of {kind} is {group}/v1")]
    WrongGroup { kind: String, group: &'static str },
    #[error("`{key}`: {error}")]
    Expression { key: &'static str, error: ExpressionError },
}

#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub(crate) enum ExpressionError {
    #[error("line {line}, column {column}: {message}")]
    Syntax { line: isize, column: isize, message: String },
    #[error("not a CEL expression")]
    NotCel,
    #[error("unknown variable `{name}`; there are {known}")]
    UnknownVariable { name: String, known: String },
    #[error("unknown function `{0}`")]
    UnknownFunction(String),
    #[error("its result is not true or false")]
    NotBoolean,
    #[error(transparent)]
    Execution(#[from] cel::ExecutionError),
}
