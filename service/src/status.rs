//! Builds the errors that RPCs return: statuses with `google.rpc` details.
//!
//! A [`Refusal`] always has exactly one `ErrorInfo` with domain `DOMAIN`. Its status code follows
//! from its [`ErrorReason`]. It is cut to a size that every client accepts, see
//! `HEADER_LIST_BYTES`.

mod fit;

use std::{collections::BTreeMap, error::Error, time::Duration};

use itertools::Itertools as _;
use tonic::Status;
use tonic_types::{ErrorDetails, FieldViolation, PreconditionViolation, QuotaViolation, StatusExt};

pub(crate) use fit::TEXT_BYTES;
pub use fit::capped;
pub use switchyard_proto::v1::ErrorReason;
use switchyard_proto::v1::NamedOption;

use crate::message::UserMessage;

/// The beginning of each metadata key that lists an option which the refusal names.
const OPTION_KEY: &str = "option_";

/// Returns the reason of a status and its message, including the descriptions of violated
/// preconditions, for the log.
pub fn reason_and_message(status: &Status) -> (String, String) {
    let details = status.get_error_details();
    let reason = details.error_info().map(|info| info.reason.clone()).unwrap_or_default();
    let preconditions = details
        .precondition_failure()
        .map(|failure| failure.violations.as_slice())
        .unwrap_or_default();
    (reason, with_preconditions(status.message(), preconditions))
}

fn with_preconditions(text: &str, preconditions: &[PreconditionViolation]) -> String {
    let descriptions = preconditions.iter().map(|violation| violation.description.as_str());
    capped(&std::iter::once(text).chain(descriptions).join("; "), TEXT_BYTES)
}

/// The domain of every `ErrorInfo` that Switchyard creates.
const DOMAIN: &str = "switchyard";

/// Refusal of an RPC. Converted into a [`Status`] by [`into_status`](Self::into_status) or `?`.
#[derive(Debug, Clone)]
#[must_use]
pub struct Refusal {
    reason: ErrorReason,
    text: String,
    metadata: BTreeMap<String, String>,
    violations: Vec<FieldViolation>,
    preconditions: Vec<PreconditionViolation>,
    quotas: Vec<QuotaViolation>,
    retry_after: Option<Duration>,
}

/// Creates a refusal. `message` is for people: what is wrong and what to do, without secrets.
pub fn refusal(reason: ErrorReason, message: impl Into<UserMessage>) -> Refusal {
    let UserMessage { text, options } = message.into();
    Refusal {
        reason,
        text,
        metadata: metadata_of(options).collect(),
        violations: Vec::new(),
        preconditions: Vec::new(),
        quotas: Vec::new(),
        retry_after: None,
    }
}

fn metadata_of(options: Vec<NamedOption>) -> impl Iterator<Item = (String, String)> {
    options.into_iter().map(|option| (format!("{OPTION_KEY}{}", option.name), option.value))
}

/// Returns the options that the message of a refusal or its violations name.
pub fn named_options(status: &Status) -> Vec<NamedOption> {
    let metadata = status.get_details_error_info().map(|info| info.metadata).unwrap_or_default();
    let option = |(key, value): (String, String)| {
        Some(NamedOption { name: key.strip_prefix(OPTION_KEY)?.to_owned(), value })
    };
    metadata.into_iter().filter_map(option).collect()
}

impl Refusal {
    /// Adds a value for programs to the metadata of the `ErrorInfo`.
    pub fn metadata(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.metadata.insert(key.into(), value.into());
        self
    }

    /// Adds a `BadRequest` violation. `field` is a path in the document; `description` states the
    /// mistake and what to do.
    pub fn violation(self, field: impl Into<String>, description: impl Into<UserMessage>) -> Self {
        self.violation_because(field, "", description)
    }

    /// Adds a `BadRequest` violation with a reason of its own, in UPPER_SNAKE_CASE.
    pub fn violation_because(
        mut self,
        field: impl Into<String>,
        reason: impl Into<String>,
        description: impl Into<UserMessage>,
    ) -> Self {
        let mut violation = FieldViolation::new(field, self.quote(description));
        violation.reason = reason.into();
        self.violations.push(violation);
        self
    }

    /// Adds a `PreconditionFailure` violation: its type, its subject, and what to do.
    pub fn precondition(
        mut self,
        kind: impl Into<String>,
        subject: impl Into<String>,
        description: impl Into<UserMessage>,
    ) -> Self {
        let description = self.quote(description);
        self.preconditions.push(PreconditionViolation::new(kind, subject, description));
        self
    }

    /// Adds the options of a description to the metadata, and returns its text.
    fn quote(&mut self, description: impl Into<UserMessage>) -> String {
        let UserMessage { text, options } = description.into();
        self.metadata.extend(metadata_of(options));
        text
    }

    /// Adds a `QuotaFailure` violation: the subject of the limit, and its value.
    pub fn quota(mut self, subject: impl Into<String>, description: impl Into<String>) -> Self {
        self.quotas.push(QuotaViolation::new(subject, description));
        self
    }

    /// Adds a `RetryInfo`: the same call may succeed after `delay`.
    pub fn retry_after(mut self, delay: Duration) -> Self {
        self.retry_after = Some(delay);
        self
    }

    /// Returns the reason of this refusal.
    pub fn reason(&self) -> ErrorReason {
        self.reason
    }

    /// Returns the text, including the descriptions of violated preconditions, for the log.
    pub fn message(&self) -> String {
        with_preconditions(&self.text, &self.preconditions)
    }

    /// Creates the status, cut to size: long texts end in an ellipsis, and the last violation gives
    /// the number of those omitted.
    pub fn into_status(self) -> Status {
        let Self { reason, text, metadata, violations, preconditions, quotas, retry_after } = self;

        let text = capped(&text, TEXT_BYTES);
        let mut room = fit::Room::beside_text(&text);
        let mut info: BTreeMap<String, String> = room.take_metadata(metadata);

        let asked = violations.len() + preconditions.len() + quotas.len();
        let violations = room.take(violations);
        let preconditions = room.take(preconditions);
        let quotas = room.take(quotas);
        let left_out = asked - room.taken();
        if left_out > 0 {
            info.insert("left_out".to_owned(), left_out.to_string());
        }

        let mut details = ErrorDetails::new();
        details.set_error_info(
            reason.as_str(),
            DOMAIN,
            info.into_iter().collect::<std::collections::HashMap<_, _>>(),
        );
        if !violations.is_empty() {
            details.set_bad_request(violations);
        }
        if !preconditions.is_empty() {
            details.set_precondition_failure(preconditions);
        }
        if !quotas.is_empty() {
            details.set_quota_failure(quotas);
        }
        if retry_after.is_some() {
            details.set_retry_info(retry_after);
        }

        Status::with_error_details(reason.status_code(), text, details)
    }
}

impl From<Refusal> for Status {
    fn from(refusal: Refusal) -> Self {
        refusal.into_status()
    }
}

/// Refuses a call because the program is shutting down.
pub fn shutting_down() -> Refusal {
    // When a pod is replaced, the new one is ready within seconds.
    refusal(
        ErrorReason::ShuttingDown,
        "this server is shutting down; retry to reach another instance",
    )
    .retry_after(Duration::from_secs(1))
}

/// Refuses a call because the server is busy with other requests. `limit` is the name of the
/// exhausted limit.
pub fn too_busy(limit: impl Into<String>, text: impl Into<String>) -> Refusal {
    let text = text.into();
    refusal(ErrorReason::TooBusy, text.as_str())
        .quota(limit, text)
        .retry_after(Duration::from_secs(1))
}

/// Refuses a request with fields that this `program` does not know, and would otherwise ignore.
pub fn request_too_new(program: &str, fields: &[String]) -> Refusal {
    let text = format!(
        "the {program} is older than the client, and does not know these fields of the request: \
         {}. Upgrade the {program}, or leave them out",
        capped(&fields.join("; "), TEXT_BYTES / 2),
    );
    let refusal = refusal(ErrorReason::RequestTooNew, text);
    fields.iter().fold(refusal, |refusal, field| {
        refusal.precondition("FIELD", field, format!("the {program} does not know {field}"))
    })
}

/// Refuses a call because of a bug in Switchyard. The details belong in the log, not in the status.
pub fn internal() -> Refusal {
    refusal(ErrorReason::Internal, "internal error; see the log of this server for details")
}

/// Returns the reason of a status, if Switchyard created it.
pub fn reason_of(status: &Status) -> Option<ErrorReason> {
    let info = status.get_details_error_info()?;
    if info.domain == DOMAIN { ErrorReason::parse(&info.reason) } else { None }
}

/// Returns an error and its sources, the outermost first.
pub(crate) fn causes<'a>(
    error: &'a (dyn Error + 'static),
) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| error.source())
}

/// Formats an error and its sources as one line.
pub fn chain(error: &(dyn Error + 'static)) -> String {
    let mut text = error.to_string();
    for source in causes(error).skip(1) {
        // Some errors repeat their source in their own message.
        let cause = source.to_string();
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    fn header_list_bytes(status: &Status) -> usize {
        let response: http::Response<()> = status.clone().into_http();
        let status_line = ":status".len() + "200".len() + 32;
        let headers: usize = response
            .headers()
            .iter()
            .map(|(name, value)| name.as_str().len() + value.len() + 32)
            .sum();
        status_line + headers
    }

    #[test]
    fn a_refusal_carries_its_code_reason_and_details() {
        let status = refusal(ErrorReason::DesignInvalid, "the design has a problem")
            .metadata("design", "guestbook")
            .violation_because("components[2].name", "NAME_EMPTY", "give the component a name")
            .into_status();

        assert_eq!(status.code(), Code::InvalidArgument);
        assert_eq!(status.message(), "the design has a problem");
        assert_eq!(reason_of(&status), Some(ErrorReason::DesignInvalid));
        let info = status.get_details_error_info().unwrap();
        assert_eq!((info.domain.as_str(), info.reason.as_str()), ("switchyard", "DESIGN_INVALID"));
        assert_eq!(info.metadata["design"], "guestbook");
        let violations = status.get_details_bad_request().unwrap().field_violations;
        assert_eq!(violations.len(), 1);
        assert_eq!(violations[0].field, "components[2].name");
        assert_eq!(violations[0].reason, "NAME_EMPTY");
        assert!(status.get_details_precondition_failure().is_none());
    }

    #[test]
    fn a_long_text_is_cut_between_characters() {
        let status = refusal(ErrorReason::PlanInvalid, "ü".repeat(5_000)).into_status();
        assert!(status.message().len() < 1024);
        assert!(status.message().ends_with('…'));
        assert!(status.message().trim_end_matches('…').chars().all(|c| c == 'ü'));
    }

    #[test]
    fn too_many_violations_end_in_one_that_counts_the_rest() {
        let mut wanted = refusal(ErrorReason::DesignInvalid, "the design has 1000 problems");
        for n in 0..1000 {
            wanted = wanted.violation(
                format!("components[{n}].dependsOn[0]"),
                format!("component c{n} needs what is not there"),
            );
        }

        let status = wanted.into_status();

        assert!(header_list_bytes(&status) <= fit::HEADER_LIST_BYTES);
        let violations = status.get_details_bad_request().unwrap().field_violations;
        let kept = violations.len() - 1;
        assert!(kept > 20, "only {kept} fitted");
        assert_eq!(violations[0].field, "components[0].dependsOn[0]");
        let last = violations.last().unwrap();
        assert!(
            last.description.contains(&format!("{} more", 1000 - kept)),
            "{}",
            last.description
        );
        assert_eq!(
            status.get_details_error_info().unwrap().metadata["left_out"],
            (1000 - kept).to_string()
        );
    }

    #[test]
    fn nothing_that_is_put_in_exceeds_what_clients_accept() {
        for text in
            ["x".repeat(10_000), "ü".repeat(10_000), "\u{1}<>{}".repeat(4_000), String::new()]
        {
            for count in [0, 1, 3, 400] {
                let mut wanted =
                    refusal(ErrorReason::ClusterUnusable, text.clone()).retry_after(Duration::MAX);
                for n in 0..count {
                    wanted = wanted
                        .metadata(format!("{n}{text}"), text.clone())
                        .violation_because(text.clone(), text.clone(), text.clone())
                        .precondition(text.clone(), text.clone(), text.clone())
                        .quota(text.clone(), text.clone());
                }
                let status = wanted.into_status();
                let bytes = header_list_bytes(&status);
                assert!(
                    bytes <= fit::HEADER_LIST_BYTES,
                    "{bytes} bytes for {count} of {} bytes",
                    text.len()
                );
                assert_eq!(reason_of(&status), Some(ErrorReason::ClusterUnusable));
            }
        }
    }

    #[test]
    fn reasons_of_others_are_not_ours() {
        let foreign = Status::with_error_details(
            Code::Internal,
            "x",
            ErrorDetails::with_error_info("INTERNAL", "elsewhere", []),
        );
        assert_eq!(reason_of(&foreign), None);
        assert_eq!(reason_of(&Status::internal("plain")), None);
    }
}
