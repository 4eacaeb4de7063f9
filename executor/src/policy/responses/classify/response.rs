//! Verdicts on responses of an API server other than the object that was sent.

use std::time::Duration;

use http::StatusCode;

use super::{
    CONTROLLER, LOST, MISSING_REFERENCE, NEVER, OVERLOAD, Subject, UNKNOWN_DURATION, Verdict,
    discovery::kind_retry_policy, fields, name, no_namespace,
};
use crate::{
    mask::{Secrets, Unmasked},
    plan::RetryPolicy,
    policy::responses::failure::{Failure, FailureCause, Reason, first_causes},
    wire::{ApiStatus, Details},
};
use switchyard_service::{
    message,
    message::{UserMessage, options::RECREATE_IMMUTABLE},
};

/// A response other than the object that was sent.
pub(crate) struct ErrorResponse<'a> {
    pub(crate) status: StatusCode,
    pub(crate) retry_after: Option<Duration>,
    /// UID of the priority level that the server assigned to the request, if it returned one.
    pub(crate) priority_level: Option<&'a str>,
    pub(crate) body: &'a [u8],
}

/// Returns the verdict on a response other than the object that was sent.
pub(crate) fn classify_response(
    subject: &Subject<'_>,
    response: &ErrorResponse<'_>,
    secrets: &Secrets,
) -> Verdict {
    let status = ApiStatus::read(response.body);
    let details = status.details.unwrap_or_default();
    let mut text = secrets.render(&status.message);
    if text.is_empty() {
        text.push_str(response.status.canonical_reason().unwrap_or("without a reason"));
    }

    let class = Class::of(response.status, &status.reason, &status.message, &details, subject);
    let after = response.retry_after.or_else(|| {
        (details.retry_after_seconds > 0).then(|| Duration::from_secs(details.retry_after_seconds))
    });
    if let (Reason::Throttled, Some(level)) = (class.reason, response.priority_level) {
        text.push_str(&format!(" (the request's priority level has the uid {level})"));
    }

    let fields = if class.reason == Reason::Invalid { fields::causes(&text) } else { Vec::new() };
    let (message, causes) = if fields.is_empty() {
        let causes = details.causes.into_iter().map(|cause| FailureCause {
            field: secrets.render(&cause.field),
            reason: secrets.render(&cause.reason),
            message: secrets.render(&cause.message),
        });
        (class.sentence(subject, response.status, &text), first_causes(causes))
    } else {
        (fields::sentence(&name(subject), &fields).into(), first_causes(fields.into_iter()))
    };

    let failure = Failure {
        causes,
        // An authorizer says "is forbidden" too, and goes on to name the user.
        is_of_admission: status.message.contains("is forbidden: ")
            && !status.message.contains("is forbidden: User "),
        // A retry resolves a race, but not a conflict with another field manager.
        retryable: class.reason.is_retryable()
            || (class.reason == Reason::Conflict && class.retry_policy.is_some()),
        ..Failure::new(class.reason, message)
    };

    match class.retry_policy {
        None => Verdict::Refused(failure),
        Some(retry_policy) => match after {
            Some(asked) if asked > retry_policy.budget => Verdict::Refused(Failure {
                message: failure.message.map(|text| {
                    format!(
                        "{text}; the server asked for a wait of {} s, which exceeds the limit of \
                         {} s",
                        asked.as_secs(),
                        retry_policy.budget.as_secs()
                    )
                }),
                ..failure
            }),
            _ => Verdict::Again { failure, after, retry_policy, lost: class.lost },
        },
    }
}

struct Class {
    reason: Reason,
    retry_policy: Option<RetryPolicy>,
    lost: bool,
}

impl Class {
    fn refused(reason: Reason) -> Self {
        Self { reason, retry_policy: None, lost: false }
    }

    fn again(reason: Reason, retry_policy: RetryPolicy) -> Self {
        Self { reason, retry_policy: Some(retry_policy), lost: false }
    }

    fn lost(reason: Reason) -> Self {
        Self { reason, retry_policy: Some(LOST), lost: true }
    }

    fn of(
        code: StatusCode,
        reason: &Unmasked,
        message: &Unmasked,
        details: &Details,
        subject: &Subject<'_>,
    ) -> Self {
        // A webhook chooses the status code of its refusal.
        if message.contains("admission webhook") && message.contains("denied the request") {
            return Self::refused(Reason::WebhookDenied);
        }
        // An admission policy chooses the status code too. Its message names the policy and the
        // binding.
        if (message.contains("AdmissionPolicy '") || message.contains("with binding '"))
            && message.contains("denied request")
        {
            return Self::refused(Reason::PolicyDenied);
        }

        match code.as_u16() {
            401 => Self::again(Reason::CredentialsRejected, NEVER),
            403 if has_cause(details, "NamespaceTerminating") => {
                Self::again(Reason::NamespaceTerminating, OVERLOAD)
            }
            403 if is_about_what_comes_later(message) => {
                Self::again(Reason::NotFound, MISSING_REFERENCE)
            }
            // The quota exists, but its usage has not been counted yet.
            403 if message.contains("status unknown for quota") => {
                Self::again(Reason::ApiUnavailable, CONTROLLER)
            }
            403 => Self::refused(Reason::Forbidden),
            404 if details.kind == "namespaces" && subject.namespace_in_design => {
                Self::again(Reason::NamespaceNotFound, UNKNOWN_DURATION)
            }
            404 if details.kind == "namespaces" => Self::refused(Reason::NamespaceNotFound),
            // If the API server knows the path, it names the missing object, which the subject
            // refers to, such as the role of a binding. Some versions return the role's name with
            // the binding's kind.
            404 if !details.name.is_empty() => Self::again(Reason::NotFound, MISSING_REFERENCE),
            404 => Self::again(Reason::KindUnknown, kind_retry_policy(subject)),
            409 if has_cause(details, "FieldManagerConflict") => Self::refused(Reason::Conflict),
            409 if is_about_another_uid(message) => Self::refused(Reason::Stale),
            409 => Self::again(Reason::Conflict, UNKNOWN_DURATION),
            413 => Self::refused(Reason::TooLarge),
            405 | 415 => Self::refused(Reason::ApplyUnsupported),
            429 => Self::again(Reason::Throttled, OVERLOAD),
            // The object in the cluster has another uid than the expected one.
            422 if details.causes.iter().any(|cause| cause.field.is("metadata.uid")) => {
                Self::refused(Reason::Stale)
            }
            400 | 422 if is_immutable(message) => Self::refused(Reason::Immutable),
            500 if message.contains("failed calling webhook") => {
                Self::again(Reason::WebhookUnavailable, OVERLOAD)
            }
            500 if message.contains("conversion webhook") => {
                Self::again(Reason::ConversionUnavailable, OVERLOAD)
            }
            500 if is_the_objects_fault(message) => Self::refused(Reason::Invalid),
            500 if names_a_version_that_is_gone(|words| message.contains(words)) => {
                Self::refused(Reason::Invalid)
            }
            500 if message.contains(fields::UNKNOWN) => Self::refused(Reason::Invalid),
            500 if message.contains("request is too large") => Self::refused(Reason::TooLarge),
            500 if reason.is("Timeout") || message.contains("request timed out") => {
                Self::lost(Reason::Timeout)
            }
            500 => Self::again(Reason::ServerError, UNKNOWN_DURATION),
            502 | 504 => Self::lost(Reason::Timeout),
            503 => Self::again(Reason::ApiUnavailable, OVERLOAD),
            505..=599 => Self::again(Reason::ServerError, UNKNOWN_DURATION),
            400..=499 => Self::refused(Reason::Invalid),
            _ => Self::refused(Reason::UnexpectedAnswer),
        }
    }

    fn sentence(&self, subject: &Subject<'_>, code: StatusCode, text: &str) -> UserMessage {
        let Subject { cluster, namespace, kind, .. } = subject;
        let what = name(subject);
        let sentence = match self.reason {
            Reason::CredentialsRejected => {
                format!("the credentials are no longer accepted by cluster {cluster}")
            }
            Reason::Forbidden => format!("{what} is forbidden: {text}"),
            Reason::NamespaceNotFound => return no_namespace(subject),
            Reason::NamespaceTerminating => {
                format!(
                    "namespace {namespace} on cluster {cluster} is being terminated; wait until \
                     it is gone: {text}"
                )
            }
            Reason::KindUnknown => {
                format!("{what}: the API server does not serve this path (yet): {text}")
            }
            Reason::NotFound => format!("{what} refers to an object that does not exist: {text}"),
            Reason::PolicyDenied => format!("{what} was denied by a policy of the cluster: {text}"),
            Reason::Stale => format!("{what} was recreated in the meantime: {text}"),
            Reason::Conflict if self.retry_policy.is_some() => {
                format!("{what} was not written because of a concurrent write: {text}")
            }
            Reason::Conflict => {
                return message!(
                    "{what} conflicts with another field manager: {text}; {}",
                    super::resolve_conflict()
                );
            }
            Reason::Invalid
                if names_a_version_that_is_gone(|words| text.contains(words))
                    && text.contains("CR from an") =>
            {
                format!(
                    "{what} is stored in a version that its definition no longer has; bring that \
                     version back, migrate the stored objects, and deploy again: {text}"
                )
            }
            Reason::Invalid if names_a_version_that_is_gone(|words| text.contains(words)) => {
                format!(
                    "{what} can no longer be applied, as its managed fields name a version that \
                     its definition no longer has; clear them (a JSON patch that replaces \
                     /metadata/managedFields with [{{}}]) and deploy again: {text}"
                )
            }
            Reason::Invalid
                if text.contains(fields::UNKNOWN) && !text.contains("failed to create typed ") =>
            {
                format!(
                    "{what} cannot be applied, as its managed fields name another version of its \
                     kind, whose schema lacks a field; add the field to that version, or clear \
                     them (a JSON patch that replaces /metadata/managedFields with [{{}}]) and \
                     deploy again: {text}"
                )
            }
            Reason::Invalid if text.contains("Duplicate value") => format!(
                "{what} was refused ({}): {text}; if the input has the value once, another \
                 manager, such as kubectl, has set the other one in the cluster: see \
                 metadata.managedFields",
                code.as_u16()
            ),
            Reason::Immutable => {
                return message!(
                    "{what} changes an immutable field; restore the former value, or have the \
                     object recreated with {} or the annotation `switchyard.dev/on-immutable: \
                     recreate`: {text}",
                    RECREATE_IMMUTABLE
                );
            }
            Reason::TooLarge => format!("{what} is too large for the API server: {text}"),
            Reason::Throttled => format!("cluster {cluster} is throttling: {text}"),
            Reason::ApplyUnsupported => {
                format!("{what}: this API does not support server-side apply: {text}")
            }
            Reason::WebhookUnavailable => format!("{what}: a webhook could not be called: {text}"),
            Reason::ConversionUnavailable => {
                format!("{what}: the conversion webhook of {kind} could not be called: {text}")
            }
            Reason::Timeout => {
                format!("{what}: the API server timed out and may have applied it: {text}")
            }
            _ => format!("{what} was refused ({}): {text}", code.as_u16()),
        };
        sentence.into()
    }
}

fn has_cause(details: &Details, reason: &str) -> bool {
    details.causes.iter().any(|cause| cause.reason.is(reason))
}

/// Reports whether an object could not be converted because its managed fields name a version that
/// its CRD no longer has.
fn names_a_version_that_is_gone(contains: impl Fn(&str) -> bool) -> bool {
    contains("request to convert CR") && contains("invalid group/version")
}

/// Reports whether a refusal is about a service account, priority class or runtime class that a
/// controller or the design itself may create a moment later.
fn is_about_what_comes_later(message: &Unmasked) -> bool {
    message.contains("error looking up service account") && message.contains("not found")
        || message.contains("no PriorityClass with name")
        || message.contains("pod rejected: RuntimeClass") && message.contains("not found")
}

/// Reports whether the object caused an API server's 500, so that a retry would fail in the same
/// way.
fn is_the_objects_fault(message: &Unmasked) -> bool {
    [
        // Unknown fields, duplicates, and values of the wrong type.
        "failed to create typed ",
        // Malformed values, such as invalid quantities or base64.
        "unable to convert unstructured object to ",
        "strconv.Parse",
        // An object of another kind than the path is for.
        "failed to merge config: expected objects of the same type",
    ]
    .iter()
    .any(|phrase| message.contains(phrase))
}

/// Reports whether a conflict says that the expected object has been replaced or is absent.
fn is_about_another_uid(message: &Unmasked) -> bool {
    ["UID in precondition", "UID in the precondition", "uid mismatch"]
        .iter()
        .any(|phrase| message.contains(phrase))
}

/// Reports whether a refusal is about an immutable field.
fn is_immutable(message: &Unmasked) -> bool {
    [
        "is immutable",
        "can not be unset",
        "may not be changed",
        "may not change once set",
        "pod updates may not",
        "cannot change roleRef",
    ]
    .iter()
    .any(|phrase| message.contains(phrase))
        || message.contains("updates to ") && message.contains("are forbidden")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::responses::classify::tests::{
        assert_again, assert_refused, judge, status, subject,
    };

    #[test]
    fn no_response_but_the_object_is_success() {
        // There is no variant for success here. This test makes sure that refusals which other
        // engines ignore stay refusals.
        let immutable = status(
            "Invalid",
            "Service web is invalid: spec.clusterIPs[0]: primary clusterIP can not be unset",
            "{}",
        );
        assert_refused(&judge(422, &immutable), Reason::Immutable);
        let field = status("Invalid", "spec.selector: Invalid value: field is immutable", "{}");
        assert_refused(&judge(422, &field), Reason::Immutable);
        assert_again(
            &judge(409, &status("AlreadyExists", "already exists", "{}")),
            Reason::Conflict,
            false,
        );
    }

    #[test]
    fn conflict_with_another_manager_is_final_and_a_race_is_not() {
        let causes = r#"{"causes":[{"reason":"FieldManagerConflict","message":"conflict with \"kubectl\"","field":".spec.replicas"}]}"#;
        let verdict = judge(409, &status("Conflict", "Apply failed with 1 conflict", causes));
        let Verdict::Refused(failure) = &verdict else { panic!("{verdict:?}") };
        assert_eq!(failure.reason, Reason::Conflict);
        assert_eq!(failure.causes[0].field, ".spec.replicas");
        let race = judge(409, &status("Conflict", "object has been modified", "{}"));
        assert_again(&race, Reason::Conflict, false);
        assert!(
            matches!(&race, Verdict::Again { failure, .. }
            if failure.retryable && !failure.message.contains("force_conflicts")),
            "{race:?}"
        );
    }

    /// Only a conflict over fields is a conflict with a field manager.
    #[test]
    fn conflicts_are_distinguished() {
        let quota = "Operation cannot be fulfilled on resourcequotas: the object has been modified";
        let quota =
            judge(409, &status("Conflict", quota, r#"{"kind":"resourcequotas","name":"q"}"#));
        assert_again(&quota, Reason::Conflict, false);
        assert!(matches!(&quota, Verdict::Again { failure, .. }
            if failure.retryable
                && failure.message.contains("resourcequotas")
                && !failure.message.contains("manager")));
        let anew = "Precondition failed: UID in precondition: a, UID in object meta: b";
        assert_refused(&judge(409, &status("Conflict", anew, "{}")), Reason::Stale);
    }

    #[test]
    fn missing_namespace_and_missing_kind_are_distinguished() {
        let namespace = status(
            "NotFound",
            "namespaces shop not found",
            r#"{"kind":"namespaces","name":"shop"}"#,
        );
        assert_refused(&judge(404, &namespace), Reason::NamespaceNotFound);
        assert_again(&judge(404, "404 page not found"), Reason::KindUnknown, false);
    }

    #[test]
    fn terminating_namespace_is_waited_for_and_missing_rights_are_not() {
        let terminating = status(
            "Forbidden",
            "being terminated",
            r#"{"causes":[{"reason":"NamespaceTerminating"}]}"#,
        );
        assert_again(&judge(403, &terminating), Reason::NamespaceTerminating, false);
        assert_refused(&judge(403, &status("Forbidden", "no rights", "{}")), Reason::Forbidden);
    }

    #[test]
    fn webhook_that_says_no_is_final_and_one_that_is_away_is_not() {
        let denied = "admission webhook \\\"a.b\\\" denied the request: no latest tag";
        assert_refused(&judge(400, &status("", denied, "{}")), Reason::WebhookDenied);
        let away =
            "Internal error occurred: failed calling webhook \\\"a.b\\\": connection refused";
        assert_again(
            &judge(500, &status("InternalError", away, "{}")),
            Reason::WebhookUnavailable,
            false,
        );
    }

    /// The message is that of Kubernetes 1.37. The policy chooses the status code.
    #[test]
    fn policy_that_denies_is_final_whatever_code_it_chose() {
        let denied = "configmaps \\\"a\\\" is forbidden: ValidatingAdmissionPolicy 'p' with \
                      binding 'b' denied request: no";
        for code in [403, 413, 422] {
            assert_refused(&judge(code, &status("Invalid", denied, "{}")), Reason::PolicyDenied);
        }
    }

    #[test]
    fn what_controllers_make_in_a_moment_is_waited_for() {
        let account = "pods \\\"a\\\" is forbidden: error looking up service account \
                       shop/default: serviceaccount \\\"default\\\" not found";
        assert_again(&judge(403, &status("Forbidden", account, "{}")), Reason::NotFound, false);
        let priority = "pods \\\"a\\\" is forbidden: no PriorityClass with name high was found";
        assert_again(&judge(403, &status("Forbidden", priority, "{}")), Reason::NotFound, false);
        let quota = "pods \\\"a\\\" is forbidden: status unknown for quota: q, resources: pods";
        assert_again(&judge(403, &status("Forbidden", quota, "{}")), Reason::ApiUnavailable, false);
        let quota = "pods \\\"a\\\" is forbidden: exceeded quota: q, requested: pods=1, used: \
                     pods=1, limited: pods=1";
        assert_refused(&judge(403, &status("Forbidden", quota, "{}")), Reason::Forbidden);
    }

    #[test]
    fn retry_after_is_heeded_within_the_budget_only() {
        let ask = |seconds| {
            classify_response(
                &subject(),
                &ErrorResponse {
                    status: StatusCode::TOO_MANY_REQUESTS,
                    retry_after: Some(Duration::from_secs(seconds)),
                    priority_level: Some("0a1b"),
                    body: b"",
                },
                &Secrets::default(),
            )
        };
        for seconds in [2, 30] {
            assert!(matches!(
                ask(seconds),
                Verdict::Again { after: Some(after), .. } if after.as_secs() == seconds,
            ));
        }
        // Without the header, the details count.
        let in_details = |details| match judge(429, &status("", "", details)) {
            Verdict::Again { after, .. } => after,
            other => panic!("{other:?}"),
        };
        assert_eq!(in_details(r#"{"retryAfterSeconds":1}"#), Some(Duration::from_secs(1)));
        assert_eq!(in_details("{}"), None);
        let refused = ask(3600);
        assert_refused(&refused, Reason::Throttled);
        assert!(matches!(refused, Verdict::Refused(failure)
            if failure.message.contains("3600 s") && failure.message.contains("uid 0a1b")));
    }

    /// Retrying does not help, only clearing the managed fields does.
    #[test]
    fn managed_fields_of_a_version_that_is_gone_are_final_and_say_what_helps() {
        let text = "request to convert CR to an invalid group/version: a.example/v1beta1";
        let verdict = judge(500, &status("InternalError", text, "{}"));
        assert_refused(&verdict, Reason::Invalid);
        assert!(matches!(verdict, Verdict::Refused(failure)
            if !failure.retryable && failure.message.contains("/metadata/managedFields")));
    }

    /// What a refusal is depends on all of its words.
    #[test]
    fn similar_refusals_are_distinguished() {
        let refused = |code, text: &str| judge(code, &status("", text, "{}"));
        assert_refused(&refused(400, "admission webhook a.b is slow"), Reason::Invalid);
        assert_refused(
            &refused(422, "ValidatingAdmissionPolicy 'p' denied request: no"),
            Reason::PolicyDenied,
        );
        assert_refused(
            &refused(422, "failed with binding 'b' denied request: no"),
            Reason::PolicyDenied,
        );
        assert_refused(
            &refused(403, "ValidatingAdmissionPolicy 'p' cannot be evaluated"),
            Reason::Forbidden,
        );
        assert_refused(
            &refused(403, "error looking up service account shop/a: no rights"),
            Reason::Forbidden,
        );
        assert_again(
            &refused(403, "pod rejected: RuntimeClass a not found"),
            Reason::NotFound,
            false,
        );
        assert_refused(
            &refused(403, "pod rejected: RuntimeClass a is of another node"),
            Reason::Forbidden,
        );
        assert_refused(
            &refused(422, "updates to a spec for fields other than b are forbidden"),
            Reason::Immutable,
        );
        assert_refused(&refused(422, "updates to a are too many"), Reason::Invalid);
        assert_again(&refused(500, "invalid group/version: a"), Reason::ServerError, false);
        assert_again(&refused(500, "odd"), Reason::ServerError, false);
        assert_again(&refused(507, "odd"), Reason::ServerError, false);
        assert_again(&judge(500, &status("Timeout", "odd", "{}")), Reason::Timeout, true);
        assert_again(&refused(502, "odd"), Reason::Timeout, true);
        let uid =
            r#"{"causes":[{"reason":"FieldValueInvalid","message":"","field":"metadata.uid"}]}"#;
        assert_refused(&judge(422, &status("Invalid", "a is invalid", uid)), Reason::Stale);
        // The namespace comes with the design.
        let missing = status("NotFound", "not found", r#"{"kind":"namespaces","name":"shop"}"#);
        let body = missing.as_bytes();
        let response = ErrorResponse {
            status: StatusCode::NOT_FOUND,
            retry_after: None,
            priority_level: None,
            body,
        };
        let subject = Subject { namespace_in_design: true, ..subject() };
        assert_again(
            &classify_response(&subject, &response, &Secrets::default()),
            Reason::NamespaceNotFound,
            false,
        );
        let role = status("NotFound", "not found", r#"{"kind":"roles","name":"a"}"#);
        let response = ErrorResponse { body: role.as_bytes(), ..response };
        assert_again(
            &classify_response(&subject, &response, &Secrets::default()),
            Reason::NotFound,
            false,
        );
    }

    #[test]
    fn each_refusal_says_what_happened_and_what_helps() {
        let cause = |reason: &str| format!(r#"{{"causes":[{{"reason":"{reason}"}}]}}"#);
        let terminating = cause("NamespaceTerminating");
        let owned = cause("FieldManagerConflict");
        for (code, text, details, said) in [
            (401, "no", "{}", "the credentials are no longer accepted by cluster east"),
            (403, "no rights", "{}", "Deployment shop/web on cluster east is forbidden: no rights"),
            (
                403,
                "no",
                &terminating,
                "namespace shop on cluster east is being terminated; wait until it is gone",
            ),
            (404, "no", r#"{"kind":"namespaces","name":"shop"}"#, "namespace shop not found"),
            (
                404,
                "no",
                r#"{"kind":"roles","name":"a"}"#,
                "refers to an object that does not exist",
            ),
            (404, "no", "{}", "does not serve this path (yet)"),
            (
                403,
                "AdmissionPolicy 'p' denied request",
                "{}",
                "was denied by a policy of the cluster",
            ),
            (409, "uid mismatch", "{}", "was recreated in the meantime"),
            (409, "no", &owned, "add `force_conflicts: true` to take the fields over"),
            (409, "no", "{}", "because of a concurrent write"),
            (
                500,
                "request to convert CR from an invalid group/version",
                "{}",
                "migrate the stored objects",
            ),
            (
                500,
                "request to convert CR to an invalid group/version",
                "{}",
                "clear them (a JSON patch",
            ),
            (422, "Duplicate value", "{}", "see metadata.managedFields"),
            (422, "Required value", "{}", "was refused (422): Required value"),
            (422, "a is immutable", "{}", "changes an immutable field; restore the former value"),
            (413, "no", "{}", "is too large for the API server"),
            (429, "no", "{}", "cluster east is throttling"),
            (415, "no", "{}", "this API does not support server-side apply"),
            (500, "failed calling webhook", "{}", "a webhook could not be called"),
            (
                500,
                "conversion webhook",
                "{}",
                "the conversion webhook of Deployment could not be called",
            ),
            (504, "no", "{}", "timed out and may have applied it"),
        ] {
            let verdict = judge(code, &status("", text, details));
            assert!(verdict.failure().message.contains(said), "{said}: {verdict:?}");
        }
        let plain = judge(422, &status("Invalid", "Required value", "{}"));
        assert!(plain.failure().message.ends_with("Required value"), "{plain:?}");
    }

    #[test]
    fn only_what_may_end_by_itself_is_retryable() {
        let retryable = |code| judge(code, "").failure().retryable;
        assert_eq!(
            [401, 403, 404, 422, 429, 503].map(retryable),
            [false, false, false, false, true, true]
        );
    }

    #[test]
    fn each_limit_of_the_server_has_its_reason() {
        assert_refused(&judge(413, "too big"), Reason::TooLarge);
        assert_refused(
            &judge(500, &status("", "etcdserver: request is too large", "{}")),
            Reason::TooLarge,
        );
        assert_refused(&judge(415, ""), Reason::ApplyUnsupported);
        assert_again(&judge(401, ""), Reason::CredentialsRejected, false);
        assert_refused(
            &judge(422, &status("Invalid", "spec.x: Required value", "{}")),
            Reason::Invalid,
        );
        let unknown = "failed to create typed patch object (shop/web; apps/v1, Kind=Deployment): \
                       .x: field not declared in schema";
        assert_refused(&judge(500, &status("", unknown, "{}")), Reason::Invalid);
        let wrong = "failed to convert new object (shop/web; apps/v1, Kind=Deployment) to proper \
                     version: unable to convert unstructured object to apps/v1, Kind=Deployment: \
                     quantities must match the regular expression";
        assert_refused(&judge(500, &status("", wrong, "{}")), Reason::Invalid);
        assert_refused(&judge(302, ""), Reason::UnexpectedAnswer);
        assert_again(&judge(503, ""), Reason::ApiUnavailable, false);
    }
}
