//! Puts the command's flags into the messages of the servers, in place of the options that each
//! response lists as data. No other text is changed.

use http::{HeaderMap, Response};
use http_body_util::BodyExt as _;
use switchyard_proto::{
    named_options::HasMessages,
    v1::{Problem, ProblemCode},
};
use switchyard_service::status::named_options;
use tonic::{Status, body::Body};
use tonic_types::StatusExt as _;

use crate::view::flags::{flag_of_field, replace_options};

/// Returns a response, or a part of one, with flags in its messages.
pub(crate) fn with_flags<T: HasMessages>(mut response: T) -> T {
    response.visit_messages(&mut replace_options);
    response
}

/// Returns a problem with flags in its message and in its hint.
pub(crate) fn problem_with_flags(problem: Problem) -> Problem {
    let hint = match ProblemCode::parse(&problem.code) {
        Some(ProblemCode::ValueMasked) => {
            "Put in the real value. `get` and `render` print it with --show-secrets."
        }
        Some(ProblemCode::ValueEncrypted) => {
            "Give the encrypted file itself to -f or --values, with its `sops` section, so that it \
             is decrypted."
        }
        _ => return with_flags(problem),
    };
    with_flags(Problem { hint: hint.into(), ..problem })
}

/// Returns a refusal with flags in its message and in its violations.
pub(crate) fn status_with_flags(status: Status) -> Status {
    let options = named_options(&status);
    let mut message = status.message().to_owned();
    let mut details = status.get_error_details();

    if let Some(mut fields) = details.bad_request().map(|detail| detail.field_violations.clone()) {
        // Such a message only repeats its violation, with the field's name in the API.
        if let [only] = &fields[..]
            && let Some(flag) = flag_of_field(&only.field)
        {
            message = format!("{flag}: {}", only.description);
        }

        for field in &mut fields {
            replace_options(&mut field.description, &options);
        }
        details.set_bad_request(fields);
    }
    if let Some(mut unmet) = details.precondition_failure().map(|detail| detail.violations.clone())
    {
        for violation in &mut unmet {
            replace_options(&mut violation.description, &options);
        }
        details.set_precondition_failure(unmet);
    }
    replace_options(&mut message, &options);

    let is_unchanged = options.is_empty() && message == status.message();
    if is_unchanged { status } else { Status::with_error_details(status.code(), message, details) }
}

/// Applies [`status_with_flags`] to the status of a gRPC response, which is in its headers or in
/// its trailers.
pub(crate) fn response_with_flags(mut response: Response<Body>) -> Response<Body> {
    rewrite_status(response.headers_mut());

    response.map(|body| {
        Body::new(body.map_frame(|mut frame| {
            frame.trailers_mut().into_iter().for_each(rewrite_status);
            frame
        }))
    })
}

fn rewrite_status(headers: &mut HeaderMap) {
    let refusal = Status::from_header_map(headers).filter(|status| !status.details().is_empty());
    if let Some(status) = refusal {
        status_with_flags(status).add_header(headers).expect("a status is encoded as ASCII");
    }
}

#[cfg(test)]
mod tests {
    use switchyard_proto::v1::{Failure, RunResumed, TargetResult, execute_response::Event};
    use switchyard_service::{
        message,
        message::options::{FORCE_CONFLICTS, TAKE_OVER},
        status::{ErrorReason, refusal},
    };

    use super::*;
    use crate::error::violations;

    #[test]
    fn only_listed_options_in_messages_become_flags() {
        let advice = message!("the webhook says `prune_at_most`; add {}", FORCE_CONFLICTS);
        let result = TargetResult {
            content: advice.text.clone(),
            warnings: vec![advice.text.clone()],
            error: Some(Failure {
                message: advice.text.clone(),
                named_options: advice.options,
                ..Failure::default()
            }),
            ..TargetResult::default()
        };

        let result = with_flags(result);

        let error = result.error.unwrap();
        assert_eq!(error.message, "the webhook says `prune_at_most`; add --force-conflicts");
        assert_eq!([&result.content, &result.warnings[0]], [&advice.text; 2]);
    }

    #[test]
    fn warning_of_a_resumed_run_names_the_flag() {
        let advice = message!("add {}", FORCE_CONFLICTS);
        let (warnings, named_options) = message::split([advice]);
        let resumed = RunResumed { warnings, named_options, ..RunResumed::default() };

        let Event::RunResumed(resumed) = with_flags(Event::RunResumed(resumed)) else { panic!() };

        assert_eq!(resumed.warnings, ["add --force-conflicts"]);
    }

    #[test]
    fn refusal_names_flags_and_keeps_its_reason() {
        let why = message!("add {} instead", TAKE_OVER);
        let refused = refusal(ErrorReason::PlanInvalid, "header.options.take_over_managers: no")
            .violation("header.options.take_over_managers", why);
        let mut headers = HeaderMap::new();
        refused.into_status().add_header(&mut headers).unwrap();

        rewrite_status(&mut headers);

        let status = Status::from_header_map(&headers).unwrap();
        assert_eq!(status.message(), "--take-over-managers: add --take-ownership instead");
        assert_eq!(violations(&status)[0].why, "add --take-ownership instead");
        assert_eq!(status.get_details_error_info().unwrap().reason, "PLAN_INVALID");
    }
}
