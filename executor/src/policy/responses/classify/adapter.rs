//! Verdicts on calls to adapters that did not return OK.

use super::Verdict;
use crate::{
    clients::adapter::Error,
    plan::RetryPolicy,
    policy::responses::failure::{Failure, Reason},
};

/// A busy adapter has room again when its calls end, which may take minutes.
const BUSY: RetryPolicy = super::retry_policy(300, 1000);

/// Returns the verdict on a call that was not made, or on which the adapter did not act.
pub(crate) fn adapter_did_nothing(error: &Error) -> Verdict {
    let reason = match error {
        Error::Busy { .. } => {
            let failure = Failure::new(Reason::Throttled, error.to_string());
            return Verdict::again(failure, BUSY);
        }
        Error::Unreachable { .. } => Reason::AdapterUnreachable,
        Error::TooLarge { .. } => Reason::TooLarge,
        Error::Declaration(_) => Reason::ManifestInvalid,
        Error::Stopped { .. } => Reason::Cancelled,
        Error::NotGrpc { .. } => Reason::NotGrpc,
        Error::NotOffered { .. }
        | Error::Failed { .. }
        | Error::Lost { .. }
        | Error::Late { .. } => Reason::AdapterFailed,
    };
    Verdict::refused(reason, error.to_string())
}

/// Returns the verdict on a call that was made, if the state of the clusters does not show its
/// outcome. `text` describes that state.
pub(crate) fn adapter_did_not_finish(error: &Error, text: String) -> Verdict {
    match error {
        Error::Lost { .. } => Verdict::Unknown(Failure::new(Reason::AnswerLost, text)),
        Error::Late { .. } => Verdict::Unknown(Failure::new(Reason::AdapterTimeout, text)),
        _ => Verdict::refused(Reason::AdapterFailed, text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn call_without_a_response_leaves_the_result_open() {
        let address = "mesh:1".to_owned();
        let why = String::new();
        let verdict = |error| adapter_did_not_finish(&error, "nothing is there".into());
        let lost = verdict(Error::Lost { address: address.clone(), why: why.clone() });
        assert!(matches!(lost, Verdict::Unknown(failure) if failure.reason == Reason::AnswerLost));
        let late = verdict(Error::Late { address: address.clone(), why: why.clone() });
        assert!(
            matches!(late, Verdict::Unknown(failure) if failure.reason == Reason::AdapterTimeout)
        );
        let failed = verdict(Error::Failed { address, code: tonic::Code::Internal, why });
        assert!(
            matches!(failed, Verdict::Refused(failure) if failure.reason == Reason::AdapterFailed)
        );
    }
}
