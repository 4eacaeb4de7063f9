//! Why a page cannot be shown, or an order was not carried out.

use http::StatusCode;
use tonic::{Code, Status};

use crate::{
    client::reconnect::is_lost,
    output::{html::rollout::as_sentence, picture::visible},
};

#[derive(Debug, derive_more::From)]
pub(super) enum Problem {
    /// A call has failed.
    #[from]
    Refused(Status),
    /// A call has not returned yet.
    Pending,
    NotFound(String),
    NoStore,
    /// Requests bring their tokens, and the executor would not check them.
    TokensUnchecked,
    Internal(String),
}

impl From<askama::Error> for Problem {
    fn from(error: askama::Error) -> Self {
        Self::Internal(error.to_string())
    }
}

impl Problem {
    /// With 503, an open page stays on the screen and is marked as old. Any other replaces it.
    pub(super) fn status(&self) -> StatusCode {
        match self {
            Self::Refused(status) if is_lost(status) => StatusCode::SERVICE_UNAVAILABLE,
            Self::Refused(status) => match status.code() {
                Code::Unauthenticated => StatusCode::UNAUTHORIZED,
                Code::PermissionDenied => StatusCode::FORBIDDEN,
                Code::NotFound => StatusCode::NOT_FOUND,
                Code::InvalidArgument => StatusCode::BAD_REQUEST,
                Code::FailedPrecondition | Code::Aborted => StatusCode::CONFLICT,
                Code::Unavailable | Code::DeadlineExceeded | Code::ResourceExhausted => {
                    StatusCode::SERVICE_UNAVAILABLE
                }
                _ => StatusCode::BAD_GATEWAY,
            },
            Self::Pending => StatusCode::SERVICE_UNAVAILABLE,
            Self::NotFound(_) | Self::NoStore => StatusCode::NOT_FOUND,
            Self::TokensUnchecked => StatusCode::FORBIDDEN,
            Self::Internal(_) => StatusCode::INTERNAL_SERVER_ERROR,
        }
    }

    pub(super) fn heading(&self) -> &'static str {
        match self.status() {
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => "No access",
            StatusCode::NOT_FOUND => "Nothing to show",
            StatusCode::SERVICE_UNAVAILABLE => "Waiting for the executor",
            _ => "This page cannot be shown",
        }
    }

    /// Returns what has happened, in whole sentences.
    pub(super) fn text(&self) -> String {
        let text = match self {
            Self::Refused(status) if is_lost(status) => {
                format!("the executor cannot be reached: {}", status.message())
            }
            Self::Refused(status) => status.message().into(),
            Self::Pending => "the executor has not answered yet".into(),
            Self::NotFound(text) => text.clone(),
            Self::NoStore => "rollouts are kept in a store, and there is none; give --store".into(),
            Self::TokensUnchecked => {
                "the executor would let every token do everything; start it with --auth-cluster"
                    .into()
            }
            Self::Internal(cause) => format!("this is a bug in Switchyard: {cause}"),
        };
        visible(&as_sentence(text.trim_end_matches('.')).unwrap_or(text), &[])
    }
}
