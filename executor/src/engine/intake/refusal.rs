//! The reason and the details that the contract gives a plan which is not accepted.

use switchyard_service::status::{self, ErrorReason, Refusal, refusal};

use super::Error;

impl Error {
    pub(crate) fn refusal(&self) -> Refusal {
        let text = self.to_string();
        match self {
            Self::Invalid { field, what } => {
                refusal(ErrorReason::PlanInvalid, text).violation(field, what)
            }
            Self::Incomplete(what) => {
                refusal(ErrorReason::PlanIncomplete, text).violation("trailer", what)
            }
            Self::Digest { .. } => {
                refusal(ErrorReason::PlanDigestMismatch, &text).violation("header.plan_id", &text)
            }
            Self::TooNew(unknown) => {
                let advice = "upgrade the executor, or use a planner of the same version";
                unknown.iter().fold(refusal(ErrorReason::PlanTooNew, text), |refusal, what| {
                    refusal.precondition("PLAN", what, advice)
                })
            }
            Self::OtherRelease => refusal(ErrorReason::PlannerUnusable, text),
            // Without a retry time: the same plan will never fit.
            Self::TooLarge(what) => refusal(ErrorReason::MessageTooLarge, text).quota("plan", what),
            Self::NoRoom(_) => status::too_busy("max-held-bytes", text),
            Self::Address { component, address } => {
                refusal(ErrorReason::RegistrantAddressInvalid, &text).precondition(
                    "REGISTRANT_ADDRESS",
                    component,
                    format!("{address}: {text}"),
                )
            }
            Self::HasStages => refusal(ErrorReason::PlanHasStages, text),
            Self::LacksChartFacts => refusal(ErrorReason::ChartFactsMissing, text),
            Self::Cancelled => refusal(ErrorReason::RunCancelled, text),
        }
    }
}
