//! Classification of responses: refused, retry, or unknown. No other module classifies responses.
//!
//! Success is proven, never inferred: only a 2xx response with the object that was sent counts, and
//! `apply` checks that. The responses that come here did not prove success. A request is retried
//! only if the same request may succeed, and only for as long as the retry policy of its class of
//! failure allows. All requests that the engine sends are repeatable (server-side apply; a POST is
//! only ever a dry run).

mod adapter;
mod discovery;
mod fields;
mod helm;
mod no_response;
mod provided;
#[cfg(test)]
mod refusals;
mod response;

pub(crate) use self::fields::UNKNOWN as UNKNOWN_FIELD;
use std::time::Duration;

use http::StatusCode;

pub(crate) use self::{
    adapter::{adapter_did_not_finish, adapter_did_nothing},
    discovery::{discovery_failed, kind_unknown, no_version},
    helm::{helm_failed, object_in_the_way},
    no_response::{NoResponse, Obstacle, RequestEffect, classify_no_response, lock_lost, unread},
    provided::{
        Provided, Provider, Referred, in_light_of, in_light_of_dry_run, webhook_undetermined,
    },
    response::{ErrorResponse, classify_response},
};
use crate::{
    plan::RetryPolicy,
    policy::responses::failure::{Failure, Reason, capped},
};
use switchyard_service::{
    message,
    message::{
        UserMessage,
        options::{ADOPT, CREATE_NAMESPACES, FORCE_CONFLICTS, TAKE_OVER, TAKE_OVER_MANAGERS},
    },
};

/// Verdict on an attempt that did not prove success.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Not done, and the same request would be refused again.
    Refused(Failure),
    /// Not done, or not known to be done, and worth retrying.
    Again { failure: Failure, after: Option<Duration>, retry_policy: RetryPolicy, lost: bool },
    /// Unknown: a write that could not be checked, or a dry run whose result depends on another
    /// component.
    Unknown(Failure),
}

impl Verdict {
    /// Returns a refusal without causes.
    pub(crate) fn refused(reason: Reason, message: impl Into<UserMessage>) -> Self {
        Self::Refused(Failure::new(reason, message))
    }

    /// Returns a verdict that retries after the usual pause. Do not use it after a lost response.
    fn again(failure: Failure, retry_policy: RetryPolicy) -> Self {
        Self::Again { failure, after: None, retry_policy, lost: false }
    }

    /// Like [`Self::again`], without a pause.
    fn again_at_once(failure: Failure, retry_policy: RetryPolicy) -> Self {
        Self::Again { failure, after: Some(Duration::ZERO), retry_policy, lost: false }
    }

    /// Returns the reason why success was not proven.
    pub(crate) fn failure(&self) -> &Failure {
        match self {
            Self::Refused(failure) | Self::Again { failure, .. } | Self::Unknown(failure) => {
                failure
            }
        }
    }

    /// Replaces the message.
    pub(crate) fn with_message(mut self, message: impl Into<UserMessage>) -> Self {
        let (Self::Refused(failure) | Self::Again { failure, .. } | Self::Unknown(failure)) =
            &mut self;
        failure.message = message.into();
        self
    }
}

/// The object that a request is about. Used in messages, and to choose the retry policy.
#[derive(Clone)]
pub(crate) struct Subject<'a> {
    pub(crate) cluster: &'a str,
    pub(crate) api_version: &'a str,
    pub(crate) kind: &'a str,
    /// Empty for cluster-scoped kinds.
    pub(crate) namespace: &'a str,
    pub(crate) name: &'a str,
    /// Whether a component of the design defines the kind. If so, "not served" means "not yet".
    pub(crate) kind_in_design: bool,
    /// Whether a component of the design creates the namespace.
    pub(crate) namespace_in_design: bool,
}

impl<'a> Subject<'a> {
    /// Returns the subject for an object that is not a component. The design provides neither its
    /// kind nor its namespace.
    pub(crate) fn new(
        cluster: &'a str,
        api_version: &'a str,
        kind: &'a str,
        namespace: &'a str,
        name: &'a str,
    ) -> Self {
        Self {
            cluster,
            api_version,
            kind,
            namespace,
            name,
            kind_in_design: false,
            namespace_in_design: false,
        }
    }
}

/// Returns the advice at the end of the message about a conflict with another field manager.
pub(crate) fn resolve_conflict() -> UserMessage {
    message!(
        "add {} to take the fields over, or name the manager in {}; to leave a field to the other \
         manager, such as an autoscaler, list it in the annotation switchyard.dev/ignore-fields",
        FORCE_CONFLICTS,
        TAKE_OVER_MANAGERS
    )
}

const fn retry_policy(seconds: u64, tries: u32) -> RetryPolicy {
    RetryPolicy { budget: Duration::from_secs(seconds), tries }
}

/// Overload and start-up are temporary, whether they affect a write, discovery or a conversion.
/// Half a minute is what a person would wait before investigating.
const OVERLOAD: RetryPolicy = retry_policy(30, 100);
/// A kind that the design does not define may come from a controller, or be misspelled.
const UNKNOWN_KIND: RetryPolicy = retry_policy(4, 100);
/// An API server that restarts is back within seconds.
const UNREACHABLE: RetryPolicy = retry_policy(15, 100);
/// A request whose response was lost is sent up to five more times, and each response shows whether
/// the first request was applied. A connection that breaks loses the responses to everything in
/// flight on it, so a few breaks in a row say nothing about this request.
const LOST: RetryPolicy = retry_policy(300, 6);
/// For a failure that is not worth retrying, but does not prove that an earlier attempt, whose
/// response was lost, was refused.
const NEVER: RetryPolicy = retry_policy(0, 1);
/// An object that the subject refers to may be applied at the same time, as a role is with its
/// binding.
const MISSING_REFERENCE: RetryPolicy = retry_policy(10, 100);
/// For work that a controller of the cluster does within seconds.
const CONTROLLER: RetryPolicy = retry_policy(10, 100);
/// An API server's cache of CRDs usually follows an update within milliseconds.
const CACHED_CRD: RetryPolicy = retry_policy(3, 100);
/// For errors that do not show how long they last.
const UNKNOWN_DURATION: RetryPolicy = retry_policy(10, 3);

/// Returns the verdict on a 2xx response without the object (202, 204). A retry shows whether the
/// object was applied.
pub(crate) fn unproven(subject: &Subject<'_>, status: StatusCode) -> Verdict {
    let failure = Failure::new(
        Reason::UnexpectedAnswer,
        format!(
            "cluster {} answered {status} without the object, so success is not proven",
            subject.cluster
        ),
    );
    Verdict::Again { failure, after: None, retry_policy: retry_policy(30, 2), lost: true }
}

/// Returns the verdict on a refusal that follows an attempt whose response was lost and whose
/// result cannot be checked. The refusal says nothing about that attempt.
pub(crate) fn indeterminate(refused: Failure) -> Verdict {
    let message = message!(
        "an earlier attempt may have succeeded, but its answer was lost; then {}",
        refused.message
    );
    Verdict::Unknown(Failure { message, retryable: true, ..refused })
}

impl From<http::Error> for Verdict {
    /// Returns the verdict on an object whose name does not form a URL path.
    fn from(error: http::Error) -> Self {
        Self::refused(
            Reason::ManifestInvalid,
            format!("cannot build a URL path for the object: {error}"),
        )
    }
}

/// Returns the verdict on a successful response with something other than the object.
pub(crate) fn unexpected_response(subject: &Subject<'_>, what: &str) -> Verdict {
    let text = format!("unexpected answer for {}: {what}", name(subject));
    Verdict::refused(Reason::UnexpectedAnswer, text)
}

/// Returns the verdict on a CRD or namespace whose contents cannot be checked. It is not deleted,
/// since objects of others could be deleted with it.
pub(crate) fn contents_unknown(subject: &Subject<'_>, why: &str) -> Verdict {
    let text = format!(
        "{} is kept: cannot check what it holds outside the deployment: {}",
        name(subject),
        capped(why)
    );
    Verdict::refused(Reason::ApiUnavailable, text)
}

/// Returns the verdict on an object whose dependents cannot be checked. It is not deleted, since
/// one that has to be kept could go with it.
pub(crate) fn owned_unknown(subject: &Subject<'_>, why: &str) -> Verdict {
    let text =
        format!("{} was not deleted: cannot check what it owns: {}", name(subject), capped(why));
    let failure = Failure::new(Reason::ApiUnavailable, text);
    Verdict::again(failure, UNREACHABLE)
}

/// Returns the name of an object for messages.
pub(crate) fn name(subject: &Subject<'_>) -> String {
    let Subject { cluster, namespace, kind, name, .. } = subject;
    if namespace.is_empty() {
        format!("{kind} {name} on cluster {cluster}")
    } else {
        format!("{kind} {namespace}/{name} on cluster {cluster}")
    }
}

/// Returns the verdict on a conflict over an object that no longer exists.
pub(crate) fn gone_meanwhile(conflict: Failure) -> Verdict {
    Verdict::again_at_once(conflict, UNKNOWN_DURATION)
}

/// Returns the verdict on a Service once the `pruned` Services that held its node port or address
/// are gone. The write is retried for all of `timeout`: removing a load balancer can take long, and
/// giving up then would leave neither Service.
pub(crate) fn room_made(subject: &Subject<'_>, pruned: &str, timeout: Duration) -> Verdict {
    let text = format!(
        "{} is not written yet, and Service {pruned} has been pruned to free its node port or \
         address",
        name(subject)
    );
    let failure = Failure { retryable: true, ..Failure::new(Reason::Conflict, text) };
    let retry_policy = RetryPolicy { budget: timeout, ..UNKNOWN_DURATION };
    Verdict::again_at_once(failure, retry_policy)
}

/// Returns the verdict on a Service that was refused as invalid. If its node port or address is
/// taken, the write is retried for about ten seconds: the API server frees both only after their
/// former Service is gone, and giving up then would leave neither Service.
///
/// The attempts are counted, not timed, because the first one may have spent most of `timeout` on
/// deleting the former Service.
pub(crate) fn invalid_service(refused: Failure, timeout: Duration) -> Verdict {
    if !refused.message.contains("is already allocated") {
        return Verdict::Refused(refused);
    }
    Verdict::again(refused, RetryPolicy { budget: timeout, tries: 8 })
}

/// Returns the verdict on a conditional write to an object that somebody else has written since it
/// was read.
pub(crate) fn changed_meanwhile(subject: &Subject<'_>) -> Verdict {
    let text =
        format!("{} keeps changing between the read and the write; run again", name(subject));
    let failure = Failure { retryable: true, ..Failure::new(Reason::Conflict, text) };
    Verdict::again_at_once(failure, CONTROLLER)
}

/// Returns the verdict on an object of another design, which `design` names in words. `differs` has
/// the fields that differ from the manifest, if that was checked.
pub(crate) fn owned_by_design(
    subject: &Subject<'_>,
    design: &str,
    differs: &[&str],
    conflict: Failure,
) -> Verdict {
    let difference = match differs {
        [] => String::new(),
        fields => format!(" and differs from the manifest in {}", fields.join(", ")),
    };
    // The CRDs of a chart outlive its undeploy.
    let undeploy =
        if subject.kind == "CustomResourceDefinition" { "" } else { " undeploy the other one," };

    let text = message!(
        "{} belongs to {design}{difference}; remove it from one of the two deployments,{undeploy} \
         or add {}",
        name(subject),
        TAKE_OVER
    );
    Verdict::Refused(Failure {
        causes: conflict.causes,
        ..Failure::new(Reason::OwnedByDesign, text)
    })
}

/// Returns the verdict on an existing object without an ownership label, if such objects are to be
/// left alone.
pub(crate) fn unowned(subject: &Subject<'_>) -> Verdict {
    let text = message!(
        "{} already exists and belongs to no deployment; give your object another name, or add {} \
         to adopt the existing one, which an undeploy then deletes",
        name(subject),
        ADOPT
    );
    Verdict::refused(Reason::NotOurs, text)
}

/// Returns the refusal of an object that did not exist in the approved preview.
pub(crate) fn created_meanwhile(subject: &Subject<'_>) -> Verdict {
    let text = format!("{} was created in the meantime", name(subject));
    Verdict::refused(Reason::Stale, text)
}

/// Returns the verdict on an object that was applied while it is being deleted. Such an apply is no
/// success, because the object will be gone.
pub(crate) fn being_deleted(subject: &Subject<'_>) -> Verdict {
    let Subject { cluster, kind, name, .. } = subject;
    let failure = Failure::new(
        Reason::BeingDeleted,
        format!(
            "{kind} {name} on cluster {cluster} is being deleted; wait until it is gone, then \
             deploy again"
        ),
    );
    Verdict::again(failure, OVERLOAD)
}

/// Reports whether a refusal is about the credentials, and not about the object as that of a quota
/// or of pod security is.
pub(crate) fn lacks_rights(failure: &Failure) -> bool {
    failure.reason == Reason::Forbidden && !failure.is_of_admission
}

/// Reports whether the API server has refused a field that the schema does not have. Server-side
/// apply and strict decoding have different words for that.
pub(crate) fn has_unknown_field(failure: &Failure) -> bool {
    failure.causes.iter().any(|cause| cause.message == fields::UNKNOWN)
        || failure.message.contains("unknown field \"")
}

/// Returns the verdict on an invalid custom resource whose CRD the run has updated. The API server
/// may have validated it against the former schema.
pub(crate) fn invalid_after_crd_update(failure: Failure) -> Verdict {
    Verdict::again(failure, CACHED_CRD)
}

/// Returns the verdict on an object whose namespace does not exist.
pub(crate) fn namespace_not_found(subject: &Subject<'_>) -> Verdict {
    Verdict::refused(Reason::NamespaceNotFound, no_namespace(subject))
}

fn no_namespace(Subject { cluster, namespace, .. }: &Subject<'_>) -> UserMessage {
    message!(
        "namespace {namespace} not found on cluster {cluster}; create it, add it to the input, or \
         add {}",
        CREATE_NAMESPACES
    )
}

/// Returns the verdict on an object whose missing namespace has been created in the meantime.
pub(crate) fn namespace_created(missing: Failure) -> Verdict {
    Verdict::again_at_once(missing, UNKNOWN_DURATION)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mask::Secrets;

    pub(super) fn subject() -> Subject<'static> {
        Subject {
            cluster: "east",
            api_version: "apps/v1",
            kind: "Deployment",
            namespace: "shop",
            name: "web",
            kind_in_design: false,
            namespace_in_design: false,
        }
    }

    pub(super) fn judge(code: u16, body: &str) -> Verdict {
        let status = StatusCode::from_u16(code).unwrap();
        classify_response(
            &subject(),
            &ErrorResponse {
                status,
                retry_after: None,
                priority_level: None,
                body: body.as_bytes(),
            },
            &Secrets::default(),
        )
    }

    pub(super) fn status(reason: &str, message: &str, details: &str) -> String {
        format!(
            r#"{{"kind":"Status","reason":"{reason}","message":"{message}","details":{details}}}"#
        )
    }

    #[track_caller]
    pub(super) fn assert_refused(verdict: &Verdict, reason: Reason) {
        assert!(
            matches!(verdict, Verdict::Refused(failure) if failure.reason == reason),
            "{verdict:?}"
        );
    }

    #[track_caller]
    pub(super) fn assert_again(verdict: &Verdict, wanted: Reason, was_lost: bool) {
        let fits = matches!(
            verdict,
            Verdict::Again { failure, lost, .. } if failure.reason == wanted && *lost == was_lost,
        );
        assert!(fits, "{verdict:?}");
    }

    #[test]
    fn responses_that_may_follow_a_commit_are_lost() {
        assert_again(&judge(504, ""), Reason::Timeout, true);
        assert_again(
            &judge(500, &status("", "etcdserver: request timed out", "{}")),
            Reason::Timeout,
            true,
        );
        assert_again(
            &classify_no_response(
                &subject(),
                RequestEffect::Writes,
                &NoResponse::Lost(Obstacle::Reset, "reset".into()),
            ),
            Reason::AnswerLost,
            true,
        );
        assert_again(
            &classify_no_response(
                &subject(),
                RequestEffect::Writes,
                &NoResponse::NotSent(Obstacle::Refused, "refused".into()),
            ),
            Reason::Unreachable,
            false,
        );
        let untrusted =
            NoResponse::NotSent(Obstacle::Certificate, "invalid peer certificate".into());
        assert_refused(
            &classify_no_response(&subject(), RequestEffect::Writes, &untrusted),
            Reason::Unreachable,
        );
        assert_again(&unproven(&subject(), StatusCode::NO_CONTENT), Reason::UnexpectedAnswer, true);
    }

    #[test]
    fn invalid_service_is_tried_again_only_if_its_port_or_address_is_taken() {
        let verdict =
            |text| invalid_service(Failure::new(Reason::Invalid, text), Duration::from_secs(60));
        assert_again(
            &verdict("Invalid value: 31357: provided port is already allocated"),
            Reason::Invalid,
            false,
        );
        assert_again(
            &verdict("failed to allocate IP 10.0.0.9: provided IP is already allocated"),
            Reason::Invalid,
            false,
        );
        assert_refused(
            &verdict("Invalid value: 80: provided port is not in the valid range"),
            Reason::Invalid,
        );
    }

    #[test]
    fn objects_are_named_with_their_namespace_and_cluster() {
        assert_eq!(name(&subject()), "Deployment shop/web on cluster east");
        let wide = Subject { kind: "ClusterRole", namespace: "", ..subject() };
        assert_eq!(name(&wide), "ClusterRole web on cluster east");
        let missing = namespace_not_found(&subject());
        assert!(
            missing.failure().message.starts_with("namespace shop not found on cluster east"),
            "{missing:?}"
        );
    }

    #[test]
    fn refusal_after_a_lost_response_may_be_tried_again() {
        let refused = Failure::new(Reason::Invalid, "the object was refused");
        let Verdict::Unknown(failure) = indeterminate(refused) else {
            panic!("the result is unknown")
        };
        assert_eq!((failure.reason, failure.retryable), (Reason::Invalid, true));
        assert!(
            failure.message.contains("may have succeeded")
                && failure.message.ends_with("the object was refused")
        );
    }

    /// Temporary trouble gets the same retry policy before a write as in the response to it.
    #[test]
    fn discovery_and_conversion_deserve_the_retry_policy_of_an_overloaded_write() {
        let retry_policy = |verdict| match verdict {
            Verdict::Again { retry_policy, .. } => retry_policy,
            other => panic!("{other:?}"),
        };
        let overloaded = retry_policy(judge(503, ""));
        assert_eq!(retry_policy(discovery_failed(&subject(), "it answered 503")), overloaded);
        let conversion = "conversion webhook for a.b/v1, Kind=C failed: connection refused";
        assert_eq!(
            retry_policy(judge(500, &status("InternalError", conversion, "{}"))),
            overloaded
        );
    }
}
