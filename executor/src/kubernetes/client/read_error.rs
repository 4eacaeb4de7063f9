//! The error of reads that are no step of a plan: discovery, lists and searches.

use http::StatusCode;

use crate::policy::responses::{
    Failure,
    classify::{NoResponse, Verdict},
};

/// Reason why something cannot be read from a cluster.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum ReadError {
    #[error(transparent)]
    NoResponse(#[from] NoResponse),
    /// The request cannot be made with these settings, credentials or limits, for this reason.
    #[error("{0}")]
    Unusable(String),
    /// The masked message of an API server that failed or is overloaded.
    #[error("{0}")]
    Server(String),
    /// Reading a single object failed.
    #[error("{}", .0.message.text)]
    Object(Box<Failure>),
    #[error("{kind} {name} has just been deleted")]
    JustDeleted { kind: String, name: String },

    #[error("discovery failed with {0}")]
    Discovery(StatusCode),
    #[error("listing its API groups failed with {0}")]
    ApiGroups(StatusCode),
    #[error("it answered {0}")]
    GroupVersion(StatusCode),
    #[error("its answer is not {expected}")]
    UnexpectedDocument { expected: &'static str },
    #[error("the discovery document at {path} cannot be read: {cause}")]
    MalformedDocument { path: &'static str, cause: String },
    #[error("it lists {0} among its API groups but answers 404 for it")]
    ListedVersionMissing(String),
    #[error("the server of {0} does not answer")]
    StaleVersion(String),
    #[error("{kind} of {api_version} is not served")]
    KindNotServed { api_version: String, kind: String },
    #[error("no version of its group is served")]
    GroupNotServed,
    #[error("definition {0} serves no version, so its objects cannot be listed")]
    CrdNotServed(String),
    #[error("definition {name} cannot be read: {}", failure.message.text)]
    Crd { name: String, failure: Box<Failure> },

    #[error("listing {plural} failed: {cause}")]
    ListWithoutResponse { plural: String, cause: NoResponse },
    #[error("listing {plural} of {api_version} {cause}")]
    List { api_version: String, plural: String, cause: ListFailure },
    #[error("it may hold PersistentVolumeClaims, {missing_right}")]
    ClaimsForbidden { missing_right: String },
}

/// What is wrong with the response to a list request.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum ListFailure {
    #[error("failed with {0}")]
    Status(StatusCode),
    #[error("failed because its conversion webhook does not work")]
    BrokenConversion,
    #[error("did not return a list")]
    NotAList,
    #[error("returned an object that cannot be parsed")]
    MalformedItem,
    #[error("repeats a page")]
    RepeatedPage,
}

impl From<Verdict> for ReadError {
    fn from(verdict: Verdict) -> Self {
        Self::Object(Box::new(verdict.failure().clone()))
    }
}

impl From<http::Error> for ReadError {
    fn from(error: http::Error) -> Self {
        Self::Unusable(error.to_string())
    }
}
