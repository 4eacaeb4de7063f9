//! The closed list of reasons for refusals, and the status code of each.

use std::{fmt, str::FromStr};

use tonic::Code;

/// Reason for refusing an RPC, for programs: the `reason` of the `ErrorInfo`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Reason {
    /// The design has problems; each is a `BadRequest` violation.
    DesignInvalid,
    /// The request is invalid, apart from its design or plan.
    RequestInvalid,
    /// A registrant has an address that cannot be dialled.
    RegistrantAddressInvalid,
    /// The executor may not pass its own credentials to an adapter; each adapter is a
    /// `PreconditionFailure` violation.
    AdapterNotAllowed,
    /// The plan contradicts itself or the API.
    PlanInvalid,
    /// The plan ended before its trailer.
    PlanIncomplete,
    /// The plan does not match its id.
    PlanDigestMismatch,
    /// The plan uses something that this executor does not know; each is a `PreconditionFailure`
    /// violation.
    PlanTooNew,
    /// A cluster cannot be used; each is a `PreconditionFailure` violation.
    ClusterUnusable,
    /// Another run of the design is in progress on a cluster.
    RunConflict,
    /// The request id belongs to a run of another plan.
    RequestIdReused,
    /// A message is larger than `--max-message-bytes`.
    MessageTooLarge,
    /// The request needs more memory or time than one request may use.
    RequestTooCostly,
    /// The server is busy with other requests; the call may succeed later.
    TooBusy,
    /// The maximum number of runs is in progress.
    TooManyRuns,
    /// There is no such run, or it is no longer kept.
    RunUnknown,
    /// The run has fewer events than the requested sequence.
    SequenceUnknown,
    /// An object has changed since the caller observed it; each is a `PreconditionFailure`
    /// violation.
    StateChanged,
    /// There is no such method.
    MethodUnknown,
    /// The caller cancelled the run before it started.
    RunCancelled,
    /// The caller's deadline passed; the run was stopped.
    DeadlineExceeded,
    /// The program is shutting down.
    ShuttingDown,
    /// A bug in Switchyard.
    Internal,
}

/// Every reason with its name on the wire and its status code.
const TABLE: [(Reason, &str, Code); 23] = [
    (Reason::DesignInvalid, "DESIGN_INVALID", Code::InvalidArgument),
    (Reason::RequestInvalid, "REQUEST_INVALID", Code::InvalidArgument),
    (Reason::RegistrantAddressInvalid, "REGISTRANT_ADDRESS_INVALID", Code::FailedPrecondition),
    (Reason::AdapterNotAllowed, "ADAPTER_NOT_ALLOWED", Code::FailedPrecondition),
    (Reason::PlanInvalid, "PLAN_INVALID", Code::InvalidArgument),
    (Reason::PlanIncomplete, "PLAN_INCOMPLETE", Code::InvalidArgument),
    (Reason::PlanDigestMismatch, "PLAN_DIGEST_MISMATCH", Code::InvalidArgument),
    (Reason::PlanTooNew, "PLAN_TOO_NEW", Code::FailedPrecondition),
    (Reason::ClusterUnusable, "CLUSTER_UNUSABLE", Code::FailedPrecondition),
    (Reason::RunConflict, "RUN_CONFLICT", Code::Aborted),
    (Reason::RequestIdReused, "REQUEST_ID_REUSED", Code::AlreadyExists),
    (Reason::MessageTooLarge, "MESSAGE_TOO_LARGE", Code::ResourceExhausted),
    (Reason::RequestTooCostly, "REQUEST_TOO_COSTLY", Code::ResourceExhausted),
    (Reason::TooBusy, "TOO_BUSY", Code::ResourceExhausted),
    (Reason::TooManyRuns, "TOO_MANY_RUNS", Code::ResourceExhausted),
    (Reason::RunUnknown, "RUN_UNKNOWN", Code::NotFound),
    (Reason::SequenceUnknown, "SEQUENCE_UNKNOWN", Code::OutOfRange),
    (Reason::StateChanged, "STATE_CHANGED", Code::FailedPrecondition),
    (Reason::MethodUnknown, "METHOD_UNKNOWN", Code::Unimplemented),
    (Reason::RunCancelled, "RUN_CANCELLED", Code::Cancelled),
    (Reason::DeadlineExceeded, "DEADLINE_EXCEEDED", Code::DeadlineExceeded),
    (Reason::ShuttingDown, "SHUTTING_DOWN", Code::Unavailable),
    (Reason::Internal, "INTERNAL", Code::Internal),
];

impl Reason {
    /// Returns every reason, in the order of this enum.
    pub fn all() -> impl Iterator<Item = Self> {
        TABLE.iter().map(|(reason, ..)| *reason)
    }

    /// Returns the name of the reason on the wire.
    pub fn as_str(self) -> &'static str {
        TABLE[self as usize].1
    }

    /// Returns the status code of refusals for this reason.
    pub fn code(self) -> Code {
        TABLE[self as usize].2
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The text is not the name of a reason.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unknown reason")]
pub struct UnknownReason;

impl FromStr for Reason {
    type Err = UnknownReason;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        TABLE
            .iter()
            .find(|(_, name, _)| *name == text)
            .map(|(reason, ..)| *reason)
            .ok_or(UnknownReason)
    }
}

/// Further reasons for refusing an RPC. They are not variants of [`Reason`], because programs may
/// match that enum exhaustively, and a new variant would break them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ExtendedReason {
    /// The store of runs cannot be used at the moment.
    StoreUnavailable,
    /// A stored run is damaged, or its key is missing.
    StoreUnreadable,
    /// The call has no valid token or client certificate.
    Unauthenticated,
    /// The caller lacks permissions; each is a `PreconditionFailure` violation.
    PermissionDenied,
    /// The cluster that checks callers and permissions does not respond.
    AuthUnavailable,
    /// No rollout has this id, or the caller may not see it.
    RolloutUnknown,
    /// The state of a rollout, or the executor's flags, do not allow the call.
    RolloutRefused,
    /// The plan has stages, and was sent to Execute.
    PlanHasStages,
    /// The executor's planner is down or too slow.
    PlannerUnavailable,
    /// The executor has no planner, or one that is too old or refuses the credentials.
    PlannerUnusable,
    /// The request has fields that this server does not know; each is a `PreconditionFailure`
    /// violation.
    RequestTooNew,
}

const EXTENDED: [(ExtendedReason, &str, Code); 11] = [
    (ExtendedReason::StoreUnavailable, "STORE_UNAVAILABLE", Code::Unavailable),
    (ExtendedReason::StoreUnreadable, "STORE_UNREADABLE", Code::DataLoss),
    (ExtendedReason::Unauthenticated, "UNAUTHENTICATED", Code::Unauthenticated),
    (ExtendedReason::PermissionDenied, "PERMISSION_DENIED", Code::PermissionDenied),
    (ExtendedReason::AuthUnavailable, "AUTH_UNAVAILABLE", Code::Unavailable),
    (ExtendedReason::RolloutUnknown, "ROLLOUT_UNKNOWN", Code::NotFound),
    (ExtendedReason::RolloutRefused, "ROLLOUT_REFUSED", Code::FailedPrecondition),
    (ExtendedReason::PlanHasStages, "PLAN_HAS_STAGES", Code::FailedPrecondition),
    (ExtendedReason::PlannerUnavailable, "PLANNER_UNAVAILABLE", Code::Unavailable),
    (ExtendedReason::PlannerUnusable, "PLANNER_UNUSABLE", Code::FailedPrecondition),
    (ExtendedReason::RequestTooNew, "REQUEST_TOO_NEW", Code::FailedPrecondition),
];

impl ExtendedReason {
    /// Returns all of these reasons.
    pub fn all() -> impl Iterator<Item = Self> {
        EXTENDED.iter().map(|(reason, ..)| *reason)
    }

    /// Returns the name that the `ErrorInfo` has.
    pub fn as_str(self) -> &'static str {
        EXTENDED[self as usize].1
    }

    /// Returns the status code.
    pub fn code(self) -> Code {
        EXTENDED[self as usize].2
    }
}

#[cfg(test)]
mod tests {
    use switchyard_proto::v1::ErrorReason;

    use super::*;

    #[test]
    fn every_reason_stands_at_its_place_in_the_table() {
        for (index, (reason, name, code)) in TABLE.into_iter().enumerate() {
            assert_eq!(reason as usize, index);
            assert_eq!(name.parse(), Ok(reason));
            assert_eq!((reason.as_str(), reason.code()), (name, code));
        }
        assert_eq!(Reason::all().count(), Reason::Internal as usize + 1);
        assert!(ExtendedReason::all().enumerate().all(|(index, reason)| reason as usize == index));
    }

    #[test]
    fn every_reason_is_in_the_contract() {
        let names = (1..).map_while(|value| ErrorReason::try_from(value).ok());
        let mut names: Vec<_> =
            names.filter_map(|code| code.as_str_name().strip_prefix("ERROR_REASON_")).collect();
        let mut reasons: Vec<_> = Reason::all().map(Reason::as_str).collect();
        reasons.extend(ExtendedReason::all().map(ExtendedReason::as_str));
        names.sort_unstable();
        reasons.sort_unstable();
        assert_eq!(reasons, names);
    }
}
