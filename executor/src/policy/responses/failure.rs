//! Failures of steps, and the closed list of their reasons.

use switchyard_service::message::UserMessage;

/// Maximum length of a message, in bytes.
const MAX_TEXT: usize = 4096;
/// Maximum number of causes of one failure, and the total size
/// in bytes after which no further cause is added. The journal keeps every failure in memory.
const MAX_CAUSES: usize = 20;
const MAX_CAUSES_TEXT: usize = 4096;

/// Defines the closed list of reasons. A row has the variant, the name in the contract, and whether
/// the same plan may succeed later without a change to the design. The rows are generated from
/// `FailureReason` in `codes.proto`.
macro_rules! reasons {
    ($($reason:ident $name:literal $retryable:ident;)*) => {
        /// Reason of a failure. The closed list of `Failure.reason` in the contract.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Reason {
            $($reason,)*
        }

        impl Reason {
            /// Returns the name in the contract.
            pub(crate) fn as_str(self) -> &'static str {
                match self {
                    $(Self::$reason => $name,)*
                }
            }

            /// Returns the reason with this name in the contract.
            fn named(name: &str) -> Option<Self> {
                match name {
                    $($name => Some(Self::$reason),)*
                    _ => None,
                }
            }

            /// Reports whether the same plan may succeed later without a change to the design.
            pub(crate) fn is_retryable(self) -> bool {
                match self {
                    $(Self::$reason => $retryable,)*
                }
            }
        }

        #[cfg(test)]
        const ALL: &[Reason] = &[$(Reason::$reason,)*];
    };
}

const RETRYABLE: bool = true;
const FINAL: bool = false;

reasons! {
    Conflict "CONFLICT" FINAL;
    OwnedByDesign "OWNED_BY_DESIGN" FINAL;
    NotOurs "NOT_OURS" FINAL;
    Stale "STALE" FINAL;
    Immutable "IMMUTABLE" FINAL;
    Invalid "INVALID" FINAL;
    Forbidden "FORBIDDEN" FINAL;
    CredentialsRejected "CREDENTIALS_REJECTED" FINAL;
    NamespaceNotFound "NAMESPACE_NOT_FOUND" FINAL;
    NamespaceTerminating "NAMESPACE_TERMINATING" RETRYABLE;
    KindUnknown "KIND_UNKNOWN" FINAL;
    ApiUnavailable "API_UNAVAILABLE" RETRYABLE;
    NotFound "NOT_FOUND" FINAL;
    TooLarge "TOO_LARGE" FINAL;
    Throttled "THROTTLED" RETRYABLE;
    ServerError "SERVER_ERROR" RETRYABLE;
    Timeout "TIMEOUT" RETRYABLE;
    Unreachable "UNREACHABLE" RETRYABLE;
    AnswerLost "ANSWER_LOST" RETRYABLE;
    WebhookDenied "WEBHOOK_DENIED" FINAL;
    WebhookUnavailable "WEBHOOK_UNAVAILABLE" RETRYABLE;
    PolicyDenied "POLICY_DENIED" FINAL;
    ConversionUnavailable "CONVERSION_UNAVAILABLE" RETRYABLE;
    ApplyUnsupported "APPLY_UNSUPPORTED" FINAL;
    UnexpectedAnswer "UNEXPECTED_ANSWER" FINAL;
    DefinitionRejected "DEFINITION_REJECTED" FINAL;
    DefinitionNotServed "DEFINITION_NOT_SERVED" RETRYABLE;
    BeingDeleted "BEING_DELETED" RETRYABLE;
    ForeignContents "FOREIGN_CONTENTS" FINAL;
    Protected "PROTECTED" FINAL;
    FinalizersPending "FINALIZERS_PENDING" RETRYABLE;
    ManifestInvalid "MANIFEST_INVALID" FINAL;
    Internal "INTERNAL" FINAL;
    Cancelled "CANCELLED" RETRYABLE;
    AdapterUnreachable "ADAPTER_UNREACHABLE" RETRYABLE;
    AdapterFailed "ADAPTER_FAILED" FINAL;
    AdapterTimeout "ADAPTER_TIMEOUT" RETRYABLE;
    NotGrpc "NOT_GRPC" FINAL;
    HelmMissing "HELM_MISSING" FINAL;
    ChartUnfetchable "CHART_UNFETCHABLE" RETRYABLE;
    ChartRefused "CHART_REFUSED" FINAL;
    ChartPending "CHART_PENDING" RETRYABLE;
    ChartConflict "CHART_CONFLICT" FINAL;
    ChartFailed "CHART_FAILED" FINAL;
    NotReady "NOT_READY" RETRYABLE;
    NotAsAsked "NOT_AS_ASKED" FINAL;
    StillNeeded "STILL_NEEDED" RETRYABLE;
    HookFailed "HOOK_FAILED" RETRYABLE;
    WouldDeleteData "WOULD_DELETE_DATA" FINAL;
}

impl Reason {
    /// Reports whether the server is overloaded, so that fewer requests are sent to it at a time.
    pub(crate) fn is_overload(self) -> bool {
        matches!(self, Self::Throttled | Self::ApiUnavailable | Self::Timeout)
    }

    /// Reports whether an admission or conversion webhook has refused a request, or did not answer.
    pub(crate) fn is_of_a_webhook(self) -> bool {
        matches!(self, Self::WebhookDenied | Self::WebhookUnavailable | Self::ConversionUnavailable)
    }

    /// Reports whether the failure lies outside the design, so that any version of the design would
    /// have failed: something does not respond, or the credentials are not enough.
    pub(crate) fn is_of_surroundings(self) -> bool {
        self.is_overload()
            || matches!(
                self,
                Self::Unreachable
                    | Self::AnswerLost
                    | Self::ServerError
                    | Self::UnexpectedAnswer
                    | Self::CredentialsRejected
                    | Self::Forbidden
                    | Self::WebhookUnavailable
                    | Self::ConversionUnavailable
                    | Self::AdapterUnreachable
                    | Self::AdapterTimeout
                    | Self::NotGrpc
                    | Self::ChartUnfetchable
                    | Self::HelmMissing
                    | Self::Internal
            )
    }
}

/// A failure and its reason. Holds no secret value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) reason: Reason,
    pub(crate) message: UserMessage,
    pub(crate) retryable: bool,
    pub(crate) causes: Vec<FailureCause>,
    /// Whether an admission plugin has forbidden the object, as a quota or pod security does.
    pub(crate) is_of_admission: bool,
}

/// One cause of a failure, as the API server named it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FailureCause {
    pub(crate) field: String,
    pub(crate) reason: String,
    pub(crate) message: String,
}

impl Failure {
    pub(crate) fn new(reason: Reason, message: impl Into<UserMessage>) -> Self {
        Self {
            reason,
            message: message.into(),
            retryable: reason.is_retryable(),
            causes: Vec::new(),
            is_of_admission: false,
        }
    }

    /// Returns a failure that was reported earlier, without its causes.
    pub(crate) fn recorded(failure: &switchyard_proto::v1::Failure) -> Self {
        let reason = Reason::named(&failure.reason).unwrap_or(Reason::Internal);
        let message = UserMessage::recorded(&failure.message, &failure.named_options);
        Self { retryable: failure.retryable, ..Self::new(reason, message) }
    }
}

/// Returns the first causes, followed by an entry with the number of causes that were left out.
pub(crate) fn first_causes(
    mut causes: impl ExactSizeIterator<Item = FailureCause>,
) -> Vec<FailureCause> {
    let mut listed: Vec<FailureCause> = Vec::new();
    let mut size = 0;
    while listed.len() < MAX_CAUSES
        && size < MAX_CAUSES_TEXT
        && let Some(cause) = causes.next()
    {
        let cause = FailureCause {
            reason: switchyard_service::status::capped(&cause.reason, 128),
            ..cause
        };
        size += cause.field.len() + cause.reason.len() + cause.message.len();
        listed.push(cause);
    }

    if causes.len() > 0 {
        let message = format!("and {} more", causes.len());
        listed.push(FailureCause { field: String::new(), reason: String::new(), message });
    }
    listed
}

/// Cuts one of our own messages to the maximum length. Texts from outside go through
/// `Secrets::render` instead.
pub(crate) fn capped(text: &str) -> String {
    switchyard_service::status::capped(text.trim(), MAX_TEXT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overload_is_what_fewer_requests_would_relieve() {
        let overloads: Vec<_> = ALL.iter().copied().filter(|reason| reason.is_overload()).collect();
        assert_eq!(overloads, [Reason::ApiUnavailable, Reason::Throttled, Reason::Timeout]);
    }

    #[test]
    fn first_causes_are_listed_and_the_others_counted() {
        let cause = |size: usize| FailureCause {
            field: "f".repeat(size),
            reason: "r".repeat(200),
            message: "m".repeat(size),
        };
        let first = |number: usize, size: usize| {
            let causes = first_causes((0..number).map(|_| cause(size)));
            assert!(causes.iter().all(|cause| cause.reason.len() <= 131), "{causes:?}");
            let last = causes.last().map(|cause| cause.message.clone()).unwrap_or_default();
            (causes.len(), last)
        };
        assert_eq!(first(0, 1), (0, String::new()));
        assert_eq!(first(MAX_CAUSES, 1), (MAX_CAUSES, "m".into()));
        assert_eq!(first(MAX_CAUSES + 2, 1), (MAX_CAUSES + 1, "and 2 more".into()));
        // Each has a little more than a quarter of the size after which no further one is added.
        let quarter = MAX_CAUSES_TEXT / 8;
        assert_eq!(first(4, quarter), (4, "m".repeat(quarter)));
        assert_eq!(first(5, quarter), (5, "and 1 more".into()));
        // Exactly that size.
        let reason = first_causes([cause(0)].into_iter())[0].reason.len();
        let exact = (MAX_CAUSES_TEXT / 4 - reason) / 2;
        let causes = (0..5).map(|ix| match ix {
            0 => FailureCause {
                message: "m".repeat(MAX_CAUSES_TEXT - 4 * reason - 7 * exact),
                ..cause(exact)
            },
            _ => cause(exact),
        });
        assert_eq!(
            first_causes(causes.collect::<Vec<_>>().into_iter()).last().unwrap().message,
            "and 1 more"
        );
    }

    #[test]
    fn own_messages_are_cut_to_the_maximum_length() {
        assert_eq!(capped(" text\n"), "text");
        let cut = capped(&"x".repeat(2 * MAX_TEXT));
        assert!(cut.starts_with("xxx") && cut.len() <= MAX_TEXT + "…".len(), "{}", cut.len());
    }
}
