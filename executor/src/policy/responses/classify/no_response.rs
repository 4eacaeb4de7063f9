//! Verdicts on requests without a response.

use std::time::Duration;

use super::{LOST, Subject, UNKNOWN_DURATION, UNREACHABLE, Verdict, name};
use crate::policy::responses::failure::{Failure, Reason};

/// The cause of a missing response. It is taken from the types of the errors, because their texts
/// are for people only.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// Nothing listens at the address.
    Refused,
    /// The host name cannot be resolved.
    NotResolved,
    /// One side does not accept the other's certificate.
    Certificate,
    /// The attempt took too long.
    Timeout,
    /// The connection was established and then broke.
    Reset,
    /// The installation does not allow requests to this address.
    Denied,
    /// Something else, such as credentials that could not be obtained.
    #[default]
    Other,
}

impl Obstacle {
    /// Reports whether another connection would fail in the same way, if it used another HTTP
    /// version or were made right afterwards.
    pub(crate) fn stays(self) -> bool {
        match self {
            Self::Refused
            | Self::NotResolved
            | Self::Certificate
            | Self::Timeout
            | Self::Denied => true,
            Self::Reset | Self::Other => false,
        }
    }

    /// Reports whether the obstacle remains once the cluster is back.
    fn is_final(self) -> bool {
        match self {
            Self::Certificate | Self::Denied => true,
            Self::Refused | Self::NotResolved | Self::Timeout | Self::Reset | Self::Other => false,
        }
    }
}

/// A request without a response.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum NoResponse {
    /// Nothing was sent, because the run cannot prove that it still holds its lock on the cluster.
    #[error("nothing was sent: the run can no longer prove that it holds its lock there")]
    Fenced,
    /// No connection was made, so nothing was sent.
    #[error("it cannot be reached: {1}")]
    NotSent(Obstacle, String),
    /// The connection broke after the request may have been sent.
    #[error("the connection broke: {1}")]
    Lost(Obstacle, String),
    /// No complete response within this time.
    #[error("no answer within {0:.1?}")]
    Silent(Duration),
}

impl NoResponse {
    /// Returns the text with the address of the API server, which shows a forgotten tunnel or a
    /// stale context.
    pub(crate) fn at(&self, server: &str) -> String {
        match self {
            Self::NotSent(_, why) => format!("it cannot be reached at {server}: {why}"),
            Self::Lost(..) | Self::Silent(_) => format!("{self} ({server})"),
            Self::Fenced => self.to_string(),
        }
    }
}

/// What a request does to its object if it arrives.
#[derive(Clone, Copy)]
pub(crate) enum RequestEffect {
    Writes,
    Deletes,
    /// Nothing, because the request is a dry run.
    Nothing,
}

/// Returns the verdict on a request without a response.
pub(crate) fn classify_no_response(
    subject: &Subject<'_>,
    effect: RequestEffect,
    what: &NoResponse,
) -> Verdict {
    let Subject { cluster, .. } = subject;
    let consequence = match effect {
        RequestEffect::Writes => "the object may have been applied",
        RequestEffect::Deletes => "the object may have been deleted",
        RequestEffect::Nothing => "the request was a dry run, so it has changed nothing",
    };

    let (reason, message, retry_policy, lost) = match what {
        NoResponse::Fenced => {
            return Verdict::refused(Reason::Cancelled, lock_lost(cluster));
        }
        NoResponse::NotSent(obstacle, why) => {
            let text = format!("cluster {cluster} cannot be reached: {why}; nothing was sent");
            if obstacle.is_final() {
                return Verdict::refused(Reason::Unreachable, text);
            }
            (Reason::Unreachable, text, UNREACHABLE, false)
        }
        NoResponse::Lost(_, why) => (
            Reason::AnswerLost,
            format!("the answer of cluster {cluster} was lost ({why}); {consequence}"),
            LOST,
            true,
        ),
        NoResponse::Silent(limit) => (
            Reason::Timeout,
            format!("no answer from cluster {cluster} in {limit:.1?}; {consequence}"),
            LOST,
            true,
        ),
    };

    Verdict::Again { failure: Failure::new(reason, message), after: None, retry_policy, lost }
}

/// Returns the message for a cluster that is not written to because its lock may have gone to
/// another run.
pub(crate) fn lock_lost(cluster: &str) -> String {
    format!(
        "nothing was written to cluster {cluster}: the run can no longer prove that it holds its \
         lock there"
    )
}

/// Returns the verdict on a read without a response. A read cannot have changed anything.
pub(crate) fn unread(subject: &Subject<'_>, why: &NoResponse) -> Verdict {
    let (reason, retry_policy) = match why {
        NoResponse::Fenced | NoResponse::NotSent(..) => (Reason::Unreachable, UNREACHABLE),
        NoResponse::Lost(..) | NoResponse::Silent(_) => (Reason::Timeout, UNKNOWN_DURATION),
    };
    let text = format!("cannot read {}: {why}", name(subject));
    Verdict::again(Failure::new(reason, text), retry_policy)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::responses::classify::tests::{assert_refused, subject};

    #[test]
    fn only_a_broken_connection_is_worth_another_one_at_once() {
        use Obstacle::{Certificate, Denied, NotResolved, Other, Refused, Reset, Timeout};
        assert!(
            [Refused, NotResolved, Certificate, Timeout, Denied].into_iter().all(Obstacle::stays)
        );
        assert!(![Reset, Other].into_iter().any(Obstacle::stays));
    }

    #[test]
    fn lost_lock_is_named() {
        let verdict = classify_no_response(&subject(), RequestEffect::Writes, &NoResponse::Fenced);
        assert_refused(&verdict, Reason::Cancelled);
        assert!(
            verdict.failure().message.starts_with("nothing was written to cluster east"),
            "{verdict:?}"
        );
    }
}
