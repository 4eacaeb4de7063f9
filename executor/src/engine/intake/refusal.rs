//! The reason and the details that the contract gives a plan which is not accepted.

use switchyard_service::status::{
    self, ExtendedReason, Reason, Refusal, extended_refusal, refusal,
};

use super::Error;

impl Error {
    pub(crate) fn refusal(&self) -> Refusal {
        let text = self.to_string();
        match self {
            Self::Invalid { field, what } => {
                refusal(Reason::PlanInvalid, text).violation(field, what)
            }
            Self::Incomplete(what) => {
                refusal(Reason::PlanIncomplete, text).violation("trailer", what)
            }
            Self::Digest { .. } => {
                refusal(Reason::PlanDigestMismatch, &text).violation("header.plan_id", &text)
            }
            Self::TooNew(unknown) => {
                let advice = "upgrade the executor, or use a planner of the same version";
                unknown.iter().fold(refusal(Reason::PlanTooNew, text), |refusal, what| {
                    refusal.precondition("PLAN", what, advice)
                })
            }
            // Without a retry time: the same plan will never fit.
            Self::TooLarge(what) => refusal(Reason::MessageTooLarge, text).quota("plan", what),
            Self::NoRoom(_) => status::too_busy("max-held-bytes", text),
            Self::Address { component, address } => {
                refusal(Reason::RegistrantAddressInvalid, &text).precondition(
                    "REGISTRANT_ADDRESS",
                    component,
                    format!("{address}: {text}"),
                )
            }
            Self::HasStages => extended_refusal(ExtendedReason::PlanHasStages, text),
            Self::Cancelled => refusal(Reason::RunCancelled, text),
        }
    }
}
