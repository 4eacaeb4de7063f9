//! Why the command ends, and its exit code.

use std::{io, path::PathBuf};

use switchyard_service::status::{ErrorReason, reason_of};
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use crate::input::error::{InputProblems, ReadError};

/// Exit codes. Scripts depend on them. Of several results, the highest counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Exit {
    #[default]
    Done = 0,
    Differs = 1,
    Invalid = 2,
    /// Nothing was written.
    Refused = 3,
    Failed = 4,
    Indeterminate = 5,
    /// A rollout waits for a person.
    Waiting = 6,
    /// A rollout has passed all stages, with failures within their budgets.
    WithinBudget = 7,
    Interrupted = 130,
}

impl Exit {
    /// Each code with what it means, for the help and the manual.
    pub(crate) const MEANINGS: [(Self, &str); 9] = [
        (Self::Done, "Done, or there is no difference."),
        (Self::Differs, "`diff` has found a difference."),
        (Self::Invalid, "The input or the command line is invalid."),
        (Self::Refused, "Refused or not approved; nothing was changed."),
        (Self::Failed, "Something has failed, would fail, or is not healthy."),
        (Self::Indeterminate, "The result is not known, as when a connection was lost."),
        (Self::Waiting, "A rollout waits for a person; keep its store."),
        (Self::WithinBudget, "A rollout has passed, with no more failures than it allows."),
        (Self::Interrupted, "Interrupted."),
    ];
}

/// Why a rollout may not be found, as on the fresh machine of a CI job.
pub(crate) const OTHER_STORE: &str = "a rollout is only in the store in which it was started, so \
                                      give the same --store and its key, or the same --executor";

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("{0}")]
    Usage(String),
    #[error("cannot read {}: {source}", path.display())]
    Unreadable { path: PathBuf, source: io::Error },
    /// Problems that are yet to be shown.
    #[error("{}; nothing was changed", self.cause())]
    Invalid(InputProblems),
    /// The problems themselves have been shown.
    #[error("{}; nothing was changed", self.cause())]
    Problems(usize),
    /// What helm or kustomize has said, in any number of lines.
    #[error("{what}")]
    Program { what: String, said: String },
    /// The state of a cluster does not allow the command.
    #[error("{}; nothing was changed", self.cause())]
    Cluster(String),
    /// The clusters have no such deployment or revision.
    #[error("{0}")]
    NotFound(String),
    #[error("cannot connect to {url}: {cause}")]
    Unreachable { url: String, cause: String },
    #[error("{}", .0.message())]
    Refused(Status),
    /// The store of the executor in this process cannot be used.
    #[error(
        "{}. `--store none` deploys without a history, but not in stages",
        .0.trim_end_matches('.'),
    )]
    Store(String),
    #[error("{}; nothing was changed", self.cause())]
    Declined,
    #[error("the result is unknown: {}. {advice}", status.message())]
    Lost { status: Status, advice: String },
    #[error("{}; nothing was changed", self.cause())]
    Interrupted,
    #[error("stopped watching; the run goes on")]
    Detached,
    #[error("exited without waiting; writes that were in flight may have been applied")]
    Aborted,
    #[error("cannot write the report {}: {source}", path.display())]
    Report { path: PathBuf, source: io::Error },
    #[error("cannot write the output: {0}")]
    Output(io::Error),
    #[error("cannot start: {0}")]
    System(io::Error),
}

impl From<ReadError> for Error {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Problems(found) => Self::Invalid(found),
            ReadError::Program { what, said } => Self::Program { what, said },
            ReadError::Unreadable { path, source } => Self::Unreadable { path, source },
            ReadError::System(cause) => Self::System(cause),
            ReadError::Rendering(error) => error.into(),
            mistake => Self::Usage(mistake.to_string()),
        }
    }
}

/// One entry in the details of a refusal.
pub(crate) struct Violation {
    pub(crate) kind: ViolationKind,
    /// The field, cluster or object.
    pub(crate) subject: String,
    pub(crate) why: String,
}

#[derive(Clone, Copy)]
pub(crate) enum ViolationKind {
    Field,
    /// A cluster that cannot be used. The description names it.
    Cluster,
    Other,
}

/// Returns what the details of a refusal list.
pub(crate) fn violations(status: &Status) -> Vec<Violation> {
    let details = status.get_error_details();
    let fields = details.bad_request().into_iter().flat_map(|detail| &detail.field_violations);
    let fields = fields.map(|violation| Violation {
        kind: ViolationKind::Field,
        subject: violation.field.clone(),
        why: violation.description.clone(),
    });

    let conditions =
        details.precondition_failure().into_iter().flat_map(|detail| &detail.violations);
    let conditions = conditions.map(|violation| Violation {
        kind: if violation.r#type == "CLUSTER" {
            ViolationKind::Cluster
        } else {
            ViolationKind::Other
        },
        subject: violation.subject.clone(),
        why: violation.description.clone(),
    });
    fields.chain(conditions).collect()
}

impl Error {
    pub(crate) fn usage(mistake: impl std::error::Error) -> Self {
        Self::Usage(mistake.to_string())
    }

    /// Returns the message without the claim that nothing was changed, which may be false for the
    /// other deployments of a project.
    pub(crate) fn cause(&self) -> String {
        match self {
            Self::Invalid(found) => Self::Problems(found.problems.len()).cause(),
            Self::Problems(1) => "the input has 1 problem".into(),
            Self::Problems(count) => format!("the input has {count} problems"),
            Self::Cluster(why) => why.clone(),
            Self::Declined => "not approved".into(),
            Self::Interrupted => "interrupted".into(),
            _ => self.to_string(),
        }
    }

    /// Returns what to do about a refusal whose message cannot say so in the words of the command.
    pub(crate) fn hint(&self) -> Option<String> {
        let (Self::Refused(status) | Self::Lost { status, .. }) = self else { return None };
        if status.code() == Code::Aborted
            && let Some(id) = status.get_details_error_info()?.metadata.get("rollout_id")
        {
            return Some(format!(
                "`switchyard rollout status {id}` shows that rollout, and `switchyard rollout \
                 abort {id}` ends it"
            ));
        }

        let lists_permissions = status.get_details_precondition_failure().is_some();
        let hint = match reason_of(status)? {
            ErrorReason::Unauthenticated => Some(
                "pass a current token for the service's audience with --token-file, or a client \
                 certificate with --tls-cert; `kubectl create token SERVICEACCOUNT --audience \
                 AUDIENCE` prints a token",
            ),
            ErrorReason::PermissionDenied if lists_permissions => Some(
                "an administrator of the auth cluster can grant permissions with a ClusterRole \
                 for the API group switchyard.dev",
            ),
            ErrorReason::RunUnknown => {
                Some("`switchyard runs` lists the runs, with their ids and names")
            }
            ErrorReason::RolloutUnknown => Some(OTHER_STORE),
            ErrorReason::AuthUnavailable => {
                Some("the service cannot check callers at the moment; try again later")
            }
            _ => None,
        };
        hint.map(String::from)
    }

    pub(crate) fn exit(&self) -> Exit {
        match self {
            Self::Usage(_)
            | Self::Invalid(_)
            | Self::Unreadable { .. }
            | Self::Problems(_)
            | Self::Program { .. } => Exit::Invalid,
            Self::Refused(status) if status.code() == Code::InvalidArgument => Exit::Invalid,
            Self::Unreachable { .. }
            | Self::Refused(_)
            | Self::Cluster(_)
            | Self::NotFound(_)
            | Self::Store(_)
            | Self::Declined
            | Self::System(_) => Exit::Refused,
            Self::Report { .. } | Self::Output(_) => Exit::Failed,
            Self::Lost { .. } => Exit::Indeterminate,
            Self::Interrupted | Self::Detached | Self::Aborted => Exit::Interrupted,
        }
    }
}
